//! PURE: the answers to reads, which have the state of the server and rows.

use agent_rpc::document::decode;
use agent_store::query::Answer;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::wire::Response;

/// An answer: the state of the server, and rows whose name depends on the method.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Reply<T> {
    #[serde(default)]
    index: u64,
    #[serde(default)]
    known_leader: bool,
    /// Nanoseconds.
    #[serde(default)]
    last_contact: i64,
    #[serde(alias = "Dump", alias = "Entries", alias = "HealthChecks", alias = "Keys", alias = "Nodes")]
    #[serde(alias = "NodeServices", alias = "Queries", alias = "Query", alias = "ServiceNodes", alias = "Services")]
    #[serde(alias = "Policies", alias = "Policy", alias = "Role", alias = "Roles", alias = "Token", alias = "Tokens")]
    #[serde(alias = "Sessions")]
    rows: Option<T>,
}

impl<T: DeserializeOwned> Reply<T> {
    pub(super) fn decode(document: &[u8]) -> Result<Self, String> {
        decode(document)
    }

    pub(super) fn rows(self) -> Option<T> {
        self.rows
    }

    /// Converts the rows, of which absent ones are `T::default()`.
    pub(super) fn response(self, convert: impl FnOnce(T) -> Result<Answer, String>) -> Result<Response, String>
    where
        T: Default,
    {
        Ok(Response::Read {
            // Consul: a blocking query with index 0 would return at once.
            index: self.index.max(1),
            known_leader: self.known_leader,
            last_contact_ms: u64::try_from(self.last_contact).unwrap_or(0) / 1_000_000,
            answer: convert(self.rows.unwrap_or_default())?,
        })
    }
}

/// Decodes a list and converts each row.
pub(super) fn list<T: DeserializeOwned, U>(
    document: &[u8],
    convert: impl FnMut(T) -> Result<U, String>,
    to_answer: impl FnOnce(Vec<U>) -> Answer,
) -> Result<Response, String> {
    let reply = Reply::<Vec<T>>::decode(document)?;
    reply.response(|rows| rows.into_iter().map(convert).collect::<Result<_, _>>().map(to_answer))
}
