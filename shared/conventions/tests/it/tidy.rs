//! Conventions of single files: the top level, names, headers, paths of one machine.

use super::project::texts;

const HEADER_LINES_MAX: usize = 10;
const TOP: &[&str] =
    &["agent", "console", "shared", "assets", "Cargo.toml", "Cargo.lock", "LICENSE", "README.md", "Vagrantfile"];
/// Names that do not describe the contents.
const EMPTY_NAMES: &[&str] = &["common", "helper", "helpers", "manager", "misc", "util", "utils"];
const CRATES_IO: &str = "registry+https://github.com/rust-lang/crates.io-index";

fn top_level(file: &str) -> Option<String> {
    let top = file.split('/').next().unwrap_or(file);
    let is_known = TOP.contains(&top) || top.starts_with('.');
    (!is_known).then(|| format!("{file}: `{top}` does not belong at the top level"))
}

fn empty_name(file: &str) -> Option<String> {
    let says_nothing = |part: &str| {
        let stem = part.split('.').next().unwrap_or(part);
        stem.split(['_', '-']).any(|word| EMPTY_NAMES.contains(&word))
    };
    file.split('/').any(says_nothing).then(|| format!("{file}: the name does not describe the contents"))
}

/// Finds paths that exist on one machine only.
fn machine_path(file: &str, text: &str) -> Vec<String> {
    // The paths are split into pieces, so that this file passes its own check.
    let places = [concat!("/wo", "rk/"), concat!("/ro", "ot/"), concat!("/ho", "me/"), concat!("/tmp/", "wt/")];
    let breaches = text.lines().enumerate().filter(|(_, line)| {
        // A match counts only at the start of a path. In the middle of a longer path, the same folder name is harmless.
        let starts_path = |at: usize| at == 0 || !line.as_bytes()[at - 1].is_ascii_alphanumeric();
        places.iter().any(|place| line.match_indices(place).any(|(at, _)| starts_path(at)))
    });
    breaches.map(|(at, _)| format!("{file}:{}: a path of one machine", at + 1)).collect()
}

/// Crates must come from crates.io; mirrors are configured outside of the repository.
fn other_registry(file: &str, text: &str) -> Vec<String> {
    let is_lock = file == "Cargo.lock";
    let is_setting = file.ends_with("Cargo.toml") || file.starts_with(".cargo/");
    let breaches = text.lines().enumerate().filter(|(_, line)| {
        let line = line.trim();
        let elsewhere = is_lock && line.starts_with("source = ") && !line.contains(CRATES_IO);
        let words = ["[registries", "[registry]", "[source", "replace-with", "registry ="];
        elsewhere || (is_setting && words.iter().any(|word| line.contains(word)))
    });
    breaches.map(|(at, _)| format!("{file}:{}: a registry other than crates.io", at + 1)).collect()
}

fn header(file: &str, text: &str) -> Option<String> {
    let lines = text.lines().take_while(|line| line.starts_with("//!")).count();
    match lines {
        0 => Some(format!("{file}:1: the header (`//!`) is missing")),
        lines if lines > HEADER_LINES_MAX => {
            Some(format!("{file}:1: the header has {lines} lines, {HEADER_LINES_MAX} are enough"))
        }
        _ => None,
    }
}

/// Finds tests that are ignored without a reason, and re-exports of another package.
fn forbidden_lines(file: &str, text: &str) -> Vec<String> {
    let rules = [
        ("#[ignore]", "an ignored test without a reason"),
        ("pub use agent_", "a re-export of another package"),
        ("pub use console_", "a re-export of another package"),
        ("pub use shared_", "a re-export of another package"),
    ];
    let check = |(at, line): (usize, &str)| {
        let (_, what) = rules.iter().find(|(start, _)| line.trim_start().starts_with(start))?;
        Some(format!("{file}:{}: {what}", at + 1))
    };
    text.lines().enumerate().filter_map(check).collect()
}

fn breaches(file: &str, text: &str) -> Vec<String> {
    let mut found: Vec<String> = top_level(file).into_iter().chain(empty_name(file)).collect();
    found.extend(machine_path(file, text));
    found.extend(other_registry(file, text));
    if file.ends_with(".rs") {
        found.extend(header(file, text));
        found.extend(forbidden_lines(file, text));
    }
    found
}

#[test]
fn conventions_are_kept() {
    let found: Vec<String> = texts().iter().flat_map(|(file, text)| breaches(file, text)).collect();
    assert!(found.is_empty(), "{} violations:\n{}", found.len(), found.join("\n"));
}

#[track_caller]
fn check(file: &str, text: &str, expected: &[&str]) {
    assert_eq!(breaches(file, text), expected);
}

#[test]
fn each_check_finds_its_violation() {
    check("README.md", "fine", &[]);
    check("notes.txt", "", &["notes.txt: `notes.txt` does not belong at the top level"]);
    check("assets/lab/utils.sh", "", &["assets/lab/utils.sh: the name does not describe the contents"]);
    check(
        "agent/state/store/src/kv_helper.rs",
        "//! Fine.",
        &["agent/state/store/src/kv_helper.rs: the name does not describe the contents"],
    );
    check("README.md", concat!("see /wo", "rk/x"), &["README.md:1: a path of one machine"]);
    check("README.md", concat!("a\nand /ho", "me/me"), &["README.md:2: a path of one machine"]);
    check("README.md", concat!("git", "/wo", "rk/"), &[]);
    let lock = "source = \"registry+https://crates.example.com/index\"";
    check("Cargo.lock", lock, &["Cargo.lock:1: a registry other than crates.io"]);
    check("Cargo.lock", "source = \"registry+https://github.com/rust-lang/crates.io-index\"", &[]);
    check(".cargo/config.toml", "[source.crates-io]", &[".cargo/config.toml:1: a registry other than crates.io"]);
}

#[test]
fn each_check_of_code_finds_its_violation() {
    let file = "agent/state/store/src/kv.rs";
    check(file, "//! Fine.\nfn f() {}", &[]);
    check(file, "fn f() {}", &["agent/state/store/src/kv.rs:1: the header (`//!`) is missing"]);
    check(file, &"//! x\n".repeat(11), &["agent/state/store/src/kv.rs:1: the header has 11 lines, 10 are enough"]);
    check(
        file,
        "//! x\n    #[ignore]\nfn f() {}",
        &["agent/state/store/src/kv.rs:2: an ignored test without a reason"],
    );
    check(file, "//! x\n#[ignore = \"needs root\"]\nfn f() {}", &[]);
    check(file, "//! x\npub use shared_acl::X;", &["agent/state/store/src/kv.rs:2: a re-export of another package"]);
}
