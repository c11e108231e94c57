//! Agents that the console connects to, and the state of each connection. Plain data.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use shared_i18n::{fill, translate};
use shared_time::WallTime;

use super::KindId;

/// The words with which a Quorate agent without servers refuses a token.
pub const UNRESOLVED_TOKEN: &str = "no server resolves the token";

/// The position of an agent in the console's list of agents: first those given at the start, then the discovered ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AgentId(pub u8);

/// The vendor of an agent, which decides how data is received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgentKind {
    /// A Quorate agent, which pushes an event stream.
    Quorate,
    /// A HashiCorp agent, which is polled. Its log comes from the monitor endpoint.
    HashiCorp,
}

/// Identity and version that an agent reports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub node: String,
    pub node_id: String,
    pub datacenter: String,
    pub server: bool,
    /// API version from `Config.Version`, such as `1.8.7` or `1.8.7:quorate-0.1.0`.
    pub version: String,
    /// Advertised address without a port.
    pub address: String,
    /// Whether the agent that forwards to this other datacenter is Quorate's. Such a connection is still polled like
    /// one to a HashiCorp agent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_quorate_gateway: bool,
}

/// The way from an address to the agent that answers there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Route {
    /// The agent itself listens at the address.
    #[default]
    Direct,
    /// A tunnel or a proxy is in between. It has led to one agent so far, and may lead to another one next.
    Proxy,
    /// The address has answered as each of these nodes.
    Balancer(BTreeSet<String>),
}

/// The `retry_join` entries of an agent for its two pools: addresses, and entries such as `provider=aws …`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryJoin {
    pub lan: Vec<String>,
    pub wan: Vec<String>,
}

/// A list of Consul's API, of which ACLs can hide rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Listing {
    Members,
    WanMembers,
    Checks,
    Services,
    /// The instances of this service.
    Instances(String),
    /// The keys of the folder that was listed last.
    Keys,
    /// The response that lists the objects of this kind.
    Kind(KindId),
}

impl Listing {
    /// Whether this is the list of instances of a service that the catalog no longer has.
    pub fn is_of_removed_service(&self, catalog: &BTreeMap<String, Vec<String>>) -> bool {
        matches!(self, Self::Instances(service) if !catalog.contains_key(service))
    }
}

/// Destination of a change request: the agent itself, or another address that is contacted with that agent's settings.
/// Such an address gets the token only if it is trusted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    pub agent: AgentId,
    pub address: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectionState {
    /// The agent is configured, but not in use.
    #[default]
    Idle,
    /// The agent is not in use, but its elections are read: from its event stream, or from its log.
    Observed { kind: AgentKind },
    /// The agent is not in use, and its elections cannot be read.
    Unobserved { error: ConnectionError },
    Connecting {
        attempt: u32,
        /// Error of the previous attempt.
        #[serde(default)]
        after: Option<ConnectionError>,
    },
    /// The agent is in use, and its data arrive. This state is sent again when the kind of agent becomes known.
    Live { kind: AgentKind },
    Lost {
        error: ConnectionError,
        /// Failed attempts since the connection was last live, starting at 1.
        attempt: u32,
        retry_at: WallTime,
    },
}

/// Why a connection is not live. Each variant has its own text and its own remedy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectionError {
    Refused,
    TimedOut,
    /// The peer has closed an established connection.
    Ended,
    /// The host name does not resolve.
    Unresolved,
    /// No route or network down, with the system's error text.
    Unreachable(String),
    /// The peer is not a Consul agent. Holds a short excerpt of its response.
    NotAnAgent(String),
    /// The peer expects TLS and the console used plain HTTP.
    TlsExpected,
    /// The TLS handshake or the certificate check failed, with the library's error text.
    TlsFailed(String),
    NoClientCertificate,
    /// Every endpoint returned 403: the token is missing or lacks permissions.
    Forbidden,
    /// The agent answered 403 to a request that was sent without the token, because its address is not trusted with it.
    Withheld,
    /// The agent does not know the token. Holds its response, such as `ACL not found`.
    // The serialised name avoids the word "token", because recordings hide the value of every field with that word in
    // its name.
    #[serde(rename = "AclNotFound")]
    UnknownToken(String),
    /// Any other error, as one phrase.
    Other(String),
}

impl ConnectionError {
    /// Whether another token is the remedy.
    pub fn needs_token(&self) -> bool {
        self.is_denial() || matches!(self, Self::UnknownToken(_))
    }

    /// Whether the agent has found the token to be unknown. Without servers it cannot tell.
    pub fn is_token_invalid(&self) -> bool {
        matches!(self, Self::UnknownToken(said) if !said.contains(UNRESOLVED_TOKEN))
    }

    /// Whether the request lacked a permission, with or without a token.
    pub fn is_denial(&self) -> bool {
        matches!(self, Self::Forbidden | Self::Withheld)
    }

    /// The error as the predicate of a sentence that starts with the address, in the operator's language.
    pub fn text(&self) -> String {
        let (text, why) = self.predicate();
        fill(translate(text), &[("why", &why)])
    }

    /// Predicate of a sentence that starts with the address, and the value of its `{why}`.
    fn predicate(&self) -> (&'static str, &str) {
        match self {
            Self::Refused => ("refused the connection", ""),
            Self::TimedOut => ("did not answer in time", ""),
            Self::Ended => ("closed the connection", ""),
            Self::Unresolved => ("has no address: the name does not resolve", ""),
            Self::Unreachable(why) => ("cannot be reached: {why}", why),
            Self::NotAnAgent(said) => ("is not a Consul agent: {why}", said),
            Self::TlsExpected => ("expects TLS: use https:// or CONSUL_HTTP_SSL=true", ""),
            Self::TlsFailed(why) => ("failed the TLS handshake: {why}", why),
            Self::NoClientCertificate => ("demands a client certificate: give --client-cert and --client-key", ""),
            Self::Forbidden => ("answers 403: the token lacks permissions (CONSUL_HTTP_TOKEN)", ""),
            Self::Withheld => ("answers 403: the token was withheld, since you have not accepted this address", ""),
            Self::UnknownToken(said) if self.is_token_invalid() => ("answers 403: {why}", said),
            Self::UnknownToken(_) => ("reaches no server, so it takes only its `agent_recovery` token", ""),
            Self::Other(why) => ("{why}", why),
        }
    }
}

/// Prints the error in English for scripts, as the predicate of a sentence that starts with the address.
impl fmt::Display for ConnectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, why) = self.predicate();
        f.write_str(&fill(text, &[("why", &why)]))?;
        if self.is_token_invalid() {
            f.write_str("; the token is unknown, give another one with --token-file or CONSUL_HTTP_TOKEN")?;
        }
        Ok(())
    }
}
