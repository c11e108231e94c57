//! PURE: decides after a failed attempt whether the request may have been applied, and with that whether a retry is safe.

use std::fmt::Display;

use agent_rpc::{Error as CallError, RefusalCode, Unsent};
use shared_acl::Denial;

use crate::requests::{ACL_NOT_FOUND, Error, Throttled, UNRESOLVED};

/// Consul's servers put this prefix before an error, once for each agent that the error has passed.
const PASSED: &str = "rpc error making call: ";

/// An attempt that ended without an answer.
#[derive(Clone, Debug)]
pub enum AttemptError {
    /// The request was not applied. Safe to retry.
    NotApplied(Error),
    /// The request was sent and its outcome is unknown. A read can be retried, a write only if it has an ID.
    MaybeApplied(Error),
    /// A retry would fail in the same way.
    Permanent(Error),
}

impl AttemptError {
    pub fn refused(reason: impl Display) -> Self {
        Self::Permanent(Error::Refused(reason.to_string()))
    }

    pub fn error(&self) -> &Error {
        match self {
            Self::NotApplied(error) | Self::MaybeApplied(error) | Self::Permanent(error) => error,
        }
    }

    /// Gives the final error of a follower the text that it has in Consul, where it comes from the leader.
    pub(crate) fn into_forwarded(self) -> Self {
        match self {
            Self::Permanent(error) => Self::Permanent(error.passed(0)),
            retried => retried,
        }
    }

    /// Whether the attempt has reached no server, or its answer was lost. An error that a server has passed on is an answer.
    pub(crate) fn is_unanswered(&self) -> bool {
        matches!(self.error(), Error::Unreachable(_) | Error::NoServers)
    }

    /// Whether another server has answered `No cluster leader`.
    pub(crate) fn is_leaderless_server(&self) -> bool {
        matches!(self, Self::NotApplied(Error::Remote(error)) if matches!(error.origin(), Error::NoLeader))
    }
}

/// Classifies the failure of a call that has got no response.
pub(crate) fn classify_rpc_error(error: CallError) -> AttemptError {
    let reported = Error::Unreachable(error.to_string());
    match &error {
        CallError::NeverSent { reason: Unsent::TooLarge(_), .. } | CallError::AnswerTooLarge { .. } => {
            AttemptError::Permanent(reported)
        }
        CallError::NeverSent { .. } => AttemptError::NotApplied(reported),
        CallError::Closed(_) | CallError::TimedOut(_) => AttemptError::MaybeApplied(reported),
        CallError::Refused { refusal, .. } => match refusal.code {
            RefusalCode::NoService | RefusalCode::Busy | RefusalCode::Stopping | RefusalCode::WrongServer => {
                AttemptError::NotApplied(reported)
            }
            RefusalCode::Malformed => AttemptError::Permanent(reported),
            // With these codes the handler may have run, so the request may have been applied.
            RefusalCode::TooLarge | RefusalCode::Failed | RefusalCode::Conflict | RefusalCode::Other(_) => {
                AttemptError::MaybeApplied(reported)
            }
        },
    }
}

/// Classifies the error that another Quorate server has answered.
pub(crate) fn classify_remote_error(error: Error) -> AttemptError {
    match error.origin() {
        Error::NoLeader | Error::NoServers | Error::NotLeader => AttemptError::NotApplied(error),
        Error::OutcomeUnknown(_) | Error::Unreachable(_) => AttemptError::MaybeApplied(error),
        Error::Refused(_)
        | Error::RefusedForGood(_)
        | Error::WriteIdRefused
        | Error::NoPath
        | Error::TooManyWaiting(_)
        | Error::RateExceeded
        | Error::Throttled(_)
        | Error::PermissionDenied(_)
        | Error::AclNotFound(_)
        | Error::TokenUnresolved
        | Error::Remote(_) => AttemptError::Permanent(error),
    }
}

/// Classifies the error that one of HashiCorp's servers has answered, which is only a text.
pub(crate) fn classify_consul_error(text: &str) -> AttemptError {
    let mut hops = 0_u8;
    let mut reason = text;
    while let Some(rest) = reason.strip_prefix(PASSED) {
        hops = hops.saturating_add(1);
        reason = rest;
    }
    let has = |parts: &[&str]| parts.iter().any(|part| reason.contains(part));
    let error = match reason {
        "No cluster leader" => Error::NoLeader,
        "No path to datacenter" => Error::NoPath,
        "node is not the leader" => Error::NotLeader,
        "RPC rate limit exceeded" => Error::RateExceeded,
        _ if let Some(denial) = Denial::parse(reason) => denial.into(),
        _ if let Some(throttled) = Throttled::parse(reason) => throttled.into(),
        // 0.7.0 ends this text with `ACL not found`.
        _ if reason.starts_with(UNRESOLVED) => Error::TokenUnresolved,
        // Since Consul 1.15, a cause precedes the text `ACL not found`.
        _ if reason.contains(ACL_NOT_FOUND) => Error::AclNotFound(Some(reason.into())),
        // The server could not reach the leader, or did not begin the write.
        _ if has(&["rpc error getting client", "timed out enqueuing operation", "leadership transfer in progress"]) => {
            return AttemptError::NotApplied(Error::Unreachable(reason.to_owned()).passed(hops));
        }
        // The server has lost its connection to the leader, or the leader its leadership, so the outcome of a write is
        // unknown.
        _ if reason.ends_with("EOF") || has(&LOST) => Error::Unreachable(reason.to_owned()),
        _ => Error::Refused(reason.to_owned()),
    };
    classify_remote_error(error.passed(hops))
}

/// Parts of the errors after which nobody knows whether a write was applied.
const LOST: [&str; 6] = [
    "connection reset",
    "i/o timeout",
    "leadership lost while committing log",
    "raft is already shutdown",
    "session shutdown",
    "stream closed",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_hashicorps_servers_tells_whether_a_retry_is_safe() {
        let check = |text: &str, expected: &str, shown: &str| {
            let failure = classify_consul_error(text);
            let found = match &failure {
                AttemptError::NotApplied(_) => "not applied",
                AttemptError::MaybeApplied(_) => "maybe applied",
                AttemptError::Permanent(_) => "permanent",
            };
            assert_eq!((found, &*failure.error().to_string()), (expected, shown), "{text}");
        };
        let once = |text: &str| format!("{PASSED}{text}");
        check("No cluster leader", "not applied", &once("No cluster leader"));
        check(&once("No cluster leader"), "not applied", &once(&once("No cluster leader")));
        check("rpc error getting client: refused", "not applied", &once("rpc error getting client: refused"));
        check(&once("EOF"), "maybe applied", &once(&once("EOF")));
        check("leadership lost while committing log", "maybe applied", &once("leadership lost while committing log"));
        check("Permission denied", "permanent", &once("Permission denied"));
        check("Permission denied: Missing key:write", "permanent", &once("Permission denied: Missing key:write"));
        check("token does not exist: ACL not found", "permanent", &once("token does not exist: ACL not found"));
        check("Must provide node", "permanent", &once("Must provide node"));
        assert!(classify_consul_error(&Error::RateExceeded.to_string()).error().is_too_many_requests());
    }
}
