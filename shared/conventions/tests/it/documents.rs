//! Checks that the documentation is complete and that what it names exists.

use std::path::Path;

use shared_events::KINDS;

use super::project::{root, texts};

fn read(file: &str) -> String {
    let path = root().join(file);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the variants of all enums named `…Event` in formatted code, as spelled on the wire.
fn types(code: &str) -> Vec<String> {
    let bodies = code.split("\npub enum ").skip(1).filter_map(|rest| rest.split_once(" {\n"));
    let bodies = bodies.filter(|(name, _)| name.ends_with("Event")).map(|(_, body)| body);
    let lines = bodies.flat_map(|body| body.lines().take_while(|line| *line != "}"));
    let names = lines.filter_map(|line| line.strip_prefix("    ")?.split(|c: char| !c.is_alphanumeric()).next());
    names.filter(|name| !name.is_empty()).map(kebab).collect()
}

fn kebab(name: &str) -> String {
    let mut out = String::new();
    for c in name.chars() {
        if c.is_uppercase() && !out.is_empty() {
            out.push('-');
        }
        out.push(c.to_ascii_lowercase());
    }
    out
}

#[test]
fn every_kind_and_type_of_event_is_in_the_document() {
    let document = read("assets/docs/events.md");
    let sources = texts().into_iter().filter(|(file, _)| file.starts_with("shared/events/src/"));
    let mut types: Vec<_> = sources.flat_map(|(_, code)| types(&code)).collect();
    assert!(types.len() > 20, "the types were not found: {types:?}");
    types.extend(KINDS.map(str::to_owned));
    types.retain(|name| !document.contains(&format!("`{name}`")));
    assert!(types.is_empty(), "events.md does not tell of {types:?}");
}

#[test]
fn every_package_is_in_the_architecture() {
    let document = read("assets/docs/ARCHITECTURE.md");
    let texts = texts();
    let folders = texts.iter().filter_map(|(file, _)| file.strip_suffix("/Cargo.toml"));
    let missing: Vec<_> = folders.filter(|folder| !document.contains(&format!("`{folder}`"))).collect();
    assert!(missing.is_empty(), "ARCHITECTURE.md lacks {missing:?}");
}

/// Returns the texts in backticks of a line.
fn code_spans(line: &str) -> Vec<&str> {
    line.split('`').skip(1).step_by(2).collect()
}

/// Returns the anchors that GitHub makes of the headings of a page.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(|heading| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "")
    })
}

/// Returns one message for each path, link or name in a page that does not exist.
fn broken_references(page: &str, text: &str) -> Vec<String> {
    let root = root();
    let folder = Path::new(page).parent().unwrap_or(Path::new(""));
    let is_path = |span: &&str| {
        let is_ours = ["agent/", "console/", "shared/", "assets/", ".ci/"].iter().any(|top| span.starts_with(top));
        is_ours && !span.contains([' ', '*', ':', '{', '…'])
    };
    let mut broken = Vec::new();
    for line in text.lines() {
        let spans = code_spans(line);
        let paths = spans.iter().copied().filter(is_path).filter(|path| !root.join(path).exists());
        broken.extend(paths.map(|path| format!("{page}: there is no {path}")));
        let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let file = if file.is_empty() { root.join(page) } else { root.join(folder).join(file) };
            let has_anchor = || anchors(&std::fs::read_to_string(&file).unwrap_or_default()).any(|it| it == anchor);
            let is_found = if anchor.is_empty() { file.exists() } else { has_anchor() };
            if !is_found {
                broken.push(format!("{page}: the link to {link} is broken"));
            }
        }
        // Where a page says "`NAME` in `path`", the file at that path must contain the name.
        for pair in spans.windows(2).filter(|pair| line.contains(&format!("`{}` in `{}`", pair[0], pair[1]))) {
            let file = root.join(pair[1]);
            if file.is_file() && !std::fs::read_to_string(file).unwrap_or_default().contains(pair[0]) {
                broken.push(format!("{page}: there is no {} in {}", pair[0], pair[1]));
            }
        }
    }
    broken
}

#[test]
fn references_in_the_documentation_exist() {
    let docs = std::fs::read_dir(root().join("assets/docs")).expect("the docs");
    let names = docs.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut pages: Vec<_> =
        names.filter(|name| name.ends_with(".md")).map(|name| format!("assets/docs/{name}")).collect();
    let others =
        ["README.md", "assets/README.md", ".github/CONTRIBUTING.md", ".github/extending.md", "agent/testing/README.md"];
    pages.extend(others.map(str::to_owned));
    let broken: Vec<_> = pages.iter().flat_map(|page| broken_references(page, &read(page))).collect();
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn broken_references_are_found() {
    let text = "See `agent/src/nowhere.rs` and [this](nowhere.md), a row of `NOTHING` in `agent/src/lib.rs`.";
    assert_eq!(broken_references("assets/docs/x.md", text).len(), 3);
    let text = "See `agent/src/lib.rs`, [this](events.md#log), [that](https://example.com), `/v1/agent/x`.";
    assert_eq!(broken_references("assets/docs/x.md", text), Vec::<String>::new());
    assert_eq!(broken_references("assets/docs/events.md", "[this](#frames), [that](compat.md#nowhere)").len(), 1);
}

#[test]
fn types_are_read_from_code() {
    let code = "\npub enum AEvent {\n    /// Doc.\n    One {\n        x: u8,\n    },\n    #[serde(a)]\n    TwoParts(State),\n    Three,\n}\n\npub enum Other {\n    Four,\n}\n";
    assert_eq!(types(code), ["one", "two-parts", "three"]);
}
