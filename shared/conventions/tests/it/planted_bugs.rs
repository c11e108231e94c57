//! Checks that each patch in `.ci/planted` still applies, and that its test still exists.

use std::collections::BTreeMap;

use super::project::texts;

/// The text of each file, by its path.
type Files = BTreeMap<String, String>;

/// Returns the rest of the only line with this prefix.
fn only_line<'a>(text: &'a str, prefix: &str) -> Result<&'a str, String> {
    let found: Vec<_> = text.lines().filter_map(|line| line.strip_prefix(prefix)).collect();
    match found[..] {
        [rest] => Ok(rest),
        _ => Err(format!("needs exactly one line that begins with `{prefix}`")),
    }
}

/// The old line must be unique and the new one absent, since a patch without context is found by these lines alone.
fn check_diff(patch: &str, files: &Files) -> Result<(), String> {
    let file = only_line(patch, "+++ b/")?;
    let code = files.get(file).ok_or(format!("there is no {file}"))?;
    let (_, hunk) = patch.split_once("\n@@").ok_or("has no hunk")?;
    if hunk.trim_end().lines().skip(1).count() != 2 {
        return Err("must replace one line, without context".to_owned());
    }
    let count = |wanted: &str| code.lines().filter(|line| *line == wanted).count();
    if count(only_line(hunk, "+")?) > 0 {
        return Err(format!("{file} contains the bug"));
    }
    match count(only_line(hunk, "-")?) {
        1 => Ok(()),
        count => Err(format!("{file} has the replaced line {count} times")),
    }
}

fn check_test(patch: &str, files: &Files) -> Result<(), String> {
    let words: Vec<_> = only_line(patch, "Test: ")?.split(' ').collect();
    let (package, sources, test) = match words[..] {
        [package, "--lib", test] => (package, "src/".to_owned(), test),
        [package, "--test", target, test] => (package, format!("tests/{target}/"), test),
        _ => return Err("`Test:` needs a package, a target and a test".to_owned()),
    };
    let name = format!("[package]\nname = \"{package}\"\n");
    let mut manifests = files.iter().filter(|(_, text)| text.contains(&name));
    let folder = manifests.find_map(|(file, _)| file.strip_suffix("Cargo.toml"));
    let folder = folder.ok_or(format!("there is no package {package}"))?.to_owned() + &sources;
    let function = format!("fn {}()", test.rsplit("::").next().unwrap_or(test));
    let exists = files.iter().any(|(file, code)| file.starts_with(&folder) && code.contains(&function));
    if exists { Ok(()) } else { Err(format!("there is no `{function}` in {folder}")) }
}

fn check_patch(patch: &str, files: &Files) -> Result<(), String> {
    only_line(patch, "Promise: ")?;
    only_line(patch, "Source: ")?;
    check_diff(patch, files)?;
    check_test(patch, files)
}

#[test]
fn every_planted_bug_applies_and_names_an_existing_test() {
    let files: Files = texts().into_iter().collect();
    let is_patch = |file: &str| file.starts_with(".ci/planted/") && file.ends_with(".patch");
    let patches: Vec<_> = files.iter().filter(|(file, _)| is_patch(file)).collect();
    assert!(!patches.is_empty(), "the patches were not found");
    let problem = |(file, patch): (&String, &String)| Some(format!("{file}: {}", check_patch(patch, &files).err()?));
    let problems: Vec<_> = patches.into_iter().filter_map(problem).collect();
    assert!(problems.is_empty(), "see .ci/planted/README.md:\n{}", problems.join("\n"));
}

#[test]
fn an_orphaned_patch_is_found() {
    let files = [("a/Cargo.toml", "[package]\nname = \"a\"\n"), ("a/src/lib.rs", "good\n}\n}\nfn works() {}\n")];
    let files: Files = files.map(|(file, text)| (file.to_owned(), text.to_owned())).into();
    let patch = "Promise: P\nSource: S\nTest: a --lib tests::works\n\n+++ b/a/src/lib.rs\n@@ -1 +1 @@\n-good\n+bad\n";
    assert_eq!(check_patch(patch, &files), Ok(()));
    for (from, to, expected) in [
        ("Promise: P\n", "", "needs exactly one line that begins with `Promise: `"),
        ("lib.rs", "moved.rs", "there is no a/src/moved.rs"),
        ("-good", " context\n-good", "must replace one line, without context"),
        ("-good", "-edited", "a/src/lib.rs has the replaced line 0 times"),
        ("-good", "-}", "a/src/lib.rs has the replaced line 2 times"),
        ("-good\n+bad", "-better\n+good", "a/src/lib.rs contains the bug"),
        ("Test: a", "Test: b", "there is no package b"),
        ("--lib ", "", "`Test:` needs a package, a target and a test"),
        ("works", "renamed", "there is no `fn renamed()` in a/src/"),
        ("--lib", "--test it", "there is no `fn works()` in a/tests/it/"),
    ] {
        assert_eq!(check_patch(&patch.replace(from, to), &files), Err(expected.to_owned()));
    }
}
