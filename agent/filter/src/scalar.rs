//! Integers and booleans as Go parses them (`strconv`), with its error messages.

/// A value that does not have the type of its selector.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScalarError {
    #[error("strconv.ParseInt: parsing {0:?}: invalid syntax")]
    NotInteger(String),
    #[error("strconv.ParseInt: parsing {0:?}: value out of range")]
    OutOfRange(String),
    #[error("strconv.ParseBool: parsing {0:?}: invalid syntax")]
    NotBool(String),
}

/// Go's `ParseInt` with base 0: the prefix selects the base, and underscores may separate digits.
pub(super) fn parse_int(text: &str) -> Result<i64, ScalarError> {
    let invalid = || ScalarError::NotInteger(text.to_owned());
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
    number.ok().and_then(|number| i64::try_from(number).ok()).ok_or_else(|| ScalarError::OutOfRange(text.to_owned()))
}

/// Splits a number into base and digits. None without digits or with a misplaced underscore.
fn split_base(text: &str) -> Option<(u32, &str)> {
    let prefixes = [("0x", 16), ("0X", 16), ("0b", 2), ("0B", 2), ("0o", 8), ("0O", 8)];
    let prefixed = prefixes.iter().find_map(|(prefix, base)| Some((*base, text.strip_prefix(prefix)?)));
    let (base, digits) = match prefixed {
        // An underscore is allowed between prefix and digits.
        Some((base, rest)) => (base, rest.strip_prefix('_').unwrap_or(rest)),
        None if text.len() > 1 && text.starts_with('0') => (8, text),
        None => (10, text),
    };
    let is_valid = digits.split('_').all(|part| !part.is_empty());
    is_valid.then_some((base, digits))
}

/// Go's `ParseBool`.
pub(super) fn parse_bool(text: &str) -> Result<bool, ScalarError> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(ScalarError::NotBool(text.to_owned())),
    }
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
}
