//! The reasons why a request for another node fails.

use agent_rpc::{DialError, RefusalCode, Unsent};

/// The reason why a request for another node is not relayed. Nothing was done.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Misdirected {
    #[error("relays only reads of a server's own state")]
    NotRelayed,
    #[error("knows no server of that name in its datacenter")]
    NoServer,
    #[error("may not relay a request with Max-Forwards: 0")]
    NoForwards,
}

/// The reason why a relayed request has no response. A retry is safe.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("its RPC port refused the connection")]
    Refused,
    #[error("no response in time")]
    Timeout,
    #[error("it does not answer this request through another agent: use its own HTTP address")]
    Unsupported,
    #[error("{0} relayed requests are in progress, try again later")]
    OverLimit(usize),
    #[error("invalid response")]
    InvalidResponse,
    #[error("this agent has stopped relaying the response")]
    Stopped,
    #[error(transparent)]
    Rpc(agent_rpc::Error),
}

impl Failure {
    /// The value of the header [`shared_api::query::RELAY_ERROR`].
    pub(crate) fn code(&self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Timeout => "timeout",
            Self::Unsupported => "unsupported",
            Self::OverLimit(_) | Self::InvalidResponse | Self::Stopped | Self::Rpc(_) => "other",
        }
    }

    pub(crate) fn is_lost_connection(&self) -> bool {
        use agent_rpc::Error::{Closed, NeverSent};
        matches!(self, Self::Rpc(Closed(_) | NeverSent { reason: Unsent::Closed, .. }))
    }

    pub(crate) fn count(&self) {
        metrics::counter!("quorate.http.relay.failed", "reason" => self.code()).increment(1);
    }
}

impl From<agent_rpc::Error> for Failure {
    fn from(error: agent_rpc::Error) -> Self {
        use agent_rpc::Error::{NeverSent, Refused, TimedOut};
        match &error {
            NeverSent { reason: Unsent::Dial(DialError::Refused), .. } => Self::Refused,
            NeverSent { reason: Unsent::Dial(DialError::TimedOut(_)) | Unsent::Deadline, .. } | TimedOut(_) => {
                Self::Timeout
            }
            Refused { refusal, .. } if refusal.code == RefusalCode::NoService => Self::Unsupported,
            _ => Self::Rpc(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use agent_rpc::Error::{Closed, NeverSent, Refused, TimedOut};
    use agent_rpc::Refusal;

    use super::*;

    #[test]
    fn only_a_closed_port_is_reported_as_refused() {
        let address = SocketAddr::from(([127, 0, 0, 1], 8300));
        let dial = |error| NeverSent { address, reason: Unsent::Dial(error) };
        let refusal = |code| Refused { address, refusal: Refusal::new(code, "") };
        for (error, expected) in [
            (dial(DialError::Refused), "refused"),
            (dial(DialError::TimedOut(Duration::ZERO)), "timeout"),
            (TimedOut(address), "timeout"),
            (refusal(RefusalCode::NoService), "unsupported"),
            (refusal(RefusalCode::Malformed), "other"),
            (dial(DialError::Closed), "other"),
            (dial(DialError::Tls(String::new())), "other"),
            (Closed(address), "other"),
            (refusal(RefusalCode::Busy), "other"),
            (refusal(RefusalCode::WrongServer), "other"),
        ] {
            assert_eq!(Failure::from(error.clone()).code(), expected, "{error}");
        }
    }
}
