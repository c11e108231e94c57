//! Rules about numbers and rates that are out of proportion, whatever program causes them.

use std::collections::BTreeMap;

use shared_api::top::{BLOCKING, Caller, Rate, Top};
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Warning};
use super::losses::Loss;
use super::{AgentFacts, Facts, Finding, Severity, joined};

/// A group counts as growing if it gains this many records between the doctor's two counts.
const GROWTH_MIN: usize = 3;
/// The growth of keys per second that is a warning. A large number of keys alone may be intended, as in Vault's
/// storage.
const KEYS_PER_SECOND_MAX: usize = 100;
/// The size from which a folder of keys is reported. Every server keeps all values in its memory and in each snapshot.
const FOLDER_BYTES_MAX: usize = 20_000_000;
const MB: f64 = 1e6;
/// The write rates of one caller on one subject from which the doctor gives advice, and from which it warns.
const WRITES: [Rate; 2] = [rate(4.0, 0.1 * MB), rate(200.0, MB)];
const READS: [Rate; 2] = [rate(15.0, MB), rate(500.0, 20.0 * MB)];
/// The factor by which the limits are raised for a caller that works on many keys or services. It does not apply to
/// written bytes, which cost every server the same wherever they go.
const SPREAD_FACTOR: f64 = 10.0;
/// The changes of one instance per second from which the doctor gives advice, and from which it warns. Each change
/// wakes every watcher of the service.
const INSTANCE_CHANGES: [f64; 2] = [0.9, 2.5];
/// The number of goroutines that is normal for an agent. A server is allowed some more for each member.
pub(super) const GOROUTINES_MAX: u64 = 2_000;
pub(super) const GOROUTINES_PER_MEMBER: u64 = 50;

const fn rate(requests_per_second: f64, bytes_per_second: f64) -> Rate {
    Rate { requests_per_second, bytes_per_second }
}

/// A kind of record that is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Record {
    Node,
    FailedNode,
    Service,
    Instance,
    CriticalInstance,
    Tag,
    Check,
    Key,
    Session,
    Token,
    Policy,
    Role,
    Query,
}

impl Record {
    pub fn plural(self) -> &'static str {
        match self {
            Self::Node => t!("nodes"),
            Self::FailedNode => t!("failed nodes"),
            Self::Service => t!("services"),
            Self::Instance => t!("instances"),
            Self::CriticalInstance => t!("critical instances"),
            Self::Tag => t!("tags"),
            Self::Check => t!("checks"),
            Self::Key => t!("keys"),
            Self::Session => t!("sessions"),
            Self::Token => t!("tokens"),
            Self::Policy => t!("policies"),
            Self::Role => t!("roles"),
            Self::Query => t!("prepared queries"),
        }
    }

    fn loss(self) -> Loss {
        match self {
            Self::Node | Self::FailedNode => Loss::Node,
            Self::Service | Self::Instance | Self::CriticalInstance | Self::Check => Loss::Instance,
            Self::Tag => Loss::Tag,
            Self::Key => Loss::Key,
            Self::Session => Loss::Session,
            Self::Token => Loss::Token,
            Self::Policy | Self::Role => Loss::Grant,
            Self::Query => Loss::Query,
        }
    }

    /// The means by which records of this kind can end by themselves.
    fn expiry(self) -> Option<&'static str> {
        match self {
            Self::Session => Some("TTL"),
            Self::Token => Some("ExpirationTTL"),
            Self::Instance | Self::CriticalInstance => Some("DeregisterCriticalServiceAfter"),
            _ => None,
        }
    }
}

/// The property that the records of a group share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupedBy {
    /// The name without its numbers and IDs; for keys the folder.
    Name,
    Node,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordGroup {
    pub record: Record,
    pub by: GroupedBy,
    pub label: String,
    pub count: usize,
    /// The number of nodes that have these records; 0 for a kind that belongs to no node.
    pub nodes: usize,
    /// The increase between the doctor's two counts.
    pub growth: usize,
    /// The size of the values of keys, estimated from a sample.
    pub bytes: usize,
}

/// The numbers of records, and their changes.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// The kinds that were counted.
    pub totals: BTreeMap<Record, usize>,
    pub groups: Vec<RecordGroup>,
    /// The time between the doctor's two counts.
    pub seconds: usize,
    /// The keys, prefixes (with `*`) and instances that change again and again. A rate is a lower bound.
    pub churn: Vec<(Record, Caller)>,
}

impl Census {
    fn total(&self, record: Record) -> usize {
        self.totals.get(&record).copied().unwrap_or(0)
    }

    /// The largest number of records that is normal for a group: a base, plus an allowance for each node of the group.
    /// If the group has no nodes, all nodes of the catalog count.
    fn room(&self, group: &RecordGroup) -> usize {
        let (base, per_node) = match (group.record, group.by) {
            (Record::Check, GroupedBy::Node) => (4_000, 0),
            (_, GroupedBy::Node) => (2_000, 0),
            (Record::FailedNode, _) => (50 + self.total(Record::Node) / 10, 0),
            (Record::CriticalInstance, _) => (30, 2),
            (Record::Instance, _) => (300, 20),
            (Record::Session | Record::Tag, _) => (300, 5),
            (Record::Check, _) => (1_000, 40),
            // Nomad and Kubernetes create a token for each task and service, so more tokens are normal with more
            // instances.
            (Record::Token, _) => (1_000 + 3 * self.total(Record::Instance), 5),
            (Record::Key, _) => (5_000, 5),
            (Record::Node | Record::Service | Record::Policy | Record::Role | Record::Query, _) => (1_000, 5),
        };
        base + per_node * if group.nodes > 0 { group.nodes } else { self.total(Record::Node) }
    }

    fn severity(&self, group: &RecordGroup) -> Option<Severity> {
        let room = self.room(group);
        let is_growing = group.growth >= GROWTH_MIN;
        let dominates = group.count * 2 >= self.total(group.record);
        let may_be_meant = group.record == Record::Key && group.growth < KEYS_PER_SECOND_MAX * self.seconds.max(1);
        let [_, warning] = WRITES;
        let added_bytes = group.bytes as f64 / group.count.max(1) as f64 * group.growth as f64;
        if is_growing && added_bytes >= warning.bytes_per_second * self.seconds.max(1) as f64 {
            return Some(Warning);
        }
        if group.count > room {
            return Some(if may_be_meant { Advice } else { Warning });
        }
        let is_notable = is_growing && group.count > room / 10 || dominates && group.count > room / 3;
        (is_notable || group.bytes > FOLDER_BYTES_MAX).then_some(Advice)
    }
}

pub(super) fn too_many(facts: &Facts<'_>) -> Vec<Finding> {
    let census = &facts.survey.census;
    let mut found: Vec<_> = census.groups.iter().filter_map(|group| Some((census.severity(group)?, group))).collect();
    found.sort_by_key(|(severity, group)| (*severity, group.by, std::cmp::Reverse(group.count)));
    // Groups that repeat a reported one are dropped: the records of one name also count for their node, and many
    // instances of a service also mean many checks and tags.
    let mut named: Vec<(Severity, &RecordGroup)> = Vec::new();
    for (severity, group) in found {
        let repeats = |(_, other): &(Severity, &RecordGroup)| match group.by {
            GroupedBy::Name => other.label == group.label && !group.label.is_empty(),
            GroupedBy::Node => other.by == GroupedBy::Name && other.record == group.record,
        };
        if !named.iter().any(repeats) {
            named.push((severity, group));
        }
    }
    named.into_iter().map(|(severity, group)| of_group(census, severity, group)).collect()
}

fn of_group(census: &Census, severity: Severity, group: &RecordGroup) -> Finding {
    let records = group.record.plural();
    let count = format::count(group.count as u64);
    let total = format::count(census.total(group.record) as u64);
    let label = &group.label;
    let share = match group.by {
        GroupedBy::Node => t!("{count} of {total} {records} are on the node {label}", count, total, records, label),
        GroupedBy::Name if label.is_empty() => t!("{count} of {total} {records} have no name", count, total, records),
        GroupedBy::Name => t!("{count} of {total} {records} belong to {label}", count, total, records, label),
    };
    let megabytes = group.bytes as f64 / MB;
    let size = (megabytes >= 1.0).then(|| t!("about {size} MB", size = format::rate(megabytes)));
    let growth = (group.growth > 0)
        .then(|| t!("{count} more within {seconds} s", count = group.growth, seconds = census.seconds));
    let fix = joined([
        Some(
            t!("find the application that creates them (`console top`), let it remove them, and delete the rest")
                .into(),
        ),
        group.record.expiry().map(|field| t!("with `{field}` they end by themselves", field)),
        Some(group.record.loss().text().to_owned()),
    ]);
    Finding::new(severity, if label.is_empty() { records } else { label }, joined([Some(share), size, growth]), fix)
}

/// Formats a rate as `40.0/s, 3.1 MB/s`.
pub fn rate_text(rate: Rate) -> String {
    let requests = format::rate(rate.requests_per_second);
    match rate.bytes_per_second {
        bytes if bytes >= MB => format!("{requests}/s, {} MB/s", format::rate(bytes / MB)),
        bytes if bytes >= 1e3 => format!("{requests}/s, {} kB/s", format::rate(bytes / 1e3)),
        _ => format!("{requests}/s"),
    }
}

/// The severity of one caller's load. For a warning, the caller must also cause half of `total`, so that one of many
/// equal callers in a large cluster gets none. The limits are higher if `is_spread`, but a caller with half of `total`
/// gets advice from the ordinary limit on.
fn load_severity(is_write: bool, is_spread: bool, own: Rate, total: Rate) -> Option<Severity> {
    let [advice, warning] = if is_write { WRITES } else { READS };
    // A single large request, such as a snapshot, is no load that lasts.
    let bytes = if own.requests_per_second >= 1.0 { own.bytes_per_second } else { 0.0 };
    let reaches = |limit: Rate| own.requests_per_second >= limit.requests_per_second || bytes >= limit.bytes_per_second;
    let factor = if is_spread { SPREAD_FACTOR } else { 1.0 };
    let bytes_factor = if is_write { 1.0 } else { factor };
    let widened = |limit: Rate| rate(limit.requests_per_second * factor, limit.bytes_per_second * bytes_factor);
    let dominant = |limit: Rate| {
        let requests = limit.requests_per_second.max(total.requests_per_second / 2.0);
        rate(requests, limit.bytes_per_second.max(total.bytes_per_second / 2.0))
    };
    if reaches(dominant(widened(warning))) {
        return Some(Warning);
    }
    let is_total_known = total != Rate::default();
    (reaches(widened(advice)) || is_total_known && reaches(dominant(advice))).then_some(Advice)
}

pub(super) fn heavy_load(facts: &Facts<'_>) -> Vec<Finding> {
    let top = &facts.survey.top;
    let of_callers = top.rows.iter().filter_map(|caller| of_caller(top, caller));
    let of_agents = facts.survey.agents.iter().filter_map(|agent| of_open_requests(facts, agent));
    of_callers.chain(facts.survey.census.churn.iter().filter_map(of_churn)).chain(of_agents).collect()
}

/// Finds an agent with very many open requests. Waiting requests have no rate, and show only in the number of
/// goroutines.
fn of_open_requests(facts: &Facts<'_>, agent: &AgentFacts) -> Option<Finding> {
    let served = if agent.is_server == Some(true) { facts.members.len() as u64 } else { 0 };
    let count = agent.process.goroutines.filter(|count| *count > GOROUTINES_MAX + GOROUTINES_PER_MEMBER * served)?;
    let evidence = t!(
        "it runs {count} goroutines or tasks: blocking queries, open connections or checks have piled up",
        count = format::count(count)
    );
    let fix = t!("find the application that keeps them (`ss -tnp`), and let it share its watches and connections");
    Some(Finding::new(Advice, &agent.node, evidence, fix))
}

fn of_caller(top: &Top, caller: &Caller) -> Option<Finding> {
    let Caller { operation, subject, agent, address, accessor_id, token_description, .. } = caller;
    let (total, fix) = if caller.is_write { (top.writes, write_less()) } else { (top.reads, read_less(operation)) };
    let severity = load_severity(caller.is_write, subject.is_empty() || subject.ends_with('*'), caller.rate, total)?;
    // A row without an address is the sum of all callers. A high rate may be normal for that sum, so it is only advice.
    let severity = if address.is_empty() { Advice } else { severity };
    let token = format!("{token_description} {accessor_id}");
    let evidence = joined([
        Some(t!("{operation} at {agent}: {rate}", operation, agent, rate = rate_text(caller.rate))),
        (!address.is_empty()).then(|| t!("from {address}", address)),
        (!accessor_id.is_empty()).then(|| t!("token {token}", token = token.trim_start())),
    ]);
    Some(Finding::new(severity, if subject.is_empty() { operation } else { subject }, evidence, fix))
}

fn of_churn((record, Caller { subject: name, rate, .. }): &(Record, Caller)) -> Option<Finding> {
    let [advice, warning] = INSTANCE_CHANGES;
    let severity = match record {
        Record::Key => load_severity(true, name.ends_with('*'), *rate, Rate::default())?,
        _ if rate.requests_per_second >= warning => Warning,
        _ if rate.requests_per_second >= advice => Advice,
        _ => return None,
    };
    let evidence = t!("it changes again and again: at least {rate}", rate = rate_text(*rate));
    Some(Finding::new(severity, name, evidence, write_less()))
}

/// The fix for a heavy reader. A sum of metrics, and the calls of a client, do not show whether the reads block.
fn read_less(operation: &str) -> &'static str {
    if operation.ends_with(BLOCKING) {
        t!("each change wakes these blocking queries: slow the writer down (`console top`), or watch less")
    } else {
        t!("if that application polls, let it use blocking queries or a cache; if it blocks, slow the writer down")
    }
}

fn write_less() -> &'static str {
    t!("let that application write less often: each write goes to the disks of all servers, and wakes all who watch it")
}
