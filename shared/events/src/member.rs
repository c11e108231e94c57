//! Membership events of the stream: the member's state after the event, and its provenance (who reported
//! the event, how this agent learned of it, why it happened). Re-exported by [`crate`].
//!
//! Fields that are unknown, or have no meaning for an event type, are absent from the JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A gossip pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Pool {
    Lan,
    Wan,
}

/// Status of a member. Consul's API has no `suspect` and reports such members as alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberStatus {
    Alive,
    Suspect,
    Leaving,
    Left,
    Failed,
}

/// State of a member after an event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MemberState {
    pub pool: Pool,
    pub name: String,
    pub address: String,
    pub port: u16,
    pub status: MemberStatus,
    pub incarnation: u32,
    /// The gossip protocol version in use.
    pub protocol: u8,
    /// Minimum, maximum and current version of the gossip protocol, then the same of Serf's protocol.
    #[serde(default)]
    pub versions: [u8; 6],
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case")]
pub enum MemberEvent {
    /// In the stream's snapshot: the member's current state, with the provenance of its last event.
    Present(MemberReport),
    /// Listed for the first time.
    Joined(MemberReport),
    /// A probe got no answer.
    Suspected(MemberReport),
    /// Another member has independently confirmed the suspicion.
    Confirmed(MemberReport),
    /// The member refuted the suspicion with a higher incarnation. For the local member: we refuted it.
    Refuted(MemberReport),
    Failed(MemberReport),
    Leaving(MemberReport),
    Left(MemberReport),
    /// Alive again after it had failed or left.
    Rejoined(MemberReport),
    /// The member was leaving, and stays after all.
    Alive(MemberReport),
    /// Tags or address changed.
    Updated(MemberReport),
    /// Removed from the member list.
    Reaped(MemberReport),
    /// A node was refused admission to the pool. The state is the one that it claimed.
    Rejected(MemberReport),
    /// A node claims the name of another member. The state is the claimed one; `held_by` is the member that
    /// keeps the name.
    Conflict(MemberReport),
}

impl MemberEvent {
    pub fn report(&self) -> &MemberReport {
        match self {
            Self::Present(report)
            | Self::Joined(report)
            | Self::Suspected(report)
            | Self::Confirmed(report)
            | Self::Refuted(report)
            | Self::Failed(report)
            | Self::Leaving(report)
            | Self::Left(report)
            | Self::Rejoined(report)
            | Self::Alive(report)
            | Self::Updated(report)
            | Self::Reaped(report)
            | Self::Rejected(report)
            | Self::Conflict(report) => report,
        }
    }

    pub fn report_mut(&mut self) -> &mut MemberReport {
        match self {
            Self::Present(report)
            | Self::Joined(report)
            | Self::Suspected(report)
            | Self::Confirmed(report)
            | Self::Refuted(report)
            | Self::Failed(report)
            | Self::Leaving(report)
            | Self::Left(report)
            | Self::Rejoined(report)
            | Self::Alive(report)
            | Self::Updated(report)
            | Self::Reaped(report)
            | Self::Rejected(report)
            | Self::Conflict(report) => report,
        }
    }

    pub fn state(&self) -> &MemberState {
        &self.report().state
    }

    /// Whether the event changes nothing but gossip tags, which agents write for each other.
    pub fn changes_only_tags(&self) -> bool {
        matches!(self, Self::Updated(report) if report.provenance.address_before.is_none())
    }
}

/// A member's state after an event, and the event's provenance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MemberReport {
    #[serde(flatten)]
    pub state: MemberState,
    #[serde(flatten)]
    pub provenance: Provenance,
}

impl From<MemberState> for MemberReport {
    fn from(state: MemberState) -> Self {
        Self { state, provenance: Provenance::default() }
    }
}

/// Reporter, source and cause of an event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Provenance {
    /// The member that reported the event: the accuser, the member that declared the failure, or the member itself. For
    /// a refutation by the local member, the accuser.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// How this agent learned of the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// The status before the event, if it changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status_before: Option<MemberStatus>,
    /// The `address:port` before the event, if it changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address_before: Option<String>,
    /// Names of added, removed and changed tags.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags_changed: Vec<String>,
    /// The members that suspect or suspected this member, in the order of their reports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspected_by: Vec<String>,
    /// Number of members that confirmed the suspicion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u32>,
    /// Number of confirmations that reduce the suspicion timeout to its minimum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected: Option<u32>,
    /// Duration of the suspicion in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspected_ms: Option<u64>,
    /// Milliseconds until the member is declared failed unless it refutes the suspicion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fails_in_ms: Option<u64>,
    /// For a name conflict: the member that keeps the name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_by: Option<NameHolder>,
    /// Explanation in words, where the other fields do not suffice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The member that is listed under a name which another node claims too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NameHolder {
    /// `address:port`.
    pub address: String,
    /// The node ID; empty if it announces none.
    #[serde(rename = "ID")]
    pub id: String,
}

/// How an agent learned of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Source {
    /// By its own probe, command or timeout.
    Own,
    /// By a gossip packet.
    #[serde(rename = "rumour")]
    Gossip,
    /// By a push/pull exchange of the full member list.
    #[serde(rename = "exchange")]
    PushPull,
}

/// Why a member is suspected, failed, left or was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The suspicion timed out.
    #[serde(rename = "silent")]
    SuspicionTimedOut,
    /// The member's host has refused this agent's latest probe, and no other member reaches it.
    Refused,
    /// Another member declared the failure.
    #[serde(rename = "told")]
    DeclaredByOther,
    /// The member announced its departure.
    #[serde(rename = "goodbye")]
    Announced,
    /// An operator forced the member to leave.
    Forced,
    /// The member had failed or left for longer than the reap timeout.
    Expired,
    /// An operator removed the member from the list.
    Pruned,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Body;

    #[test]
    fn member_event_is_one_flat_object_without_unknown_fields() {
        let state = MemberState {
            pool: Pool::Lan,
            name: "one".into(),
            address: "172.20.20.10".into(),
            port: 8301,
            status: MemberStatus::Suspect,
            incarnation: 3,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::new(),
        };
        let provenance = Provenance { from: Some("two".into()), confirmations: Some(1), ..Provenance::default() };
        let body = Body::Member(MemberEvent::Confirmed(MemberReport { state, provenance }));
        let text = serde_json::to_string(&body).expect("JSON");
        assert_eq!(
            text,
            r#"{"Kind":"member","Type":"confirmed","Pool":"lan","Name":"one","Address":"172.20.20.10","Port":8301,"Status":"suspect","Incarnation":3,"Protocol":2,"Versions":[1,5,2,2,5,4],"Tags":{},"From":"two","Confirmations":1}"#
        );
        assert_eq!(serde_json::from_str::<Body>(&text).expect("a body"), body);
    }
}
