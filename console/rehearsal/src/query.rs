//! A query for both sides, and its response. A query does not implement `Debug`, because it may hold the secret of a
//! token.

use std::fmt;

use hickory_proto::rr::RecordType;
use serde_json::Value;
use shared_go::url;

use crate::diff::Shape;
use crate::outcome::Topic;

#[derive(Clone)]
pub(crate) struct Query {
    pub topic: Topic,
    pub method: Method,
    /// A path below `/v1/`, not escaped; or a DNS name.
    pub name: String,
    pub parameters: Vec<(&'static str, String)>,
    pub shape: Shape,
    /// The token to send, or `None` for the operator's.
    pub token: Option<Token>,
    pub dependencies: Vec<Dependency>,
}

#[derive(Clone)]
pub(crate) enum Method {
    Get,
    Post(String),
    Dns(RecordType),
}

#[derive(Clone, Default)]
pub(crate) struct Token {
    pub accessor: String,
    pub secret: String,
}

/// Other state on which a response depends, although changes of it do not show in the response's indexes. It is named
/// by its path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Dependency {
    /// A list, which has changed if its `X-Consul-Index` is above the index of the snapshot.
    List(String),
    /// A record, which has changed if it is gone, or if its `ModifyIndex` is above the index of the snapshot.
    Record(String),
}

#[derive(Default)]
pub(crate) struct Response {
    pub status: u16,
    /// The header `X-Consul-Index`, or 0 without it.
    pub index: u64,
    /// The decoded body, or null if it is not JSON.
    pub body: Value,
}

impl Query {
    pub(crate) fn get(topic: Topic, name: impl Into<String>, shape: Shape) -> Self {
        let name = name.into();
        Self { topic, method: Method::Get, name, parameters: Vec::new(), shape, token: None, dependencies: Vec::new() }
    }

    pub(crate) fn dns(name: String, kind: RecordType) -> Self {
        Self { method: Method::Dns(kind), ..Self::get(Topic::Dns, name, Shape::Dns) }
    }

    pub(crate) fn with(mut self, name: &'static str, value: &str) -> Self {
        self.parameters.push((name, value.to_owned()));
        self
    }

    pub(crate) fn depending_on(mut self, list: impl Into<String>) -> Self {
        self.dependencies.push(Dependency::List(list.into()));
        self
    }

    /// The escaped path with its parameters.
    pub(crate) fn target(&self) -> String {
        let mut target = format!("/v1/{}", url::path(&self.name));
        for (at, (name, value)) in self.parameters.iter().enumerate() {
            let separator = if at == 0 { "?" } else { "&" };
            let equals = if value.is_empty() { "" } else { "=" };
            target.extend([separator, name, equals, &url::query(value)]);
        }
        target
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.method, &self.token) {
            (Method::Dns(kind), _) => write!(f, "{} {kind}", self.name),
            (_, Some(token)) => write!(f, "{} with the token of accessor {}", self.target(), token.accessor),
            (_, None) => f.write_str(&self.target()),
        }
    }
}

impl Token {
    pub(crate) fn from_record(token: &Value) -> Self {
        Self { accessor: text(&token["AccessorID"]).to_owned(), secret: text(&token["SecretID"]).to_owned() }
    }
}

impl Dependency {
    pub(crate) fn path(&self) -> &str {
        let (Self::List(path) | Self::Record(path)) = self;
        path
    }

    pub(crate) fn has_changed(&self, live: &Response, snapshot_index: u64) -> bool {
        match self {
            Self::List(_) => live.index > snapshot_index,
            Self::Record(_) => {
                // Consul: the record of a node is nested in a response with its services. A deleted node is null, and
                // 1.8 omits the index of its deletion.
                let record = live.body.get("Node").unwrap_or(&live.body);
                record["ModifyIndex"].as_u64().is_none_or(|index| index > snapshot_index)
            }
        }
    }
}

impl Response {
    pub(crate) fn new(status: u16, index: u64, body: &[u8]) -> Self {
        Self { status, index, body: serde_json::from_slice(body).unwrap_or_default() }
    }

    /// Whether the response says that the record does not exist. Consul: earlier releases answer 403 for a missing ACL
    /// record.
    pub(crate) fn is_gone(&self) -> bool {
        matches!(self.status, 403 | 404)
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.status == 429 || self.status >= 500
    }
}

/// The text of a JSON string, or an empty text for any other value.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of a JSON list, or none for any other value.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_changed_if_it_is_newer_or_gone() {
        for (status, index, body, expected) in [
            (200, 99, r#"{"ModifyIndex": 10}"#, false),
            (200, 99, r#"{"Node": {"ModifyIndex": 10}}"#, false),
            (200, 99, r#"{"ModifyIndex": 11}"#, true),
            (200, 1, "null", true),
            (403, 0, "ACL not found", true),
        ] {
            let live = Response::new(status, index, body.as_bytes());
            assert_eq!(Dependency::Record(String::new()).has_changed(&live, 10), expected, "{body}");
        }
    }
}
