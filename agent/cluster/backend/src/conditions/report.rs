//! PURE: a server's poll, and an agent's report of its conditions.

use agent_gossip::DIRECT_BYTES_MAX;
use agent_rpc::payload;
use agent_runtime::conditions::{EVIDENCE_BYTES_MAX, SUBJECT_BYTES_MAX, cut};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_api::conditions::Condition;
use shared_time::WallTime;

/// The most conditions in one report, and the most of one kind, so that many of one kind do not crowd out the others.
const CONDITIONS_MAX: usize = 32;
const OF_KIND_MAX: usize = 8;

/// The payload of a direct message between two members.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Message {
    Poll { server: String, poll: Poll },
    Report(Report),
}

/// The part of a poll that its report repeats.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Poll {
    /// A random number that only this member was sent. It authenticates the report in place of an ACL token, since the
    /// agent's token may be the very problem.
    pub(super) nonce: u64,
    /// The time of the poll, by the server's monotonic clock.
    pub(super) sent_us: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(super) node: String,
    pub(super) poll: Poll,
    /// The time by the agent's clock.
    pub(super) now: WallTime,
    /// The agent's conditions, the worst first, without the name of the node.
    pub(super) conditions: Vec<Condition>,
    pub(super) omitted: usize,
}

impl Report {
    /// The method under which a report travels by RPC. By gossip, it travels in a [`Message`].
    pub(crate) const METHOD: &str = "Quorate.ReportConditions";

    /// Applies the limits. The sender does so to save bytes, and the receiver because it trusts nobody.
    pub(super) fn limited(mut self) -> Self {
        let all = self.conditions.len();
        self.conditions.sort_by_key(|condition| (condition.severity, condition.kind));
        let of_kinds = self.conditions.chunk_by(|a, b| a.kind == b.kind);
        let kept = of_kinds.flat_map(|of_kind| of_kind.iter().take(OF_KIND_MAX)).take(CONDITIONS_MAX);
        let shortened = |condition: &Condition| Condition {
            node: String::new(),
            subject: cut(&condition.subject, SUBJECT_BYTES_MAX).to_owned(),
            evidence: cut(&condition.evidence, EVIDENCE_BYTES_MAX).to_owned(),
            ..*condition
        };
        self.conditions = kept.map(shortened).collect();
        // The count is capped, so that its sum over all agents cannot overflow.
        self.omitted = self.omitted.min(u16::MAX.into()) + all - self.conditions.len();
        self
    }

    /// Encodes the report for gossip: without names, and with as much as one packet has room for.
    pub(super) fn into_packet(mut self) -> Bytes {
        self.conditions.iter_mut().for_each(Condition::withhold_names);
        self.conditions.dedup_by(|a, b| a.kind == b.kind && a.subject == b.subject);
        loop {
            let packet = payload::encode(&Message::Report(self.clone()));
            if packet.len() <= DIRECT_BYTES_MAX || self.conditions.is_empty() {
                return packet;
            }
            // To shrink the report, the evidence of the least severe conditions is dropped first, and then those
            // conditions themselves.
            if let Some(condition) = self.conditions.iter_mut().rfind(|it| !it.evidence.is_empty()) {
                condition.evidence.clear();
            } else {
                self.conditions.pop();
                self.omitted += 1;
            }
        }
    }
}

/// Converts the times of conditions from a clock that showed `theirs` to one that shows `ours`.
pub(super) fn shift(conditions: &mut [Condition], theirs: WallTime, ours: WallTime) {
    for condition in conditions {
        let age_us = theirs.micros_since(condition.since);
        condition.since = WallTime::from_micros(ours.micros().saturating_sub_unsigned(age_us).max(0));
    }
}

#[cfg(test)]
mod tests {
    use shared_api::conditions::Kind;

    use super::*;

    fn report(kinds: &[Kind], of_each: usize) -> Report {
        let condition = |kind: &Kind, number: usize| Condition {
            kind: *kind,
            severity: kind.severity(),
            subject: format!("name-{number}"),
            evidence: "é".repeat(1_000),
            ..Condition::default()
        };
        let conditions = kinds.iter().flat_map(|kind| (0..of_each).map(move |number| condition(kind, number)));
        Report { node: "n".repeat(20), conditions: conditions.collect(), ..Report::default() }.limited()
    }

    #[test]
    fn many_conditions_of_one_kind_leave_room_for_another() {
        let limited = report(&[Kind::DnsDenied, Kind::RepeatedError], 100);
        assert_eq!((limited.conditions.len(), limited.omitted), (2 * OF_KIND_MAX, 200 - 2 * OF_KIND_MAX));
        assert!(limited.conditions.iter().all(|it| it.evidence.len() == EVIDENCE_BYTES_MAX));
    }

    #[test]
    fn a_packet_fits_and_names_only_what_breaks_the_path() {
        let sent = |report: Report| {
            let packet = report.into_packet();
            assert!(packet.len() <= DIRECT_BYTES_MAX);
            let Ok(Message::Report(report)) = payload::decode_untrusted(&packet) else { panic!("no report") };
            report
        };
        let few = sent(report(&[Kind::ServerUnreachable, Kind::RegistrationToken], 3));
        let rows: Vec<_> = few.conditions.iter().map(|it| (it.kind, &*it.subject, it.evidence.is_empty())).collect();
        let unreachable = Kind::ServerUnreachable;
        let expected = [
            (unreachable, "name-0", false),
            (unreachable, "name-1", false),
            (unreachable, "name-2", true),
            (Kind::RegistrationToken, "", true),
        ];
        assert_eq!(rows, expected);
        let all = sent(report(Kind::ALL, 1));
        assert_eq!(all.conditions.len() + all.omitted, Kind::ALL.len());
    }

    #[test]
    fn a_kind_of_a_later_version_is_read() {
        assert_eq!(payload::decode::<Kind>(&payload::encode("not-invented-yet")).expect("a kind"), Kind::Other);
    }
}
