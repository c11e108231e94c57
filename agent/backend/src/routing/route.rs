//! PURE: routes a request: answer it locally, forward it to another server, wait, or fail.
//!
//! The backend asks again after each attempt and after each change of role; nothing here waits or sends.

use crate::{Consistency, Error};

/// The role of this agent when a request is routed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LocalRole {
    Client {
        /// Number of servers known from gossip.
        servers: usize,
    },
    Leader {
        /// A quorum acknowledged this leader.
        confirmed: bool,
    },
    /// A server that does not lead. `leader` is the ID of the one that does, if known.
    Follower { leader: Option<String> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    Read(Consistency),
    Write,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This agent itself, or a client agent.
    Client,
    /// A server that took this one for the leader. Such a request is not forwarded again.
    Server,
}

/// An attempt that ended without an answer.
#[derive(Clone, Debug)]
pub enum AttemptError {
    /// The request was not applied. Safe to retry.
    NotApplied(Error),
    /// The request was sent and its outcome is unknown. A read can be retried, a write cannot.
    MaybeApplied(Error),
    /// A retry would fail in the same way.
    Permanent(Error),
}

impl AttemptError {
    pub(crate) fn error(&self) -> &Error {
        match self {
            Self::NotApplied(error) | Self::MaybeApplied(error) | Self::Permanent(error) => error,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Route {
    Local,
    /// Forward to the server with this ID.
    ToLeader(String),
    ToAnyServer,
    /// Wait until the role of this agent changes.
    Wait,
    Fail(Error),
}

pub(crate) fn route(
    role: &LocalRole,
    kind: RequestKind,
    origin: Origin,
    last: Option<&AttemptError>,
    is_time_up: bool,
) -> Route {
    match last {
        Some(AttemptError::Permanent(error)) => return Route::Fail(error.clone()),
        Some(AttemptError::MaybeApplied(error)) if kind == RequestKind::Write => {
            return Route::Fail(match error {
                Error::OutcomeUnknown(_) | Error::Remote(_) => error.clone(),
                other => Error::OutcomeUnknown(other.to_string()),
            });
        }
        _ => {}
    }
    // The error of the last attempt says more than a time-out.
    let last_or = |default: Error| Route::Fail(last.map_or(default, |last| last.error().clone()));
    match (role, kind) {
        (LocalRole::Client { .. }, _) if is_time_up => last_or(Error::NoServers),
        (LocalRole::Client { servers: 0 }, _) => last_or(Error::NoServers),
        (LocalRole::Client { .. }, _) => Route::ToAnyServer,
        (_, RequestKind::Read(Consistency::Stale)) if last.is_none() => Route::Local,
        _ if is_time_up => Route::Fail(Error::NoLeader),
        (_, RequestKind::Read(Consistency::Stale)) | (LocalRole::Leader { .. }, RequestKind::Write) => Route::Local,
        (LocalRole::Leader { confirmed: true }, _) => Route::Local,
        (LocalRole::Leader { confirmed: false }, _) => Route::Wait,
        (LocalRole::Follower { .. }, _) if origin == Origin::Server => Route::Fail(Error::NotLeader),
        (LocalRole::Follower { leader: Some(id) }, _) => Route::ToLeader(id.clone()),
        (LocalRole::Follower { leader: None }, _) => Route::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const READ: RequestKind = RequestKind::Read(Consistency::Default);
    const STALE: RequestKind = RequestKind::Read(Consistency::Stale);

    fn follower(leader: Option<&str>) -> LocalRole {
        LocalRole::Follower { leader: leader.map(str::to_owned) }
    }

    fn text(route: &Route) -> String {
        match route {
            Route::Local => "local".to_owned(),
            Route::ToLeader(id) => format!("to {id}"),
            Route::ToAnyServer => "to any".to_owned(),
            Route::Wait => "wait".to_owned(),
            Route::Fail(error) => format!("fail: {error}"),
        }
    }

    #[track_caller]
    fn check(role: &LocalRole, kind: RequestKind, last: Option<&AttemptError>, early: &str, late: &str) {
        assert_eq!(text(&route(role, kind, Origin::Client, last, false)), early, "{role:?} {kind:?} {last:?}");
        assert_eq!(text(&route(role, kind, Origin::Client, last, true)), late, "late: {role:?} {kind:?} {last:?}");
    }

    const NO_LEADER: &str = "fail: No cluster leader";
    const NO_SERVERS: &str = "fail: No known Consul servers";

    #[test]
    fn a_server_answers_stale_reads_and_forwards_the_rest_to_the_leader() {
        let (confirmed, unconfirmed) = (LocalRole::Leader { confirmed: true }, LocalRole::Leader { confirmed: false });
        for kind in [READ, RequestKind::Read(Consistency::Consistent)] {
            check(&confirmed, kind, None, "local", NO_LEADER);
            check(&unconfirmed, kind, None, "wait", NO_LEADER);
        }
        check(&confirmed, RequestKind::Write, None, "local", NO_LEADER);
        for kind in [READ, RequestKind::Read(Consistency::Consistent), RequestKind::Write] {
            check(&follower(Some("b")), kind, None, "to b", NO_LEADER);
            check(&follower(None), kind, None, "wait", NO_LEADER);
        }
        for role in [confirmed, unconfirmed, follower(Some("b")), follower(None)] {
            check(&role, STALE, None, "local", "local");
        }
    }

    #[test]
    fn a_client_forwards_to_any_server_and_fails_at_once_without_one() {
        for kind in [READ, STALE, RequestKind::Write] {
            check(&LocalRole::Client { servers: 3 }, kind, None, "to any", NO_SERVERS);
            check(&LocalRole::Client { servers: 0 }, kind, None, NO_SERVERS, NO_SERVERS);
        }
        let remote_error = AttemptError::NotApplied(Error::Remote(Box::new(Error::NoLeader)));
        let remote = "fail: rpc error making call: No cluster leader";
        check(&LocalRole::Client { servers: 3 }, READ, Some(&remote_error), "to any", remote);
        check(&LocalRole::Client { servers: 0 }, READ, Some(&remote_error), remote, remote);
    }

    #[test]
    fn a_write_is_retried_only_if_it_was_not_applied() {
        let not_applied = AttemptError::NotApplied(Error::NotLeader);
        let maybe_applied = AttemptError::MaybeApplied(Error::Unreachable("closed".to_owned()));
        let lost = "fail: the outcome of the write is unknown: closed";
        let client = LocalRole::Client { servers: 2 };
        check(&follower(Some("b")), RequestKind::Write, Some(&not_applied), "to b", NO_LEADER);
        check(&follower(Some("b")), RequestKind::Write, Some(&maybe_applied), lost, lost);
        check(&LocalRole::Leader { confirmed: true }, RequestKind::Write, Some(&maybe_applied), lost, lost);
        check(&client, RequestKind::Write, Some(&maybe_applied), lost, lost);
        check(&client, RequestKind::Write, Some(&not_applied), "to any", "fail: not the leader");
        check(&client, READ, Some(&maybe_applied), "to any", "fail: closed");
        check(&follower(Some("b")), READ, Some(&maybe_applied), "to b", NO_LEADER);
        let refused = AttemptError::Permanent(Error::Refused("no".to_owned()));
        check(&client, RequestKind::Write, Some(&refused), "fail: no", "fail: no");
    }

    #[test]
    fn a_request_forwarded_by_a_server_is_not_forwarded_again() {
        let from_server = |role: &LocalRole, kind| text(&route(role, kind, Origin::Server, None, false));
        for kind in [READ, RequestKind::Write] {
            assert_eq!(from_server(&follower(Some("b")), kind), "fail: not the leader");
            assert_eq!(from_server(&follower(None), kind), "fail: not the leader");
            assert_eq!(from_server(&LocalRole::Leader { confirmed: true }, kind), "local");
        }
        assert_eq!(from_server(&LocalRole::Leader { confirmed: false }, READ), "wait");
    }
}
