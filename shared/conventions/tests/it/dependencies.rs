//! Checks the manifests: each dependency is used, and pure packages depend on nothing that has side effects.

use std::collections::{BTreeMap, BTreeSet};

use toml::Table;

use super::project::texts;

/// Packages without sockets, files, tasks, clocks or logs. They may depend on each other, but on no other of ours.
const PURE: &[&str] = &[
    "agent-archive",
    "agent-codec",
    "agent-filter",
    "agent-legacy",
    "agent-query-rules",
    "agent-state-file",
    "agent-store",
    "agent-swim",
    "console-fixture",
    "console-plan",
    "console-ui",
    "shared-acl",
    "shared-api",
    "shared-cluster",
    "shared-diagnosis",
    "shared-events",
    "shared-go",
    "shared-hcl",
    "shared-i18n",
    "shared-kv-export",
    "shared-lists",
    "shared-snapshot",
    "shared-text",
    "shared-time",
    "shared-values",
];
/// The folders of `agent`, the lowest first.
const LAYERS: [&str; 6] = ["state", "cluster", "control", "node", "api", "testing"];
const SIDE_EFFECTS: &[&str] = &["hyper", "metrics", "nix", "reqwest", "rustix", "socket2", "tokio", "tracing"];

/// The names in a section, including those for single targets.
fn names(manifest: &Table, section: &str) -> Vec<String> {
    let targets = manifest.get("target").and_then(|all| all.as_table()).into_iter().flat_map(Table::values);
    let sections = manifest.get(section).into_iter().chain(targets.filter_map(|target| target.get(section)));
    sections.filter_map(|table| table.as_table()).flat_map(Table::keys).cloned().collect()
}

/// The name of the package in a folder, which leaves out the layer.
fn package_in(folder: &str) -> String {
    folder.split_terminator('/').filter(|part| Some(*part) != layer_of(folder)).collect::<Vec<_>>().join("-")
}

fn layer_of(folder: &str) -> Option<&str> {
    folder.strip_prefix("agent/")?.split('/').next().filter(|name| LAYERS.contains(name))
}

/// Returns one message for each dependency that is unused, that is in a higher layer, or that a pure package must not
/// have.
fn breaches(files: &[(String, String)]) -> Vec<String> {
    let manifests = files.iter().filter(|(file, _)| !file.starts_with('.')).filter_map(|(file, text)| {
        Some((file.strip_suffix("Cargo.toml")?, text.parse::<Table>().expect("a manifest")))
    });
    let mut manifests: BTreeMap<&str, Table> = manifests.collect();
    let root = manifests.remove("").unwrap_or_default();
    let mut found = Vec::new();
    let mut used = BTreeSet::new();
    for (folder, manifest) in &manifests {
        let folders = ["src/", "tests/", "benches/"].map(|name| format!("{folder}{name}"));
        let sources = files.iter().filter(|(file, _)| folders.iter().any(|folder| file.starts_with(folder)));
        let is_used = |name: &str| {
            let path = format!("{}::", name.replace('-', "_"));
            let has_feature =
                || manifest.get("features").is_some_and(|all| format!("{all:?}").contains(&format!("{name}/")));
            sources.clone().any(|(_, text)| text.contains(&path)) || has_feature()
        };
        let all = [names(manifest, "dependencies"), names(manifest, "dev-dependencies")].concat();
        let unused = all.iter().filter(|name| !is_used(name));
        found.extend(unused.map(|name| format!("{folder}Cargo.toml: no source file uses `{name}`")));
        let height = |folder: &str| LAYERS.iter().position(|layer| Some(*layer) == layer_of(folder));
        let higher = manifests.keys().filter(|other| height(folder).is_some() && height(other) > height(folder));
        let upward = higher.map(|other| package_in(other)).filter(|name| all.contains(name));
        found.extend(upward.map(|name| format!("{folder}Cargo.toml: `{name}` is in a higher layer")));
        used.extend(all);
        if PURE.contains(&package_in(folder).as_str()) {
            let is_ours = |name: &str| ["agent-", "console-", "shared-"].iter().any(|prefix| name.starts_with(prefix));
            let is_impure = |name: &str| SIDE_EFFECTS.contains(&name) || (is_ours(name) && !PURE.contains(&name));
            let impure = names(manifest, "dependencies").into_iter().filter(|name| is_impure(name));
            found.extend(impure.map(|name| format!("{folder}Cargo.toml: a pure package depends on `{name}`")));
        }
    }
    let offered = root.get("workspace").and_then(|table| table.as_table()).map(|table| names(table, "dependencies"));
    let unused = offered.into_iter().flatten().filter(|name| !used.contains(name));
    found.extend(unused.map(|name| format!("Cargo.toml: no member uses `{name}`")));
    found
}

#[test]
fn dependencies_are_used_and_keep_pure_packages_pure() {
    let found = breaches(&texts());
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_library_has_a_test_binary_exactly_if_it_has_tests() {
    let files = texts();
    for (file, text) in &files {
        let Some(folder) = file.strip_suffix("Cargo.toml") else { continue };
        let manifest: Table = text.parse().expect("a manifest");
        let Some(library) = manifest.get("lib") else { continue };
        let has_binary = library.get("test").and_then(toml::Value::as_bool).unwrap_or(true);
        let source_folder = format!("{folder}src/");
        let mut sources = files.iter().filter(|(file, _)| file.starts_with(&source_folder));
        let has_tests = sources.any(|(_, code)| code.contains("#[cfg(test)]"));
        assert_eq!(has_binary, has_tests, "{file}: `[lib]` needs `test = false` exactly if there are no unit tests");
    }
}

#[test]
fn unused_and_impure_dependencies_are_found() {
    let files = [
        ("Cargo.toml", "[workspace.dependencies]\ntokio = \"1\"\nrand = \"0.9\"\nold = \"1\""),
        (
            "agent/state/store/Cargo.toml",
            "[dependencies]\ntokio.workspace = true\n[dev-dependencies]\nrand.workspace = true",
        ),
        ("agent/state/store/src/lib.rs", "use tokio::net;"),
        ("agent/api/dns/Cargo.toml", "[target.'cfg(unix)'.dependencies]\nnix.workspace = true"),
        ("agent/src/lib.rs", "use rand::Rng;"),
    ];
    let expected = [
        "agent/api/dns/Cargo.toml: no source file uses `nix`",
        "agent/state/store/Cargo.toml: no source file uses `rand`",
        "agent/state/store/Cargo.toml: a pure package depends on `tokio`",
        "Cargo.toml: no member uses `old`",
    ];
    assert_eq!(breaches(&files.map(|(path, text)| (path.to_owned(), text.to_owned()))), expected);
}

#[test]
fn a_dependency_on_a_higher_layer_is_found() {
    let files = [
        ("agent/api/dns/Cargo.toml", ""),
        ("agent/cluster/raft/Cargo.toml", "[dev-dependencies]\nagent-dns.workspace = true"),
        ("agent/cluster/raft/src/lib.rs", "use agent_dns::Context;"),
    ];
    let found = breaches(&files.map(|(path, text)| (path.to_owned(), text.to_owned())));
    assert_eq!(found, ["agent/cluster/raft/Cargo.toml: `agent-dns` is in a higher layer"]);
}
