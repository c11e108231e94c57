//! Compares what consoles said with what the cluster did: whether writes succeeded, who led, and how many voters could
//! be lost. A statement is wrong if it was true at no moment of the [`LATE_MAX`] before it.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

/// How late a verdict may be. The console needs 5 s to give up on an agent that hangs, and the rest is for the
/// servers to notice a fault.
pub(super) const LATE_MAX: Duration = Duration::from_secs(9);
/// A console may see a new leader this long before a writer that waited for the old one.
const EARLY_MAX: Duration = Duration::from_secs(3);
/// The longest pause between two writes in a working cluster. Writes follow each other much sooner unless something has
/// failed.
const PAUSE_MAX: Duration = Duration::from_millis(700);
const STEP: Duration = Duration::from_millis(50);

/// The observations of the servers' clients, in order. Times count from the start of the run.
#[derive(Debug, Default)]
pub(super) struct Truth {
    /// Acknowledged writes, with the leader that took each.
    pub(super) writes: Vec<(Duration, usize)>,
    /// For each server, the times at which a stale read showed a newer write than before.
    pub(super) replicated: Vec<Vec<Duration>>,
}

/// A console's verdict. `None` is "unknown".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Claim {
    pub(super) at: Duration,
    pub(super) has_writes: Option<bool>,
    pub(super) leader: Option<usize>,
    /// The least and the most voters that may be lost.
    pub(super) spare: Option<(usize, usize)>,
}

#[derive(Debug, Default)]
pub(super) struct Judgement {
    pub(super) checked: usize,
    pub(super) unknown: usize,
    /// How many claims named a leader that led too briefly, between two writes, for a writer to confirm it.
    pub(super) unverified: usize,
    pub(super) wrong: Vec<Claim>,
    pub(super) longest_delay: Duration,
    /// The longest time without a verdict.
    pub(super) longest_unknown: Duration,
}

impl Truth {
    fn leader(&self, at: Duration) -> Option<usize> {
        let next = self.writes.partition_point(|(time, _)| *time <= at);
        let (from, before) = self.writes.get(next.checked_sub(1)?)?;
        let goes_on = self.writes.get(next).is_some_and(|(to, after)| before == after && *to - *from < PAUSE_MAX);
        (goes_on || at - *from < STEP).then_some(*before)
    }

    /// Returns how many voters could be lost at this time; 0 if there is no quorum.
    fn spare(&self, at: Duration) -> usize {
        let replicates = |times: &&Vec<Duration>| {
            let next = times.partition_point(|time| *time <= at);
            times.get(next).is_some_and(|to| *to - at < PAUSE_MAX)
        };
        self.replicated.iter().filter(replicates).count().saturating_sub(self.replicated.len() / 2 + 1)
    }

    /// Whether every server received a write during this time, or just after it.
    pub(super) fn do_all_replicate(&self, during: &Range<Duration>) -> bool {
        let span = during.start..during.end + EARLY_MAX;
        self.replicated.iter().all(|times| times.iter().any(|at| span.contains(at)))
    }

    /// Returns how late a console's claim is: the longest time since any of its parts (writes, leader, spare voters)
    /// was last true. `None` if a part was not true within `LATE_MAX`.
    fn delay(&self, claim: &Claim) -> Option<Duration> {
        let last_true = |holds: &dyn Fn(Duration) -> bool| {
            let steps = |limit: Duration| (0..).map(|step| STEP * step).take_while(move |span| *span <= limit);
            let past = steps(LATE_MAX.min(claim.at)).find(|delay| holds(claim.at - *delay));
            if steps(EARLY_MAX).any(|ahead| holds(claim.at + ahead)) { Some(Duration::ZERO) } else { past }
        };
        // A change of leader counts as a failure of writes, because an election can be shorter than the pause between
        // two writes.
        let has_failed = |at| self.leader(at).is_none() || self.leader(at) != self.leader(at + STEP);
        let writes = last_true(&|at| match claim.has_writes {
            Some(true) => self.leader(at).is_some(),
            Some(false) => has_failed(at),
            None => true,
        })?;
        let leader = last_true(&|at| claim.leader.is_none() || claim.leader == self.leader(at))?;
        // Servers return one after the other, so accept every number of spare voters between two consecutive samples.
        let is_within = |at, (least, most)| {
            let now = self.spare(at);
            let next = self.spare(at + STEP);
            least <= now.max(next) && now.min(next) <= most
        };
        let spare = last_true(&|at| claim.spare.is_none_or(|range| is_within(at, range)))?;
        Some(writes.max(leader).max(spare))
    }

    pub(super) fn judge(&self, claims: &[Claim]) -> Judgement {
        let mut judgement = Judgement { checked: claims.len(), ..Judgement::default() };
        let mut known_at = claims.first().map_or(Duration::ZERO, |claim| claim.at);
        for (index, claim) in claims.iter().enumerate() {
            let mut next = claims[index..].iter().take_while(|next| next.at - claim.at < PAUSE_MAX);
            let is_brief = claim.leader.is_some() && next.any(|next| next.leader != claim.leader);
            match self.delay(claim) {
                Some(delay) => judgement.longest_delay = judgement.longest_delay.max(delay),
                None if is_brief && self.leader(claim.at).is_none() => judgement.unverified += 1,
                None => judgement.wrong.push(*claim),
            }
            judgement.longest_unknown = judgement.longest_unknown.max(claim.at - known_at);
            match claim.has_writes {
                Some(_) => known_at = claim.at,
                None => judgement.unknown += 1,
            }
        }
        judgement
    }
}

impl fmt::Display for Judgement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { checked, unknown, unverified, wrong, longest_delay, .. } = self;
        write!(f, "{checked} verdicts, {unknown} unknown, {unverified} too brief to check, ")?;
        write!(f, "{} wrong, longest delay {longest_delay:.1?}", wrong.len())
    }
}

/// Server 0 leads three servers for 20 s. Then server 1 leads for 20 s, without server 0.
pub(super) fn two_leaders() -> Truth {
    let times = |seconds: u32| (0..seconds * 10).map(|tenth| Duration::from_millis(100) * tenth);
    let writes = times(40).map(|at| (at, usize::from(at.as_secs() >= 20))).collect();
    Truth { writes, replicated: [20, 40, 40].map(|seconds| times(seconds).collect()).into() }
}

#[test]
fn verdict_may_be_late_or_unknown_but_not_wrong() {
    let truth = two_leaders();
    let delay = |second, has_writes, leader, spare| {
        let claim = Claim { at: Duration::from_secs(second), has_writes, leader, spare };
        truth.delay(&claim).map(|delay| delay.as_secs())
    };
    assert_eq!(delay(10, Some(true), Some(0), Some((1, 1))), Some(0));
    assert_eq!(delay(35, None, None, None), Some(0));
    assert_eq!(delay(35, Some(true), Some(1), Some((0, 1))), Some(0));
    assert_eq!(delay(25, Some(true), Some(0), None), Some(5));
    assert_eq!(delay(23, Some(false), None, None), Some(3));
    assert_eq!(delay(10, Some(false), None, None), None);
    assert_eq!(delay(35, Some(true), Some(0), None), None);
    assert_eq!(delay(35, Some(true), Some(1), Some((1, 1))), None);
}
