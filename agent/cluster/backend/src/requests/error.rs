//! The errors of requests. Their texts are Consul's, which clients compare.

use std::fmt::Debug;

use agent_runtime::conditions::{self, REFUSAL_TIME};
use agent_store::check_and_set::{CAS_FAILED, CasError};
use serde::{Deserialize, Serialize};
use shared_acl::Denial;
use shared_api::conditions::Kind;

/// The most levels of [`Error::Remote`] that are sent to another agent. A request passes two agents at most.
pub(crate) const HOPS_MAX: u8 = 3;

pub const ACL_DISABLED: &str = "ACL support disabled";
pub(crate) const ACL_NOT_FOUND: &str = "ACL not found";
pub(crate) const UNRESOLVED: &str = "no server resolves the token";
pub const QUERY_NOT_FOUND: &str = "Query not found";
/// The start and the end of the two refusals of a request that the servers do not understand.
pub(crate) const NOT_SUPPORTED: &str = "not every server of this cluster supports this request";
pub(crate) const EARLIER_VERSION: &str = "runs an earlier version without support for this request: upgrade it";

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The cluster has no leader. Nothing changed, and a retry is safe.
    #[error("No cluster leader")]
    NoLeader,
    /// This agent knows no server. Nothing changed, and a retry is safe.
    #[error("No known Consul servers")]
    NoServers,
    /// The request names an unknown datacenter. Nothing changed.
    #[error("No path to datacenter")]
    NoPath,
    /// The request was sent to this server as the leader, which it is not. Nothing changed. Safe to retry.
    #[error("not the leader")]
    NotLeader,
    /// The write may or may not have been applied.
    #[error("the outcome of the write is unknown: {0}")]
    OutcomeUnknown(String),
    /// The servers do not take this write's ID, so the attempt changed nothing. The agent that chose the ID sends the
    /// write without one.
    #[error("the servers do not take the ID of the write")]
    WriteIdRefused,
    /// The state has refused a write with an ID, which holds for all its attempts. The agent that chose the ID reports
    /// it as [`Self::Refused`].
    #[error("{0}")]
    RefusedForGood(String),
    /// The state refused the write. Nothing changed.
    #[error("{0}")]
    Refused(String),
    /// Too many blocking queries wait already.
    #[error("too many blocking queries, the limit is {0}")]
    TooManyWaiting(usize),
    /// The token may not do this. Nothing changed.
    #[error(transparent)]
    PermissionDenied(#[from] Denial),
    /// The token does not exist, or has expired. Nothing changed. The variant holds the whole error text if that says
    /// more than `ACL not found`.
    #[error("{}", .0.as_deref().unwrap_or(ACL_NOT_FOUND))]
    AclNotFound(Option<Box<str>>),
    /// The token may be valid, but no server that could tell has answered. Nothing changed, and a retry is safe.
    #[error("{UNRESOLVED}, since none with the ACLs answers this agent: try again later")]
    TokenUnresolved,
    /// This agent has sent as many requests as it may (`limits.rpc_rate`). Nothing changed.
    #[error("RPC rate limit exceeded")]
    RateExceeded,
    /// A server has taken as many requests as it may (`limits.request_limits`). Nothing changed.
    #[error(transparent)]
    Throttled(#[from] Throttled),
    /// A server did not answer. A write that the server may have received gets [`Error::OutcomeUnknown`] instead.
    #[error("{0}")]
    Unreachable(String),
    /// The error of another agent. Consul: the text names each agent that the error passed.
    #[error("rpc error making call: {0}")]
    Remote(Box<Self>),
}

impl Error {
    pub const UNKNOWN_TOKEN: Self = Self::AclNotFound(None);

    /// Whether no server could be asked about the token, also if `acl.down_policy` has made a denial of that.
    pub fn is_token_unresolved(&self) -> bool {
        match self.origin() {
            Self::TokenUnresolved => true,
            Self::PermissionDenied(denial) => denial.cause().starts_with(UNRESOLVED),
            _ => false,
        }
    }

    pub(crate) fn not_bootstrapped() -> Self {
        let cause = "ACL system must be bootstrapped before making any requests that require authorization";
        Self::AclNotFound(Some(format!("{cause}: {ACL_NOT_FOUND}").into()))
    }

    pub fn unknown_auth_method(name: &str) -> Self {
        Self::AclNotFound(Some(format!("{ACL_NOT_FOUND}: auth method {name:?} not found").into()))
    }

    /// Whether a deregistration was refused because the catalog lacks its service or check.
    pub fn is_already_deregistered(&self) -> bool {
        matches!(self.origin(), Self::Refused(text) if names_unknown_entry(text))
    }

    /// Whether a conditional write was refused because its object has another index.
    pub fn is_cas_failure(&self) -> bool {
        matches!(self.origin(), Self::Refused(text) if text.starts_with(CAS_FAILED))
    }

    /// Whether the request was refused because a server runs an earlier release, or Consul.
    pub fn is_unsupported(&self) -> bool {
        matches!(self.origin(), Self::Refused(text) if text.starts_with(NOT_SUPPORTED) || text.ends_with(EARLIER_VERSION))
    }

    /// Whether ACLs have refused the request: its token is unknown, or may not do this.
    pub fn is_denied(&self) -> bool {
        matches!(self.origin(), Self::PermissionDenied(_) | Self::AclNotFound(_))
    }

    /// Whether a limit on requests was reached.
    pub fn is_too_many_requests(&self) -> bool {
        matches!(self.origin(), Self::TooManyWaiting(_) | Self::RateExceeded)
    }

    /// Whether there was no leader or no server to ask. Such outages have conditions of their own.
    pub fn is_outage(&self) -> bool {
        matches!(
            self.origin(),
            Self::NoLeader
                | Self::NoServers
                | Self::NotLeader
                | Self::TokenUnresolved
                | Self::OutcomeUnknown(_)
                | Self::Unreachable(_)
        )
    }

    /// If `limits.rpc_rate` has refused the `request` of a program, sets the condition of that limit and returns true.
    pub fn report_rate_limit(&self, request: impl Fn() -> String) -> bool {
        let is_limited = matches!(self, Self::RateExceeded);
        if is_limited {
            conditions::hold(Kind::RateLimit, "limits.rpc_rate", REFUSAL_TIME, || format!("{}: {self}", request()));
        }
        is_limited
    }

    /// Whether the limit of one server was reached, so that another may take the request.
    pub fn is_throttled_by_one(&self) -> bool {
        matches!(self.origin(), Self::Throttled(Throttled::Elsewhere))
    }

    /// The error for a write that this failure may have applied.
    pub(crate) fn into_unknown_outcome(self) -> Self {
        match self {
            Self::OutcomeUnknown(_) | Self::Remote(_) => self,
            other => Self::OutcomeUnknown(other.to_string()),
        }
    }

    /// The error as it arrives after `hops` further agents have passed it on.
    pub(crate) fn passed(self, hops: u8) -> Self {
        (0..=hops.min(HOPS_MAX)).fold(self, |error, _| Self::Remote(Box::new(error)))
    }

    /// The original error of a chain of [`Error::Remote`].
    pub fn origin(&self) -> &Self {
        match self {
            Self::Remote(inner) => inner.origin(),
            other => other,
        }
    }
}

/// Whether a text refuses the deregistration of an unknown service or check. Quorate and Consul servers both send this
/// refusal only as a text.
pub(crate) fn names_unknown_entry(text: &str) -> bool {
    text.starts_with("Unknown service") || text.starts_with("Unknown check")
}

/// The refusals by a rate limit. Clients compare their texts, so these must stay Consul's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Throttled {
    #[error("rate limit exceeded, try again later or against a different server")]
    Elsewhere,
    #[error("rate limit exceeded for operation that can only be performed by the leader, try again later")]
    Later,
    /// The CA has reached its limit `CSRMaxPerSecond`.
    #[error("Rate limit reached, try again later")]
    Signing,
}

impl Throttled {
    /// Recognises a refusal by its text, which is all that HashiCorp's servers send.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Elsewhere, Self::Later, Self::Signing].into_iter().find(|error| error.to_string() == text)
    }
}

impl From<CasError> for Error {
    fn from(error: CasError) -> Self {
        Self::Refused(error.to_string())
    }
}

impl From<agent_runtime::turns::Stalled> for Error {
    fn from(_: agent_runtime::turns::Stalled) -> Self {
        crate::requests::Throttled::Elsewhere.into()
    }
}
