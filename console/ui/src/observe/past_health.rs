//! Adds the changes of health from before the console connected to the event log. Quorate's servers keep them; of
//! Consul only the present failures are known, without their times.

use std::collections::HashSet;

use shared_api::changes::{HealthChanges, WINDOW_US};
use shared_cluster::health::{SERF_HEALTH, is_maintenance};
use shared_cluster::mark::Mark;
use shared_cluster::member::status_word;
use shared_cluster::wording::check_mark;
use shared_events::{Level, MemberStatus};
use shared_i18n::{t, translate};
use shared_time::WallTime;

use super::log_entries::{self, StatusChange};
use crate::cluster::Cluster;
use crate::cluster::event_log::{EventLog, Kind, NewEntry};
use crate::messages::check::Check;
use crate::messages::connection::AgentKind;

/// A history that begins later than this after the start of the hour is reported as incomplete.
const CLOCK_SKEW_US: i64 = 60_000_000;

/// Logs the first response only. The log has had the changes of health since.
pub(crate) fn received(cluster: &mut Cluster, at: WallTime, history: Option<&HealthChanges>) {
    if std::mem::replace(&mut cluster.has_past_health, true) {
        return;
    }
    let mut log = EventLog::default();
    let mut explained = HashSet::new();
    if let Some(history) = history.filter(|it| it.since.micros() > at.micros() - WINDOW_US + CLOCK_SKEW_US) {
        let text = t!("the servers know the changes of health from here on").to_owned();
        log.push_detail(NewEntry { kind: Kind::Console, ..found(history.since, "console", Mark::Quiet, text) });
    }
    for change in history.iter().flat_map(|history| &history.changes) {
        explained.insert((&*change.node, &*change.check_id));
        let subject = if change.service_name.is_empty() { &change.check_id } else { &change.service_name };
        let status = StatusChange { subject, before: &change.from, status: &change.status, output: &change.output };
        log.push(log_entries::status_change(change.time, &change.node, &status));
    }
    if cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::HashiCorp)) {
        let members = cluster.members.lan().filter(|member| member.changes.is_empty());
        for member in members.map(|member| &member.state).filter(|it| it.status != MemberStatus::Alive) {
            explained.insert((&member.name, SERF_HEALTH));
            let mark = if member.status == MemberStatus::Failed { Mark::Failed } else { Mark::Quiet };
            let text = t!("{status} before the console connected", status = translate(status_word(member.status)));
            log.push_detail(NewEntry { kind: Kind::Gossip, ..found(at, &member.name, mark, text) });
        }
    }
    for check in cluster.checks.failing().filter(|check| !explained.contains(&(&*check.node, &*check.id))) {
        let is_logged = check.is_dated_by_sight || check.history.changes().next().is_some();
        // The list of changes has the start of a maintenance, with its author.
        let is_change = is_maintenance(&check.id) && history.is_some() && check.since.is_some();
        if !is_logged && !is_change {
            log.push_detail(failure(check, at));
        }
    }
    cluster.event_log.merge(&log);
}

/// The entry of a check that has failed since its registration, or since before the known changes.
fn failure(check: &Check, now: WallTime) -> NewEntry {
    let subject = check.subject();
    let status = &check.status;
    let output = check.words();
    let text = match check.since {
        Some(_) => t!("{subject}: {status} from here on{output}", subject, status, output),
        None => t!("{subject}: {status} before the console connected{output}", subject, status, output),
    };
    // The entry follows that of the check's registration, which has the same time.
    let at = check.since.map_or(now, |since| WallTime::from_micros(since.micros().saturating_add(1)));
    found(at, &check.node, check_mark(&check.id, check.health), text)
}

fn found(at: WallTime, node: &str, mark: Mark, text: String) -> NewEntry {
    let level = if mark == Mark::Quiet { Level::Info } else { Level::Warn };
    NewEntry { at, node: node.to_owned(), kind: Kind::Check, level, mark, text }
}
