//! `kv history` and `kv restore`, through a client and with ACLs.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use shared_api::kv_history::{RestorePlan, Version};

use crate::support::real_consul::{self, RealConsul};
use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, Lan, eventually, scratch, simulate};

impl Secured {
    #[track_caller]
    pub(crate) fn run(&self, token: &str, line: &str) -> String {
        command(&self.client.http(), token, line).expect(line)
    }

    #[track_caller]
    pub(crate) fn refuses(&self, token: &str, line: &str, expected: &str) {
        let error = command(&self.client.http(), token, line).expect_err(line);
        assert!(error.contains(expected), "{line}: {error}");
    }

    fn versions(&self, key: &str) -> Vec<Version> {
        serde_json::from_str(&self.run(DEPLOYER, &format!("kv history -format=json {key}"))).expect("versions")
    }
}

#[test]
fn a_deleted_folder_has_an_author_and_comes_back_after_a_restart_and_a_backup() {
    simulate!();
    let dir = scratch();
    let mut cluster = Secured::start(dir.path(), |_| String::new());
    cluster.run(ROOT, "kv put -flags=7 app/db/url one");
    cluster.refuses(ROOT, "kv history app/db/url", "history is off");
    cluster.run(ROOT, "kv history -enable app/");
    cluster.run(ROOT, "kv put app/db/user \u{1b}[2Jtwo");
    cluster.run(DEPLOYER, "kv delete -recurse app/db/");
    let writes = cluster.run(DEPLOYER, "kv history -recurse app/");
    assert!(writes.contains(&format!("app/db/user and 1 more  {DEPLOYER_ACCESSOR} deploy job")), "{writes}");
    assert!(!writes.contains('\u{1b}'), "{writes}");
    let versions = cluster.versions("app/db/user");

    let backup = dir.path().join("backup.snap");
    cluster.run(ROOT, &format!("snapshot save {}", backup.display()));
    cluster.run(ROOT, "kv history -disable app/");
    cluster.run(ROOT, &format!("snapshot restore {}", backup.display()));
    cluster.server.stop(Signal::KILL);
    cluster.server.restart();
    eventually("the server", || cluster.client.get(&format!("/v1/kv/x?token={ROOT}")).status, |it| *it == 404);
    assert_eq!(cluster.versions("app/db/user"), versions);

    let restore = format!("kv restore -recurse -at {}", versions[1].time.expect("a time"));
    let plan = cluster.run(DEPLOYER, &format!("{restore} -dry-run -format=json app/db/"));
    let plan: RestorePlan = serde_json::from_str(&plan).expect("a plan");
    assert_eq!(plan.created, 2);
    cluster.refuses(ROOT, "kv get app/db/url", "No key exists");
    cluster.run(ROOT, "kv put app/db/new x");
    cluster.refuses(ROOT, &format!("{restore} -preview-index {} app/db/", plan.preview_index), "since the preview");
    let done = cluster.run(DEPLOYER, &format!("{restore} app/db/"));
    assert_eq!(done, "Success! Restored 3 keys: 2 created, 0 updated, 1 deleted\n");
    let restored = &cluster.versions("app/db/url")[0];
    assert_eq!((&*restored.value, restored.flags), (&b"one"[..], 7));
    assert_eq!(restored.author, versions[0].author);
}

#[test]
fn a_write_with_a_wrong_time_is_never_taken_for_an_older_one() {
    simulate!();
    let dir = scratch();
    let host = &Lan::new(1).hosts[0];
    let data = format!("-data-dir={}", dir.path().join("data").display());
    host.machine().set_clock_error(-3_600_000);
    let mut server = Agent::launch_at(host.address.clone(), Some(host), dir.path(), &["-server", "-bootstrap", &data]);
    server.wait_for_http();
    server.wait_for_leader();
    let run = |line: &str| host.within(|| command(&format!("{}:8500", host.address), "", line));
    run("kv history -enable app/").expect("enabled");
    run("kv put app/url good").expect("written");
    host.machine().set_clock_error(0);
    sleep(Duration::from_millis(100));
    let before = agent_runtime::clock::wall();
    run("kv put app/url spoiled").expect("written");
    server.stop(Signal::KILL);
    server.restart();
    let refusal = run(&format!("kv restore -at {before} app/url")).expect_err("no time is known");
    assert!(refusal.contains("clock was set"), "{refusal}");
}

#[test]
fn permissions_flags_and_limits_are_obeyed() {
    simulate!();
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| r#"http_config { block_endpoints = ["/v1/kv/vault/"] }"#.to_owned());
    cluster.run(ROOT, "kv history -enable -max-versions 500000 /");
    cluster.run(ROOT, "kv put app/private/key hush");
    assert_eq!(cluster.versions("-recurse app/"), []);
    assert_eq!(cluster.client.get(&format!("/v1/kv-history/va?recurse=false&token={ROOT}")).status, 200);
    for (token, line, expected) in [
        (DEPLOYER, "kv history app/private/key", "Permission denied"),
        (DEPLOYER, "kv history -purge app/x", "Permission denied"),
        (DEPLOYER, "kv history -enable app/db/", "Permission denied"),
        (DEPLOYER, "kv restore -recurse -index 1 -dry-run app/", "Permission denied"),
        (DEPLOYER, "kv restore -recurse -index 1 app/", "Permission denied"),
        (ROOT, "kv history vault/x", "blocked"),
        (ROOT, "kv history -recurse /", "blocked"),
        (ROOT, "kv history -enable -purge app/", "Cannot use -purge with -enable"),
        (ROOT, "kv history -enable -max-versions 0 app/", "invalid max-versions"),
        (ROOT, "kv history -disable app/", "not enabled"),
        (ROOT, "kv restore app/x", "either -index or -at"),
        (ROOT, "kv restore -index 1 -at 1h app/x", "either -index or -at"),
        (ROOT, "kv restore -recurse -index 1", "Missing KEY"),
        (ROOT, "kv restore -at 2999-01-01T00:00:00Z app/x", "a past time"),
        (ROOT, "kv restore -at 1h app/x", "reaches back only"),
    ] {
        cluster.refuses(token, line, expected);
    }
    assert_eq!(cluster.client.put(&format!("/v1/kv-restore/app/x?to-index=1&dry-run&token={ROOT}"), "").status, 400);
    cluster.run(ROOT, "kv history -enable -max-age 1s /");
    cluster.run(ROOT, "kv put app/x 1");
    eventually("the expiry", || cluster.run(ROOT, "kv history -status app/"), |status| status.contains(" 0/500000"));
}

#[test]
fn a_purge_that_selects_no_version_fails() {
    simulate!();
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| String::new());
    cluster.run(ROOT, "kv history -enable app/");
    cluster.run(ROOT, "kv put app/db/password hush");
    cluster.run(ROOT, "kv delete app/db/password");
    for selection in ["app/db/", "app/db/pasword", "-recurse app/bd/"] {
        cluster.refuses(ROOT, &format!("kv history -purge {selection}"), "Nothing was purged");
    }
    assert!(!cluster.versions("app/db/password")[1].purged);
    cluster.run(ROOT, "kv history -purge -recurse app/db/");
    assert!(cluster.versions("app/db/password")[1].purged);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_write_of_hashicorps_client_has_its_author_and_the_backup_restores_on_consul() {
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| String::new());
    cluster.run(ROOT, "kv history -enable app/");
    let client = cluster.write_through_consul(dir.path());
    assert_eq!(cluster.versions("app/theirs")[0].author.as_ref().expect("an author").description, "deploy job");
    assert!(command(&client.address(), ROOT, "kv history app/theirs").expect_err("404").contains("has no history"));
    let backup = dir.path().join("backup.snap");
    cluster.run(ROOT, &format!("snapshot save {}", backup.display()));
    let consul = RealConsul::start(&real_consul::program());
    command(&consul.address(), "", &format!("snapshot restore {}", backup.display())).expect("restored");
    assert_eq!(command(&consul.address(), "", "kv get -recurse").expect("keys"), "app/theirs:hush\n");
}
