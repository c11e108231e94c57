//! Go's string literals: writes them as `%q` does, for Consul's messages that repeat their input, and reads their
//! escapes, for filters.

use std::fmt::{self, Write};

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

pub struct Quoted<'a>(pub &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        for one in self.0.chars() {
            match one {
                '"' | '\\' => write!(f, "\\{one}")?,
                '\u{7}' => f.write_str("\\a")?,
                '\u{8}' => f.write_str("\\b")?,
                '\u{b}' => f.write_str("\\v")?,
                '\u{c}' => f.write_str("\\f")?,
                '\n' => f.write_str("\\n")?,
                '\r' => f.write_str("\\r")?,
                '\t' => f.write_str("\\t")?,
                '\0'..' ' => write!(f, "\\x{:02x}", u32::from(one))?,
                one if is_printable(one) => f.write_char(one)?,
                '\u{10000}'.. => write!(f, "\\U{:08x}", u32::from(one))?,
                one => write!(f, "\\u{:04x}", u32::from(one))?,
            }
        }
        f.write_char('"')
    }
}

/// Why the text after a backslash is no escape.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EscapeError {
    /// No escape begins with that character.
    Unknown,
    /// Digits are missing, or their number is out of range.
    InvalidNumber,
}

/// Escapes a character for a place between single quotes.
pub fn character(one: char) -> String {
    match one {
        '\'' => "\\'".to_owned(),
        '"' => "\"".to_owned(),
        one => Quoted(one.encode_utf8(&mut [0; 4])).to_string().trim_matches('"').to_owned(),
    }
}

/// Interprets the text between two quotes: escapes count between `"`, but not between backquotes. None for an invalid
/// escape or a line break. Invalid UTF-8 becomes U+FFFD.
pub fn unquote(quote: char, text: &str) -> Option<String> {
    if quote == '`' {
        return Some(text.replace('\r', ""));
    }
    if text.contains('\n') {
        return None;
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        rest = push_escape(escape, &mut bytes).ok()?;
    }
    bytes.extend_from_slice(rest.as_bytes());
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Interprets the escape after a backslash, and returns the remaining text. `\x` and octal escapes are bytes, not
/// characters.
fn push_escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Result<&'a str, EscapeError> {
    let (kind, rest) = text.split_at_checked(1).ok_or(EscapeError::Unknown)?;
    let (byte, rest) = match kind.as_bytes()[0] {
        b'a' => (0x07, rest),
        b'b' => (0x08, rest),
        b'f' => (0x0c, rest),
        b'n' => (b'\n', rest),
        b'r' => (b'\r', rest),
        b't' => (b'\t', rest),
        b'v' => (0x0b, rest),
        literal @ (b'\\' | b'"') => (literal, rest),
        b'x' => leading_number::<u8>(rest, 2, 16)?,
        b'0'..=b'7' => leading_number::<u8>(text, 3, 8)?,
        b'u' | b'U' => {
            let (one, rest) = leading_number::<char>(rest, if kind == "u" { 4 } else { 8 }, 16)?;
            bytes.extend_from_slice(one.encode_utf8(&mut [0; 4]).as_bytes());
            return Ok(rest);
        }
        _ => return Err(EscapeError::Unknown),
    };
    bytes.push(byte);
    Ok(rest)
}

/// Go's `strconv.IsPrint`: of all spaces, the ASCII space alone is printable.
#[inline]
pub fn is_printable(one: char) -> bool {
    match one {
        ' '..='~' => true,
        one if one.is_ascii() => false,
        one => !matches!(one.general_category_group(), GeneralCategoryGroup::Separator | GeneralCategoryGroup::Other),
    }
}

fn leading_number<T: TryFrom<u32>>(text: &str, count: usize, base: u32) -> Result<(T, &str), EscapeError> {
    let (digits, rest) = text.split_at_checked(count).ok_or(EscapeError::InvalidNumber)?;
    let number = digits.chars().try_fold(0, |number: u32, digit| Some(number * base + digit.to_digit(base)?));
    let value = number.and_then(|number| T::try_from(number).ok()).ok_or(EscapeError::InvalidNumber)?;
    Ok((value, rest))
}

#[cfg(test)]
mod tests {
    use super::{Quoted, unquote};

    #[test]
    fn texts_are_quoted_as_go_does() {
        let check = |text: &str, expected: &str| assert_eq!(Quoted(text).to_string(), expected);
        check("", r#""""#);
        check("a b'é\"\\", r#""a b'é\"\\""#);
        check("\0\u{7}\u{8}\u{b}\u{c}\n\r\t\u{1f}\u{7f}", r#""\x00\a\b\v\f\n\r\t\x1f\u007f""#);
        check("e\u{301}\u{a0}\u{2028}\u{fffd}\u{e000}", "\"e\u{301}\\u00a0\\u2028\u{fffd}\\ue000\"");
        check("😀\u{10ffff}", r#""😀\U0010ffff""#);
    }

    #[test]
    fn escapes_are_interpreted_as_in_go() {
        let check = |quote: char, text: &str, expected: Option<&str>| {
            assert_eq!(unquote(quote, text).as_deref(), expected, "{quote}{text}{quote}");
        };
        check('"', r"a\n\x41\u00e9\U0001F600\101\\", Some("a\nAé😀A\\"));
        check('"', r"\xff", Some("\u{fffd}"));
        check('`', "a\\q\r\n", Some("a\\q\n"));
        for bad in [r"\q", r"\", r"\x4", r"\xé", r"\u12", r"\ud800", r"\400", r"\18", r"\'", "a\nb"] {
            check('"', bad, None);
        }
    }
}
