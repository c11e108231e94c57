//! PURE: recognises checks in stored data that cannot be read, and gives each a placeholder that stays critical. Without
//! one, the check's service would count as healthy.

use agent_config::check_definition::{Check, SERVICE_MAINTENANCE};
use md5::{Digest, Md5};
use sha2::Sha256;

/// The most checks of one service whose default IDs are compared with the name of a file.
const NUMBERED_CHECKS_MAX: usize = 16;

/// The keys of a check's fields in one format.
struct Keys {
    id: &'static str,
    name: &'static str,
    service_id: &'static str,
}

const OWN: Keys = Keys { id: r#"{"id":"#, name: r#""name":"#, service_id: r#""service_id":"# };
const CONSUL: Keys = Keys { id: r#""CheckID":"#, name: r#""Name":"#, service_id: r#""ServiceID":"# };

/// Returns the placeholders of the checks in a line of the journal.
pub(super) fn from_line(line: &[u8]) -> Vec<Check> {
    let line = String::from_utf8_lossy(line);
    let checks = line.split_once(r#""checks":["#).map_or("", |(_, checks)| checks);
    checks.split(OWN.id).skip(1).filter_map(|check| placeholder(check, &OWN)).collect()
}

/// Returns the placeholder of the check in a file, of Consul or of an early version.
pub(super) fn from_file(text: &[u8]) -> Option<Check> {
    let text = String::from_utf8_lossy(text);
    [CONSUL, OWN].iter().find_map(|keys| placeholder(text.split_once(keys.id)?.1, keys))
}

/// Returns the placeholder of the service's check after whose default ID Consul has named a file.
pub(super) fn from_file_name(name: &str, service: &str) -> Option<Check> {
    let numbered = (1..=NUMBERED_CHECKS_MAX).map(|number| format!("service:{service}:{number}"));
    let mut ids = [format!("service:{service}"), format!("{SERVICE_MAINTENANCE}{service}")].into_iter().chain(numbered);
    let id = ids.find(|id| name == hex::encode(Md5::digest(id)) || name == hex::encode(Sha256::digest(id)))?;
    Some(Check { name: id.clone(), id, service_id: service.to_owned(), ..Check::default() })
}

/// Reads a check from the text that begins with its ID. A key cannot occur within a JSON string, whose quotes are
/// escaped.
fn placeholder(text: &str, keys: &Keys) -> Option<Check> {
    let field = |key: &str| first_string(text.split_once(key)?.1);
    let id = first_string(text).filter(|id| !id.is_empty())?;
    let name = field(keys.name).unwrap_or_else(|| id.clone());
    Some(Check { id, name, service_id: field(keys.service_id)?, ..Check::default() })
}

fn first_string(text: &str) -> Option<String> {
    serde_json::Deserializer::from_str(text).into_iter().next()?.ok()
}
