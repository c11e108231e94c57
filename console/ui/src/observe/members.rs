//! Member changes from events, polling and log lines. Each is written to the event log and to the member's own
//! history in the same words.

use shared_cluster::mark::Mark;
use shared_cluster::member;
use shared_cluster::wording::member_text::{self, MemberChangeText, pool_suffix};
use shared_events::{Cause, MemberEvent, MemberReport, MemberState, MemberStatus, Pool, Provenance};
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_time::WallTime;

use super::{leadership, log_entries};
use crate::cluster::Cluster;
use crate::cluster::member::{Member, MemberChange, Suspicion};

/// Applies a member event of the stream.
pub(crate) fn event(cluster: &mut Cluster, time: WallTime, event: &MemberEvent) {
    let MemberReport { state, provenance } = event.report().clone();
    let pool = state.pool;
    let name = state.name.clone();
    match event {
        MemberEvent::Reaped(_) => return cluster.members.remove(pool, &name),
        // A rejected node, or one whose name conflicts, is not a member.
        MemberEvent::Rejected(_) | MemberEvent::Conflict(_) => return,
        MemberEvent::Present(_) => {
            let suspicion = suspicion(time, &state, &provenance);
            // The event has the time of the agent's last report about the member. For a failed or left member, that is
            // when its status changed. For a live member it may be the agent's own start or a change of tags, so it
            // gives only a lower bound of the age.
            if matches!(state.status, MemberStatus::Failed | MemberStatus::Left) {
                cluster.members.put(state, Some(time));
            } else {
                cluster.members.put_found(state, time);
            }
            cluster.members.set_suspicion(pool, &name, suspicion);
            return;
        }
        _ => {}
    }
    let is_server = pool == Pool::Lan && member::is_server(&state);
    if is_server && matches!(state.status, MemberStatus::Failed | MemberStatus::Left) {
        leadership::gone_by_gossip(cluster, time, &name, state.status);
    }
    if pool == Pool::Lan {
        let is_refuted = matches!(event, MemberEvent::Refuted(_));
        cluster.network.observe(time, &state, &provenance, is_refuted);
    }
    let suspicion = suspicion(time, &state, &provenance);
    cluster.members.put(state, Some(time));
    cluster.members.set_suspicion(pool, &name, suspicion);
    if let Some(change) = member_text::change(event).filter(|_| !event.changes_only_tags()) {
        let MemberChangeText { mark, word, text } = change;
        let change = MemberChange { at: time, mark, word: word.to_owned(), text };
        let note = (!change.text.is_empty()).then(|| change.sentence());
        cluster.members.set_note(pool, &name, note);
        cluster.members.record_change(pool, &name, change);
    }
}

fn suspicion(time: WallTime, state: &MemberState, provenance: &Provenance) -> Option<Suspicion> {
    (state.status == MemberStatus::Suspect).then(|| Suspicion {
        by: provenance.suspected_by.clone(),
        confirmations: provenance.confirmations.unwrap_or(0),
        expected: provenance.expected.unwrap_or(0),
        is_refused: provenance.cause == Some(Cause::Refused),
        fails_at: provenance.fails_in_ms.map(|ms| later(time, ms)),
    })
}

fn later(time: WallTime, ms: u64) -> WallTime {
    WallTime::from_micros(time.micros().saturating_add(i64::try_from(ms.saturating_mul(1_000)).unwrap_or(i64::MAX)))
}

/// A response with the members of a pool.
#[derive(Clone, Copy)]
pub(super) struct MemberPoll {
    pub(super) at: WallTime,
    pub(super) pool: Pool,
    /// The start of the gap that this response ends.
    pub(super) gap_start: Option<WallTime>,
}

/// Records a status change found by polling. `before` is `None` for a new member.
pub(super) fn status_polled(cluster: &mut Cluster, poll: MemberPoll, name: &str, before: Option<MemberStatus>) {
    let MemberPoll { at, pool, gap_start } = poll;
    let Some(member) = cluster.members.find(pool, name) else { return };
    let state = member.state.clone();
    let status = state.status;
    let word = match (before, status) {
        (None, MemberStatus::Alive) => "joined",
        (Some(MemberStatus::Failed | MemberStatus::Left), MemberStatus::Alive) => "rejoined",
        (_, status) => status_word(status),
    };
    let text = before.map_or(String::new(), |before| t!("was {status}", status = status_word(before)));
    cluster.members.record_change(pool, name, MemberChange { at, mark: status.into(), word: word.to_owned(), text });
    // The agent's log reports the change too, and the event log pairs both reports. But a log loses lines under load,
    // and whenever it is opened again.
    let has_suspicion_expired = before == Some(MemberStatus::Suspect) && status == MemberStatus::Alive;
    if !has_suspicion_expired {
        let text = format!("{name}{} {word}", pool_suffix(pool));
        let entry = log_entries::member(cluster, at, &state, word, Mark::from(status), text);
        cluster.event_log.push(entry.polled(gap_start));
    }
}

/// Logs that a member is no longer listed.
pub(super) fn unlisted(cluster: &mut Cluster, poll: MemberPoll, member: &Member) {
    let text = t!("{name}{pool} is no longer listed", name = member.state.name, pool = pool_suffix(poll.pool));
    let entry = log_entries::member(cluster, poll.at, &member.state, "reaped", Mark::Quiet, text);
    cluster.event_log.push(entry.polled(poll.gap_start));
}

/// Records a change of a LAN member from a log line.
pub(crate) fn log_line(cluster: &mut Cluster, of: &str, at: WallTime, mark: Mark, word: &str, text: String) {
    cluster.members.record_change(Pool::Lan, of, MemberChange { at, mark, word: word.to_owned(), text });
}
