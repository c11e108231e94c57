//! The possible responses to a [`ChangeRequest`], and the probes that a dialog sends before such a request.
//!
//! Plain data. `update::dialog` creates the requests and `client` sends them.

use serde::{Deserialize, Serialize};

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
}

/// Address check of an open dialog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressProbe {
    /// Do these addresses accept TCP connections on the gossip port?
    Gossip { addresses: Vec<String> },
    /// Finds out which agent answers HTTP at this address.
    Agent { address: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeResult {
    /// One result for each address of [`AddressProbe::Gossip`].
    Ports(Vec<Result<OpenPort, ConnectionError>>),
    Agent(Identity),
    Unreachable(ConnectionError),
}

/// A TCP connection to this address succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPort {
    pub address: String,
    pub took_us: u64,
}
