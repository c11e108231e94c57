//! The pool's log lines, with Consul's texts and logger names. `driver` passes every notice.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use agent_runtime::conditions::EXPLAINED;
use agent_runtime::exhaustion;
use agent_swim::admission::Rejection;
use agent_swim::key_query::KeyAction;
use agent_swim::{LogEvent, Notice, PushPullError};
use shared_events::consul_server::STRANGER_MESSAGE;
use shared_events::{MemberEvent, Pool};

use super::conditions;
use super::keyring::DecryptError;
use super::snapshot_format::PreviousNode;

/// Selects the name of the logger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    ServerLan,
    ServerWan,
    ClientLan,
}

impl Scope {
    pub(super) fn new(pool: Pool, server: bool) -> Self {
        match (pool, server) {
            (Pool::Wan, _) => Self::ServerWan,
            (Pool::Lan, true) => Self::ServerLan,
            (Pool::Lan, false) => Self::ClientLan,
        }
    }
}

impl Scope {
    pub(super) fn pool(self) -> Pool {
        if self == Self::ServerWan { Pool::Wan } else { Pool::Lan }
    }
}

/// Logs a line under the logger of a scope. `tracing` needs a constant target, hence one arm for each logger.
/// `explained` marks a line that must not raise a condition of the agent.
macro_rules! line {
    ($scope:expr, $logger:ident, explained $level:ident, $($rest:tt)+) => {
        line!(@ $scope, $logger, $level, [name: EXPLAINED,] $($rest)+)
    };
    (@ $scope:expr, serf, $level:ident, [$($name:tt)*] $($rest:tt)+) => {
        match $scope {
            Scope::ServerLan => tracing::$level!($($name)* target: "agent.server.serf.lan", $($rest)+),
            Scope::ServerWan => tracing::$level!($($name)* target: "agent.server.serf.wan", $($rest)+),
            Scope::ClientLan => tracing::$level!($($name)* target: "agent.client.serf.lan", $($rest)+),
        }
    };
    (@ $scope:expr, memberlist, $level:ident, [$($name:tt)*] $($rest:tt)+) => {
        match $scope {
            Scope::ServerLan => tracing::$level!($($name)* target: "agent.server.memberlist.lan", $($rest)+),
            Scope::ServerWan => tracing::$level!($($name)* target: "agent.server.memberlist.wan", $($rest)+),
            Scope::ClientLan => tracing::$level!($($name)* target: "agent.client.memberlist.lan", $($rest)+),
        }
    };
    ($scope:expr, $logger:ident, $level:ident, $($rest:tt)+) => {
        line!(@ $scope, $logger, $level, [] $($rest)+)
    };
}

pub(super) fn notice(scope: Scope, notice: &Notice) {
    match notice {
        Notice::Member(event) => member(scope, event),
        Notice::Log(event) => log_event(scope, event),
        Notice::Query(query) => {
            let name = &query.name;
            line!(scope, serf, debug, "serf: Unanswered query: {name}");
        }
        _ => {}
    }
}

fn member(scope: Scope, event: &MemberEvent) {
    let name = &event.state().name;
    let address = &event.state().address;
    match event {
        MemberEvent::Joined(_) | MemberEvent::Rejoined(_) => {
            line!(scope, serf, info, "serf: EventMemberJoin: {name} {address}")
        }
        MemberEvent::Left(_) => line!(scope, serf, info, "serf: EventMemberLeave: {name} {address}"),
        MemberEvent::Failed(_) => line!(scope, serf, info, "serf: EventMemberFailed: {name} {address}"),
        MemberEvent::Updated(_) => line!(scope, serf, info, "serf: EventMemberUpdate: {name}"),
        MemberEvent::Reaped(_) => line!(scope, serf, info, "serf: EventMemberReap: {name}"),
        _ => {}
    }
}

fn log_event(scope: Scope, event: &LogEvent) {
    match event {
        LogEvent::ProbeFailed { name } => {
            line!(scope, memberlist, info, "memberlist: Suspect {name} has failed, no acks received");
        }
        LogEvent::OnlyTcpReachable { name } => line!(
            scope,
            memberlist,
            explained warn,
            "memberlist: Was able to connect to {name} but other probes failed, network may be misconfigured"
        ),
        LogEvent::SuspicionTimedOut { name, confirmations } => line!(
            scope,
            memberlist,
            info,
            "memberlist: Marking {name} as failed, suspect timeout reached ({confirmations} peer confirmations)"
        ),
        LogEvent::SuspectRefuted { from } => {
            line!(scope, memberlist, warn, "memberlist: Refuting a suspect message (from: {from})");
        }
        LogEvent::DeadRefuted { from } => {
            line!(scope, memberlist, warn, "memberlist: Refuting a dead message (from: {from})");
        }
        LogEvent::AliveRefuted { name } => {
            line!(scope, memberlist, explained warn, "memberlist: Refuting an alive message for '{name}'");
        }
        LogEvent::LeaveIntentRefuted => line!(scope, serf, debug, "serf: Refuting an older leave intent"),
        LogEvent::PushPullStarted { with } => {
            line!(scope, memberlist, debug, "memberlist: Initiating push/pull sync with:  {with}");
        }
        LogEvent::MergeRejected { from, reason } => merge_rejected(scope, *from, reason),
        LogEvent::PushPullFailed { with, reason } => {
            line!(scope, memberlist, error, "memberlist: Push/Pull with {with} failed: {reason}");
        }
        LogEvent::Reconnecting { name, address } => {
            line!(scope, serf, info, "serf: attempting reconnect to {name} {address}");
        }
        LogEvent::Stranger { name, address, reason } => {
            line!(scope, serf, explained warn, server = %name, %address, %reason, "{STRANGER_MESSAGE}");
        }
        LogEvent::Rejected { name, reason } => rejected(scope, name, reason),
        LogEvent::AddressRejected { name, address } => {
            line!(scope, memberlist, warn, "memberlist: Rejected node {name} ({address}): {address} is not allowed");
        }
        LogEvent::SenderRejected { from } => {
            let ip = from.ip();
            line!(scope, memberlist, debug, "memberlist: Blocked alive message: {ip} is not allowed from={from}");
        }
        LogEvent::MisdirectedPing { meant_for, from } => {
            line!(scope, memberlist, explained warn, "memberlist: Got ping for unexpected node '{meant_for}' from={from}");
        }
        LogEvent::PingFromOtherAddress { name, advertised, from } => line!(
            scope,
            memberlist,
            explained warn,
            "memberlist: Got ping from failed node '{name}', which advertises {advertised} from={from}"
        ),
        event => event_or_query(scope, event),
    }
}

/// Events about names, user events and queries.
fn event_or_query(scope: Scope, event: &LogEvent) {
    match event {
        LogEvent::NameConflict { name, ours, ours_id, theirs, theirs_id, is_us } => {
            line!(
                scope,
                memberlist,
                explained error,
                "memberlist: Conflicting address for {name}. Mine: {ours} (ID {ours_id}) Theirs: {theirs} (ID {theirs_id})"
            );
            if *is_us {
                line!(
                    scope,
                    serf,
                    explained error,
                    "serf: Node name conflicts with another node at {theirs}. Names must be unique! (Resolution enabled: true)"
                );
            } else {
                line!(scope, serf, explained warn, "serf: Name conflict for '{name}' both {ours} and {theirs} are claiming");
            }
        }
        LogEvent::ConflictVoteEnded { matching, responses: 0, .. } => {
            line!(scope, serf, warn, matching, "serf: no member responded to the name conflict vote");
        }
        LogEvent::ConflictVoteEnded { matching, responses, lost: false } => {
            line!(scope, serf, info, "serf: majority in name conflict resolution [{matching} / {responses}]");
        }
        LogEvent::ConflictVoteEnded { matching, responses, lost: true } => {
            line!(scope, serf, warn, "serf: minority in name conflict resolution, quiting [{matching} / {responses}]");
        }
        LogEvent::OldEvent { name, ltime, now } => {
            line!(scope, serf, warn, "serf: received old event {name} from time {ltime} (current: {now})");
        }
        LogEvent::OldQuery { name, ltime, now } => {
            line!(scope, serf, warn, "serf: received old query {name} from time {ltime} (current: {now})");
        }
        LogEvent::InvalidFilter { query } => {
            line!(scope, serf, warn, "serf: query {query} has a filter that cannot be read");
        }
        LogEvent::UnknownInternalQuery { name } => line!(scope, serf, warn, "serf: Unhandled internal query '{name}'"),
        _ => {}
    }
}

fn merge_rejected(scope: Scope, from: SocketAddr, reason: &PushPullError) {
    let text = format!("memberlist: Failed push/pull merge: {reason} from={from}");
    if matches!(reason, PushPullError::Rejected(rejection) if has_condition(rejection)) {
        line!(scope, memberlist, explained error, "{text}");
    } else {
        line!(scope, memberlist, error, "{text}");
    }
}

fn rejected(scope: Scope, name: &str, reason: &Rejection) {
    let text = format!("memberlist: ignoring alive message for '{name}': {reason}");
    if has_condition(reason) {
        line!(scope, memberlist, explained warn, "{text}");
    } else {
        line!(scope, memberlist, warn, "{text}");
    }
}

fn has_condition(rejection: &Rejection) -> bool {
    matches!(rejection, Rejection::OtherCluster(_)) || conditions::kind_of(rejection).is_some()
}

pub(super) fn stream_accepted(scope: Scope, from: SocketAddr) {
    line!(scope, memberlist, debug, "memberlist: Stream connection from={from}");
}

pub(super) fn packet_not_decrypted(scope: Scope, from: SocketAddr, error: DecryptError) {
    line!(scope, memberlist, explained error, "memberlist: Decrypt packet failed: {error} from={from}");
}

pub(super) fn stream_not_decrypted(scope: Scope, from: SocketAddr, error: DecryptError) {
    line!(scope, memberlist, explained error, "memberlist: failed to receive: {error} from={from}");
}

pub(super) fn invalid_message(scope: Scope, from: SocketAddr, reason: &str) {
    line!(scope, memberlist, error, "memberlist: discarding an invalid message: {reason} from={from}");
}

pub(super) fn join_failed(scope: Scope, text: &str) {
    line!(scope, memberlist, debug, "memberlist: {text}");
}

pub(super) fn resolve_failed(scope: Scope, text: &str) {
    line!(scope, memberlist, explained warn, "memberlist: {text}");
}

pub(super) fn user_event_dropped(scope: Scope) {
    line!(scope, serf, warn, "serf: a user event was dropped, its reader is too slow");
}

pub(super) fn key_query_received(scope: Scope, action: KeyAction) {
    match action {
        KeyAction::Install => line!(scope, serf, info, "serf: Received install-key query"),
        KeyAction::Use => line!(scope, serf, info, "serf: Received use-key query"),
        KeyAction::Remove => line!(scope, serf, info, "serf: Received remove-key query"),
        KeyAction::List => line!(scope, serf, info, "serf: Received list-keys query"),
    }
}

pub(super) fn key_query_failed(scope: Scope, reason: &str) {
    line!(scope, serf, error, "serf: {reason}");
}

pub(super) fn stopped_without_leave(scope: Scope) {
    line!(scope, serf, warn, "serf: Shutdown without a Leave");
}

pub(super) fn public_address(scope: Scope) {
    line!(scope, memberlist, warn, "memberlist: Binding to public address without encryption!");
}

pub(super) fn member_events_dropped(scope: Scope, count: u64) {
    line!(scope, serf, warn, count, "serf: member events were dropped, their reader is too slow");
}

pub(super) fn snapshot_lines_unknown(scope: Scope, path: &Path, count: u64) {
    line!(scope, serf, warn, count, path = %path.display(), "serf: Unrecognized snapshot lines were ignored");
}

pub(super) fn snapshot_failed(scope: Scope, what: &str, path: &Path, problem: &std::io::Error) {
    exhaustion::note_failed_write(problem);
    let path = path.display();
    line!(
        scope,
        serf,
        error,
        "serf: Failed to update snapshot: {what} {path}: {problem}; the agent goes on, but may not find the pool \
         again after a restart"
    );
}

pub(super) fn snapshot_recovered(scope: Scope, path: &Path) {
    line!(scope, serf, info, "serf: The snapshot {} can be written again", path.display());
}

pub(super) fn rejoining(scope: Scope, node: &PreviousNode) {
    line!(scope, serf, info, "serf: Attempting re-join to previously known node: {}: {}", node.name, node.address);
}

pub(super) fn rejoined(scope: Scope, node: &PreviousNode) {
    line!(scope, serf, info, "serf: Re-joined to previously known node: {}: {}", node.name, node.address);
}

pub(super) fn not_rejoined(scope: Scope) {
    line!(scope, serf, warn, "serf: Failed to re-join any previously known node");
}

/// Whether the address is on the public internet: not private, shared, link-local or loopback.
pub(super) fn is_public(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(four) => {
            let [first, second, ..] = four.octets();
            let shared = first == 100 && (64..128).contains(&second);
            !(four.is_private() || four.is_loopback() || four.is_link_local() || four.is_unspecified() || shared)
        }
        IpAddr::V6(six) => {
            let unique_local = six.segments()[0] & 0xfe00 == 0xfc00;
            !(six.is_loopback() || six.is_unspecified() || six.is_unicast_link_local() || unique_local)
        }
    }
}
