//! Finds dependencies that no source file uses: they cost every build for nothing.

use super::source::{blank, tokens};

/// Returns one message for each unused dependency.
pub(crate) fn unused(files: &[(String, String)]) -> Vec<String> {
    let members = ["agent", "agent/core", "agent/engine", "agent/workers", "console", "console/ui", "shared"];
    let manifest = |path: String| files.iter().find(|(file, _)| *file == path).map(|(_, text)| text.as_str());
    let mut found = Vec::new();
    let mut used = Vec::new();
    for member in members {
        let names = dependencies(manifest(format!("{member}/Cargo.toml")).unwrap_or_default(), "dependencies]");
        // Not those of the packages within it.
        let folders = ["src", "tests", "benches"].map(|folder| format!("{member}/{folder}/"));
        let is_own = |file: &str| folders.iter().any(|folder| file.starts_with(folder)) && file.ends_with(".rs");
        let sources = files.iter().filter(|(file, _)| is_own(file));
        let words: std::collections::BTreeSet<String> =
            sources.flat_map(|(_, text)| tokens(&blank(text))).map(|token| token.text).collect();
        let idle = names.iter().filter(|name| !words.contains(&name.replace('-', "_")));
        found.extend(idle.map(|name| format!("{member}/Cargo.toml: no source file uses `{name}`")));
        used.extend(names);
    }
    let offered = dependencies(manifest("Cargo.toml".to_owned()).unwrap_or_default(), "[workspace.dependencies]");
    let idle = offered.into_iter().filter(|name| !used.contains(name));
    found.extend(idle.map(|name| format!("Cargo.toml: no member uses `{name}`")));
    found
}

/// Returns the dependencies listed in all sections whose header ends with `section`.
fn dependencies(manifest: &str, section: &str) -> Vec<String> {
    let mut is_inside = false;
    let mut names = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            is_inside = line.trim_end().ends_with(section);
        } else if let Some((name, _)) = line.split_once(['.', ' ', '=']).filter(|_| is_inside && !line.starts_with('#'))
        {
            names.push(name.to_owned());
        }
    }
    names
}

#[test]
fn unused_dependencies_are_found() {
    let file = |path: &str, text: &str| (path.to_owned(), text.to_owned());
    let files = [
        file("Cargo.toml", "[workspace.dependencies]\nserde-json = \"1\"\nrand = \"0.9\"\nold = { version = \"1\" }"),
        file(
            "agent/Cargo.toml",
            "[dependencies]\nserde-json.workspace = true\n\n[dev-dependencies]\nrand = { workspace = true }",
        ),
        file("agent/src/lib.rs", "use serde_json::Value; // rand"),
        file("agent/core/src/lib.rs", "use rand::Rng;"),
    ];
    assert_eq!(unused(&files), ["agent/Cargo.toml: no source file uses `rand`", "Cargo.toml: no member uses `old`"]);
}
