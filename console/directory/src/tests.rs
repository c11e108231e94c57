//! Exports and plans without a cluster: its objects are given as the API lists them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use console_plan::object::{Content, Kind, Name, Stored};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use shared_cluster::service_impact::Visibility;

use crate::comparison::compare;
use crate::current::Current;
use crate::declaration::Declaration;
use crate::export::{Destination, Exported};
use crate::manifest::Manifest;
use crate::scope::{KINDS, Scope, folder_name, label};
use crate::{Error, difference, file_name};

/// Pieces of names, each with a meaning to a file system, to git or to the escapes.
const PIECES: [&str; 34] = [
    "a", "A", "b", "/", "/", "/", "/", ".", "..", ".git", "%", "%_", "%41", "%long-", "~", " ", "\\", ":", "\n", "\0",
    "é", "e\u{301}", "É", "ß", "ss", "\u{212a}", "k", "nul", "README", ".bak", "#", "\u{200c}", "键", ".json",
];

fn everything() -> Scope {
    Scope::new(KINDS.into(), &["/".to_owned()])
}

fn folder(name: &str) -> Scope {
    Scope::new(BTreeSet::new(), &[name.to_owned()])
}

fn add_key(current: &mut Current, key: &str, value: impl Into<Bytes>, flags: u64) {
    current.state.insert(Name::key(key), Stored::new(Content::Value { bytes: value.into(), flags }, 1));
}

fn add(current: &mut Current, kind: Kind, objects: &Value) {
    current.add(kind, objects.as_array().unwrap()).unwrap();
}

fn cluster() -> Current {
    let mut current = Current { auth_methods: ["sso".to_owned()].into(), ..Current::default() };
    add_key(&mut current, "app/url", "db:5432", 7);
    add_key(&mut current, "app/db_password", "hunter2", 0);
    add_key(&mut current, "other/x", "x", 0);
    let policies = json!([
        {"ID": "00000000-0000-0000-0000-000000000001", "Name": "global-management", "Rules": "acl = \"write\""},
        {"ID": "1", "Name": "web", "Description": "shop", "Rules": "key \"a\" {\n  policy = \"read\"\n}", "Hash": "x"},
    ]);
    add(&mut current, Kind::Policy, &policies);
    add(&mut current, Kind::Role, &json!([{"ID": "2", "Name": "ops", "Policies": [{"ID": "1", "Name": "web"}]}]));
    let rule = |selector| json!({"AuthMethod": "sso", "BindType": "role", "BindName": "ops", "Selector": selector});
    add(&mut current, Kind::BindingRule, &json!([rule("b"), rule("a"), rule("a")]));
    let queries = json!([
        {"Name": "db", "Token": "s3cret", "Service": {"Service": "db", "Tags": null, "NodeMeta": {"a": ""}}},
        {"Name": "", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "${name.full}"}},
        {"Name": "", "Session": "3", "Service": {"Service": "db"}},
        {"Name": "mine", "Session": "3", "Service": {"Service": "db"}},
    ]);
    add(&mut current, Kind::PreparedQuery, &queries);
    current
}

fn export(root: &Path, current: &Current, scope: Scope) -> Result<Exported, Error> {
    let destination = Destination::open(root, Manifest::read(root)?.unwrap_or_default(), scope)?;
    destination.write(current)
}

/// The rows and diffs of the plan, or its error.
fn plan(root: &Path, current: &Current, prunes: bool) -> String {
    match Declaration::read(root, Scope::default(), None).and_then(|declaration| compare(&declaration, current, prunes))
    {
        Ok(comparison) => {
            let rows = comparison.plan.steps.iter().flat_map(|step| {
                let remarks = step.remarks(false).into_iter().map(|(_, text)| text);
                let row = format!("{} {}", step.action().sign(), label(&step.name));
                [row].into_iter().chain(difference::lines(step, false)).chain(remarks)
            });
            rows.collect::<Vec<_>>().join("\n")
        }
        Err(error) => error.to_string().replace('\\', "/"),
    }
}

/// All files and folders, below `root`.
fn entries(root: &Path) -> Vec<PathBuf> {
    let children = fs::read_dir(root).into_iter().flatten().map(|entry| PathBuf::from(entry.unwrap().file_name()));
    let with_descendants = |name: PathBuf| {
        let below: Vec<PathBuf> = entries(&root.join(&name)).iter().map(|path| name.join(path)).collect();
        [name].into_iter().chain(below)
    };
    children.flat_map(with_descendants).collect()
}

fn put(root: &Path, path: &str, content: impl AsRef<[u8]>) {
    fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
    fs::write(root.join(path), content).unwrap();
}

/// Exports [`cluster`], writes a file, and returns the plan with `--prune`.
fn plan_after_edit(path: &str, content: impl AsRef<[u8]>) -> String {
    let root = shared_files::temporary_directory("export-").unwrap();
    export(root.path(), &cluster(), everything()).unwrap();
    put(root.path(), path, content);
    plan(root.path(), &cluster(), true)
}

fn random_name(rng: &mut SmallRng) -> String {
    let name: String = (0..rng.random_range(1..6)).map(|_| *PIECES.choose(rng).unwrap()).collect();
    if rng.random_ratio(1, 12) { name.repeat(rng.random_range(20..900)) } else { name }
}

#[test]
fn export_then_plan_is_empty_for_any_names_and_values() {
    for seed in 0..20 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let outer = shared_files::temporary_directory("export-").unwrap();
        let root = outer.path().join("a/b/root");
        let mut current = cluster();
        // Later rounds export over the files of the earlier ones.
        for _ in 0..3 {
            current.state.retain(|name, _| name.kind != Kind::Key || rng.random());
            for _ in 0..40 {
                let value: Vec<u8> = (0..rng.random_range(0..9)).map(|_| rng.random()).collect();
                let flags = *[0, 1, u64::MAX].choose(&mut rng).unwrap();
                add_key(&mut current, &random_name(&mut rng), value, flags);
            }
            let name = format!("{}{}", random_name(&mut rng), current.state.len() + rng.random_range(0..1 << 30));
            add(&mut current, Kind::PreparedQuery, &json!([{"Name": name, "Service": {"Service": "web"}}]));
            export(&root, &current, everything()).unwrap();
            assert_eq!(plan(&root, &current, true), "", "seed {seed}");
        }
        let again = export(&root, &current, everything()).unwrap();
        assert!(again.written.is_empty() && again.removed.is_empty(), "seed {seed}: {again:?}");
        let paths = entries(&root);
        assert_eq!(entries(outer.path()).len(), paths.len() + 3, "seed {seed}: a file outside of the directory");
        let folded: BTreeSet<String> = paths.iter().map(|path| file_name::fold(path.to_str().unwrap())).collect();
        assert_eq!(folded.len(), paths.len(), "seed {seed}: names collide where the case does not count");
    }
}

#[test]
fn files_have_neither_ids_nor_tokens_nor_objects_that_the_cluster_owns() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let exported = export(root.path(), &cluster(), everything()).unwrap();
    let expected = "binding-rules/sso.json keys/app/db_password keys/app/url keys/other/x policies/web.hcl \
                    policies/web.json queries/%2Ejson queries/db.json roles/ops.json";
    assert_eq!(exported.written.join(" "), expected);
    let read = |path| serde_json::from_slice::<Value>(&fs::read(root.path().join(path)).unwrap()).unwrap();
    assert_eq!(read("roles/ops.json"), json!({"Policies": ["web"]}));
    let query = json!({"Service": {"Service": "db", "NodeMeta": {"a": ""}}, "Token": "<hidden>"});
    assert_eq!(read("queries/db.json"), query);
}

#[test]
fn files_as_editors_save_them_change_nothing() {
    for (path, content) in [
        ("policies/web.hcl", "\u{feff}key \"a\" {\r\n  policy = \"read\"\r\n}\r\n"),
        ("roles/ops.json", "\u{feff}{\"policies\": [\"WEB\", \"web\"], \"Description\": \"\"}\r\n"),
        ("roles/ops.json", r#"{"ID": "9", "Name": "ops", "Policies": [{"ID": "8", "Name": "web"}], "ModifyIndex": 3}"#),
        ("queries/db.json", r#"{"Service": {"NodeMeta": {"a": ""}, "Service": "db", "OnlyPassing": false}}"#),
        ("README.md", "x"),
        (".git/config", "x"),
        ("keys/app/README.md", "x"),
        ("keys/app/url~", "x"),
        ("keys/app/.url.swp", "x"),
        ("keys/.git/HEAD", "x"),
        ("policies/web.hcl.orig", "x"),
        ("roles/#ops.json#", "x"),
    ] {
        assert_eq!(plan_after_edit(path, content), "", "{path}");
    }
}

#[test]
fn edits_become_steps_with_their_lines() {
    let rules = r#"[{"BindType": "role", "BindName": "ops", "Selector": "c"},
                    {"BindType": "role", "BindName": "ops", "Selector": "a"}]"#;
    for (path, content, expected) in [
        (
            "keys/app/url",
            "db:5432\r\n",
            "~ key app/url\nonly line ends differ\nthe value gains CRLF line ends\nthe value gains a final newline",
        ),
        ("keys/app/db_password", "other", "~ key app/db_password\n(hidden: may be a secret)"),
        ("keys/app/new", "a\npassword = \"x\"", "+ key app/new\n+ a\n+ (hidden: may be a secret)"),
        ("keys/app/bom", "\u{feff}", "+ key app/bom\n+ \\u{feff}\nthe value gains a byte-order mark"),
        ("roles/ops.json", "{}", "~ role ops\n- Policies[] = \"web\""),
        (
            "policies/web.hcl",
            "key \"a\" {\n  policy = \"write\"\n}",
            "~ policy web\n  key \"a\" {\n-   policy = \"read\"\n+   policy = \"write\"",
        ),
        (
            "binding-rules/sso.json",
            rules,
            "~ binding rule sso (role:ops) #2\n- Selector = \"a\"\n+ Selector = \"c\"\n- binding rule sso (role:ops) #3\n\
             - AuthMethod = \"sso\"\n- BindType = \"role\"\n- BindName = \"ops\"\n- Selector = \"b\"",
        ),
    ] {
        assert_eq!(plan_after_edit(path, content), expected);
    }
}

#[test]
fn mistakes_are_refused_with_place_and_cause() {
    for (path, content, expected) in [
        ("roles/ops.json", r#"{"Polices": ["web"]}"#, "roles/ops.json: unknown field Polices"),
        ("roles/ops.json", r#"{"Policies": "web"}"#, "Policies must be a list"),
        ("roles/ops.json", r#"{"Policies": ["wbe"]}"#, "role ops: it links to the policy \"wbe\""),
        ("roles/ops.json", "{\n,}", "roles/ops.json: invalid JSON: key must be a string at line 2"),
        ("roles/ops.json", "[]", "the content must be an object"),
        ("roles/dev.json", r#"{"Name": "ops"}"#, "the name of the file says \"dev\""),
        ("roles/%4Fps.json", "{}", "it names the same object as"),
        ("roles/dev.yaml", "", "end with .json"),
        ("policies/web copy.hcl", "", "policy web copy: invalid name"),
        ("policies/web.hcl", "\nkeys \"a\" {}", "policy web: invalid rules: line 2"),
        ("policies/new.json", "{}", "policies/new.hcl is missing"),
        ("policies/global-management.hcl", "", "it is built in"),
        ("binding-rules/ci.json", r#"[{"BindType": "role", "BindName": "ops"}]"#, "lacks the auth method \"ci\""),
        ("queries/db.json", r#"{"Token": "s3cret"}"#, "a secret does not belong in a file"),
        ("queries/db.json", r#"{"Service": {"Service": "db"}, "DNS": {"TTL": "5"}}"#, "query db: DNS.TTL must be"),
        ("queries/db.json", r#"{"Service": {"Service": "db"}, "DNS": {"TTL": "-5s"}}"#, "query db: DNS.TTL must be"),
        ("quorate.json", r#"{"format": 2, "kinds": [], "exclude": ["*.pem"]}"#, "must begin with one of keys"),
        ("keys/100%", "", "write % as %25"),
        ("keys/app/%75rl", "", "it names the same object as"),
        ("quorate.json", r#"{"format": 3}"#, "needs a later console"),
        ("quorate.json", r#"{"format": 1, "kinds": ["keys"]}"#, "needs a folder"),
        ("quorate.json", r#"{"format": 1, "kinds": ["keys"], "folders": ["app"]}"#, "keys/other/x: it is outside"),
        ("quorate.json", r#"{"format": 1, "kinds": ["keys"], "folders": ["/"], "flags": {"a": 1}}"#, "has no file"),
    ] {
        let text = plan_after_edit(path, content);
        assert!(text.contains(expected) && !text.contains("s3cret"), "{path}: {text}");
    }
}

#[cfg(unix)]
#[test]
fn a_selected_folder_is_read_without_the_others() {
    let root = shared_files::temporary_directory("export-").unwrap();
    export(root.path(), &cluster(), everything()).unwrap();
    std::os::unix::fs::symlink("x", root.path().join("keys/other/link")).unwrap();
    let declaration = Declaration::read(root.path(), folder("app"), None).unwrap();
    assert_eq!(Vec::from_iter(declaration.objects.keys().map(|name| &*name.text)), ["app/db_password", "app/url"]);
    for selection in [folder("other"), folder("/"), Scope::default()] {
        assert!(Declaration::read(root.path(), selection, None).is_err());
    }
}

#[test]
fn only_a_prune_deletes_and_only_within_the_claim() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let mut current = cluster();
    export(root.path(), &current, folder("app")).unwrap();
    add_key(&mut current, "app/extra", "", 0);
    add_key(&mut current, "apple", "", 0);
    assert_eq!(plan(root.path(), &current, false), "");
    assert_eq!(plan(root.path(), &current, true), "- key app/extra");
}

#[test]
fn second_export_removes_the_files_of_deleted_objects_and_nothing_else() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let mut current = cluster();
    put(root.path(), "roles/db/tasks.yml", "");
    assert!(export(root.path(), &current, everything()).unwrap_err().to_string().contains("in the way"));
    export(root.path(), &current, folder("/")).unwrap();
    put(root.path(), "keys/app/README.md", "");
    current.state.clear();
    assert_eq!(export(root.path(), &current, folder("app")).unwrap().removed, ["keys/app/db_password", "keys/app/url"]);
    for kept in ["roles/db/tasks.yml", "keys/app/README.md", "keys/other/x"] {
        assert!(root.path().join(kept).exists(), "{kept}");
    }
}

#[test]
fn second_export_keeps_drafts_and_edits_until_they_are_applied() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let root = root.path();
    let mut current = cluster();
    export(root, &current, folder("app")).unwrap();
    put(root, "keys/app/draft", "mine");
    put(root, "keys/app/url", "mine");
    add_key(&mut current, "app/url", "theirs", 0);
    for _ in 0..2 {
        let exported = export(root, &current, folder("app")).unwrap();
        assert!(exported.written.is_empty() && exported.removed.is_empty(), "{exported:?}");
        assert!(exported.notes[0].1.contains("keys/app/draft, keys/app/url"), "{exported:?}");
    }
    Declaration::read(root, Scope::default(), None).unwrap().record_applied("").unwrap();
    let exported = export(root, &current, folder("app")).unwrap();
    assert_eq!([exported.written, exported.removed], [["keys/app/url"], ["keys/app/draft"]]);
}

#[test]
fn a_pattern_covers_its_folder_and_never_widens_a_claim_unseen() {
    let flags = |folder: &[&str], only: &[&str], exclude: &[&str]| {
        let [folder, only, exclude] =
            [folder, only, exclude].map(|it| Vec::from_iter(it.iter().map(|it| (*it).to_owned())));
        Scope::of_flags(&[], &folder, &only, &exclude).unwrap()
    };
    let name = |kind, text: &str| Name { kind, text: text.to_owned() };
    for (pattern, name, is_excluded) in [
        ("keys/app", Name::key("app/a/b"), true),
        ("keys/app/", Name::key("apple"), false),
        ("policies/WEB.hcl", name(Kind::Policy, "web"), true),
        ("binding-rules/sso (role:ops)", name(Kind::BindingRule, "sso (role:ops) #2"), true),
        ("roles/*", name(Kind::Policy, "web"), false),
    ] {
        assert_eq!(flags(&[], &[], &[pattern]).excludes(&name), is_excluded, "{pattern}");
    }
    let root = shared_files::temporary_directory("export-").unwrap();
    export(root.path(), &cluster(), folder("app")).unwrap();
    let refusal = export(root.path(), &cluster(), flags(&["other"], &["keys/*/y"], &[])).unwrap_err();
    assert!(refusal.to_string().contains("other patterns or none"), "{refusal}");
}

#[test]
fn a_prune_stops_where_a_file_may_be_missing_by_accident() {
    for (from, to, expected) in [
        ("keys", "keys.bak", "keys.bak/"),
        ("keys", ".keys", "keys: it is missing"),
        ("keys/other", "elsewhere", "elsewhere/x: it is not read"),
        ("policies", "acl", "acl/web.hcl: it is not read"),
        ("keys/app/db_password", "attic", "- key app/db_password"),
    ] {
        let root = shared_files::temporary_directory("export-").unwrap();
        let mut current = cluster();
        add_key(&mut current, "app/url", "db:5432", 0);
        export(root.path(), &current, everything()).unwrap();
        fs::rename(root.path().join(from), root.path().join(to)).unwrap();
        let text = plan(root.path(), &current, true);
        assert!(text.contains(expected), "{to}: {text}");
        put(root.path(), "keys/.gitignore", "*password\n");
        assert!(to != "attic" || plan(root.path(), &current, true).contains("git ignores this file"));
    }
}

#[test]
fn a_team_replaces_only_its_own_binding_rules() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let only = ["binding-rules/*:shop-*".to_owned()];
    export(root.path(), &cluster(), Scope::of_flags(&[], &[], &only, &[]).unwrap()).unwrap();
    put(root.path(), "binding-rules/sso.json", r#"[{"BindType": "role", "BindName": "shop-ops", "Selector": "a"}]"#);
    let text = plan(root.path(), &cluster(), true);
    assert!(text.starts_with("+ binding rule sso (role:shop-ops)") && !text.contains("role:ops"), "{text}");
    put(root.path(), "binding-rules/sso.json", r#"[{"BindType": "role", "BindName": "ops"}]"#);
    assert!(plan(root.path(), &cluster(), true).contains("outside the folders and patterns"));
}

#[test]
fn an_edit_keeps_each_unknown_field_or_is_refused() {
    let places =
        ["", "/Service", "/DNS", "/Service/Failover", "/Service/Failover/Targets/0", "/Service/Failover/Targets/1"];
    let edits = ["/DNS/TTL", "/Service/Service", "/Service/Failover/Targets/0/Datacenter"];
    for (place, edit) in places.into_iter().flat_map(|place| edits.map(|edit| (place, edit))) {
        let failover = json!({"Targets": [{"Datacenter": "sin"}, {"Datacenter": "sin"}]});
        let mut query = json!({"Name": "db", "Service": {"Service": "db", "Failover": failover}, "DNS": {"TTL": "1s"}});
        let mut stored = query.clone();
        stored.pointer_mut(place).unwrap()["Namespace"] = "shop".into();
        let mut current = Current::default();
        add(&mut current, Kind::PreparedQuery, &json!([stored]));
        let root = shared_files::temporary_directory("export-").unwrap();
        export(root.path(), &current, everything()).unwrap();
        for document in [&mut query, &mut stored] {
            *document.pointer_mut(edit).unwrap() = "2s".into();
        }
        put(root.path(), "queries/db.json", query.to_string());
        match compare(&Declaration::read(root.path(), Scope::default(), None).unwrap(), &current, true) {
            Ok(comparison) => {
                assert_eq!(json!(Vec::from_iter(comparison.bodies.values())), json!([stored]), "{place} {edit}")
            }
            Err(error) => {
                let is_ambiguous = place.contains("Targets") && edit.contains("Targets");
                assert!(is_ambiguous && error.to_string().contains("Targets[].Namespace"), "{place} {edit}: {error}");
            }
        }
    }
}

/// An object with a name, whose one other field tells its version.
fn versioned(name: &Name, version: u32) -> Value {
    match name.kind {
        Kind::Policy => json!({"Name": name.text, "Rules": format!("key \"{version}\" {{ policy = \"read\" }}\n")}),
        Kind::Role => json!({"Name": name.text, "Description": version.to_string()}),
        _ => json!({"Name": name.text, "Service": {"Service": format!("web-{version}")}}),
    }
}

/// Exports a random claim, edits and removes its files, and compares the plan with those changes. Returns their number.
fn check_random_claim(rng: &mut SmallRng) -> usize {
    let kinds = [Kind::Policy, Kind::Role, Kind::PreparedQuery];
    let teams = BTreeMap::from(kinds.map(|kind| (kind, *["", "shop-", "pay-"].choose(rng).unwrap())));
    let excluded = *kinds.choose(rng).unwrap();
    let only = kinds.map(|kind| format!("{}/{}*", folder_name(kind), teams[&kind]));
    let claim = Scope::of_flags(&[], &[], &only, &[format!("{}/*-db", folder_name(excluded))]).unwrap();
    let is_claimed = |name: &Name| name.text.starts_with(teams[&name.kind]);
    let is_excluded = |name: &Name| name.kind == excluded && name.text.ends_with("-db");

    let names = kinds.map(|kind| ["shop-web", "shop-db", "pay-web", "pay-db"].map(|it| Name { kind, text: it.into() }));
    let root = shared_files::temporary_directory("export-").unwrap();
    let mut exported = Current::default();
    for name in names.as_flattened() {
        add(&mut exported, name.kind, &json!([versioned(name, 1)]));
    }
    export(root.path(), &exported, claim).unwrap();

    let mut current = Current::default();
    let mut expected = BTreeMap::new();
    for name in names.as_flattened() {
        // Another writer adds a field of a later version after the export.
        let unknown = rng.random::<bool>().then(|| ("Later".to_owned(), json!(rng.random_range(1..99))));
        let whole = |version| {
            let mut object = versioned(name, version);
            object.as_object_mut().unwrap().extend(unknown.clone());
            object
        };
        add(&mut current, name.kind, &json!([whole(1)]));
        if !is_claimed(name) || is_excluded(name) || rng.random() {
            continue;
        }
        let edited = versioned(name, 2);
        let rules = edited["Rules"].as_str();
        let path = format!("{}/{}.{}", folder_name(name.kind), name.text, if rules.is_some() { "hcl" } else { "json" });
        if rng.random() {
            put(root.path(), &path, rules.map_or_else(|| edited.to_string(), str::to_owned));
            expected.insert(name, Some(whole(2)));
        } else {
            fs::remove_file(root.path().join(path)).unwrap();
            expected.insert(name, None);
        }
    }
    let declaration = Declaration::read(root.path(), Scope::default(), None).unwrap();
    let comparison = compare(&declaration, &current, true).unwrap();
    let body = |name: &Name| comparison.bodies.get(name).map(|body| json!(body));
    assert_eq!(BTreeMap::from_iter(comparison.plan.steps.iter().map(|it| (&it.name, body(&it.name)))), expected);
    expected.len()
}

#[test]
fn a_plan_has_exactly_the_edits_of_its_claim_and_keeps_unknown_fields() {
    let changes: usize = (0..50).map(|seed| check_random_claim(&mut SmallRng::seed_from_u64(seed))).sum();
    assert!(changes > 50, "only {changes} files were changed");
}

#[test]
fn partial_export_keeps_hidden_files_and_stops_a_prune() {
    let root = shared_files::temporary_directory("export-").unwrap();
    export(root.path(), &cluster(), folder("other")).unwrap();
    let mut narrow = Current { partial: [(Kind::Key, Visibility::Filtered)].into(), ..Current::default() };
    add_key(&mut narrow, "app/url", "db:5432", 7);
    assert!(export(root.path(), &narrow, folder("/")).unwrap().removed.is_empty());
    assert!(plan(root.path(), &cluster(), true).starts_with("--prune would delete key app/db_password"));
    export(root.path(), &cluster(), folder("/")).unwrap();
    assert!(Manifest::read(root.path()).unwrap().unwrap().partial.is_empty());
}

#[test]
fn export_changes_nothing_outside_its_claim() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let root = root.path();
    export(root, &cluster(), folder("app")).unwrap();
    put(root, "keys/mine/a%61", "");
    assert!(export(root, &cluster(), folder("app")).unwrap_err().to_string().contains("outside the folders"));
    fs::remove_file(root.join("keys/mine/a%61")).unwrap();
    fs::create_dir_all(root.join("keys/todo/later")).unwrap();
    fs::create_dir_all(root.join("keys/app/empty")).unwrap();
    export(root, &Current::default(), folder("app")).unwrap();
    assert_eq!(["mine", "todo/later", "app"].map(|it| root.join("keys").join(it).exists()), [true, true, false]);
}

#[test]
fn values_are_protected_from_git_beside_the_attributes_of_the_user() {
    let root = shared_files::temporary_directory("export-").unwrap();
    let root = root.path();
    let read = |path| fs::read_to_string(root.join(path)).unwrap();
    put(root, ".gitattributes", "* text=auto\n");
    export(root, &cluster(), everything()).unwrap();
    assert_eq!([read(".gitattributes"), read("keys/.gitattributes")], ["* text=auto\n", "* -text\n"]);
    assert!(Declaration::read(root, Scope::default(), None).unwrap().notes.is_empty());
    put(root, "keys/.gitattributes", "* filter=crypt");
    for _ in 0..2 {
        export(root, &cluster(), everything()).unwrap();
        assert_eq!(read("keys/.gitattributes"), "* filter=crypt\n* -text\n");
    }
}

#[test]
fn a_prune_spares_the_key_of_a_file_that_is_not_read() {
    for (key, escaped) in [("app/.env", "app/%2Eenv"), ("app/.ssh/id", "app/%2Essh"), ("app/a.bak", "app/a%2Ebak")] {
        let root = shared_files::temporary_directory("export-").unwrap();
        let mut current = cluster();
        export(root.path(), &current, folder("app")).unwrap();
        add_key(&mut current, key, "", 0);
        put(root.path(), &format!("keys/{key}"), "");
        assert_eq!(plan(root.path(), &current, false), "");
        let text = plan(root.path(), &current, true);
        assert!(text.contains(&format!("would delete key {key}; rename it to keys/{escaped},")), "{text}");
    }
}

#[cfg(unix)]
#[test]
fn symbolic_links_are_neither_read_nor_written_through() {
    for link in ["keys", "keys/app", "keys/app/url", "quorate.json"] {
        let outer = shared_files::temporary_directory("export-").unwrap();
        let root = outer.path().join("root");
        let outside = outer.path().join("outside");
        export(&root, &cluster(), everything()).unwrap();
        fs::rename(root.join(link), &outside).unwrap();
        std::os::unix::fs::symlink(&outside, root.join(link)).unwrap();
        let mut changed = cluster();
        add_key(&mut changed, "app/new", "", 0);
        let before = entries(outer.path()).len();
        assert!(export(&root, &changed, everything()).unwrap_err().to_string().contains("symbolic link"), "{link}");
        assert!(plan(&root, &changed, false).contains("symbolic link"), "{link}");
        assert_eq!(entries(outer.path()).len(), before);
    }
}
