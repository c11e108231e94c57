//! Encodes JSON as Go's `encoding/json` does: escapes `<`, `>`, `&`, U+2028 and U+2029, writes numbers in Go's notation
//! and bytes in base64, and indents pretty output by four spaces. For HTTP responses and the values that watches hand
//! over.

use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::Value;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter, PrettyFormatter, Serializer};

/// The initial capacity of the output: enough for a small record, such as a key with its value.
const BYTES_EXPECTED: usize = 512;
/// The bytes that are encoded to base64 at once. A multiple of three, so that only the last chunk of a value has
/// padding.
const BASE64_CHUNK_BYTES: usize = 768;

/// Encodes the bytes that Consul sends. Pretty output is indented and ends in a line feed.
pub fn encode<T: Serialize + ?Sized>(value: &T, pretty: bool) -> serde_json::Result<Vec<u8>> {
    if pretty {
        return encode_indented(value, b"    ");
    }
    let mut bytes = Vec::with_capacity(BYTES_EXPECTED);
    value.serialize(&mut Serializer::with_formatter(&mut bytes, GoFormatter(CompactFormatter)))?;
    Ok(bytes)
}

/// Encodes with `indent` for each level, and a final line feed.
pub fn encode_indented<T: Serialize + ?Sized>(value: &T, indent: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(BYTES_EXPECTED);
    value.serialize(&mut Serializer::with_formatter(&mut bytes, GoFormatter(PrettyFormatter::with_indent(indent))))?;
    bytes.push(b'\n');
    Ok(bytes)
}

/// Whether a value is one that Go's `omitempty` leaves out.
pub fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(on) => !on,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}

/// Like [`is_empty`], also for a struct whose fields are all empty.
pub fn is_blank(value: &Value) -> bool {
    value.as_object().map_or_else(|| is_empty(value), |fields| fields.values().all(is_blank))
}

struct GoFormatter<F>(F);

/// Whether a text may contain a character that only Go escapes. The loop has no branch, so that the compiler can
/// compare many bytes at once.
fn may_need_escape(text: &str) -> bool {
    text.bytes().fold(false, |found, byte| found | (byte == b'<') | (byte == b'>') | (byte == b'&') | (byte == 0xe2))
}

/// Finds the next character that Go escapes and `serde_json` does not: its offset, its length and the escape.
fn next_escape(text: &str) -> Option<(usize, usize, &'static [u8])> {
    let bytes = text.as_bytes();
    bytes.iter().enumerate().find_map(|(at, byte)| match byte {
        b'<' => Some((at, 1, &b"\\u003c"[..])),
        b'>' => Some((at, 1, &b"\\u003e"[..])),
        b'&' => Some((at, 1, &b"\\u0026"[..])),
        0xe2 => match bytes.get(at + 1..at + 3) {
            Some([0x80, 0xa8]) => Some((at, 3, &b"\\u2028"[..])),
            Some([0x80, 0xa9]) => Some((at, 3, &b"\\u2029"[..])),
            _ => None,
        },
        _ => None,
    })
}

/// Go writes the shortest decimal that parses to the same number, without an exponent from 1e-6 to 1e21.
fn write_float<W: ?Sized + Write>(writer: &mut W, value: f64) -> io::Result<()> {
    let size = value.abs();
    if size == 0.0 || (1e-6..1e21).contains(&size) {
        return write!(writer, "{value}");
    }
    let text = format!("{value:e}");
    match text.split_once('e') {
        Some((digits, power)) if !power.starts_with('-') => write!(writer, "{digits}e+{power}"),
        _ => writer.write_all(text.as_bytes()),
    }
}

impl<F: Formatter> Formatter for GoFormatter<F> {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let mut rest = fragment;
        if !may_need_escape(rest) {
            return writer.write_all(rest.as_bytes());
        }
        while let Some((at, width, escape)) = next_escape(rest) {
            writer.write_all(&rest.as_bytes()[..at])?;
            writer.write_all(escape)?;
            rest = &rest[at + width..];
        }
        writer.write_all(rest.as_bytes())
    }

    fn write_char_escape<W: ?Sized + Write>(&mut self, writer: &mut W, escape: CharEscape) -> io::Result<()> {
        match escape {
            CharEscape::Backspace => writer.write_all(b"\\u0008"),
            CharEscape::FormFeed => writer.write_all(b"\\u000c"),
            other => self.0.write_char_escape(writer, other),
        }
    }

    fn write_byte_array<W: ?Sized + Write>(&mut self, writer: &mut W, value: &[u8]) -> io::Result<()> {
        let mut encoded = [0; BASE64_CHUNK_BYTES / 3 * 4];
        writer.write_all(b"\"")?;
        for chunk in value.chunks(BASE64_CHUNK_BYTES) {
            let length = STANDARD.encode_slice(chunk, &mut encoded).map_err(io::Error::other)?;
            writer.write_all(&encoded[..length])?;
        }
        writer.write_all(b"\"")
    }

    fn write_f64<W: ?Sized + Write>(&mut self, writer: &mut W, value: f64) -> io::Result<()> {
        write_float(writer, value)
    }

    fn begin_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_array(writer)
    }

    fn end_array<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_array(writer)
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_array_value(writer, first)
    }

    fn end_array_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_array_value(writer)
    }

    fn begin_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_object(writer)
    }

    fn end_object<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_object(writer)
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, writer: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_object_key(writer, first)
    }

    fn end_object_key<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_object_key(writer)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.begin_object_value(writer)
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, writer: &mut W) -> io::Result<()> {
        self.0.end_object_value(writer)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::encode;

    #[track_caller]
    fn check(value: &Value, compact: &str) {
        assert_eq!(String::from_utf8(encode(value, false).expect("JSON")).expect("text"), compact);
    }

    #[test]
    fn strings_and_numbers_are_encoded_as_by_go() {
        check(
            &json!("<b>&é\u{2028}\u{2029}€\u{8}\u{c}\n\u{1}\u{7f}\"\\"),
            "\"\\u003cb\\u003e\\u0026é\\u2028\\u2029€\\u0008\\u000c\\n\\u0001\u{7f}\\\"\\\\\"",
        );
        check(
            &json!({"<": [1.0, 0.00001, 1e-7, 1e21, 1.5e300, 0.0, -2.5]}),
            r#"{"\u003c":[1,0.00001,1e-7,1e+21,1.5e+300,0,-2.5]}"#,
        );
    }

    #[test]
    fn pretty_output_is_indented_and_ends_in_a_line_feed() {
        let text = encode(&json!({"a": [], "b": {}, "c": [1, {"d": null}]}), true).expect("JSON");
        let expected = "{\n    \"a\": [],\n    \"b\": {},\n    \"c\": [\n        1,\n        {\n            \"d\": null\n        }\n    ]\n}\n";
        assert_eq!(String::from_utf8(text).expect("text"), expected);
    }
}
