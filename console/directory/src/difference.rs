//! The lines that a step changes, as plain text. Values that may be secrets stay hidden. Pure.

use console_plan::Step;
use console_plan::object::{Content, Kind};
use serde_json::Value;
use shared_text::format;
use shared_values::diff;
use shared_values::secret::Hidden;

use crate::current::document_of;
use crate::document::text;

/// The most lines that are shown of a new value. A plan may create thousands of keys, whose values the reader has in
/// the files.
const NEW_VALUE_LINES_MAX: usize = 3;
const CHANGED_VALUE_LINES_MAX: usize = 100;
/// The length at which a line of a diff is cut, so that it does not flood the terminal.
const LINE_BYTES_MAX: usize = 1_000;
const HIDDEN: &str = "(hidden: may be a secret)";

pub(crate) fn lines(step: &Step) -> Vec<String> {
    let before = step.before.as_ref().map(|stored| &stored.content);
    match &step.after {
        Some(Content::Value { bytes, flags }) => {
            let (old, old_flags) = match before {
                Some(Content::Value { bytes, flags }) => (Some(&bytes[..]), *flags),
                _ => (None, 0),
            };
            let flags = (*flags != old_flags).then(|| format!("flags: {old_flags}, then {flags}"));
            flags.into_iter().chain(of_value(&step.name.text, old, bytes)).collect()
        }
        Some(Content::Document(new)) => {
            let old = before.map_or(&Value::Null, document_of);
            let mut lines = changed_lines(&fields(old), &fields(new), Hidden::Nothing, false);
            // Omit the name of a new object, which the row of the step already shows.
            lines.retain(|line| before.is_some() || !line.starts_with("+ Name = "));
            lines.extend(changed_lines(text(old, "Rules"), text(new, "Rules"), Hidden::Nothing, true));
            lines
        }
        // Show the fields of a deleted binding rule, because its name does not tell it from its neighbours.
        None if step.name.kind == Kind::BindingRule => {
            changed_lines(&fields(before.map_or(&Value::Null, document_of)), "", Hidden::Nothing, false)
        }
        Some(Content::Recorded) | None => Vec::new(),
    }
}

fn of_value(key: &str, before: Option<&[u8]>, new: &[u8]) -> Vec<String> {
    let old = before.unwrap_or_default();
    if old == new {
        return Vec::new();
    }
    let (Ok(old_text), Ok(new_text)) = (str::from_utf8(old), str::from_utf8(new)) else {
        return vec![format!("binary; bytes: {}, then {}", old.len(), new.len())];
    };
    let mut lines = match Hidden::of(key, old).max(Hidden::of(key, new)) {
        Hidden::Whole => vec![HIDDEN.to_owned()],
        hidden => changed_lines(old_text, new_text, hidden, true),
    };
    for line in lines.iter_mut().filter(|line| line.len() > LINE_BYTES_MAX) {
        line.truncate(line.floor_char_boundary(LINE_BYTES_MAX));
        line.push('…');
    }
    let lines_max = if before.is_some() { CHANGED_VALUE_LINES_MAX } else { NEW_VALUE_LINES_MAX };
    if lines.len() > lines_max + 1 {
        let more = lines.split_off(lines_max).len();
        lines.push(format!("more lines: {more}"));
    }
    // Do not point out the final newline of a new value with several lines. It is a surprise only in a value of one
    // line.
    let is_new_text_file = before.is_none() && new_text.ends_with('\n') && new_text.lines().nth(1).is_some();
    lines.extend(invisible_changes(old_text, if is_new_text_file { new_text.trim_end() } else { new_text }));
    lines
}

/// Describes changes that no diff of lines shows, such as those of line ends. Editors make such changes unasked.
fn invisible_changes(old: &str, new: &str) -> Vec<String> {
    let change = |what: &str, has: fn(&str) -> bool| match (has(old), has(new)) {
        (false, true) => Some(format!("the value gains {what}")),
        (true, false) => Some(format!("the value loses {what}")),
        _ => None,
    };
    let changes = [
        change("a byte-order mark", |text| text.starts_with('\u{feff}')),
        change("CRLF line ends", |text| text.contains("\r\n")),
        change("a final newline", |text| text.ends_with('\n')),
    ];
    let changes: Vec<String> = changes.into_iter().flatten().collect();
    if changes.is_empty() && old.lines().eq(new.lines()) { vec!["only line ends differ".to_owned()] } else { changes }
}

/// The changed lines between two texts. With `has_context`, each change is preceded by the line before it, which in ACL
/// rules names the resource.
fn changed_lines(old: &str, new: &str, hidden: Hidden, has_context: bool) -> Vec<String> {
    let shown = |sign: char, line: &str| {
        format!("{sign} {}", if hidden.includes(line) { HIDDEN.into() } else { format::clean(line) })
    };
    let mut lines = Vec::new();
    for hunk in diff::hunks(old, new) {
        if has_context {
            lines.extend(hunk.context.map(|line| shown(' ', line)));
        }
        lines.extend(hunk.removed.iter().map(|line| shown('-', line)));
        lines.extend(hunk.added.iter().map(|line| shown('+', line)));
    }
    lines
}

/// A line such as `Service.Near = "_agent"` for each field and each item of a list, apart from the rules.
fn fields(document: &Value) -> String {
    fn add(path: &str, value: &Value, lines: &mut Vec<String>) {
        match value {
            Value::Object(fields) => fields.iter().for_each(|(name, it)| add(&format!("{path}.{name}"), it, lines)),
            Value::Array(items) => lines.extend(items.iter().map(|item| format!("{path}[] = {item}"))),
            _ => lines.push(format!("{path} = {value}")),
        }
    }
    let mut lines = Vec::new();
    for (name, value) in document.as_object().into_iter().flatten().filter(|(name, _)| *name != "Rules") {
        add(name, value, &mut lines);
    }
    lines.join("\n")
}
