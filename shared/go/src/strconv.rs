//! PURE: integers and booleans as Go's `strconv` parses them, with its error messages.

/// A text that is not of the expected type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("strconv.{function}: parsing {text:?}: {reason}")]
pub struct Error {
    function: &'static str,
    text: String,
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("invalid syntax")]
    Syntax,
    #[error("value out of range")]
    Range,
}

impl Reason {
    fn of(self, function: &'static str, text: &str) -> Error {
        Error { function, text: text.to_owned(), reason: self }
    }
}

/// Go's `ParseBool`.
pub fn parse_bool(text: &str) -> Result<bool, Error> {
    to_bool(text).ok_or_else(|| Reason::Syntax.of("ParseBool", text))
}

/// Like [`parse_bool`], for callers that have their own error or none.
pub fn to_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Go's `Atoi`: decimal digits after an optional sign.
pub fn atoi(text: &str) -> Result<i64, Error> {
    if !are_digits(text.strip_prefix(['-', '+']).unwrap_or(text), 10) {
        return Err(Reason::Syntax.of("Atoi", text));
    }
    text.parse().map_err(|_| Reason::Range.of("Atoi", text))
}

/// Go's `ParseUint` with base 10: only digits, no sign.
pub fn parse_uint(text: &str) -> Result<u64, Error> {
    to_uint(text, 10).map_err(|reason| reason.of("ParseUint", text))
}

/// Go's `ParseUint` with base 0, without underscores: the prefix selects the base.
pub fn parse_prefixed_uint(text: &str) -> Result<u64, Error> {
    let (base, digits) = split_prefix(text).unwrap_or((unprefixed_base(text), text));
    to_uint(digits, base).map_err(|reason| reason.of("ParseUint", text))
}

/// Go's `ParseInt` with base 0: the prefix selects the base, and underscores may separate digits.
pub fn parse_int(text: &str) -> Result<i64, Error> {
    let invalid = || Reason::Syntax.of("ParseInt", text);
    let (is_negative, rest) = match text.as_bytes().first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let (base, digits) = split_base(rest).ok_or_else(invalid)?;
    let mut magnitude: u128 = 0;
    for digit in digits.bytes().filter(|byte| *byte != b'_') {
        let digit = char::from(digit).to_digit(base).ok_or_else(invalid)?;
        magnitude = (magnitude * u128::from(base) + u128::from(digit)).min(u128::from(u64::MAX));
    }
    let number = i128::try_from(magnitude).map(|magnitude| if is_negative { -magnitude } else { magnitude });
    number.ok().and_then(|number| i64::try_from(number).ok()).ok_or_else(|| Reason::Range.of("ParseInt", text))
}

fn to_uint(digits: &str, base: u32) -> Result<u64, Reason> {
    if !are_digits(digits, base) {
        return Err(Reason::Syntax);
    }
    u64::from_str_radix(digits, base).map_err(|_| Reason::Range)
}

fn are_digits(text: &str, base: u32) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_digit(base))
}

/// Splits a number into base and digits. None without digits or with a misplaced underscore.
fn split_base(text: &str) -> Option<(u32, &str)> {
    let (base, digits) = match split_prefix(text) {
        // An underscore is allowed between prefix and digits.
        Some((base, rest)) => (base, rest.strip_prefix('_').unwrap_or(rest)),
        None => (unprefixed_base(text), text),
    };
    let is_valid = digits.split('_').all(|part| !part.is_empty());
    is_valid.then_some((base, digits))
}

fn split_prefix(text: &str) -> Option<(u32, &str)> {
    let prefixes = [("0x", 16), ("0X", 16), ("0b", 2), ("0B", 2), ("0o", 8), ("0O", 8)];
    prefixes.iter().find_map(|(prefix, base)| Some((*base, text.strip_prefix(prefix)?)))
}

/// The base of a number without a `0x`, `0o` or `0b` prefix: octal with a leading zero, otherwise decimal.
fn unprefixed_base(text: &str) -> u32 {
    if text.len() > 1 && text.starts_with('0') { 8 } else { 10 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_parse_as_in_go() {
        let check = |text: &str, expected: Result<i64, &str>| {
            let expected = expected.map_err(|reason| format!("strconv.ParseInt: parsing {text:?}: {reason}"));
            assert_eq!(parse_int(text).map_err(|error| error.to_string()), expected);
        };
        check("6379", Ok(6379));
        check("-1", Ok(-1));
        check("+6_379", Ok(6379));
        check("0x18eB", Ok(6379));
        check("0b11", Ok(3));
        check("017", Ok(15));
        check("0_17", Ok(15));
        check("0x_1f", Ok(31));
        check("0", Ok(0));
        check("-9223372036854775808", Ok(i64::MIN));
        for bad in ["", "x", "1.5", "06379", "_1", "1_", "1__2", "0x", "-", "1 ", "é"] {
            check(bad, Err("invalid syntax"));
        }
        for long in ["9223372036854775808", "99999999999999999999999999999999999999999999999999"] {
            check(long, Err("value out of range"));
        }
    }

    #[test]
    fn unsigned_integers_parse_as_in_go() {
        let check = |text: &str, expected: Result<u64, &str>| {
            assert_eq!(parse_uint(text).map_err(|error| error.to_string()), expected.map_err(str::to_owned));
        };
        check("18446744073709551615", Ok(u64::MAX));
        check("18446744073709551616", Err(r#"strconv.ParseUint: parsing "18446744073709551616": value out of range"#));
        check("+1", Err(r#"strconv.ParseUint: parsing "+1": invalid syntax"#));
        check("", Err(r#"strconv.ParseUint: parsing "": invalid syntax"#));
    }
}
