//! The possible responses to a [`ChangeRequest`](shared_cluster::change_request::ChangeRequest), and the probes that a
//! dialog sends before such a request.
//!
//! Plain data. `actions` creates the requests and `client` sends them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use shared_i18n::t;

use crate::connection::{ConnectionError, Identity};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    Answered {
        status: u16,
        /// The first lines of the body.
        text: String,
        /// `X-Quorate-Warning`: the request succeeded with a warning.
        #[serde(default)]
        warning: Option<String>,
    },
    /// No response arrived. The change may still have happened.
    NoAnswer(ConnectionError),
    /// The request was not sent, for this reason, so nothing has changed.
    NotSent(String),
}

/// Address check of an open dialog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressProbe {
    /// Tests whether these addresses accept TCP connections on the gossip port.
    Gossip { addresses: Vec<String> },
    /// Finds out whether a request to this address is certain to arrive at the agent of this node.
    Agent { address: String, node: String },
    /// Several probes at the same time.
    Each(Vec<AddressProbe>),
    /// Finds out whether these addresses are trusted with the token. Nothing is sent to them.
    Trust { addresses: Vec<String> },
}

impl AddressProbe {
    /// The addresses that would get the token.
    pub fn recipients(&self) -> BTreeSet<String> {
        match self {
            Self::Gossip { .. } => BTreeSet::new(),
            Self::Agent { address, .. } => [address.clone()].into(),
            Self::Each(probes) => probes.iter().flat_map(Self::recipients).collect(),
            Self::Trust { addresses } => addresses.iter().cloned().collect(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeResult {
    /// One result for each address of [`AddressProbe::Gossip`].
    Ports(Vec<Result<OpenPort, ConnectionError>>),
    Agent(Identity),
    /// A proxy is in between, and the agents behind it would obey a request that is meant for another node.
    Proxy,
    Unreachable(ConnectionError),
    /// One result for each probe of [`AddressProbe::Each`].
    Each(Vec<ProbeResult>),
    /// Nothing was sent, because the operator has not accepted these addresses.
    Withheld(Vec<String>),
    /// All addresses of [`AddressProbe::Trust`] may get the token.
    Trusted,
}

/// A TCP connection to this address succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPort {
    pub address: String,
    pub took_us: u64,
}

/// The message for [`ProbeResult::Proxy`], which also tells the operator how to reach the node instead.
pub fn proxy_refusal(node: &str) -> String {
    t!(
        "a proxy or tunnel answers here, and may lead to another agent than {node}. Use the node's own address or ssh://USER@HOST, or run the command on its host",
        node
    )
}
