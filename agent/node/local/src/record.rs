//! PURE: the lines of the registrations journal. A line is one change: a CRC-32 in hexadecimal, a space, and the change
//! as JSON. Applied in order, the lines give what is registered.

use std::borrow::Cow;
use std::collections::BTreeMap;

use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use agent_store::command::{Secret, ServiceFields};
use serde::{Deserialize, Serialize};

/// The format that this version writes, and the newest it reads.
pub(super) const FORMAT: u32 = 2;

/// Longer lines are neither written nor read. A definition comes from an HTTP request, whose size is limited too.
pub(super) const LINE_BYTES_MAX: usize = 8 * 1024 * 1024;

const CHECKSUM_DIGITS: usize = 8;

/// One change. Removals are applied before additions.
#[derive(Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record<S, C> {
    /// The number of the journal's format. Every line has it, because new lines may be appended to the journal of an
    /// earlier version, which names its format only in the first line.
    pub(super) format: u32,
    /// IDs of removed services. Their checks are removed only if `gone_checks` names them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) gone_services: Vec<String>,
    /// IDs of removed checks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) gone_checks: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) services: Vec<S>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) checks: Vec<C>,
}

impl<S, C> Default for Record<S, C> {
    fn default() -> Self {
        let gone_services = Vec::new();
        let gone_checks = Vec::new();
        Self { format: FORMAT, gone_services, gone_checks, services: Vec::new(), checks: Vec::new() }
    }
}

/// The format of a line, which decides how the rest is read.
#[derive(Deserialize)]
struct Version {
    format: Option<u32>,
}

/// A record to be written.
pub(super) type RecordRef<'a> = Record<StoredServiceRef<'a>, &'a Check>;

/// A service with its token. Earlier versions neither write nor read the token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredService {
    #[serde(flatten)]
    pub(super) fields: ServiceFields,
    #[serde(default)]
    pub(super) token: Secret,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct StoredServiceRef<'a> {
    #[serde(flatten)]
    pub(super) fields: &'a ServiceFields,
    #[serde(skip_serializing_if = "Secret::is_empty")]
    pub(super) token: &'a Secret,
}

impl<'a> From<&'a ServiceDefinition> for StoredServiceRef<'a> {
    fn from(ServiceDefinition { fields, token, .. }: &'a ServiceDefinition) -> Self {
        Self { fields, token }
    }
}

/// The first line of a journal.
pub(super) fn header() -> Vec<u8> {
    let mut line = Vec::new();
    append_line(&RecordRef::default(), &mut line);
    line
}

pub(super) fn append_line(record: &RecordRef<'_>, lines: &mut Vec<u8>) {
    let text = serde_json::to_vec(record).expect("every field is text, a number or a map of texts");
    lines.extend_from_slice(format!("{:08x} ", crc32fast::hash(&text)).as_bytes());
    lines.extend_from_slice(&text);
    lines.push(b'\n');
}

/// Services and checks registered by requests, by their IDs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Registrations {
    pub(super) services: BTreeMap<String, StoredService>,
    pub(super) checks: BTreeMap<String, Check>,
}

/// Why a line of the journal is skipped.
#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error("the line is truncated")]
    Truncated,
    #[error("the line has no checksum")]
    NoChecksum,
    #[error("the checksum does not match")]
    WrongChecksum,
    #[error("format {0} is not supported, this version reads up to {FORMAT}")]
    NewerFormat(u32),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    OlderFormat(#[from] agent_legacy::Error),
}

impl Registrations {
    /// Applies a line, with or without its line feed. An error changes nothing.
    pub(super) fn apply_line(&mut self, line: &[u8]) -> Result<(), LineError> {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let (checksum, text) = line.split_at_checked(CHECKSUM_DIGITS).ok_or(LineError::Truncated)?;
        let text = text.strip_prefix(b" ").ok_or(LineError::NoChecksum)?;
        let checksum = std::str::from_utf8(checksum).ok().and_then(|digits| u32::from_str_radix(digits, 16).ok());
        if checksum != Some(crc32fast::hash(text)) {
            return Err(LineError::WrongChecksum);
        }
        let Version { format } = serde_json::from_slice(text)?;
        let text = match format.unwrap_or(1) {
            FORMAT => Cow::Borrowed(text),
            ..FORMAT => Cow::Owned(agent_legacy::journal::upgrade(text)?),
            format => return Err(LineError::NewerFormat(format)),
        };
        let record: Record<StoredService, Check> = serde_json::from_slice(&text)?;
        for id in &record.gone_services {
            self.services.remove(id);
        }
        for id in &record.gone_checks {
            self.checks.remove(id);
        }
        self.services.extend(record.services.into_iter().map(|service| (service.fields.id.clone(), service)));
        self.checks.extend(record.checks.into_iter().map(|check| (check.id.clone(), check)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl<'a> From<&'a StoredService> for StoredServiceRef<'a> {
        fn from(StoredService { fields, token }: &'a StoredService) -> Self {
            Self { fields, token }
        }
    }

    fn service(id: &str, port: u16) -> ServiceDefinition {
        let fields = ServiceFields { id: id.to_owned(), name: "web".to_owned(), port, ..ServiceFields::default() };
        ServiceDefinition { fields, token: "s3".into(), ..ServiceDefinition::default() }
    }

    #[test]
    fn lines_are_applied_in_order() {
        let first = service("a", 1);
        let second = service("a", 2);
        let check = Check { id: "c".to_owned(), ..Check::default() };
        let mut lines = header();
        append_line(
            &RecordRef { services: vec![(&first).into()], checks: vec![&check], ..RecordRef::default() },
            &mut lines,
        );
        append_line(&RecordRef { services: vec![(&second).into()], ..RecordRef::default() }, &mut lines);
        let mut registrations = Registrations::default();
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            registrations.apply_line(line).expect("a valid line");
        }
        assert_eq!(
            (StoredServiceRef::from(&registrations.services["a"]), &registrations.checks["c"]),
            ((&second).into(), &check)
        );
        lines.clear();
        let gone_services = || vec!["a".to_owned()];
        let removal =
            RecordRef { gone_services: gone_services(), gone_checks: vec!["c".to_owned()], ..RecordRef::default() };
        append_line(&removal, &mut lines);
        registrations.apply_line(&lines).expect("a valid line");
        assert_eq!(registrations, Registrations::default());
        // One line may remove a service and add another with its ID.
        lines.clear();
        let replacement =
            RecordRef { gone_services: gone_services(), services: vec![(&first).into()], ..RecordRef::default() };
        append_line(&replacement, &mut lines);
        registrations.apply_line(&lines).expect("a valid line");
        assert_eq!(StoredServiceRef::from(&registrations.services["a"]), (&first).into());
    }

    #[test]
    fn a_line_of_the_first_version_is_read() {
        let mut registrations = Registrations::default();
        let text = r#"{"services":[{"id":"a","name":"web","tags":["t"],"address":"","tagged_addresses":{},"port":80,"meta":{},"weights":[1,1],"enable_tag_override":false}],"checks":[{"id":"c","service_id":"a","ttl":{"secs":10,"nanos":0}}]}"#;
        let line = format!("{:08x} {text}\n", crc32fast::hash(text.as_bytes()));
        registrations.apply_line(line.as_bytes()).expect("read");
        assert_eq!((registrations.services["a"].fields.port, registrations.checks["c"].ttl.as_secs()), (80, 10));
    }

    #[test]
    fn a_proxy_of_the_first_format_is_read_and_written_again() {
        let text = r#"{"services":[{"id":"a","name":"p","tags":[],"address":"","tagged_addresses":{"\u0000":["{}\u0000\u0000connect-proxy",1],"\u0000\u0000":["b",2]},"meta":{},"port":80,"weights":[1,1],"enable_tag_override":true,"token":"s3"}]}"#;
        let mut registrations = Registrations::default();
        registrations.apply_line(format!("{:08x} {text}", crc32fast::hash(text.as_bytes())).as_bytes()).expect("read");
        let StoredService { fields, token } = &registrations.services["a"];
        assert_eq!((&*fields.kind, &*fields.proxy, fields.has_empty_tags), ("connect-proxy", "{}", true));
        assert_eq!(
            (&fields.tagged_addresses, token.as_str()),
            (&[("\0".to_owned(), ("b".to_owned(), 2))].into(), "s3")
        );
        assert!(fields.options.enable_tag_override);
        let mut line = Vec::new();
        let mut again = Registrations::default();
        append_line(&RecordRef { services: vec![StoredServiceRef { fields, token }], ..Default::default() }, &mut line);
        again.apply_line(&line).expect("read");
        assert_eq!(again, registrations);
    }

    #[test]
    fn a_damaged_line_is_refused_and_changes_nothing() {
        let mut whole = Vec::new();
        append_line(&RecordRef { services: vec![(&service("a", 1)).into()], ..RecordRef::default() }, &mut whole);
        let check = |line: &[u8], expected: &str| {
            let mut registrations = Registrations::default();
            let error = registrations.apply_line(line).expect_err("refused").to_string();
            assert!(error.contains(expected), "{error}");
            assert_eq!(registrations, Registrations::default());
        };
        check(b"\n", "truncated");
        check(&[0; 40], "no checksum");
        for length in CHECKSUM_DIGITS + 1..whole.len() - 1 {
            check(&whole[..length], "checksum does not match");
        }
        for at in CHECKSUM_DIGITS + 1..whole.len() - 1 {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            check(&changed, "checksum does not match");
        }
        let with_checksum = |text: &str| format!("{:08x} {text}\n", crc32fast::hash(text.as_bytes()));
        check(with_checksum(r#"{"format":3}"#).as_bytes(), "format 3 is not supported, this version reads up to 2");
        check(with_checksum(r#"{"services":[{"id":5}]}"#).as_bytes(), "invalid type");
    }
}
