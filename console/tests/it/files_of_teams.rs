//! Directories that share a cluster with other teams, with locks and with other writers.

use std::collections::BTreeMap;
use std::fs;
use std::ops::ControlFlow;
use std::path::Path;
use std::process::Command;

use agent_simulator::simulate;
use console_client::plan::keys;
use console_directory::declaration::Declaration;
use console_directory::proposal::Proposal;
use console_directory::scope::Scope;
use console_plan::journal::Journal;
use console_plan::object::{Name, State};
use console_platform::executor::Executor;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use shared_client::Client;

use crate::dev_agent::DevAgent;
use crate::files::{check, write};
use crate::plans::settings;

const SEEDS: u64 = 60;
const KEYS: [&str; 8] = ["a/x", "a/y", "a/secret", "a/db/x", "b/x", "b/secret", "ab", "c/x"];

fn session(agent: &DevAgent) -> String {
    agent.put("session/create", r#"{"LockDelay": "0s"}"#)["ID"].as_str().expect("an ID").to_owned()
}

/// Returns whether the plan was applied whole, and had steps.
fn export_edit_and_apply(agent: &DevAgent, seed: u64) -> bool {
    let mut rng = SmallRng::seed_from_u64(seed);
    let executor = Executor::new().expect("an executor");
    let client = executor.block_on(async { Client::new(&settings(&agent.address)) }).expect("valid settings");
    let state = || executor.block_on(keys::under(&client, &format!("{seed}/"))).expect("the keys").state;
    let holder = session(agent);
    let interfere = |rng: &mut SmallRng, count: usize| {
        for key in KEYS.sample(rng, count) {
            let lock = if rng.random_bool(0.2) { format!("?acquire={holder}") } else { String::new() };
            agent.put(&format!("kv/{seed}/{key}{lock}"), &rng.random::<u32>().to_string());
        }
    };
    interfere(&mut rng, 6);

    let folder = format!("{seed}/{}", ["", "a/", "b/"].choose(&mut rng).expect("a folder"));
    let [has_pattern, has_exclusion] = [rng.random_bool(0.3), rng.random_bool(0.5)];
    let is_claimed = |key: &str| key.starts_with(&folder) && (!has_pattern || key.ends_with("/x"));
    let is_managed = |key: &str| is_claimed(key) && !(has_exclusion && key.ends_with("secret"));
    let patterns = |is_given: bool, text: &str| Vec::from_iter(is_given.then(|| text.to_owned()));
    let [only, exclude] = [patterns(has_pattern, "keys/*/x"), patterns(has_exclusion, "keys/*secret")];
    let claim = Scope::of_flags(&[], std::slice::from_ref(&folder), &only, &exclude).expect("a scope");
    let root = agent.directory.path().join(seed.to_string());
    executor.block_on(console_directory::export::export(&client, &root, claim)).expect("an export");

    for key in KEYS.map(|key| format!("{seed}/{key}")).iter().filter(|key| is_claimed(key)) {
        match rng.random_range(0..4) {
            0 => write(&root, &format!("keys/{key}"), "edited"),
            1 => drop(fs::remove_file(root.join("keys").join(key))),
            _ => {}
        }
    }
    let file_of = |key: &str| fs::read(root.join("keys").join(key)).ok();
    let files: BTreeMap<String, Vec<u8>> =
        KEYS.iter().map(|key| format!("{seed}/{key}")).filter_map(|key| Some((key.clone(), file_of(&key)?))).collect();
    let is_renamed = rng.random_bool(0.2) && fs::rename(root.join("keys"), root.join("kv")).is_ok();
    interfere(&mut rng, 2);

    let declaration = Declaration::read(&root, Scope::default(), None).expect("valid files");
    let proposal = match executor.block_on(Proposal::make(&client, &declaration, true)) {
        Ok(proposal) => proposal,
        Err(error) => {
            assert!(
                is_renamed && ["/kv/", "keys: it is missing"].iter().any(|it| error.to_string().contains(it)),
                "seed {seed}: {error}"
            );
            return false;
        }
    };
    let count = rng.random_range(0..2);
    interfere(&mut rng, count);
    let before = state();
    let mut journal = Journal::new(proposal.plan.clone());
    let store = proposal.store(&client).expect("in reach");
    let outcome =
        executor.block_on(console_client::plan::apply(&store, &mut journal, &mut |_| ControlFlow::Continue(())));
    assert!(outcome.is_ok() || count > 0, "seed {seed}: {outcome:?}");

    let after = state();
    for name in KEYS.map(|key| Name::key(format!("{seed}/{key}"))) {
        let content = |state: &State| state.get(&name).map(|stored| stored.content.clone());
        let Some(step) = proposal.plan.steps[..journal.done()].iter().find(|step| step.name == name) else {
            assert_eq!(after.get(&name), before.get(&name), "seed {seed}: {name:?}");
            continue;
        };
        let is_locked = before.get(&name).is_some_and(|stored| stored.is_locked);
        assert!(is_managed(&name.text) && !is_locked && step.is_expected(&before), "seed {seed}: {step:?}");
        assert_eq!(content(&after), step.after, "seed {seed}: {name:?}");
        let written = step.change().map(|change| change.after);
        assert_eq!(written, files.get(&name.text).map(Vec::as_slice), "seed {seed}: {name:?}");
    }
    outcome.is_ok() && journal.done() > 0
}

#[test]
fn an_apply_changes_what_its_plan_shows_and_nothing_outside_its_claim() {
    simulate!();
    let agent = DevAgent::start("");
    let applied = (0..SEEDS).filter(|seed| export_edit_and_apply(&agent, *seed)).count();
    assert!(applied >= 15, "only {applied} plans had an effect");
}

#[track_caller]
fn git(root: &Path, line: &str) {
    let mut command = Command::new("git");
    command.args(["-c", "user.name=Ada", "-c", "user.email=ada@example.com"]).args(line.split(' '));
    let output = command.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(root).output().expect("git runs");
    assert!(output.status.success(), "git {line}: {output:?}");
}

fn commit(root: &Path) {
    git(root, "add -A");
    git(root, "commit -m change");
}

fn two_teams_share_a_cluster(agent: &DevAgent) {
    let place = agent.directory.path();
    let [shop, pay] = ["shop", "pay"].map(|team| place.join(team));
    for (key, value) in [("staging/pool", "40"), ("staging/password", "s"), ("prod/pool", "40"), ("prod/password", "p")]
    {
        agent.put(&format!("kv/shop/{key}"), value);
    }
    for name in ["shop-web", "pay-api"] {
        agent.put("acl/policy", &json!({"Name": name, "Rules": "operator = \"read\"\n"}).to_string());
    }
    let first = session(agent);
    agent.put(&format!("kv/shop/staging/leader?acquire={first}"), "db-1");
    check(
        agent,
        &shop,
        "export --folder=shop/staging --only=policies/shop-*",
        0,
        &["left out: key shop/staging/leader", "keys 2, policies 1"],
    );
    check(agent, &pay, "export --only=policies/pay-*", 0, &["policies 1"]);
    git(&shop, "init -b main");
    write(&shop, ".gitignore", "password\n");
    commit(&shop);
    // Each pipeline runs in a fresh clone.
    let mut clones = (0..).map(|number| {
        git(place, &format!("clone shop clone-{number}"));
        place.join(format!("clone-{number}"))
    });
    let mut clone = || clones.next().expect("a clone");

    check(agent, &shop, "plan --strict", 1, &["git ignores these files", "keys/shop/staging/password"]);
    check(agent, &clone(), "apply --yes --prune", 1, &["git ignores this file", "key shop/staging/password"]);
    check(agent, &shop, "export --exclude=keys/*/password", 0, &["removed keys/shop/staging/password"]);
    commit(&shop);

    agent.put(&format!("session/destroy/{first}"), "");
    agent.put(&format!("kv/shop/staging/leader?acquire={}", session(agent)), "db-2");
    write(&shop, "keys/shop/staging/pool", "50");
    write(&shop, "policies/shop-web.hcl", "operator = \"write\"\n");
    check(agent, &shop, "export", 0, &["not applied: keys/shop/staging/pool, policies/shop-web.hcl"]);
    commit(&shop);
    let merge = |clone: &mut dyn FnMut() -> std::path::PathBuf, flags: &str, done: &str| {
        let plan = check(agent, &clone(), &format!("plan --prune --strict --json{flags}"), 2, &[]);
        let plan: Value = serde_json::from_str(&plan).expect("JSON");
        let id = plan["id"].as_str().expect("an ID");
        check(agent, &clone(), &format!("apply --yes --prune --plan={id}{flags}"), 0, &[done]);
    };
    let values = || {
        let keys = ["staging/pool", "prod/pool", "staging/password", "prod/password", "staging/leader"];
        keys.map(|key| agent.value(&format!("shop/{key}")).unwrap_or_default())
    };
    merge(&mut clone, "", "applied 2 of 2");
    merge(&mut clone, " --into=shop/prod", "applied 1 of 1");
    assert_eq!(values(), ["50", "50", "s", "p", "db-2"]);
    check(agent, &pay, "apply --yes --prune", 0, &["nothing to change"]);

    git(&shop, "revert --no-edit HEAD");
    merge(&mut clone, "", "applied 2 of 2");
    check(agent, &clone().join("keys/shop/staging"), "apply --yes --prune --into=shop/prod", 0, &["1 of 1"]);
    git(&shop, "mv keys kv");
    check(agent, &shop, "apply --yes --prune", 1, &["kv/shop/staging/pool: it is not read"]);
    assert_eq!(values(), ["40", "40", "s", "p", "db-2"]);
}

#[test]
#[ignore = "needs git"]
fn two_teams_review_promote_and_revert_in_git() {
    two_teams_share_a_cluster(&DevAgent::start(r#"datacenter = "fra""#));
}

#[test]
#[ignore = "needs a real Consul"]
fn two_teams_review_promote_and_revert_in_git_on_consul() {
    two_teams_share_a_cluster(&DevAgent::start_consul("one"));
}
