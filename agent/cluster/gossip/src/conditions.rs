//! Sets the agent's conditions from a pool's notices, and clears those about a member when that member joins.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use agent_runtime::conditions;
use agent_swim::admission::Rejection;
use agent_swim::{LogEvent, Notice, Swim};
use shared_api::conditions::Kind;
use shared_events::MemberEvent;

use super::keyring::DecryptError;

/// How long the condition of a refusal lasts. A refused agent tries again every 30 s, and the pool reports it once a
/// minute.
const RETRY_TIME: Duration = Duration::from_secs(100);

pub(super) fn note(notice: &Notice, swim: &Swim) {
    let has_live_peer = || swim.members().filter(|member| !member.is_dead_or_left()).nth(1).is_some();
    match notice {
        // The other members report a conflict about this agent's name, since only they see it end.
        Notice::Log(LogEvent::NameConflict { is_us: true, .. }) if has_live_peer() => {}
        Notice::Log(event) => note_event(event),
        Notice::Member(event @ (MemberEvent::Joined(_) | MemberEvent::Rejoined(_))) => {
            let member = event.state();
            conditions::clear(Kind::GossipKey, &member.address);
            for kind in [Kind::WrongDatacenter, Kind::NodeIdConflict, Kind::NodeNameConflict] {
                conditions::clear(kind, &member.name);
            }
        }
        Notice::Member(event @ MemberEvent::Left(_)) => {
            for kind in [Kind::UdpBlocked, Kind::WrongAddress] {
                conditions::clear(kind, &event.state().name);
            }
        }
        _ => {}
    }
}

fn note_event(event: &LogEvent) {
    match event {
        // The next three events count only if they repeat, since a single lost packet causes them too.
        LogEvent::OnlyTcpReachable { name } => {
            conditions::recur(Kind::UdpBlocked, name, || "it answers probes over TCP, and not over UDP".to_owned());
        }
        LogEvent::MisdirectedPing { meant_for, from } => conditions::recur(Kind::WrongAddress, meant_for, || {
            format!("the probes that {} sends to it arrive at this agent", from.ip())
        }),
        LogEvent::PingFromOtherAddress { name, advertised, from } => {
            conditions::recur(Kind::WrongAddress, name, || {
                format!("it advertises {advertised}, where nobody reaches it, and sends from {}", from.ip())
            })
        }
        LogEvent::NameConflict { name, ours, theirs, .. } => {
            conditions::hold(Kind::NodeNameConflict, name, RETRY_TIME, || {
                format!("both {ours} and {theirs} claim this name")
            });
        }
        LogEvent::Rejected { name, reason } => {
            if let Some(kind) = kind_of(reason) {
                conditions::hold(kind, name, RETRY_TIME, || reason.to_string());
            }
        }
        _ => {}
    }
}

/// Updates the conditions of this pool's strangers, which are given by name with their evidence.
pub(super) fn note_strangers(before: &BTreeMap<String, String>, now: &BTreeMap<String, String>) {
    before.keys().filter(|name| !now.contains_key(*name)).for_each(|name| conditions::clear(Kind::Stranger, name));
    now.iter().for_each(|(name, evidence)| conditions::set(Kind::Stranger, name, || evidence.clone()));
}

pub(super) fn kind_of(rejection: &Rejection) -> Option<Kind> {
    match rejection {
        Rejection::OwnNodeId { .. } | Rejection::NodeIdInUse { .. } => Some(Kind::NodeIdConflict),
        Rejection::NameReserved { .. } => Some(Kind::NodeNameConflict),
        Rejection::WrongDatacenter { .. } => Some(Kind::WrongDatacenter),
        _ => None,
    }
}

pub(super) fn note_undecrypted(from: IpAddr, error: DecryptError) {
    conditions::hold(Kind::GossipKey, &from.to_string(), RETRY_TIME, || format!("its gossip is refused: {error}"));
}
