//! The lines that a step changes, as plain text. Values that may be secrets stay hidden. Pure.

use console_plan::Step;
use console_plan::object::{Content, Kind};
use serde_json::Value;
use shared_values::review::{self, Layout, Line};
use shared_values::secret::Hidden;

use crate::current::document_of;
use crate::document::text;

/// The most lines that are shown of a new value. A plan may create thousands of keys, whose values the reader has in
/// the files.
const NEW_VALUE_LINES_MAX: usize = 3;
const CHANGED_VALUE_LINES_MAX: usize = 100;
/// The length at which a line of a value is cut, so that it does not flood the terminal.
const LINE_BYTES_MAX: usize = 1_000;
const WHOLE: Layout<'_> =
    Layout { hidden: Hidden::Nothing, cover: "(hidden: may be a secret)", width: usize::MAX, lines_max: usize::MAX };

/// With `reveals`, no value is hidden.
pub(crate) fn lines(step: &Step, reveals: bool) -> Vec<String> {
    let before = step.before.as_ref().map(|stored| &stored.content);
    let old = before.map_or(&Value::Null, document_of);
    let of_fields = |new: &Value| {
        let mut lines = review::changed_lines(&fields(old), &fields(new), WHOLE);
        lines.retain(|line| !matches!(line, Line::Context(_)));
        as_text(lines)
    };
    match (&step.after, step.change()) {
        (Some(Content::Value { flags, .. }), Some(change)) => {
            let old_flags = if let Some(Content::Value { flags, .. }) = before { *flags } else { 0 };
            let flags = (*flags != old_flags).then(|| format!("flags: {old_flags}, then {flags}"));
            let hidden = if reveals { Hidden::Nothing } else { change.hidden() };
            let lines_max = if before.is_some() { CHANGED_VALUE_LINES_MAX } else { NEW_VALUE_LINES_MAX };
            let lines = as_text(change.lines(Layout { hidden, width: LINE_BYTES_MAX, lines_max, ..WHOLE }));
            flags.into_iter().chain(lines).collect()
        }
        (Some(Content::Document(new)), _) => {
            let mut lines = of_fields(new);
            // Omit the name of a new object, which the row of the step already shows.
            lines.retain(|line| before.is_some() || !line.starts_with("+ Name = "));
            lines.extend(as_text(review::changed_lines(text(old, "Rules"), text(new, "Rules"), WHOLE)));
            lines
        }
        // Show the fields of a deleted binding rule, because its name does not tell it from its neighbours.
        (None, _) if step.name.kind == Kind::BindingRule => of_fields(&Value::Null),
        _ => Vec::new(),
    }
}

fn as_text(lines: Vec<Line>) -> Vec<String> {
    let text = |line| match line {
        Line::Note(text) => Some(text),
        Line::Context(text) => Some(format!("  {text}")),
        Line::Removed(text) => Some(format!("- {text}")),
        Line::Added(text) => Some(format!("+ {text}")),
        Line::Gap(_) => None,
    };
    lines.into_iter().filter_map(text).collect()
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
