//! Applies `#NODE` and `?dc=NAME` of an address to its requests.

use reqwest::Method;
use shared_go::url;

use super::{Answer, Error, Failure, address};

const AGENT: &str = "/v1/agent/";
/// Reads outside of [`AGENT`] that each server answers from its own view.
const OWN_VIEWS: [&str; 2] = ["/v1/status/", "/v1/operator/raft/configuration"];
/// Consul: the agent transfers the leadership of its own datacenter, whatever `?dc=` says.
const TRANSFER: &str = "/v1/operator/raft/transfer-leader";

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

    /// Returns whether the request now names a node.
    pub(super) fn apply(
        &self,
        method: &Method,
        path: &mut String,
        parameters: &mut Vec<(String, String)>,
    ) -> Result<bool, Error> {
        let has_datacenter = parameters.iter().any(|(name, _)| name == "dc");
        let is_own_view = method == Method::GET && !has_datacenter && OWN_VIEWS.iter().any(|it| path.starts_with(it));
        match self {
            Self::Node(node) if path.starts_with(AGENT) || is_own_view => {
                path.insert_str("/v1".len(), &format!("/node/{node}"));
                return Ok(true);
            }
            Self::Datacenter(name) if path.starts_with(AGENT) || path == TRANSFER => {
                return Err(Error::NotForwarded { path: path.clone(), datacenter: name.clone() });
            }
            Self::Datacenter(name) if !has_datacenter => parameters.push(("dc".to_owned(), name.clone())),
            _ => {}
        }
        Ok(false)
    }
}

/// The result of a request for a node. [`Failure::Refused`] is then the node's refusal, never that of the agent between.
pub(super) fn relayed(result: Result<Answer, Error>) -> Result<Answer, Error> {
    let answer = match result {
        Err(Error::Request { method, url, failure: Failure::Refused { address } }) => {
            let failure = Failure::Unreachable { address, reason: "connection refused".to_owned() };
            return Err(Error::Request { method, url, failure });
        }
        result => result?,
    };
    let failure = match answer.header("x-quorate-relay-error") {
        Some("refused") => Failure::Refused { address: "the RPC port of the server".to_owned() },
        Some("timeout") => Failure::TimedOut,
        _ => return Ok(answer),
    };
    Err(Error::Request { method: answer.verb, url: answer.url, failure })
}
