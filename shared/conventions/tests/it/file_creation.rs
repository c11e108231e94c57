//! The programs create files only through `shared/files`, whose callers must state who may read them.

use super::project::texts;

/// Calls that create a named file or a temporary directory with a mode of their own, or with that of the umask.
const CALLS: &[&str] = &[
    "File::create",
    "fs::write(",
    ".create(true)",
    ".create_new(true)",
    "DirBuilder",
    "NamedTempFile",
    "tempdir",
    "TempDir::",
    "tempfile::Builder",
];

fn is_part_of_a_program(file: &str) -> bool {
    let is_source = file.ends_with(".rs") && file.contains("/src/");
    let is_test = file.contains("/tests/") || file.ends_with("tests.rs") || file.contains("/testing");
    is_source && !is_test && !file.starts_with("shared/files/")
}

/// Whether a line has this call. A type whose name only ends in the same way, such as `ScriptFile`, does not count.
fn has_call(line: &str, call: &str) -> bool {
    let continues_name =
        |at: usize| call.starts_with(char::is_uppercase) && line[..at].ends_with(char::is_alphanumeric);
    line.match_indices(call).any(|(at, _)| !continues_name(at))
}

fn breaches(file: &str, text: &str) -> Vec<String> {
    let lines: Vec<&str> = text.lines().collect();
    let begins_tests = |pair: &[&str]| pair[0].starts_with("#[cfg(test)]") && pair[1].ends_with('{');
    let end = lines.windows(2).position(begins_tests).unwrap_or(lines.len());
    let creations = lines[..end].iter().enumerate().filter(|(_, line)| CALLS.iter().any(|call| has_call(line, call)));
    creations.map(|(at, _)| format!("{file}:{}: use shared_files", at + 1)).collect()
}

#[test]
fn files_are_created_in_one_place() {
    let texts = texts();
    let sources = texts.iter().filter(|(file, _)| is_part_of_a_program(file));
    let found: Vec<String> = sources.flat_map(|(file, text)| breaches(file, text)).collect();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_creation_is_found_outside_of_tests() {
    let text = "#[cfg(test)]\nmod tests;\nfs::write(a, b);\n#[cfg(test)]\nmod tests {\nfs::write(a, b);";
    assert_eq!(breaches("lib.rs", text), ["lib.rs:3: use shared_files"]);
}
