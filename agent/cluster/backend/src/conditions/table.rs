//! PURE: a server's table of the live members: whom to poll next, and what each has reported.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use shared_acl::{Access, Authorizer, Resource};
use shared_api::conditions::{Condition, Conditions, Kind};
use shared_events::consul_server::is_quorate;
use shared_events::{MemberState, MemberStatus};
use shared_time::{Moment, WallTime};

use super::Report;
use super::report::{Poll, shift};

pub(super) const TICK: Duration = Duration::from_secs(1);
/// A member is polled this often, unless the pool is too large for that.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
const POLLS_PER_TICK: usize = 100;
/// A member counts as silent when its next poll is due after this many polls without an answer.
const UNANSWERED_MAX: u32 = 4;
/// While the table has this many conditions, it keeps only the worst condition of each further report.
const STORED_MAX: usize = 10_000;
/// The most conditions of one kind in a list.
const LISTED_OF_KIND_MAX: usize = 100;
const CLOCK_SKEW_US: u64 = 3_000_000;

/// The kinds of conditions that a server sets for an agent, because no agent can see them by itself.
pub(super) const SET_BY_SERVER: [Kind; 2] = [Kind::Silent, Kind::ClockSkew];

#[derive(Default)]
pub(super) struct Table {
    /// The name of this server, which has no record.
    pub(super) own_name: String,
    own_clock: Clock,
    records: BTreeMap<Arc<str>, Record>,
    /// The members that are polled, the one that has waited longest first.
    queue: VecDeque<Arc<str>>,
    /// The number of conditions in all records.
    stored: usize,
}

#[derive(Default)]
struct Record {
    /// The gossip address to poll. None for a member that does not report conditions.
    address: Option<SocketAddr>,
    is_suspect: bool,
    nonce: u64,
    polled_at: Option<Moment>,
    /// The number of polls since the last report, and the time of the first of them.
    unanswered: Option<(u32, WallTime)>,
    report: Option<Report>,
    clock: Clock,
}

#[derive(Clone, Copy, Default)]
struct Clock {
    /// The agent's clock minus that of this server.
    offset_us: i64,
    /// The time since which the agent's clock has differed from the other clocks.
    skewed_since: Option<WallTime>,
    /// The agent's clock minus the median of all.
    skew_us: i64,
}

impl Table {
    /// Updates the table from the members of the gossip pool. The conditions of a member end when it fails or leaves.
    pub(super) fn follow(&mut self, members: &[MemberState], mut new_nonce: impl FnMut() -> u64) {
        let mut known = std::mem::take(&mut self.records);
        let is_live = |member: &&MemberState| matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect);
        for member in members.iter().filter(is_live).filter(|member| member.name != self.own_name) {
            let ip = if is_quorate(&member.tags) { member.address.parse().ok() } else { None };
            let address = ip.map(|ip| SocketAddr::new(ip, member.port));
            let same = known.remove_entry(member.name.as_str()).filter(|(_, record)| record.address == address);
            let new = || (member.name.as_str().into(), Record { address, nonce: new_nonce(), ..Record::default() });
            let (name, mut record) = same.unwrap_or_else(new);
            record.is_suspect = member.status == MemberStatus::Suspect;
            self.records.insert(name, record);
        }
        let polled = self.records.iter().filter(|(_, record)| record.address.is_some());
        let mut queue: Vec<_> = polled.map(|(name, record)| (record.polled_at, Arc::clone(name))).collect();
        queue.sort_unstable();
        self.queue = queue.into_iter().map(|(_, name)| name).collect();
        self.stored = self.records.values().map(|record| record.reported().len()).sum();
    }

    /// Returns the polls of one tick.
    pub(super) fn polls(&mut self, now: Moment, wall: WallTime) -> Vec<(SocketAddr, Poll)> {
        let mut polls = Vec::new();
        while polls.len() < POLLS_PER_TICK
            && let Some(record) = self.queue.front().and_then(|name| self.records.get_mut(name))
            && let Some(address) = record.address
            && record.polled_at.is_none_or(|at| now.since(at) >= POLL_INTERVAL)
        {
            record.polled_at = Some(now);
            let (count, _) = record.unanswered.get_or_insert((0, wall));
            *count = count.saturating_add(1);
            polls.push((address, Poll { nonce: record.nonce, sent_us: now.micros() }));
            self.queue.rotate_left(1);
        }
        polls
    }

    /// Stores a report. Returns false if it answers no poll of this server.
    pub(super) fn accept(&mut self, report: Report, now: Moment, wall: WallTime) -> bool {
        let record = self.records.get_mut(report.node.as_str());
        let Some(record) = record.filter(|it| it.address.is_some() && it.nonce == report.poll.nonce) else {
            return false;
        };
        if record.report.as_ref().is_some_and(|newest| newest.poll.sent_us > report.poll.sent_us) {
            return true;
        }
        let mut report = report.limited();
        self.stored -= record.reported().len();
        if self.stored >= STORED_MAX && report.conditions.len() > 1 {
            report.omitted += report.conditions.len() - 1;
            report.conditions = report.conditions[..1].to_vec();
        }
        self.stored += report.conditions.len();
        shift(&mut report.conditions, report.now, wall);
        // The agent read its clock at some time between the poll and the report, so its offset is known only as a
        // range. The value in that range that is closest to 0 is used.
        let offset_min_us = report.now.micros().saturating_sub(wall.micros());
        let offset_max_us = offset_min_us.saturating_add_unsigned(now.micros().saturating_sub(report.poll.sent_us));
        record.clock.offset_us = 0.clamp(offset_min_us, offset_max_us);
        record.unanswered = None;
        record.report = Some(report);
        true
    }

    /// Compares each agent's clock with the median of all clocks. This server's clock is not the reference, since it
    /// may be the wrong one.
    pub(super) fn compare_clocks(&mut self, wall: WallTime) {
        let heard = self.records.values_mut().filter(|record| record.report.is_some());
        let mut clocks: Vec<&mut Clock> = heard.map(|record| &mut record.clock).collect();
        clocks.push(&mut self.own_clock);
        clocks.sort_unstable_by_key(|clock| clock.offset_us);
        // With an even number of clocks, the median is whichever of the two middle offsets is nearer to this server's
        // clock.
        let middle = [(clocks.len() - 1) / 2, clocks.len() / 2].map(|at| clocks[at].offset_us);
        let median_us = std::cmp::min_by_key(middle[0], middle[1], |offset| offset.unsigned_abs());
        for clock in clocks {
            clock.skew_us = clock.offset_us.saturating_sub(median_us);
            let is_skewed = clock.skew_us.unsigned_abs() >= CLOCK_SKEW_US;
            clock.skewed_since = is_skewed.then(|| clock.skewed_since.unwrap_or(wall));
        }
    }

    /// Lists the conditions of all agents that the token may see, or all without a token. `own` are the conditions of
    /// this server.
    pub(super) fn list(&self, own: Vec<Condition>, token: Option<&Authorizer>) -> Conditions {
        let mut listing = Listing::new(token);
        listing.add(&self.own_name, own.iter().chain(&self.own_clock.condition()), 0);
        for (name, record) in &self.records {
            if let Some(silence) = record.silence(&self.own_name) {
                listing.add_silent(name, &silence);
            } else if let Some(report) = &record.report {
                listing.add(name, report.conditions.iter().chain(&record.clock.condition()), report.omitted);
            } else {
                listing.add_unheard(name, record.address.is_some());
            }
        }
        Conditions { collector: self.own_name.clone(), ..listing.finish() }
    }

    pub(super) fn agents_by_kind(&self, own: &[Condition]) -> BTreeMap<Kind, usize> {
        let mut agents: BTreeMap<Kind, usize> = Kind::ALL.iter().map(|kind| (*kind, 0)).collect();
        let mut count = |conditions: &[Condition], clock: &Clock| {
            let kinds = conditions.chunk_by(|a, b| a.kind == b.kind).map(|of_kind| of_kind[0].kind);
            for kind in kinds.chain(clock.skewed_since.map(|_| Kind::ClockSkew)) {
                *agents.entry(kind).or_default() += 1;
            }
        };
        count(own, &self.own_clock);
        for record in self.records.values() {
            match record.silence(&self.own_name) {
                Some(silence) => count(&[silence], &Clock::default()),
                None => count(record.reported(), &record.clock),
            }
        }
        agents
    }
}

impl Record {
    fn reported(&self) -> &[Condition] {
        self.report.as_ref().map_or(&[], |report| &report.conditions)
    }

    /// Returns the condition that a member does not answer polls. A suspect member gets none, since gossip is about to
    /// declare it failed.
    fn silence(&self, server: &str) -> Option<Condition> {
        let (polls, since) = self.unanswered?;
        if polls <= UNANSWERED_MAX || self.is_suspect {
            return None;
        }
        let count = polls - 1;
        let evidence = format!("{count} polls of {server} to UDP {} got no answer", self.address?);
        Some(condition(Kind::Silent, server, evidence, since, count.into()))
    }
}

impl Clock {
    fn condition(&self) -> Option<Condition> {
        let since = self.skewed_since?;
        let skew = shared_go::duration::format(Duration::from_secs(self.skew_us.unsigned_abs() / 1_000_000));
        let direction = if self.skew_us > 0 { "ahead of" } else { "behind" };
        Some(condition(Kind::ClockSkew, "", format!("{skew} {direction} the median of the agents' clocks"), since, 1))
    }
}

fn condition(kind: Kind, subject: &str, evidence: String, since: WallTime, count: u64) -> Condition {
    let subject = subject.to_owned();
    Condition { node: String::new(), kind, severity: kind.severity(), subject, evidence, since, count }
}

/// Builds the list that one token may see.
pub(super) struct Listing<'a> {
    token: Option<&'a Authorizer>,
    list: Conditions,
    of_kind: BTreeMap<Kind, usize>,
}

impl<'a> Listing<'a> {
    pub(super) fn new(token: Option<&'a Authorizer>) -> Self {
        Self { token, list: Conditions::default(), of_kind: BTreeMap::new() }
    }

    /// Adds the conditions of an agent that has reported, if the token may read its node.
    pub(super) fn add<'c>(&mut self, node: &str, conditions: impl Iterator<Item = &'c Condition>, omitted: usize) {
        if self.shows(node) {
            self.list.reporting += 1;
            self.list.omitted += omitted;
            conditions.for_each(|condition| self.push(node, condition));
        }
    }

    fn add_silent(&mut self, node: &str, silence: &Condition) {
        if self.shows(node) {
            self.push(node, silence);
        }
    }

    fn add_unheard(&mut self, node: &str, is_polled: bool) {
        if self.shows(node) {
            *(if is_polled { &mut self.list.pending } else { &mut self.list.unsupported }) += 1;
        }
    }

    pub(super) fn finish(mut self) -> Conditions {
        sort(&mut self.list.conditions);
        self.list
    }

    fn may_read(&self, resource: Resource, node: &str) -> bool {
        self.token.is_none_or(|token| token.allows(resource, node, Access::Read))
    }

    /// Returns whether the token may see the node. If it may not, marks the list as filtered.
    fn shows(&mut self, node: &str) -> bool {
        let is_visible = self.may_read(Resource::Node, node) || self.may_read(Resource::Agent, node);
        self.list.filtered |= !is_visible;
        is_visible
    }

    fn push(&mut self, node: &str, condition: &Condition) {
        let listed = self.of_kind.entry(condition.kind).or_default();
        if *listed >= LISTED_OF_KIND_MAX {
            self.list.omitted += 1;
            return;
        }
        *listed += 1;
        let mut row = Condition { node: node.to_owned(), ..condition.clone() };
        // Subject and evidence repeat what the agent's log says, so they need `agent:read`, as the log does.
        if !self.may_read(Resource::Agent, node) {
            row.subject.clear();
            row.evidence.clear();
            self.list.filtered = true;
        }
        self.list.conditions.push(row);
    }
}

/// Sorts the conditions, the most severe first.
pub(super) fn sort(conditions: &mut [Condition]) {
    conditions.sort_by(|a, b| (a.severity, &a.node, a.kind).cmp(&(b.severity, &b.node, b.kind)));
}

#[cfg(test)]
mod tests {
    use shared_events::Pool;

    use super::*;

    const SECOND_US: i64 = 1_000_000;

    fn member(number: u16, program: &str) -> MemberState {
        MemberState {
            pool: Pool::Lan,
            name: format!("n{number}"),
            address: "127.0.0.1".to_owned(),
            port: number,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [0; 6],
            tags: [("impl".to_owned(), program.to_owned())].into(),
        }
    }

    fn table(members: u16) -> Table {
        let mut table = Table { own_name: "server".to_owned(), ..Table::default() };
        table.follow(&(0..members).map(|number| member(number, "quorate-0.5.0")).collect::<Vec<_>>(), || 7);
        table
    }

    /// Runs the ticks of these seconds. `answer` completes the report of a member, or withholds it. Returns the number
    /// of polls.
    fn run(table: &mut Table, seconds: std::ops::Range<i64>, answer: impl Fn(u16, Report) -> Option<Report>) -> usize {
        let mut count = 0;
        for second in seconds {
            let wall = WallTime::from_micros(second * SECOND_US);
            let now = Moment::from_micros(wall.micros().unsigned_abs());
            for (to, poll) in table.polls(now, wall) {
                count += 1;
                let report = Report { node: format!("n{}", to.port()), poll, now: wall, ..Report::default() };
                if let Some(report) = answer(to.port(), report) {
                    table.accept(report, now, wall);
                }
            }
            table.compare_clocks(wall);
        }
        count
    }

    fn rows(table: &Table) -> Vec<String> {
        let row = |it: &Condition| format!("{} {} {}", it.node, it.kind.name(), it.since.micros() / SECOND_US);
        table.list(Vec::new(), None).conditions.iter().map(row).collect()
    }

    fn with_conditions(report: Report, kinds: &[Kind]) -> Report {
        let conditions = kinds.iter().map(|kind| condition(*kind, "", String::new(), report.now, 1)).collect();
        Report { conditions, ..report }
    }

    #[test]
    fn a_condition_lasts_until_the_next_report_and_silence_replaces_it() {
        let mut table = table(2);
        run(&mut table, 0..1, |_, report| Some(with_conditions(report, &[Kind::Tls])));
        assert_eq!(rows(&table), ["n0 tls 0", "n1 tls 0"]);
        run(&mut table, 1..15, |number, report| (number == 0).then_some(report));
        assert_eq!(rows(&table), ["n1 tls 0"]);
        run(&mut table, 15..16, |number, report| (number == 0).then_some(report));
        assert_eq!(rows(&table), ["n1 silent 3"]);
        assert_eq!(table.agents_by_kind(&[])[&Kind::Silent], 1);
        table.follow(&[MemberState { status: MemberStatus::Failed, ..member(1, "quorate-0.5.0") }], || 7);
        assert!(rows(&table).is_empty());
    }

    #[test]
    fn only_members_that_keep_conditions_are_polled_and_only_their_answers_count() {
        let mut table = Table::default();
        table.follow(&[member(0, "quorate-0.10.1"), member(1, ""), member(2, "")], || 7);
        let forged = |_, report| Some(with_conditions(Report { poll: Poll::default(), ..report }, &[Kind::Tls]));
        assert_eq!(run(&mut table, 0..6, forged), 2);
        assert!(!table.accept(
            Report { node: "n1".to_owned(), ..Report::default() },
            Moment::default(),
            WallTime::default()
        ));
        let list = table.list(Vec::new(), None);
        assert_eq!((list.conditions.len(), list.reporting, list.pending, list.unsupported), (0, 1, 1, 2));
    }

    #[test]
    fn the_clock_that_differs_from_most_is_skewed_even_if_it_is_the_servers() {
        let ahead =
            |report: Report| Report { now: WallTime::from_micros(report.now.micros() + 60 * SECOND_US), ..report };
        let mut table = table(3);
        run(&mut table, 0..5, |number, report| Some(if number == 1 { ahead(report) } else { report }));
        assert_eq!(rows(&table), ["n1 clock-skew 0"]);
        run(&mut table, 5..9, |_, report| Some(ahead(report)));
        assert_eq!(rows(&table), ["server clock-skew 6"]);
    }

    #[test]
    fn a_large_pool_with_conditions_is_polled_in_turn_and_stays_within_the_limits() {
        let mut table = table(10_000);
        let kinds = [Kind::DiskFull, Kind::Tls, Kind::Recursor];
        assert_eq!(run(&mut table, 0..100, |_, report| Some(with_conditions(report, &kinds))), 100 * POLLS_PER_TICK);
        let list = table.list(Vec::new(), None);
        assert_eq!((list.reporting, list.conditions.len()), (10_001, 3 * LISTED_OF_KIND_MAX));
        assert_eq!(list.conditions.len() + list.omitted, 30_000);
        assert!(table.stored < 2 * STORED_MAX);
        assert_eq!(table.agents_by_kind(&[])[&Kind::DiskFull], 10_000);
    }
}
