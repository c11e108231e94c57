//! Logs the changes of health. Quorate's servers keep them with their times. Without that list, they are the differences
//! between two polls of the checks, and of the time before the first poll only the present failures are known.

use std::collections::HashSet;

use shared_api::changes::{HealthChange, HealthChanges, WINDOW_US};
use shared_cluster::mark::Mark;
use shared_cluster::wording::check_mark;
use shared_cluster::wording::event_text::CheckLabel;
use shared_events::{Level, MemberStatus};
use shared_i18n::{t, translate};
use shared_lists::health::{Health, SERF_HEALTH, is_maintenance};
use shared_lists::rows::node::status_word;
use shared_time::WallTime;

use super::log_entries::{self, Missing, StatusChange};
use crate::cluster::Cluster;
use crate::cluster::event_log::{Clock, Entry, Kind, NewEntry, Subject, Topic};
use crate::cluster::gaps::Coverage;
use crate::messages::check::Check;
use crate::messages::connection::AgentKind;

/// A list that begins later than this after the start of the hour is reported as incomplete.
const CLOCK_SKEW_US: i64 = 60_000_000;

/// Applies a response of the servers' list, or the lack of one.
pub(super) fn received(cluster: &mut Cluster, at: WallTime, list: Option<&HealthChanges>) {
    let coverage = list.map(|list| Coverage { since: list.since, read_at: at });
    let earlier = std::mem::replace(&mut cluster.gaps.health, coverage);
    let gap_start = earlier.and_then(|earlier| coverage.map_or(Some(earlier.read_at), |it| it.gap_after(earlier)));
    if let Some(start) = gap_start {
        log_entries::gap(cluster, start, at, Missing::Health);
    }
    let changes = list.map_or(&[][..], |list| &list.changes);
    cluster.event_log.add_past(changes.iter().map(|change| entry(change)));
    if let Some(known_until) = cluster.gaps.health_known_until {
        for change in changes.iter().filter(|change| change.time > known_until) {
            cluster.checks.record(&change.node, &change.check_id, change.time, Health::parse(&change.status));
            cluster.instances.table.invalidate();
        }
    }
    let newest = changes.last().map(|change| change.time).max(cluster.gaps.health_known_until);
    cluster.gaps.health_known_until = list.map(|_| newest.unwrap_or_default());
    if cluster.checks.known && !std::mem::replace(&mut cluster.has_past_health, true) {
        let entries = beginning(cluster, at);
        cluster.event_log.add_past(entries);
    }
}

fn entry(change: &HealthChange) -> Entry {
    let HealthChange { time, node, check_id, service_name, from, status, output } = change;
    let change = StatusChange { check_id, service: service_name, before: from, status, output };
    log_entries::status_change(*time, node, &change, Clock::Servers(0))
}

/// Whether the servers' list has all changes since the last poll of the checks.
pub(super) fn are_listed(cluster: &Cluster) -> bool {
    let gap_start = cluster.checks.gaps.open_since();
    cluster.gaps.health.is_some_and(|coverage| gap_start.is_none_or(|start| coverage.since <= start))
}

/// Logs the checks whose status a poll has found changed, each with its previous status.
pub(super) fn polled(cluster: &mut Cluster, at: WallTime, gap_start: Option<WallTime>, changed: &[(Check, String)]) {
    if let Some(start) = gap_start {
        log_entries::gap(cluster, start, at, Missing::Health);
    }
    for (check, before) in changed {
        let Check { id, service, status, .. } = check;
        let change = StatusChange { check_id: id, service, before, status, output: check.cause() };
        cluster.event_log.push(log_entries::status_change(at, &check.node, &change, Clock::Poll).polled(gap_start));
    }
}

/// The entries with which the timeline begins: the start of the servers' list, and the failures that no change explains.
fn beginning(cluster: &Cluster, at: WallTime) -> Vec<Entry> {
    let mut entries = Vec::new();
    let since = cluster.gaps.health.map(|coverage| coverage.since);
    if let Some(since) = since.filter(|since| since.micros() > at.micros() - WINDOW_US + CLOCK_SKEW_US) {
        let text = t!("the servers know the changes of health from here on").to_owned();
        entries.push(found(since, "console", Kind::Console, Mark::Quiet, text));
    }
    let mut gone = HashSet::new();
    if cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::HashiCorp)) {
        let members = cluster.members.lan().filter(|member| member.changes.is_empty());
        for member in members.map(|member| &member.state).filter(|it| it.status != MemberStatus::Alive) {
            gone.insert(&member.name);
            let mark = if member.status == MemberStatus::Failed { Mark::Failed } else { Mark::Quiet };
            let text = t!("{status} before the console connected", status = translate(status_word(member.status)));
            entries.push(found(at, &member.name, Kind::Gossip, mark, text));
        }
    }
    for check in cluster.checks.failing().filter(|check| check.id != SERF_HEALTH || !gone.contains(&check.node)) {
        let subject = Subject::new(Topic::Health(check.health), &check.node, &check.id);
        let is_logged = cluster.event_log.store().about(&subject, WallTime::default()).next().is_some();
        // The list of changes has the start of a maintenance, with its author.
        let is_change = is_maintenance(&check.id) && since.is_some() && check.since.is_some();
        if !is_logged && !is_change && !check.is_dated_by_sight {
            entries.push(failure(check, at));
        }
    }
    entries.into_iter().map(|entry| Entry::from(entry).detail()).collect()
}

/// The entry of a check that has failed since its registration, or since before the known changes.
fn failure(check: &Check, now: WallTime) -> NewEntry {
    let CheckLabel { subject, suffix } = CheckLabel::new(&check.service, &check.id);
    let status = &check.status;
    let output = check.words();
    let text = match check.since {
        Some(_) => t!("{subject}: {status} from here on{output}", subject, status, output),
        None => t!("{subject}: {status} before the console connected{output}", subject, status, output),
    } + &suffix;
    // The entry follows that of the check's registration, which has the same time.
    let at = check.since.map_or(now, |since| WallTime::from_micros(since.micros().saturating_add(1)));
    found(at, &check.node, Kind::Check, check_mark(&check.id, check.health), text)
}

fn found(at: WallTime, node: &str, kind: Kind, mark: Mark, text: String) -> NewEntry {
    let level = if mark == Mark::Quiet { Level::Info } else { Level::Warn };
    NewEntry { at, node: node.to_owned(), kind, level, mark, text }
}
