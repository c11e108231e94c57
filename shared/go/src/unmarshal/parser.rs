//! Parses JSON as Go's `encoding/json` does, with Go's syntax errors. The parent module checks the types.
//!
//! The result is a tree that keeps number literals, and the order and duplicates of object members.

use serde_json::Value;

use super::error::JsonError;

/// Maximum nesting depth.
const DEPTH_MAX: usize = 128;
/// The most objects in one body. This bounds memory: an empty object takes two bytes of JSON, and may become a struct
/// of hundreds of bytes.
const OBJECTS_MAX: usize = 8_192;
/// The most values in one body: as many as fit into 1 MiB.
const VALUES_MAX: usize = 1 << 19;

#[derive(Debug, PartialEq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    /// The literal, which Go's errors quote.
    Number(String),
    Text(String),
    List(Vec<Self>),
    /// Members in order, including duplicate names.
    Object(Vec<(String, Self)>),
}

/// A number that no float can hold.
#[derive(Debug, PartialEq)]
pub(super) struct OutOfRange {
    pub(super) literal: String,
}

impl Json {
    /// Go's name of the type.
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::List(_) => "array",
            Self::Object(_) => "object",
        }
    }

    /// Converts to `serde_json`.
    pub(super) fn into_value(self) -> Result<Value, OutOfRange> {
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(value) => value.into(),
            Self::Number(literal) => {
                let whole = literal.parse::<i64>().ok().map(Value::from);
                let number = whole.or_else(|| parse_float(&literal).map(Value::from));
                number.ok_or(OutOfRange { literal })?
            }
            Self::Text(text) => text.into(),
            Self::List(list) => Value::Array(list.into_iter().map(Self::into_value).collect::<Result<_, _>>()?),
            Self::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| Ok((name, value.into_value()?)));
                Value::Object(fields.collect::<Result<_, OutOfRange>>()?)
            }
        })
    }
}

/// Parses a number literal. `None` if it is out of the range of a float.
pub(super) fn parse_float(literal: &str) -> Option<f64> {
    literal.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Parses the first value. Like Go, ignores what follows it.
pub(super) fn first_value(body: &[u8]) -> Result<Json, JsonError> {
    if body.trim_ascii().is_empty() {
        return Err(JsonError::Empty);
    }
    Scanner { rest: body, depth: 0, objects: 0, values: 0 }.value()
}

struct Scanner<'a> {
    rest: &'a [u8],
    depth: usize,
    objects: usize,
    values: usize,
}

impl<'a> Scanner<'a> {
    /// Returns the next byte without consuming it.
    fn peek(&self) -> Result<u8, JsonError> {
        self.rest.first().copied().ok_or(JsonError::Truncated)
    }

    fn next(&mut self) -> Result<u8, JsonError> {
        let byte = self.peek()?;
        self.rest = &self.rest[1..];
        Ok(byte)
    }

    /// Consumes white space and returns the byte after it.
    fn next_token(&mut self) -> Result<u8, JsonError> {
        loop {
            match self.next()? {
                b' ' | b'\t' | b'\r' | b'\n' => {}
                byte => return Ok(byte),
            }
        }
    }

    fn value(&mut self) -> Result<Json, JsonError> {
        let before = self.rest;
        self.values += 1;
        match self.next_token()? {
            _ if self.values > VALUES_MAX => Err(JsonError::TooMany { limit: VALUES_MAX, what: "values" }),
            b'{' if self.objects == OBJECTS_MAX => Err(JsonError::TooMany { limit: OBJECTS_MAX, what: "objects" }),
            token @ (b'{' | b'[') if self.depth == DEPTH_MAX => Err(invalid(token, "exceeded max depth")),
            b'{' => self.nested(Self::object),
            b'[' => self.nested(Self::list),
            b'"' => self.string().map(Json::Text),
            b't' => self.literal("true").map(|()| Json::Bool(true)),
            b'f' => self.literal("false").map(|()| Json::Bool(false)),
            b'n' => self.literal("null").map(|()| Json::Null),
            byte @ (b'-' | b'0'..=b'9') => {
                self.number(byte)?;
                let literal = &before[..before.len() - self.rest.len()];
                Ok(Json::Number(String::from_utf8_lossy(literal).trim_ascii_start().to_owned()))
            }
            byte => Err(invalid(byte, "looking for beginning of value")),
        }
    }

    fn nested(&mut self, read: fn(&mut Self) -> Result<Json, JsonError>) -> Result<Json, JsonError> {
        self.depth += 1;
        let value = read(self)?;
        self.depth -= 1;
        Ok(value)
    }

    fn object(&mut self) -> Result<Json, JsonError> {
        self.objects += 1;
        let mut fields = Vec::new();
        let mut token = self.next_token()?;
        if token == b'}' {
            return Ok(Json::Object(fields));
        }
        loop {
            if token != b'"' {
                return Err(invalid(token, "looking for beginning of object key string"));
            }
            let name = self.string()?;
            match self.next_token()? {
                b':' => fields.push((name, self.value()?)),
                byte => return Err(invalid(byte, "after object key")),
            }
            match self.next_token()? {
                b',' => token = self.next_token()?,
                b'}' => return Ok(Json::Object(fields)),
                byte => return Err(invalid(byte, "after object key:value pair")),
            }
        }
    }

    fn list(&mut self) -> Result<Json, JsonError> {
        let mut list = Vec::new();
        let before = self.rest;
        if self.next_token()? == b']' {
            return Ok(Json::List(list));
        }
        self.rest = before;
        loop {
            list.push(self.value()?);
            match self.next_token()? {
                b',' => {}
                b']' => return Ok(Json::List(list)),
                byte => return Err(invalid(byte, "after array element")),
            }
        }
    }

    /// Parses a string. Invalid UTF-8 and unpaired surrogates become U+FFFD.
    fn string(&mut self) -> Result<String, JsonError> {
        let mut bytes = Vec::new();
        loop {
            let is_plain = |byte: &u8| *byte >= 0x20 && !matches!(byte, b'"' | b'\\');
            let plain = self.rest.iter().position(|byte| !is_plain(byte)).unwrap_or(self.rest.len());
            bytes.extend_from_slice(&self.rest[..plain]);
            self.rest = &self.rest[plain..];
            match self.next()? {
                b'"' => return Ok(String::from_utf8(bytes).unwrap_or_else(|no| lossy(no.as_bytes()))),
                b'\\' => {
                    let one = self.escaped()?;
                    bytes.extend_from_slice(one.encode_utf8(&mut [0; 4]).as_bytes());
                }
                byte => return Err(invalid(byte, "in string literal")),
            }
        }
    }

    fn escaped(&mut self) -> Result<char, JsonError> {
        Ok(match self.next()? {
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            byte @ (b'\\' | b'/' | b'"') => char::from(byte),
            b'u' => {
                let unit = self.utf16_unit()?;
                let before = self.rest;
                if (0xd800..0xdc00).contains(&unit) && self.rest.starts_with(b"\\u") {
                    self.rest = &self.rest[2..];
                    let pair = [unit, self.utf16_unit()?];
                    if let Some(Ok(one)) = char::decode_utf16(pair).next() {
                        return Ok(one);
                    }
                    self.rest = before;
                }
                char::from_u32(unit.into()).unwrap_or(char::REPLACEMENT_CHARACTER)
            }
            byte => return Err(invalid(byte, "in string escape code")),
        })
    }

    /// Parses the four hexadecimal digits of a `\u` escape.
    fn utf16_unit(&mut self) -> Result<u16, JsonError> {
        let mut unit = 0;
        for _ in 0..4 {
            let byte = self.next()?;
            let digit = char::from(byte).to_digit(16);
            let digit = digit.and_then(|digit| u16::try_from(digit).ok());
            unit = (unit << 4) | digit.ok_or_else(|| invalid(byte, "in \\u hexadecimal character escape"))?;
        }
        Ok(unit)
    }

    fn literal(&mut self, word: &'static str) -> Result<(), JsonError> {
        for expected in word.chars().skip(1) {
            let byte = self.next()?;
            if char::from(byte) != expected {
                return Err(JsonError::Literal { byte, word, expected });
            }
        }
        Ok(())
    }

    fn number(&mut self, first: u8) -> Result<(), JsonError> {
        let first = if first == b'-' { self.next()? } else { first };
        match first {
            b'0' => {}
            b'1'..=b'9' => self.digits(),
            byte => return Err(invalid(byte, "in numeric literal")),
        }
        if self.rest.first() == Some(&b'.') {
            self.next()?;
            self.digit("after decimal point in numeric literal")?;
        }
        if matches!(self.rest.first(), Some(b'e' | b'E')) {
            self.next()?;
            if matches!(self.peek()?, b'+' | b'-') {
                self.next()?;
            }
            self.digit("in exponent of numeric literal")?;
        }
        Ok(())
    }

    /// Consumes a digit where the syntax requires one.
    fn digit(&mut self, place: &'static str) -> Result<(), JsonError> {
        let byte = self.next()?;
        if !byte.is_ascii_digit() {
            return Err(invalid(byte, place));
        }
        self.digits();
        Ok(())
    }

    fn digits(&mut self) {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.rest = &self.rest[count..];
    }
}

/// Converts bytes to a string. Like Go, replaces each invalid byte separately.
fn lossy(bytes: &[u8]) -> String {
    let one = |chunk: std::str::Utf8Chunk<'_>| {
        let bad = char::REPLACEMENT_CHARACTER.to_string().repeat(chunk.invalid().len());
        [chunk.valid(), &bad].concat()
    };
    bytes.utf8_chunks().map(one).collect()
}

fn invalid(byte: u8, place: &'static str) -> JsonError {
    JsonError::Invalid { byte, place }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Json, OutOfRange, first_value};

    #[test]
    fn syntax_errors_have_gos_text() {
        let check = |text: &str, expected: &str| {
            assert_eq!(
                first_value(text.as_bytes()).map_err(|error| error.to_string()),
                Err(expected.to_owned()),
                "{text}"
            )
        };
        check("", "EOF");
        check(" \n", "EOF");
        let cuts = ["{", "{\"a\"", "{\"a\":", "{\"a\":1", "{\"a\":1,", "[", "[1", "\"a", "\"\\", "\"\\u1", "tru", "-"];
        for cut in cuts.into_iter().chain(["1.", "1e", "\"\\ud800\\u"]) {
            check(cut, "unexpected EOF");
        }
        check("{\"a\":1,}", "invalid character '}' looking for beginning of object key string");
        check("{\"a\":1 \"b\":2}", "invalid character '\"' after object key:value pair");
        check("{\"a\" 1}", "invalid character '1' after object key");
        check("{a:1}", "invalid character 'a' looking for beginning of object key string");
        check("{'a':1}", "invalid character '\\'' looking for beginning of object key string");
        check("[1 2]", "invalid character '2' after array element");
        check("[1,]", "invalid character ']' looking for beginning of value");
        check("nope", "invalid character 'o' in literal null (expecting 'u')");
        check("\"\\x\"", "invalid character 'x' in string escape code");
        check("\"\\u12g4\"", "invalid character 'g' in \\u hexadecimal character escape");
        check("\"a\nb\"", "invalid character '\\n' in string literal");
        check("é", "invalid character 'Ã' looking for beginning of value");
        check("\u{0}", "invalid character '\\x00' looking for beginning of value");
        check("\u{7f}", "invalid character '\\u007f' looking for beginning of value");
        check("-x", "invalid character 'x' in numeric literal");
        check("1.x", "invalid character 'x' after decimal point in numeric literal");
        check("1e+x", "invalid character 'x' in exponent of numeric literal");
        check(&"[".repeat(100_000), "invalid character '[' exceeded max depth");
        check(&"{\"a\":".repeat(100_000), "invalid character '{' exceeded max depth");
        assert_eq!(
            first_value(b"\xff").map_err(|error| error.to_string()),
            Err("invalid character 'ÿ' looking for beginning of value".to_owned())
        );
    }

    #[test]
    fn first_value_is_parsed_as_by_go() {
        let check = |text: &[u8], expected: serde_json::Value| {
            assert_eq!(first_value(text).map(Json::into_value), Ok(Ok(expected)), "{}", String::from_utf8_lossy(text));
        };
        check(
            br#" {"a": [1, -0.5e-3, "x\n\/", true, false, null, {}, []]} x"#,
            json!({"a": [1, -0.0005, "x\n/", true,
            false, null, {}, []]}),
        );
        check(b"0", json!(0));
        check(br#""\u00e9\ud83d\ude00""#, json!("é😀"));
        check(br#""\ud800 \ud800\u0041 \ude00""#, json!("\u{fffd} \u{fffd}A \u{fffd}"));
        check(b"\"a\xff\xe2\x82b\"", json!("a\u{fffd}\u{fffd}\u{fffd}b"));
        assert_eq!(first_value(b"[ 1e3]"), Ok(Json::List(vec![Json::Number("1e3".to_owned())])));
        assert_eq!(first_value(b"1e999").map(Json::into_value), Ok(Err(OutOfRange { literal: "1e999".to_owned() })));
    }
}
