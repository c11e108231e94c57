//! The error for a record in Consul's form that the state cannot hold.

use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRecord {
    #[error("the {what} ID {text:?} is not a UUID")]
    Id { what: &'static str, text: String },
    #[error("the {what} {number} of service {service:?} on node {node:?} is out of range: register it again")]
    OutOfRange { what: &'static str, number: i64, service: String, node: String },
    #[error("a time does not decode")]
    Time,
}

pub(super) fn uuid(text: &str, what: &'static str) -> Result<Uuid, InvalidRecord> {
    Uuid::try_parse(text).map_err(|_| InvalidRecord::Id { what, text: text.to_owned() })
}
