//! The ways to a node's own agent, and the results of trying them.

use serde::{Deserialize, Serialize};
use shared_api::address;
use shared_i18n::t;

use super::connection::{AgentId, ConnectionError};

/// The agent of one node, and where it is expected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAgent {
    /// The agent whose token and certificates are used.
    pub like: AgentId,
    pub node: String,
    pub datacenter: Option<String>,
    pub purpose: Purpose,
    /// The best way comes first.
    pub ways: Vec<Way>,
    /// Whether a way that is not accepted gets the token and a login if TLS or ssh proves its host.
    #[serde(default)]
    pub accepts_proof: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// The request acts on the agent that receives it, so it must be certain to arrive at this one.
    Change,
    /// The request may be relayed or pass a tunnel, and is worth a try without the token.
    Read,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Way {
    pub address: String,
    /// Whether the operator allows the token and a login at this address. It may also be trusted already.
    pub is_accepted: bool,
}

/// The address at which the node's agent has answered, or the failure of each way.
pub type Reached = Result<String, Vec<Attempt>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub address: String,
    pub error: WayError,
}

/// Why an address does not lead to the wanted agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WayError {
    /// The address is not trusted with the token or a login, and is of no use without them.
    Withheld,
    /// This other node answers. One of another datacenter is named `NODE.DATACENTER`.
    OtherAgent(String),
    /// A proxy is in between, and the agents behind it would obey a request that is meant for another node.
    Proxy,
    Unreachable(ConnectionError),
}

impl WayError {
    pub fn text(&self, address: &str, node: &str) -> String {
        match self {
            Self::Withheld => t!("{address} needs your consent to the token or to ssh", address),
            Self::OtherAgent(found) => {
                t!("{address} is not the agent of {node}: {found} answers", address, node, found)
            }
            Self::Proxy => {
                t!("{address} is a proxy or tunnel, which may lead to another agent than {node}", address, node)
            }
            Self::Unreachable(error) => format!("{address} {}", error.text()),
        }
    }
}

impl Attempt {
    pub(crate) fn is_withheld(&self) -> bool {
        self.error == WayError::Withheld
    }

    /// Whether `ssh` itself has failed, as it does when it has to ask about a host key or for a password.
    pub(crate) fn is_failed_login(&self) -> bool {
        address::is_ssh(&self.address) && matches!(self.error, WayError::Unreachable(ConnectionError::Unreachable(_)))
    }
}
