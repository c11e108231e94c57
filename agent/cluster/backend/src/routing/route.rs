//! PURE: routes a request: answer it locally, forward it to another server, wait, or fail.
//!
//! `attempt` asks again after each failure and after each change of role; nothing here waits or sends.

use std::time::Duration;

use uuid::Uuid;

use crate::requests::{AttemptError, Consistency, Error, RequestKind};
use crate::server::freshness::Staleness;
use crate::server::role::LocalRole;

/// Consul's error for a remote datacenter in which no server answers.
pub(crate) const DATACENTER_UNREACHABLE: &str = "Remote DC has no server currently reachable";
/// The attempts of a request that only one server can answer.
const ONE_SERVER_ATTEMPTS_MAX: usize = 5;
/// The pause between two attempts.
pub const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause, as a multiple of the first.
const PAUSE_FACTOR_MAX: usize = 12;

/// The servers that can answer a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    ThisDatacenter(LocalRole),
    /// The leader, for a stale read that this server may not answer from its own state.
    InPlaceOfOwnState {
        role: LocalRole,
        /// Set if this server refuses the read while there is no leader, because the sender had better ask another
        /// server than wait here.
        may_refuse: bool,
    },
    /// One server of this datacenter. `is_local`: it is this agent.
    Server {
        id: Uuid,
        is_local: bool,
    },
    RemoteDatacenter {
        /// The number of servers to try.
        servers: usize,
        /// The servers are those of this client's own datacenter, which pass the request on.
        is_relayed: bool,
        is_blocking: bool,
    },
}

/// The state from which a stale read on a server is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replica {
    /// The server's own state, or the leader's while the server is behind.
    Recent,
    /// The server's own state, unless that is unusable. A caller who keeps asking this server thus never sees an older
    /// state after a newer one.
    Own,
    /// Always the server's own state, because the request cannot be passed on.
    OnlyOwn,
}

impl Replica {
    pub(crate) fn is_leaders(self, staleness: Staleness) -> bool {
        match self {
            Self::Recent => staleness.defers_to_leader(),
            Self::Own => staleness == Staleness::Unusable,
            Self::OnlyOwn => false,
        }
    }
}

/// The attempts of a request so far.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    pub(crate) failures: usize,
    /// The failures by the rate limit of one server.
    throttled: usize,
    /// The failures since a server has last answered.
    pub(super) unanswered: usize,
    last: Option<AttemptError>,
    /// The request is a write with an ID, and one of its attempts may have applied it.
    pub(crate) is_repeating: bool,
    /// The time for retries has passed. Never set before the first attempt.
    pub(crate) is_time_up: bool,
}

impl Attempts {
    pub(crate) fn record(&mut self, failure: AttemptError) {
        self.failures += 1;
        self.throttled += usize::from(failure.error().is_throttled_by_one());
        self.unanswered = if failure.is_unanswered() { self.unanswered + 1 } else { 0 };
        self.last = Some(failure);
    }

    /// Returns the pause after a `failure` that is not recorded yet. The pause grows while servers answer that they
    /// have no leader, because a server without a state gives that answer at once, and before the first election no
    /// server has a state. It also grows while a write is repeated, which may go on for long.
    pub(crate) fn pause_after(&self, failure: &AttemptError) -> Duration {
        let grows = failure.is_leaderless_server() || self.is_repeating;
        let factor = if grows { (self.failures + 1).min(PAUSE_FACTOR_MAX) } else { 1 };
        RETRY_PAUSE * factor as u32
    }

    /// Whether the last attempt has failed before it could have an effect.
    pub(super) fn is_retry_safe(&self) -> bool {
        matches!(self.last, Some(AttemptError::NotApplied(_)))
    }

    /// The error of a write that gets no further attempt.
    pub(super) fn last_error(&self) -> Error {
        self.last.as_ref().map_or(Error::NoLeader, |last| last.error().clone())
    }

    /// Fails the request with the error of the last attempt, which says more than `default`, or with `default` if there
    /// was none.
    fn give_up(&self, default: Error) -> Route {
        Route::Fail(self.last.as_ref().map_or(default, |last| last.error().clone()))
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This agent itself, or a client agent.
    Client,
    /// Another server, which took this server for the leader. Such a request is not forwarded again.
    Server,
}

#[derive(Clone, Debug)]
pub(crate) enum Route {
    Local,
    /// Forward to the server with this ID.
    ToLeader(String),
    ToServer(Uuid),
    ToAnyServer,
    /// Wait until the role of this agent changes.
    Wait(LocalRole),
    /// Wait until the role of this agent changes, or until this server may answer from its own state.
    WaitForState(LocalRole),
    Fail(Error),
}

pub(crate) fn route(destination: &Destination, kind: RequestKind, origin: Origin, attempts: &Attempts) -> Route {
    let has_unasked_servers = matches!(destination, Destination::ThisDatacenter(LocalRole::Client { servers }) if attempts.throttled < *servers);
    match &attempts.last {
        Some(AttemptError::Permanent(error)) if error.is_throttled_by_one() && has_unasked_servers => {}
        Some(AttemptError::Permanent(error)) => return Route::Fail(error.clone()),
        Some(AttemptError::MaybeApplied(error)) if kind == RequestKind::Write && !attempts.is_repeating => {
            return Route::Fail(error.clone().into_unknown_outcome());
        }
        _ => {}
    }
    match *destination {
        Destination::ThisDatacenter(ref role) => in_this_datacenter(role, kind, origin, attempts),
        Destination::InPlaceOfOwnState { ref role, may_refuse } => match role {
            _ if attempts.is_time_up => Route::Fail(Error::NoLeader),
            LocalRole::Follower { .. } if origin == Origin::Server => Route::Fail(Error::NotLeader),
            LocalRole::Follower { leader: Some(id) } => Route::ToLeader(id.clone()),
            LocalRole::Follower { leader: None } if may_refuse => Route::Fail(Error::NoLeader),
            _ => Route::WaitForState(role.clone()),
        },
        Destination::Server { .. } if attempts.failures >= ONE_SERVER_ATTEMPTS_MAX => {
            attempts.give_up(Error::NoServers)
        }
        Destination::Server { is_local: true, .. } => Route::Local,
        Destination::Server { id, .. } => Route::ToServer(id),
        Destination::RemoteDatacenter { servers: 0, is_relayed: true, .. } => Route::Fail(Error::NoServers),
        Destination::RemoteDatacenter { servers, is_relayed, is_blocking } => {
            let has_answered = attempts.last.as_ref().is_some_and(|last| matches!(last.error(), Error::Remote(_)));
            // A server of this datacenter that answers with an error has already tried the remote servers itself.
            let are_all_tried = attempts.failures >= servers || (is_relayed && has_answered);
            let is_unanswered_read = kind != RequestKind::Write && !has_answered;
            // One silent server uses up the whole time limit, so a read that got no answer may try a second one.
            let deserves_second_try = attempts.failures == 1 && (is_blocking || is_unanswered_read);
            let is_too_late = attempts.is_time_up && !deserves_second_try;
            if are_all_tried || is_too_late {
                attempts.give_up(Error::Refused(DATACENTER_UNREACHABLE.to_owned()))
            } else {
                Route::ToAnyServer
            }
        }
    }
}

fn in_this_datacenter(role: &LocalRole, kind: RequestKind, origin: Origin, attempts: &Attempts) -> Route {
    match (role, kind) {
        (LocalRole::Client { .. }, _) if attempts.is_time_up => attempts.give_up(Error::NoServers),
        (LocalRole::Client { servers: 0 }, _) if !attempts.is_repeating => attempts.give_up(Error::NoServers),
        (LocalRole::Client { .. }, _) => Route::ToAnyServer,
        (_, RequestKind::Read(Consistency::Stale)) if attempts.last.is_none() => Route::Local,
        _ if attempts.is_time_up => Route::Fail(Error::NoLeader),
        (_, RequestKind::Read(Consistency::Stale)) | (LocalRole::Leader { .. }, RequestKind::Write) => Route::Local,
        (LocalRole::Leader { confirmed: true }, _) => Route::Local,
        (LocalRole::Leader { confirmed: false }, _) => Route::Wait(role.clone()),
        (LocalRole::Follower { .. }, _) if origin == Origin::Server => Route::Fail(Error::NotLeader),
        (LocalRole::Follower { leader: Some(id) }, _) => Route::ToLeader(id.clone()),
        (LocalRole::Follower { leader: None }, _) => Route::Wait(role.clone()),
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
            Route::ToServer(_) => "to one".to_owned(),
            Route::Wait(_) | Route::WaitForState(_) => "wait".to_owned(),
            Route::Fail(error) => format!("fail: {error}"),
        }
    }

    fn local(
        role: &LocalRole,
        kind: RequestKind,
        origin: Origin,
        last: Option<&AttemptError>,
        is_time_up: bool,
    ) -> String {
        let attempts = Attempts { last: last.cloned(), is_time_up, ..Attempts::default() };
        text(&route(&Destination::ThisDatacenter(role.clone()), kind, origin, &attempts))
    }

    /// The number of attempts if each has this failure.
    fn attempts_until_failure(
        destination: &Destination,
        kind: RequestKind,
        failure: &AttemptError,
        is_late: bool,
    ) -> usize {
        let mut attempts = Attempts::default();
        while !matches!(route(destination, kind, Origin::Client, &attempts), Route::Fail(_)) && attempts.failures < 100
        {
            attempts.record(failure.clone());
            attempts.is_time_up = is_late;
        }
        attempts.failures
    }

    #[test]
    fn each_server_is_tried_once_while_that_is_safe_and_can_help() {
        let remote = |is_relayed| Destination::RemoteDatacenter { servers: 3, is_relayed, is_blocking: false };
        let unsent = AttemptError::NotApplied(Error::Unreachable("refused".to_owned()));
        let silent = AttemptError::MaybeApplied(Error::Unreachable("timed out".to_owned()));
        let leaderless = AttemptError::NotApplied(Error::NoLeader.passed(0));
        let throttled = AttemptError::Permanent(crate::requests::Throttled::Elsewhere.into());
        let cases = [
            (remote(false), RequestKind::Write, &unsent, false, 3),
            (remote(false), RequestKind::Write, &silent, false, 1),
            (remote(false), READ, &silent, true, 2),
            (remote(false), READ, &leaderless, true, 1),
            (remote(true), READ, &leaderless, false, 1),
            (remote(true), READ, &unsent, false, 3),
            (Destination::ThisDatacenter(LocalRole::Client { servers: 3 }), READ, &throttled, false, 3),
            (Destination::ThisDatacenter(follower(Some("b"))), READ, &throttled, false, 1),
            (Destination::Server { id: Uuid::nil(), is_local: false }, STALE, &silent, true, 5),
        ];
        for (destination, kind, failure, is_late, expected) in cases {
            let count = attempts_until_failure(&destination, kind, failure, is_late);
            assert_eq!(count, expected, "{destination:?} {kind:?} {failure:?}");
        }
    }

    #[track_caller]
    fn check(role: &LocalRole, kind: RequestKind, last: Option<&AttemptError>, early: &str, late: &str) {
        assert_eq!(local(role, kind, Origin::Client, last, false), early, "{role:?} {kind:?} {last:?}");
        assert_eq!(local(role, kind, Origin::Client, last, true), late, "late: {role:?} {kind:?} {last:?}");
    }

    const NO_LEADER: &str = "fail: No cluster leader";
    const NO_SERVERS: &str = "fail: No known Consul servers";

    #[test]
    fn a_server_answers_stale_reads_and_forwards_the_rest_to_the_leader() {
        let confirmed = LocalRole::Leader { confirmed: true };
        let unconfirmed = LocalRole::Leader { confirmed: false };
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
    fn a_server_that_is_behind_passes_a_stale_read_on_once() {
        for (role, origin, is_time_up, expected) in [
            (follower(Some("b")), Origin::Client, false, "to b"),
            (follower(Some("b")), Origin::Client, true, NO_LEADER),
            (follower(Some("b")), Origin::Server, false, "fail: not the leader"),
            (follower(None), Origin::Client, false, "wait"),
            (LocalRole::Leader { confirmed: true }, Origin::Server, false, "wait"),
        ] {
            let attempts = Attempts { is_time_up, ..Attempts::default() };
            let destination = Destination::InPlaceOfOwnState { role, may_refuse: false };
            assert_eq!(text(&route(&destination, STALE, origin, &attempts)), expected);
        }
    }

    #[test]
    fn a_server_without_state_and_leader_refuses_a_clients_stale_read_at_once() {
        for (role, expected) in [
            (follower(None), NO_LEADER),
            (follower(Some("b")), "to b"),
            (LocalRole::Leader { confirmed: false }, "wait"),
        ] {
            let destination = Destination::InPlaceOfOwnState { role, may_refuse: true };
            assert_eq!(text(&route(&destination, STALE, Origin::Client, &Attempts::default())), expected);
        }
    }

    #[test]
    fn the_pause_grows_only_while_servers_answer_that_they_have_no_leader() {
        let pauses = |error: Error| {
            let failure = AttemptError::NotApplied(error);
            [0, 1, 50].map(|failures| Attempts { failures, ..Attempts::default() }.pause_after(&failure).as_millis())
        };
        assert_eq!(pauses(Error::NoLeader.passed(0)), [20, 40, 240]);
        assert_eq!(pauses(Error::NoLeader), [20; 3]);
        assert_eq!(pauses(Error::Unreachable("refused".to_owned())), [20; 3]);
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
    fn a_write_with_an_id_is_repeated_until_its_time_is_up_even_without_a_known_server() {
        let roles = [
            (LocalRole::Client { servers: 3 }, "to any"),
            (LocalRole::Client { servers: 0 }, "to any"),
            (LocalRole::Leader { confirmed: true }, "local"),
            (follower(Some("b")), "to b"),
            (follower(None), "wait"),
        ];
        for (role, expected) in roles {
            let destination = Destination::ThisDatacenter(role);
            let next = |is_time_up| {
                let last = Some(AttemptError::MaybeApplied(Error::Unreachable("closed".to_owned())));
                let attempts = Attempts { last, is_repeating: true, is_time_up, ..Attempts::default() };
                route(&destination, RequestKind::Write, Origin::Client, &attempts)
            };
            assert_eq!(text(&next(false)), expected);
            assert!(matches!(next(true), Route::Fail(_)), "{destination:?}");
        }
    }

    #[test]
    fn a_request_forwarded_by_a_server_is_not_forwarded_again() {
        let from_server = |role: &LocalRole, kind| local(role, kind, Origin::Server, None, false);
        for kind in [READ, RequestKind::Write] {
            assert_eq!(from_server(&follower(Some("b")), kind), "fail: not the leader");
            assert_eq!(from_server(&follower(None), kind), "fail: not the leader");
            assert_eq!(from_server(&LocalRole::Leader { confirmed: true }, kind), "local");
        }
        assert_eq!(from_server(&LocalRole::Leader { confirmed: false }, READ), "wait");
    }
}
