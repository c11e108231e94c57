//! Checks that every text of the console and of the agent's pages has a Chinese one, with the same values.

use std::collections::{BTreeMap, BTreeSet};

use super::project::texts;

/// Folders whose texts are translated.
const FOLDERS: &[&str] = &["agent/api/web/src/", "console/", "shared/"];

fn table() -> BTreeMap<String, String> {
    toml::from_str(shared_i18n::CHINESE_TOML).expect("a TOML table")
}

/// The texts in `t!("…")`.
fn translated(code: &str) -> impl Iterator<Item = String> {
    // The end of a longer macro name, such as `format!(`, is no call of `t!`.
    let calls = code.match_indices("t!(").filter(|(at, _)| !code[..*at].ends_with(char::is_alphanumeric));
    let literals = calls.filter_map(|(at, call)| code[at + call.len()..].trim_start().strip_prefix('"'));
    literals.map(|text| {
        let mut is_escaped = false;
        let end = text.find(|c| {
            let ends = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            ends
        });
        unescaped(&text[..end.expect("a literal ends")])
    })
}

fn unescaped(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        plain.push_str(before);
        let escaped = after.chars().next().unwrap_or('\\');
        rest = &after[escaped.len_utf8().min(after.len())..];
        match escaped {
            'n' => plain.push('\n'),
            '\n' => rest = rest.trim_start(),
            other => plain.push(other),
        }
    }
    plain + rest
}

/// The texts without a translation, and the translations without a text.
fn differences(files: &[(String, String)], table: &BTreeMap<String, String>) -> (Vec<String>, Vec<String>) {
    let mut code = String::new();
    let mut missing = Vec::new();
    let mut literals = BTreeSet::new();
    for (path, text) in files {
        let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let is_missing = |text: &String| !table.contains_key(text) && text.chars().any(char::is_alphabetic);
        missing.extend(translated(text).filter(is_missing).map(|text| format!("{path}: {text:?}")));
        literals.extend(translated(text));
        code.push_str(&unescaped(text));
    }
    // A search of all the code is slow, so it is only for the texts that no `t!` names.
    let is_used = |text: &String| literals.contains(text) || code.contains(text.as_str());
    let unused = table.keys().filter(|text| !is_used(text)).cloned().collect();
    (missing, unused)
}

#[test]
fn every_text_is_translated_and_every_translation_used() {
    let mut files = texts();
    let is_source = |file: &str| file.contains("/src/") && file.ends_with(".rs");
    files.retain(|(file, _)| is_source(file) && FOLDERS.iter().any(|folder| file.starts_with(folder)));
    assert!(files.len() > 100, "the sources were not found");
    let (missing, unused) = differences(&files, &table());
    assert_eq!((missing.join("\n"), unused), (String::new(), Vec::new()));
}

#[test]
fn missing_and_unused_translations_are_found() {
    let code = "fn f() { t!(\n    \"a \\\"b\\\" {c}\", c); format!(\"x\"); t!(\"known\") }\n#[cfg(test)]\nmod tests { t!(\"d\") }";
    let files = [("here.rs".to_owned(), code.to_owned())];
    let table = ["known", "old"].map(|text| (text.to_owned(), text.to_owned())).into();
    let expected = (vec![r#"here.rs: "a \"b\" {c}""#.to_owned()], vec!["old".to_owned()]);
    assert_eq!(differences(&files, &table), expected);
}

#[test]
fn translations_have_the_same_values() {
    let names = |text: &str| {
        let mut names: Vec<_> =
            text.split('{').skip(1).filter_map(|rest| rest.split_once('}')).map(|it| it.0.to_owned()).collect();
        names.sort();
        names.dedup();
        names
    };
    for (english, chinese) in &table() {
        assert_eq!(names(english), names(chinese), "{english}");
    }
}
