//! Why a JSON body is refused, with the texts of Go.

use crate::quote::Quoted;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("EOF")]
    Empty,
    #[error("unexpected EOF")]
    Truncated,
    #[error("invalid character '{}' {place}", shown(*.byte))]
    Invalid { byte: u8, place: &'static str },
    #[error("invalid character '{}' in literal {word} (expecting '{expected}')", shown(*.byte))]
    Literal { byte: u8, word: &'static str, expected: char },
    #[error("the body has more than {limit} JSON {what}")]
    TooMany { limit: usize, what: &'static str },
    #[error("json: unknown field {}", Quoted(.0))]
    UnknownField(String),
    #[error("json: unknown field {}: {reason}", Quoted(.field))]
    UnsupportedField { field: &'static str, reason: &'static str },
    #[error("json: cannot unmarshal {actual} into Go value of type {expected}")]
    BodyType { actual: String, expected: &'static str },
    /// A field has the wrong type. `field` is its path, beginning with the name of its struct.
    #[error("json: cannot unmarshal {actual} into Go struct field {field} of type {expected}")]
    FieldType { actual: String, field: String, expected: &'static str },
    #[error("time: invalid duration \"{0}\"")]
    Duration(String),
    /// An invalid duration. `text` is kept because Go's error quotes it with its sign, and `cause` without.
    #[error("{}", with_sign(.text, .cause))]
    DurationSyntax { text: String, cause: crate::duration::ParseError },
    #[error("strconv.ParseFloat: parsing {}: {reason}", Quoted(.literal))]
    Float { literal: String, reason: &'static str },
}

/// Formats a byte for a syntax error as Go does: as the character with that code, escaped.
fn shown(byte: u8) -> String {
    crate::quote::character(char::from(byte))
}

fn with_sign(text: &str, cause: &crate::duration::ParseError) -> String {
    let magnitude = text.strip_prefix('-').unwrap_or(text);
    cause.to_string().replace(&format!("{magnitude:?}"), &format!("\"{text}\""))
}
