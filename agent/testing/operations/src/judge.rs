//! Judges what the programs have recorded. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::programs::{History, Key, Seen, Tenure};
use crate::steps::datacenter_of;

/// The kinds of failure, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The replicas have found that their states differ.
    Diverged,
    /// A consistent read misses an acknowledged write for good.
    LostWrite,
    /// A write has applied after a later one, although its program had given it up.
    LateWrite,
    /// A restore of a deleted tree has reported a success, and left keys out.
    PartialRestore,
    TwoHolders,
    /// A read was older than its mode allows.
    StaleRead,
    /// A session has ended that no program destroyed.
    LostSession,
    /// A write was applied twice, or got another result than that of its first application.
    WrongResult,
    /// A running client's service has left the catalog, or a healthy service has left DNS.
    LostService,
    FailedRequest,
    SlowWrite,
    /// The cluster does not serve again, and no advice in a log makes it do so.
    NoRecovery,
}

#[derive(Debug)]
pub(crate) struct Failure {
    pub kind: Kind,
    pub text: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.text)
    }
}

/// The operator's choice that excuses a missing write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exemption {
    /// Its last copy was destroyed, with the data of a quorum.
    DestroyedQuorum,
    /// An older image has taken it from a quorum.
    OlderImage,
    /// Only servers that a snapshot, a `peers.json` or a reinstallation has replaced had it.
    ReplacedServers,
    /// The snapshot of a `snapshot restore` lacks it.
    SnapshotRestore,
}

/// The writes and guarantees that the operator has given up in a datacenter by choosing an older state.
#[derive(Default)]
pub(crate) struct Forfeits {
    /// Each key with the first exemption that has covered it.
    pub keys: BTreeMap<Key, Exemption>,
    /// The periods from such a choice to the recovery. In them, clients may use the old state or the new one.
    pub periods: Vec<Range<Duration>>,
}

impl Forfeits {
    fn covers(&self, at: Duration) -> bool {
        self.periods.iter().any(|period| period.contains(&at))
    }
}

fn fail(kind: Kind, text: String) -> Result<(), Failure> {
    Err(Failure { kind, text })
}

/// Returns the missing writes that are excused. `stored` are the keys of a consistent read that began at `read_at`.
pub(crate) fn writes(
    history: &History,
    datacenter: &str,
    forfeits: &Forfeits,
    stored: &BTreeSet<Key>,
    read_at: Duration,
) -> Result<BTreeMap<Key, Exemption>, Failure> {
    let is_due = |seen: &Seen| datacenter_of(&seen.client) == datacenter && seen.at < read_at;
    let due: Vec<_> = history.acknowledged.iter().filter(|(_, seen)| is_due(seen)).collect();
    let missing = due.iter().filter(|(key, _)| !stored.contains(key));
    let (excused, lost): (Vec<_>, Vec<_>) = missing.copied().partition(|(key, _)| forfeits.keys.contains_key(key));
    let Some((key, Seen { client, at })) = lost.first() else {
        return Ok(excused.into_iter().map(|(key, _)| (*key, forfeits.keys[key])).collect());
    };
    let counts = format!("{} of {} acknowledged writes are missing", lost.len(), due.len());
    let text = format!("{counts}, first {key}, which {client} acknowledged at {at:.2?}");
    Err(Failure { kind: Kind::LostWrite, text })
}

/// Judges the reads, the locks and the services of a datacenter.
pub(crate) fn responses(history: &History, datacenter: &str, forfeits: &Forfeits) -> Result<(), Failure> {
    let counts = |seen: &Seen| datacenter_of(&seen.client) == datacenter && !forfeits.covers(seen.at);
    let mut tenures: Vec<_> = history.tenures.iter().filter(|tenure| counts(&tenure.acquired)).collect();
    tenures.sort_by_key(|tenure| tenure.acquired.at);
    let overlaps = |pair: &&[&Tenure]| pair[1].acquired.at < pair[0].confirmed_at;
    if let Some([first, second]) = tenures.windows(2).find(overlaps) {
        let Seen { client, at } = &second.acquired;
        let holder = &first.acquired.client;
        return fail(Kind::TwoHolders, format!("{client} acquired the lock at {at:.2?}, while {holder} held it"));
    }
    let is_stale = |(key, _, seen): &&(Key, &str, Seen)| counts(seen) && !forfeits.keys.contains_key(key);
    if let Some((key, mode, Seen { client, at })) = history.missed.iter().find(is_stale) {
        return fail(Kind::StaleRead, format!("a {mode} read at {client} missed {key} at {at:.2?}"));
    }
    match history.unlisted.iter().find(|seen| counts(seen)) {
        Some(Seen { client, at }) => fail(Kind::LostService, format!("{client} lost its service at {at:.2?}")),
        None => Ok(()),
    }
}

#[test]
fn overlapping_tenures_and_missed_keys_fail_unless_the_operator_chose_an_older_state() {
    let seconds = Duration::from_secs;
    let seen = |at| Seen { client: "c1".to_owned(), at: seconds(at) };
    let tenure = |from, until| Tenure { acquired: seen(from), confirmed_at: seconds(until) };
    let kind = |history: &History, periods| {
        responses(history, "fra", &Forfeits { periods, ..Forfeits::default() }).err().map(|failure| failure.kind)
    };
    let mut history = History::default();
    history.tenures = vec![tenure(3, 4), tenure(1, 2)];
    assert_eq!(kind(&history, Vec::new()), None);
    history.unlisted.push(seen(5));
    assert_eq!(kind(&history, Vec::new()), Some(Kind::LostService));
    history.missed.push((Key::parse("000001").unwrap(), "default", seen(5)));
    assert_eq!(kind(&history, Vec::new()), Some(Kind::StaleRead));
    history.tenures.push(tenure(2, 6));
    assert_eq!(kind(&history, Vec::new()), Some(Kind::TwoHolders));
    assert_eq!(kind(&history, Vec::from_iter(Some(seconds(2)..seconds(6)))), None);
}

#[test]
fn an_acknowledged_key_must_be_stored_unless_it_is_forfeited_or_newer_than_the_read() {
    let key = Key::default();
    let mut history = History::default();
    history.acknowledged.insert(key, Seen { client: "c1".to_owned(), at: Duration::from_secs(5) });
    let excused = |stored: &[Key], forfeited: &[Key], read_at| {
        let keys = forfeited.iter().map(|key| (*key, Exemption::OlderImage)).collect();
        let forfeits = Forfeits { keys, periods: Vec::new() };
        let stored = stored.iter().copied().collect();
        writes(&history, "fra", &forfeits, &stored, Duration::from_secs(read_at)).ok().map(|excused| excused.len())
    };
    assert_eq!(excused(&[], &[], 6), None);
    assert_eq!(excused(&[], &[key], 6), Some(1));
    assert_eq!(excused(&[key], &[key], 6), Some(0));
    assert_eq!(excused(&[], &[], 4), Some(0));
}
