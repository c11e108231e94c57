//! Parses the IDs of sessions and prepared queries, with Consul's errors.

use uuid::Uuid;

use super::error::Error;

const LENGTH: usize = 36;

/// `what` names the object with the ID.
///
/// Consul: up to four hyphens may stand anywhere. With fewer, the ID is valid and too long for any object to have it.
pub(super) fn parse(text: &str, what: &str) -> Result<Uuid, Error> {
    if let Some(id) = Uuid::try_parse(text).ok().filter(|_| text.len() == LENGTH) {
        return Ok(id);
    }
    let digits = text.replace('-', "");
    match digits.len() {
        32 | 34 | 36 if text.len() == LENGTH && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
            Ok(Uuid::try_parse(&digits).unwrap_or(Uuid::max()))
        }
        _ => Err(Error::RejectedByServer(format!("failed {what} lookup: index error: {}", fault(text)))),
    }
}

/// The reason why a text is no UUID.
pub(super) fn fault(text: &str) -> String {
    let invalid = text.chars().find(|digit| *digit != '-' && !digit.is_ascii_hexdigit());
    match invalid {
        _ if text.len() != LENGTH => format!("UUID must be {LENGTH} characters"),
        Some(digit) => format!("Invalid UUID: encoding/hex: invalid byte: U+{:04X} {digit:?}", u32::from(digit)),
        None if text.matches('-').count() > 4 => "UUID should have maximum of 4 hyphens".to_owned(),
        None => "Input (without hyphens) must be even length".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_consuls() {
        let check = |text: &str, expected: Option<&str>| {
            let error = parse(text, "session").err().map(|error| error.to_string());
            let expected = expected.map(|reason| format!("failed session lookup: index error: {reason}"));
            assert_eq!(error, expected, "{text}");
        };
        check("7ad0e208-d312-b39d-37b0-cb5a6d97cd16", None);
        check("7AD0E208-D312-B39D-37B0-CB5A6D97CD16", None);
        check("", Some("UUID must be 36 characters"));
        check("7ad0e208d312b39d37b0cb5a6d97cd16", Some("UUID must be 36 characters"));
        check("00000000-0000-0000-0000-00000000000g", Some("Invalid UUID: encoding/hex: invalid byte: U+0067 'g'"));
        check("0000000-00000-0000-0000-000000000000", None);
        check("1111111111111111111111111111111111-1", Some("Input (without hyphens) must be even length"));
    }
}
