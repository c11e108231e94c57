//! Rules for keys, and their values as lines of text, indented JSON or a hex dump. Pure.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use shared_i18n::t;
use shared_text::format;

/// Bytes per line of a hex dump.
const HEX_COLUMNS: usize = 16;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueFormat {
    /// JSON if the value is an object or a list, text if it is UTF-8, otherwise hex.
    #[default]
    Auto,
    Text,
    Json,
    Hex,
}

impl ValueFormat {
    pub fn next(self) -> Self {
        match self {
            Self::Auto => Self::Text,
            Self::Text => Self::Json,
            Self::Json => Self::Hex,
            Self::Hex => Self::Auto,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Text => "text",
            Self::Json => "JSON",
            Self::Hex => "hex",
        }
    }

    /// The format in which a value is shown. JSON is shown as text if it is invalid.
    pub fn resolve(self, value: &[u8]) -> Self {
        match self {
            Self::Hex => Self::Hex,
            _ if std::str::from_utf8(value).is_err() => Self::Hex,
            Self::Text => Self::Text,
            Self::Auto if !matches!(value.trim_ascii_start().first(), Some(b'{' | b'[')) => Self::Text,
            Self::Auto | Self::Json => match serde_json::from_slice::<IgnoredAny>(value) {
                Ok(_) => Self::Json,
                Err(_) => Self::Text,
            },
        }
    }
}

/// Why a name cannot be that of a key.
pub fn name_error(name: &str) -> Option<&'static str> {
    if name.is_empty() || name.ends_with('/') {
        return Some(t!("the name is missing"));
    }
    let has_empty_part = name.starts_with('/') || name.contains("//");
    has_empty_part
        .then(|| t!("Consul's API cannot address names with an empty part: a name begins without / and has no //"))
}

/// The lines of a value in this format. Long lines are not wrapped.
pub fn lines(value: &[u8], format: ValueFormat) -> Vec<String> {
    let text = String::from_utf8_lossy(value);
    let text = match format.resolve(value) {
        ValueFormat::Hex => return value.chunks(HEX_COLUMNS).enumerate().map(|(at, part)| hex(at, part)).collect(),
        ValueFormat::Json => indent(&text).into(),
        _ => text,
    };
    text.lines().map(|line| format::clean(line).into_owned()).collect()
}

/// One line of a hex dump: `00000010  68 65 6c 6c 6f  hello`.
fn hex(at: usize, part: &[u8]) -> String {
    let bytes: String = part.iter().map(|byte| format!("{byte:02x} ")).collect();
    let shown = |byte: &u8| if (0x20..0x7f).contains(byte) { char::from(*byte) } else { '.' };
    let text: String = part.iter().map(shown).collect();
    format!("{:08x}  {bytes:48} {text}", at * HEX_COLUMNS)
}

/// Indents valid JSON. Numbers and strings stay as they are written, which a parser does not guarantee.
fn indent(json: &str) -> String {
    let mut out = String::with_capacity(json.len() * 2);
    let mut depth = 0_usize;
    let mut in_string = false;
    let mut is_escaped = false;
    let mut chars = json.chars().filter(|c| !c.is_ascii_control()).peekable();
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        // The indentation is capped, or deep nesting would make the text longer than the value by a factor of its
        // depth.
        out.extend(std::iter::repeat_n("  ", depth.min(20)));
    };
    while let Some(c) = chars.next() {
        if in_string {
            out.push(c);
            in_string = is_escaped || c != '"';
            is_escaped = c == '\\' && !is_escaped;
            continue;
        }
        match c {
            ' ' => {}
            '{' | '[' => {
                out.push(c);
                while chars.peek() == Some(&' ') {
                    chars.next();
                }
                if !matches!(chars.peek(), Some('}' | ']')) {
                    depth += 1;
                    new_line(&mut out, depth);
                } else if let Some(end) = chars.next() {
                    out.push(end);
                }
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                new_line(&mut out, depth);
                out.push(c);
            }
            ',' => {
                out.push(c);
                new_line(&mut out, depth);
            }
            ':' => out.push_str(": "),
            c => {
                in_string = c == '"';
                out.push(c);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(value: &[u8], format: ValueFormat, expected: &[&str]) {
        assert_eq!(lines(value, format), expected, "{format:?}");
    }

    #[test]
    fn values_are_shown_in_the_format_that_fits() {
        check(b"a\nb", ValueFormat::Auto, &["a", "b"]);
        check(
            b"{\"a\": [1.10, {}], \"b\":\"x,\\\"y\"}",
            ValueFormat::Auto,
            &["{", "  \"a\": [", "    1.10,", "    {}", "  ],", "  \"b\": \"x,\\\"y\"", "}"],
        );
        check(b"{\"a\": 1}", ValueFormat::Text, &["{\"a\": 1}"]);
        check(b"{broken", ValueFormat::Json, &["{broken"]);
        let dump = "00000000  ff 41                                            .A";
        check(b"\xffA", ValueFormat::Auto, &[dump]);
        check(b"\xffA", ValueFormat::Text, &[dump]);
        check(b"", ValueFormat::Auto, &[]);
    }

    #[test]
    fn control_characters_are_escaped() {
        check(b"a\x1b[2J", ValueFormat::Text, &["a\\u{1b}[2J"]);
    }
}
