//! Other packages change the console's model only through `console_ui::update`.
//!
//! The test finds assignments to a part of the model, and mutable borrows of one. It does not know which methods mutate.

use super::project::texts;

const ASSIGNMENTS: [&str; 4] = [" = ", " += ", " -= ", " |= "];

fn uses_the_model(file: &str) -> bool {
    let is_source = file.starts_with("console/") && file.contains("/src/") && file.ends_with(".rs");
    let is_test = file.ends_with("tests.rs") || file.starts_with("console/fixture/");
    is_source && !is_test && !file.starts_with("console/ui/")
}

fn changes_the_model(line: &str) -> bool {
    let is_path = |letter: char| letter.is_alphanumeric() || "_.".contains(letter);
    line.match_indices("model.").any(|(at, _)| {
        let (before, path) = line.split_at(at);
        let after = path.trim_start_matches(is_path);
        let is_borrowed = before.trim_end_matches(is_path).ends_with("&mut ");
        let is_assigned = ASSIGNMENTS.iter().any(|sign| after.trim_start_matches(')').starts_with(sign));
        is_borrowed || is_assigned || path[..path.len() - after.len()].ends_with("_mut")
    })
}

fn changes(file: &str, text: &str) -> Vec<String> {
    let code = text.split("\nmod tests {").next().unwrap_or(text);
    let lines = code.lines().enumerate().filter(|(_, line)| changes_the_model(line));
    lines.map(|(at, _)| format!("{file}:{}: change the model in console_ui::update", at + 1)).collect()
}

#[test]
fn only_update_changes_the_model() {
    let texts = texts();
    let sources = texts.iter().filter(|(file, _)| uses_the_model(file));
    let found: Vec<String> = sources.flat_map(|(file, text)| changes(file, text)).collect();
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_change_is_told_from_a_read() {
    let changing = [
        "self.model.dirty = false;",
        "(model.width, model.height) = SCREEN;",
        "take(&mut observer.model.history)",
        "model.filter_mut()",
    ];
    for line in changing {
        assert!(changes_the_model(line), "{line}");
    }
    for line in ["update(&mut self.model, msg);", "let now = model.cluster.now;", "if model.width == 0 {"] {
        assert!(!changes_the_model(line), "{line}");
    }
}
