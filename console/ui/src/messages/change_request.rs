//! The possible responses to a [`ChangeRequest`](shared_cluster::change_request::ChangeRequest), and the results of
//! the probes before a join.
//!
//! Plain data. `actions` creates the requests and `client` sends them.

use serde::{Deserialize, Serialize};

use super::connection::ConnectionError;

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

pub type ProbedPort = Result<OpenPort, ConnectionError>;

/// A TCP connection to this address succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPort {
    pub address: String,
    pub took_us: u64,
}
