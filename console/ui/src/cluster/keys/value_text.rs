//! The value of a key in lines that fit the pane. Pure.

use shared_i18n::t;
use shared_values::key_value::{self, ValueFormat};
use shared_values::secret::Hidden;

use crate::text::text_width;

/// The value in lines of at most `columns`, without its hidden part.
pub fn lines(value: &[u8], format: ValueFormat, hidden: Hidden, columns: usize) -> Vec<String> {
    let format = format.resolve(value);
    let hidden = hidden.in_format(format);
    if hidden == Hidden::Whole {
        return wrap(cover(), columns);
    }
    let lines = key_value::lines(value, format);
    match format {
        ValueFormat::Hex => lines,
        _ => lines.iter().flat_map(|line| wrap(shown(line, hidden), columns)).collect(),
    }
}

/// The text to show for a line of a value: the line itself, or a placeholder if it is hidden as a secret.
pub(crate) fn shown(line: &str, hidden: Hidden) -> &str {
    if hidden.includes(line) { cover() } else { line }
}

/// Breaks a line at exactly `columns`, not at spaces, so that joining the parts gives the original line.
pub(super) fn wrap(line: &str, columns: usize) -> Vec<String> {
    let mut parts = Vec::new();
    let mut rest = line;
    loop {
        let (part, _) = text_width::head(rest, columns.max(2));
        parts.push(part.to_owned());
        rest = &rest[part.len()..];
        if rest.is_empty() {
            return parts;
        }
    }
}

/// The text in place of a hidden value or line.
pub(crate) fn cover() -> &'static str {
    t!("hidden, since it may be a secret: u reveals it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_wrap() {
        assert_eq!(lines(b"abcde", ValueFormat::Text, Hidden::Nothing, 2), ["ab", "cd", "e"]);
        assert_eq!(lines("北京".as_bytes(), ValueFormat::Text, Hidden::Nothing, 3), ["北", "京"]);
        assert_eq!(lines(b"\xff", ValueFormat::Auto, Hidden::Nothing, 2).len(), 1, "a hex dump does not wrap");
    }
}
