//! Judges what the programs have recorded. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

#[cfg(test)]
use crate::programs::Tenure;
use crate::programs::{History, Key, Seen};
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
    /// The snapshot of a `snapshot restore` lacks it.
    SnapshotRestore,
    /// The operator has replaced its cluster by a new one, which is empty or starts from an older snapshot.
    ReplacedCluster,
    /// Likewise, but the former cluster took it after that command, before its client moved.
    ReplacedWhileRunning,
    /// It is older than a `peers.json` whose servers lack it, and a server that the file leaves out still has it.
    PeersFile,
    /// The servers that a `peers.json` leaves out took it later, and the operator has set their data aside.
    SetAside,
}

impl Exemption {
    /// Whether the operator has chosen another cluster, and has not damaged the data of the one that took the write.
    pub(crate) fn is_replacement(self) -> bool {
        !matches!(self, Self::DestroyedQuorum | Self::OlderImage | Self::SnapshotRestore)
    }
}

/// The writes and guarantees that the operator has given up in a datacenter by choosing an older state.
#[derive(Default)]
pub(crate) struct Forfeits {
    /// Each key with the first exemption that has covered it.
    pub keys: BTreeMap<Key, Exemption>,
    /// The periods from such a choice to the recovery. In them, clients may use the old state or the new one.
    pub periods: Vec<(Range<Duration>, Exemption)>,
}

impl Forfeits {
    fn exemptions_at(&self, at: Duration) -> impl Iterator<Item = Exemption> {
        self.periods.iter().filter(move |(period, _)| period.contains(&at)).map(|(_, exemption)| *exemption)
    }

    /// Whether two responses must agree. While a cluster is being replaced, those of the same cluster still must.
    fn binds(&self, earlier: &Seen, later: &Seen) -> bool {
        let mut exemptions = self.exemptions_at(earlier.at).chain(self.exemptions_at(later.at));
        exemptions.all(|exemption| exemption.is_replacement() && earlier.is_of_same_cluster(later))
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
    let Some((key, Seen { client, at, .. })) = lost.first() else {
        return Ok(excused.into_iter().map(|(key, _)| (*key, forfeits.keys[key])).collect());
    };
    let counts = format!("{} of {} acknowledged writes are missing", lost.len(), due.len());
    let text = format!("{counts}, first {key}, which {client} acknowledged at {at:.2?}");
    Err(Failure { kind: Kind::LostWrite, text })
}

/// Judges the reads, the locks and the services of a datacenter.
pub(crate) fn responses(history: &History, datacenter: &str, forfeits: &Forfeits) -> Result<(), Failure> {
    let is_here = |seen: &Seen| datacenter_of(&seen.client) == datacenter;
    let mut tenures: Vec<_> = history.tenures.iter().filter(|tenure| is_here(&tenure.acquired)).collect();
    tenures.sort_by_key(|tenure| tenure.acquired.at);
    for (at, first) in tenures.iter().enumerate() {
        let mut overlapping =
            tenures[at + 1..].iter().map(|it| &it.acquired).take_while(|it| it.at < first.confirmed_at);
        if let Some(Seen { client, at, .. }) = overlapping.find(|second| forfeits.binds(&first.acquired, second)) {
            let holder = &first.acquired.client;
            return fail(Kind::TwoHolders, format!("{client} acquired the lock at {at:.2?}, while {holder} held it"));
        }
    }
    let is_stale = |(key, _, read): &&(Key, &str, Seen)| {
        let written = &history.acknowledged[key];
        let is_in_doubt = forfeits.exemptions_at(read.at).next().is_some();
        let is_due = match forfeits.keys.get(key) {
            Some(exemption) => exemption.is_replacement() && written.is_of_same_cluster(read),
            None => true,
        };
        is_here(read) && is_due && (!is_in_doubt || forfeits.binds(written, read))
    };
    if let Some((key, mode, Seen { client, at, .. })) = history.missed.iter().find(is_stale) {
        return fail(Kind::StaleRead, format!("a {mode} read at {client} missed {key} at {at:.2?}"));
    }
    // A client registers its service only after it has moved to a new cluster.
    match history.unlisted.iter().find(|seen| is_here(seen) && forfeits.exemptions_at(seen.at).next().is_none()) {
        Some(Seen { client, at, .. }) => fail(Kind::LostService, format!("{client} lost its service at {at:.2?}")),
        None => Ok(()),
    }
}

#[cfg(test)]
fn seen(seconds: u64, cluster: &str) -> Seen {
    Seen { client: "c1".to_owned(), at: Duration::from_secs(seconds), cluster: Some(cluster.into()) }
}

#[test]
fn overlapping_tenures_and_missed_keys_fail_unless_the_operator_chose_an_older_state() {
    let tenure = |acquired, until| Tenure { acquired, confirmed_at: Duration::from_secs(until) };
    let kind = |history: &History, exemption: Option<Exemption>| {
        let periods = exemption.map(|it| (Duration::ZERO..Duration::MAX, it)).into_iter().collect();
        responses(history, "fra", &Forfeits { periods, ..Forfeits::default() }).err().map(|failure| failure.kind)
    };
    let kinds =
        |history: &History| [None, Some(Exemption::PeersFile), Some(Exemption::OlderImage)].map(|it| kind(history, it));
    let key = Key::default();
    let mut history = History::default();
    history.acknowledged.insert(key, seen(1, "old"));
    history.tenures = vec![tenure(seen(5, "old"), 6), tenure(seen(1, "old"), 4)];
    assert_eq!(kinds(&history), [None; 3]);
    history.unlisted.push(seen(5, "new"));
    assert_eq!(kinds(&history), [Some(Kind::LostService), None, None]);
    history.missed.push((key, "default", seen(5, "new")));
    assert_eq!(kinds(&history), [Some(Kind::StaleRead), None, None]);
    history.missed.push((key, "default", seen(5, "old")));
    assert_eq!(kinds(&history), [Some(Kind::StaleRead), Some(Kind::StaleRead), None]);
    history.tenures.push(tenure(seen(2, "new"), 3));
    assert_eq!(kinds(&history), [Some(Kind::TwoHolders), Some(Kind::StaleRead), None]);
    history.tenures.push(tenure(seen(3, "old"), 4));
    assert_eq!(kinds(&history), [Some(Kind::TwoHolders), Some(Kind::TwoHolders), None]);
}

#[test]
fn an_acknowledged_key_must_be_stored_unless_it_is_forfeited_or_newer_than_the_read() {
    let key = Key::default();
    let mut history = History::default();
    history.acknowledged.insert(key, seen(5, "old"));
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
