//! The network between the nodes: who suspected whom, with what result, and the estimated round trips.
//!
//! A refuted suspicion was wrong. A node that wrongly suspects several others probably has a problem itself.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::coordinate::Coordinate;
use shared_cluster::member::is_up;
use shared_diagnosis::Culprit;
use shared_events::{MemberState, MemberStatus, Provenance};
use shared_time::WallTime;

use super::members::Members;
use crate::table::list::ListState;

/// The most pairs of accuser and target that are kept. A further one displaces the pair whose last suspicion is the
/// oldest.
const PAIRS_MAX: usize = 5_000;
/// A pair with a node that is no member any more is kept this long after its last suspicion.
const DEPARTED_US: u64 = 24 * 3_600_000_000;
/// A suspected member that is alive after this time has refuted the suspicion, even if nobody reported it.
const REFUTED_US: u64 = 30_000_000;
/// Gossip may suspect members this long before Raft notices that their accuser is cut off.
const NOTICED_US: u64 = 2_000_000;
/// A node is named as the cause of false suspicions only if it has raised or refuted at least this many of them.
const WRONG_MIN: u32 = 3;

/// The suspicions of one node against another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Suspicions {
    pub refuted: u32,
    pub confirmed: u32,
    /// The start of the current suspicion, which is neither refuted nor confirmed yet.
    pub open: Option<WallTime>,
    /// The start of the last confirmed suspicion. It is cleared if the accuser turns out to have been cut off then.
    pub last_confirmed: Option<WallTime>,
    last_reported: WallTime,
}

impl Suspicions {
    pub fn total(self) -> u32 {
        self.refuted + self.confirmed + u32::from(self.open.is_some())
    }

    fn end(&mut self, is_refuted: bool) {
        match self.open.take() {
            Some(_) if is_refuted => self.refuted += 1,
            Some(at) => (self.confirmed, self.last_confirmed) = (self.confirmed + 1, Some(at)),
            None => {}
        }
    }

    fn add(self, other: Self) -> Self {
        Self {
            refuted: self.refuted + other.refuted,
            confirmed: self.confirmed + other.confirmed,
            open: self.open.or(other.open),
            last_confirmed: self.last_confirmed.max(other.last_confirmed),
            last_reported: self.last_reported.max(other.last_reported),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Network {
    /// The suspicions by accuser, and then by target.
    suspicions: BTreeMap<String, BTreeMap<String, Suspicions>>,
    coordinates: BTreeMap<String, Coordinate>,
    /// Whether the coordinates were requested successfully.
    pub is_measured: bool,
    /// Rows and columns of both tables: the servers, then the nodes with suspicions, then the others.
    pub nodes: Vec<String>,
    /// Number of servers at the start of `nodes`.
    pub servers: usize,
    /// Selection in both tables, which have the same rows.
    pub list: ListState<String>,
}

impl Network {
    /// Applies an event about a member: records which nodes suspect it, and whether the suspicion was refuted or
    /// confirmed.
    pub fn observe(&mut self, at: WallTime, state: &MemberState, provenance: &Provenance, is_refuted: bool) {
        if is_refuted || state.status == MemberStatus::Suspect {
            let accusers = provenance.suspected_by.iter().chain(provenance.from.as_ref());
            accusers.for_each(|accuser| self.suspect(accuser, &state.name, at));
        }
        if is_refuted || !is_up(state.status) {
            self.settle(&state.name, is_refuted);
        }
    }

    /// Records a suspicion. Repeated reports of the same one count once.
    pub fn suspect(&mut self, accuser: &str, target: &str, at: WallTime) {
        if accuser == target || accuser.is_empty() {
            return;
        }
        let is_new = !self.suspicions.get(accuser).is_some_and(|targets| targets.contains_key(target));
        if is_new && self.suspicions.values().map(BTreeMap::len).sum::<usize>() >= PAIRS_MAX {
            self.forget_oldest();
        }
        let pair = self.suspicions.entry(accuser.to_owned()).or_default().entry(target.to_owned()).or_default();
        pair.open.get_or_insert(at);
        pair.last_reported = pair.last_reported.max(at);
    }

    fn forget_oldest(&mut self) {
        let pairs = self.suspicions.iter().flat_map(|(accuser, targets)| {
            targets.iter().map(move |(target, pair)| (pair.last_reported, accuser, target))
        });
        let Some(oldest) = pairs.min().map(|(_, accuser, target)| (accuser.clone(), target.clone())) else { return };
        self.retain(|accuser, target, _| accuser != oldest.0 || target != oldest.1);
    }

    /// Removes the old pairs of former members, so that none of them remains the culprit.
    pub fn forget_departed(&mut self, members: &Members, now: WallTime) {
        let is_member = |node: &str| members.find(shared_events::Pool::Lan, node).is_some();
        self.retain(|accuser, target, pair| {
            now.micros_since(pair.last_reported) < DEPARTED_US || (is_member(accuser) && is_member(target))
        });
    }

    fn retain(&mut self, is_kept: impl Fn(&str, &str, &Suspicions) -> bool) {
        self.suspicions.retain(|accuser, targets| {
            targets.retain(|target, pair| is_kept(accuser, target, pair));
            !targets.is_empty()
        });
    }

    /// Ends all suspicions against a node.
    pub fn settle(&mut self, target: &str, is_refuted: bool) {
        for pair in self.suspicions.values_mut().filter_map(|targets| targets.get_mut(target)) {
            pair.end(is_refuted);
        }
    }

    /// Corrects the counts of an accuser that has been cut off since `since`. Its last confirmed suspicion of each node
    /// from that time counts as refuted instead, because no refutation could reach it.
    pub fn overturn(&mut self, accuser: &str, since: WallTime) {
        for pair in self.suspicions.get_mut(accuser).into_iter().flat_map(BTreeMap::values_mut) {
            if pair.last_confirmed.take_if(|at| since.micros_since(*at) < NOTICED_US).is_some() {
                (pair.confirmed, pair.refuted) = (pair.confirmed - 1, pair.refuted + 1);
            }
        }
    }

    pub fn between(&self, accuser: &str, target: &str) -> Suspicions {
        self.suspicions.get(accuser).and_then(|targets| targets.get(target)).copied().unwrap_or_default()
    }

    /// The sum of an accuser's suspicions against all nodes except those in `shown`.
    pub fn against_others(&self, accuser: &str, shown: &[String]) -> Suspicions {
        let targets = self.suspicions.get(accuser).into_iter().flatten();
        let others = targets.filter(|(target, _)| !shown.contains(target)).map(|(_, pair)| *pair);
        others.fold(Suspicions::default(), Suspicions::add)
    }

    pub fn has_suspicions(&self) -> bool {
        !self.suspicions.is_empty()
    }

    pub fn set_coordinates(&mut self, rows: impl Iterator<Item = (String, Coordinate)>) {
        self.coordinates = rows.collect();
        self.is_measured = true;
    }

    pub fn has_coordinates(&self) -> bool {
        self.coordinates.len() > 1
    }

    /// Estimated round trip in microseconds.
    pub fn rtt_us(&self, one: &str, other: &str) -> Option<u64> {
        let seconds = self.coordinates.get(one)?.distance_to(self.coordinates.get(other)?);
        (one != other).then_some((seconds * 1e6).round() as u64)
    }

    /// The median round trip from one node to the nodes in `to`, in microseconds.
    pub fn median_rtt_us<'a>(&self, from: &str, to: impl Iterator<Item = &'a String>) -> Option<u64> {
        let mut rtts: Vec<u64> = to.filter_map(|node| self.rtt_us(from, node)).collect();
        let middle = rtts.len() / 2;
        (!rtts.is_empty()).then(|| *rtts.select_nth_unstable(middle).1)
    }

    /// Orders the nodes and adapts the selection.
    pub fn refresh(&mut self, members: &Members, now: WallTime, page: usize) {
        for (target, pair) in self.suspicions.values_mut().flatten() {
            let is_alive = || {
                let member = members.find(shared_events::Pool::Lan, target);
                member.is_some_and(|member| member.state.status == MemberStatus::Alive)
            };
            if pair.open.is_some_and(|since| now.micros_since(since) > REFUTED_US) && is_alive() {
                pair.end(true);
            }
        }
        let involved: BTreeSet<&String> =
            self.suspicions.iter().flat_map(|(accuser, targets)| targets.keys().chain([accuser])).collect();
        let mut rows: Vec<(bool, bool, &String)> = members
            .lan()
            .filter(|member| member.state.status != MemberStatus::Left)
            .map(|member| (!member.is_server(), !involved.contains(&member.state.name), &member.state.name))
            .collect();
        rows.sort_unstable();
        self.servers = rows.iter().filter(|(is_client, ..)| !is_client).count();
        self.nodes = rows.into_iter().map(|(.., name)| name.clone()).collect();
        let Self { nodes, list, .. } = self;
        let find = |name: &String| nodes.iter().position(|node| node == name);
        list.reconcile(nodes.len(), page, find, |at| nodes.get(at).cloned());
    }

    /// Names the node that is behind most refuted suspicions, if there are enough of them.
    pub fn culprit(&self) -> Option<Culprit> {
        let accusers = self.suspicions.iter().map(|(accuser, targets)| {
            let sum = targets.values().fold(Suspicions::default(), |sum, pair| sum.add(*pair));
            (accuser, sum, targets.values().filter(|pair| pair.refuted > 0).count())
        });
        let accusers = accusers.filter(|(_, sum, _)| sum.refuted >= WRONG_MIN && sum.refuted > sum.confirmed);
        let accuser = accusers.max_by_key(|(_, sum, targets)| (*targets, sum.refuted));
        let mut targets: BTreeMap<&String, (usize, u32)> = BTreeMap::new();
        for (target, pair) in self.suspicions.values().flatten().filter(|(_, pair)| pair.refuted > 0) {
            let (accusers, refuted) = targets.entry(target).or_default();
            (*accusers, *refuted) = (*accusers + 1, *refuted + pair.refuted);
        }
        let target = targets.into_iter().filter(|(_, (accusers, refuted))| *accusers > 1 && *refuted >= WRONG_MIN);
        let target = target.max_by_key(|(_, evidence)| *evidence);
        match (accuser, target) {
            (accuser, Some((node, (accusers, refuted)))) if accuser.is_none_or(|(.., targets)| accusers > targets) => {
                Some(Culprit::Target { node: node.clone(), refuted, accusers })
            }
            (Some((node, sum, targets)), _) => {
                let total = sum.refuted + sum.confirmed;
                Some(Culprit::Accuser { node: node.clone(), refuted: sum.refuted, total, targets })
            }
            _ => None,
        }
    }

    /// Takes over the selection from another moment.
    pub fn copy_view(&mut self, other: &Self) {
        self.list = other.list.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is an accuser, a target and the result: `+` confirmed, `-` refuted.
    fn network(suspicions: &str) -> Network {
        let mut network = Network::default();
        for word in suspicions.split_whitespace() {
            let accuser = &word[..1];
            let target = &word[1..2];
            network.suspect(accuser, target, WallTime::from_micros(1));
            network.suspect(accuser, target, WallTime::from_micros(2));
            network.settle(target, word.ends_with('-'));
        }
        network
    }

    #[test]
    fn node_behind_most_refuted_suspicions_is_named() {
        let accuser = |refuted, total, targets| Some(Culprit::Accuser { node: "a".into(), refuted, total, targets });
        for (suspicions, expected) in [
            ("", None),
            ("ab- ac-", None),
            ("ab+ ac+ ad+", None),
            ("ab- ac- ad- bd-", accuser(3, 3, 3)),
            ("ab- ab- ab- ac+", accuser(3, 4, 1)),
            ("ad- bd- cd- ab-", Some(Culprit::Target { node: "d".into(), refuted: 3, accusers: 3 })),
        ] {
            assert_eq!(network(suspicions).culprit(), expected, "{suspicions}");
        }
    }

    #[test]
    fn repeated_reports_of_a_suspicion_count_once() {
        let Suspicions { refuted, confirmed, open, .. } = network("ab- ab+").between("a", "b");
        assert_eq!((refuted, confirmed, open), (1, 1, None));
    }

    #[test]
    fn a_new_pair_displaces_the_one_whose_last_suspicion_is_the_oldest() {
        let mut network = Network::default();
        for (at, target) in (0..).zip(0..PAIRS_MAX) {
            network.suspect("a", &target.to_string(), WallTime::from_micros(at));
        }
        network.settle("0", true);
        network.suspect("a", "0", WallTime::from_micros(1_000_000));
        network.suspect("b", "new", WallTime::from_micros(1_000_001));
        let pairs = [("a", "0"), ("a", "1"), ("a", "2"), ("b", "new")];
        assert_eq!(pairs.map(|(accuser, target)| network.between(accuser, target).total()), [2, 0, 1, 1]);
    }

    #[test]
    fn a_former_member_is_no_culprit_a_day_after_its_last_suspicion() {
        let mut network = network("ab- ac- ad-");
        for (hours, is_named) in [(23, true), (25, false)] {
            network.forget_departed(&Members::default(), WallTime::from_micros(hours * 3_600_000_000));
            assert_eq!(network.culprit().is_some(), is_named, "{hours}");
        }
    }
}
