//! One report of a refused request, from a line of a log, a condition, or a call that a server has refused.

use shared_acl::Permission;
use shared_api::conditions::Condition;
use shared_api::self_test::{Miss, RPC_METHOD};
use shared_cluster::dependents::ANONYMOUS;

const DENIED: &str = "Permission denied";
const UNKNOWN_TOKEN: &str = "ACL not found";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Caller {
    Accessor(String),
    /// The token does not exist, or has expired.
    UnknownToken,
    /// The report does not name the token: Consul 1.8 never does, and a server only for `acl:read`.
    Unnamed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    /// The agent that reports it.
    pub(super) node: String,
    pub(super) caller: Caller,
    /// The missing permission with its resource, if the report names it.
    pub(super) permission: Option<String>,
    /// The method and the URL, or the call of a client agent.
    pub(super) request: String,
    /// The IP address of the program, or of the client agent.
    pub(super) address: String,
    /// The time since its last repetition, if known.
    pub(super) age_ms: Option<u64>,
}

impl Refusal {
    /// Parses `… Request error: method=GET url=/v1/kv/a from=10.0.0.1:5 error="Permission denied: …"`.
    pub(super) fn of_log_line(node: &str, line: &str, age_ms: u64) -> Option<Self> {
        let (_, fields) = line.split_once("Request error: method=")?;
        let (method, rest) = fields.split_once(" url=")?;
        let (url, rest) = rest.split_once(" from=")?;
        let (from, error) = rest.split_once(" error=")?;
        let address = from.rsplit_once(':').map_or(from, |(host, _)| host);
        let request = format!("{method} {}", url.trim_matches('"'));
        let error = unquoted(error);
        let is_refusal = error.contains(DENIED) || error.contains(UNKNOWN_TOKEN);
        is_refusal.then(|| Self::of_error(node, request, address, &error, age_ms))
    }

    /// Parses the evidence of `caller-refused`: `GET /v1/kv/a from 10.0.0.1: Permission denied: …`.
    pub(super) fn of_condition(condition: &Condition) -> Option<Self> {
        let (request, rest) = condition.evidence.split_once(" from ")?;
        let (address, error) = rest.split_once(": ")?;
        let refusal = Self::of_error(&condition.node, request.to_owned(), address, error, 0);
        Some(Self { age_ms: None, ..refusal })
    }

    /// The refusals of a client agent's call: one for each permission that it has lacked.
    pub(super) fn of_miss(node: &str, miss: &Miss) -> Vec<Self> {
        if miss.method != RPC_METHOD {
            return Vec::new();
        }
        let caller = match &*miss.accessor_id {
            _ if miss.code == UNKNOWN_TOKEN => Caller::UnknownToken,
            "" => Caller::Unnamed,
            accessor => Caller::Accessor(accessor.to_owned()),
        };
        let refusal = |at: usize| Self {
            node: node.to_owned(),
            caller: caller.clone(),
            permission: miss.permissions.get(at).cloned(),
            request: format!("{RPC_METHOD} {}", miss.target),
            address: miss.address.clone(),
            age_ms: (at == 0).then_some(miss.age_milliseconds),
        };
        (0..miss.permissions.len().max(1)).map(refusal).collect()
    }

    pub(super) fn is_call(&self) -> bool {
        self.request.starts_with(RPC_METHOD)
    }

    /// Whether a call that a server has refused may be the one that a client agent has made for this request.
    pub(super) fn may_have_caused(&self, call: &Self) -> bool {
        self.permission == call.permission && (call.caller == Caller::Unnamed || call.caller == self.caller)
    }

    fn of_error(node: &str, request: String, address: &str, error: &str, age_ms: u64) -> Self {
        let accessor = error.split_once("AccessorID '").and_then(|(_, rest)| rest.split_once('\''));
        let caller = match accessor {
            Some((accessor, _)) => Caller::Accessor(accessor.to_owned()),
            None if error.contains("anonymous token") => Caller::Accessor(ANONYMOUS.to_owned()),
            None if error.contains(UNKNOWN_TOKEN) => Caller::UnknownToken,
            None => Caller::Unnamed,
        };
        let permission = Permission::parse(error).map(|permission| permission.to_string());
        Self { node: node.to_owned(), caller, permission, request, address: address.to_owned(), age_ms: Some(age_ms) }
    }
}

/// The value of a log line's field, which may be followed by other fields. Only later versions of Consul escape
/// its inner quotes.
fn unquoted(value: &str) -> String {
    let mut values = serde_json::Deserializer::from_str(value).into_iter::<String>();
    let escaped = values.next().and_then(Result::ok).filter(|_| !value[values.byte_offset()..].contains('"'));
    escaped.unwrap_or_else(|| value.strip_prefix('"').and_then(|it| it.strip_suffix('"')).unwrap_or(value).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_lines_name_the_token_and_the_resource_as_far_as_the_agent_does() {
        let accessor = |id: &str| Caller::Accessor(id.to_owned());
        let write = Some(r#"key:write "app/a b""#);
        let named = "Permission denied: token with AccessorID 'a1' lacks permission 'key:write' on";
        for (error, expected) in [
            (format!(r#""{named} \"app/a b\"""#), Some((accessor("a1"), write))),
            (format!(r#""{named} \"app/a b\"" repeated=9"#), Some((accessor("a1"), write))),
            (format!(r#""rpc error making call: {named} "app/a b"""#), Some((accessor("a1"), write))),
            (
                r#""Permission denied: anonymous token lacks permission 'acl:read'. The anonymous token""#.to_owned(),
                Some((accessor(ANONYMOUS), Some("acl:read"))),
            ),
            (r#""rpc error making call: Permission denied""#.to_owned(), Some((Caller::Unnamed, None))),
            (r#""ACL not found""#.to_owned(), Some((Caller::UnknownToken, None))),
            (r#""No cluster leader""#.to_owned(), None),
        ] {
            let line = format!("agent.http: Request error: method=PUT url=/v1/kv/a from=10.0.0.1:5 error={error}");
            let refusal = Refusal::of_log_line("n", &line, 0);
            assert_eq!(refusal.as_ref().map(|it| (it.caller.clone(), it.permission.as_deref())), expected, "{error}");
            assert!(refusal.is_none_or(|it| it.request == "PUT /v1/kv/a" && it.address == "10.0.0.1"));
        }
    }
}
