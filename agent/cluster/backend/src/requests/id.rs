//! PURE: parses the IDs of sessions, prepared queries, tokens, policies and roles, with Consul's errors.

use uuid::Uuid;

const LENGTH: usize = 36;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("failed {what} lookup: index error: {fault}")]
pub struct InvalidId {
    what: String,
    pub fault: IdFault,
}

/// Why a text is no UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdFault {
    #[error("UUID must be {LENGTH} characters")]
    Length,
    #[error("Invalid UUID: encoding/hex: invalid byte: U+{:04X} {:?}", u32::from(*.0), .0)]
    Digit(char),
    #[error("UUID should have maximum of 4 hyphens")]
    Hyphens,
    #[error("Input (without hyphens) must be even length")]
    OddLength,
}

/// Parses an ID. `what` names the kind of its object in the error.
///
/// Consul: an ID has 36 characters, and its hyphens may stand anywhere. With fewer than four hyphens, an even number of
/// digits is still valid, but is too long to match any object.
pub fn parse(text: &str, what: &str) -> Result<Uuid, InvalidId> {
    if text.len() == LENGTH
        && let Ok(id) = Uuid::try_parse(text)
    {
        return Ok(id);
    }
    let digits = text.replace('-', "");
    let fault = match digits.chars().find(|digit| !digit.is_ascii_hexdigit()) {
        _ if text.len() != LENGTH => IdFault::Length,
        Some(digit) => IdFault::Digit(digit),
        None if digits.len() < 32 => IdFault::Hyphens,
        None if digits.len() % 2 == 1 => IdFault::OddLength,
        None => return Ok(Uuid::try_parse(&digits).unwrap_or(Uuid::max())),
    };
    Err(InvalidId { what: what.to_owned(), fault })
}

/// The ID by which a session is read, renewed or destroyed. Consul: a text that is no UUID names a missing session.
pub fn session(text: &str) -> Uuid {
    parse(text, "session").unwrap_or(Uuid::max())
}

/// The ID by which a list is filtered; none if `text` is empty. An invalid one matches nothing; Consul 1.21 refuses it.
pub fn filter(text: &str) -> Option<Uuid> {
    (!text.is_empty()).then(|| Uuid::try_parse(text).unwrap_or_default())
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
