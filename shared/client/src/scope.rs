//! Applies `#NODE` and `?dc=NAME` of an address to its requests.

use reqwest::Method;
use shared_api::address;
use shared_api::query;
use shared_go::url;

use super::{Answer, Error, Failure};

const AGENT: &str = "/v1/agent/";
/// Reads outside of [`AGENT`] that each server answers from its own view.
const OWN_VIEWS: [&str; 4] =
    ["/v1/status/", "/v1/operator/raft/configuration", "/v1/catalog/node/", "/v1/catalog/services"];
/// Consul: these reads ignore `?dc=`.
const LOCAL_READS: [&str; 2] = [AGENT, "/v1/operator/keyring"];
/// Consul: these writes obey `?dc=`. Most others, such as a leadership transfer, ignore it and act on the agent's own
/// datacenter.
const FORWARDED_WRITES: [&str; 9] = [
    "/v1/event/fire/",
    "/v1/internal/acl/authorize",
    "/v1/kv/",
    "/v1/operator/autopilot/configuration",
    "/v1/operator/raft/peer",
    "/v1/query",
    "/v1/session/",
    "/v1/snapshot",
    "/v1/txn",
];

#[derive(Clone, Debug)]
pub(super) enum Scope {
    AnyAgent,
    /// The name of a node, escaped as one segment of a path.
    Node(String),
    Datacenter(String),
}

impl Scope {
    pub(super) fn node(name: &str) -> Self {
        Self::Node(url::path(name).replace('/', "%2F"))
    }

    pub(super) fn of(address: &str) -> Result<Self, Error> {
        match (address::node(address), address::datacenter(address)) {
            (None, None) => Ok(Self::AnyAgent),
            (Some(node), None) if !node.is_empty() => Ok(Self::node(node)),
            (None, Some(name)) if !name.is_empty() => Ok(Self::Datacenter(name.to_owned())),
            _ => Err(Error::Settings("an address ends in either #NODE or ?dc=NAME, each with a name".to_owned())),
        }
    }

    /// Adapts a request to this scope. Returns whether the request now names a node.
    pub(super) fn apply(
        &self,
        method: &Method,
        path: &mut String,
        parameters: &mut Vec<(String, String)>,
    ) -> Result<bool, Error> {
        let has = |wanted: &str| parameters.iter().any(|(name, _)| name == wanted);
        let has_datacenter = has("dc");
        let can_be_relayed = method == Method::GET && !has_datacenter && !has("index");
        let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
        let is_forwarded = if method == Method::GET { !is_in(&LOCAL_READS) } else { is_in(&FORWARDED_WRITES) };
        let is_own_view = can_be_relayed && is_in(&OWN_VIEWS);
        match self {
            Self::Node(node) if path.starts_with(AGENT) || is_own_view => {
                path.insert_str("/v1".len(), &format!("/node/{node}"));
                return Ok(true);
            }
            Self::Datacenter(name) if !is_forwarded => {
                return Err(Error::NotForwarded { path: path.clone(), datacenter: name.clone() });
            }
            Self::Datacenter(name) if !has_datacenter => parameters.push(("dc".to_owned(), name.clone())),
            _ => {}
        }
        Ok(false)
    }
}

/// Interprets the result of a request that was relayed to a node. [`Failure::Refused`] then means that the node
/// refused, never the relaying agent.
pub(super) fn relayed(result: Result<Answer, Error>) -> Result<Answer, Error> {
    let answer = match result {
        Err(Error::Request { method, url, failure: Failure::Refused { address } }) => {
            let failure = Failure::Unreachable { address, reason: "connection refused".to_owned() };
            return Err(Error::Request { method, url, failure });
        }
        result => result?,
    };
    let failure = match answer.header(query::RELAY_ERROR) {
        Some("refused") => Failure::Refused { address: "the RPC port of the server".to_owned() },
        Some("timeout") => Failure::TimedOut,
        _ => return Ok(answer),
    };
    Err(Error::Request { method: answer.verb, url: answer.url, failure })
}
