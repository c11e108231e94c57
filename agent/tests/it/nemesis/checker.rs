//! Checks linearizability of a key's history: searches an order of the operations, each within its own time span, that
//! explains every response. Pure.
//!
//! The search memoises visited states, after Wing and Gong, and Lowe. Every value is written once, which keeps it
//! short: a write of unknown outcome whose value was read took effect before that read. One that was never read can
//! only have made a condition fail, and is used when a failed condition needs an explanation.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fmt;

use super::history::{Action, Content, History, Operation, Outcome};

/// The most steps of a search. A longer one ends without a verdict.
const STEPS_MAX: u64 = 5_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// An order explains all responses.
    Linearizable,
    /// No order of the operations explains all responses.
    Anomaly,
    /// The search took too many steps.
    Undecided,
}

/// The content of the key at a point of the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum State {
    Is(Content),
    /// A value that was written and never read.
    Unseen,
}

/// How many writes whose value was never read the search has used to explain failed conditions: unconditional writes,
/// and `?cas` writes to a missing key.
type UsedWrites = (u32, u32);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    /// All operations before this position have been placed in the linearization.
    low: usize,
    /// A bit for each operation after `low`, set if it has been placed in the linearization.
    beyond: Vec<u64>,
    state: State,
    drawn: UsedWrites,
}

/// A history, prepared for the search.
struct Search {
    /// Operations that certainly took effect, sorted by their beginning.
    sure: Vec<Operation>,
    /// The start times of the unconditional writes whose value was never read.
    unseen: Vec<u64>,
    /// For each value, the earliest start of a `?cas` write over it whose own value was never read.
    unseen_over: BTreeMap<u64, u64>,
    /// The start times of the `?cas` writes to a missing key whose value was never read.
    unseen_over_nothing: Vec<u64>,
    /// For each value, the earliest start of a deletion of that value whose outcome is unknown.
    deleting: BTreeMap<u64, u64>,
}

/// Checks the history of one key, which does not exist at first.
pub(super) fn check(history: &[Operation]) -> Verdict {
    Search::new(history).from(&[State::Is(None)])
}

impl Search {
    fn new(history: &[Operation]) -> Self {
        // For each value, the earliest end of an operation that observed it. The value's write took effect before that.
        let mut seen: BTreeMap<u64, u64> = BTreeMap::new();
        for operation in history {
            let held = match (operation.action, operation.outcome) {
                (_, Outcome::Found(Some(value))) => value,
                (Action::Cas { expects: Some(value), .. }, Outcome::Was(true)) => value,
                _ => continue,
            };
            let first = seen.entry(held).or_insert(u64::MAX);
            *first = (*first).min(operation.ended);
        }
        let mut search = Self {
            sure: Vec::new(),
            unseen: Vec::new(),
            unseen_over: BTreeMap::new(),
            unseen_over_nothing: Vec::new(),
            deleting: BTreeMap::new(),
        };
        for operation in history {
            let first = |over: &mut BTreeMap<u64, u64>, value: u64| {
                let began = over.entry(value).or_insert(u64::MAX);
                *began = (*began).min(operation.began);
            };
            let seen_by = |value: u64| seen.get(&value).copied();
            match (operation.action, operation.outcome) {
                (Action::Read, Outcome::Unknown) => {}
                (Action::Write(value), Outcome::Unknown) => match seen_by(value) {
                    Some(by) => search.happened(operation, Outcome::Done, by),
                    None => search.unseen.push(operation.began),
                },
                (Action::Cas { expects, value }, Outcome::Unknown) => match (seen_by(value), expects) {
                    (Some(by), _) => search.happened(operation, Outcome::Was(true), by),
                    (None, Some(expected)) => first(&mut search.unseen_over, expected),
                    (None, None) => search.unseen_over_nothing.push(operation.began),
                },
                (Action::Delete { expects }, Outcome::Unknown) => first(&mut search.deleting, expects),
                _ => search.sure.push(operation.clone()),
            }
        }
        search.sure.sort_by_key(|operation| operation.began);
        search.unseen.sort_unstable();
        search.unseen_over_nothing.sort_unstable();
        search
    }

    fn happened(&mut self, operation: &Operation, outcome: Outcome, by: u64) {
        self.sure.push(Operation { outcome, ended: by, ..operation.clone() });
    }

    /// Searches for a linearization, starting from each of the given initial states of the key.
    fn from(&self, first: &[State]) -> Verdict {
        let start = |state: &State| Node { low: 0, beyond: Vec::new(), state: *state, drawn: (0, 0) };
        let mut open: Vec<Node> = first.iter().map(start).collect();
        let mut known: HashSet<Node> = open.iter().cloned().collect();
        let mut steps = 0;
        while let Some(node) = open.pop() {
            if node.low == self.sure.len() {
                return Verdict::Linearizable;
            }
            steps += 1;
            if steps > STEPS_MAX {
                return Verdict::Undecided;
            }
            for next in self.after(&node) {
                if known.insert(next.clone()) {
                    open.push(next);
                }
            }
        }
        Verdict::Anomaly
    }

    /// Returns the possible next steps of the search. The operation that ends first comes last, and so is tried first.
    fn after(&self, node: &Node) -> Vec<Node> {
        let mut candidates = Vec::new();
        let mut limit = u64::MAX;
        for (place, operation) in self.sure.iter().enumerate().skip(node.low) {
            if operation.began > limit {
                break;
            }
            if !node.has(place) {
                limit = limit.min(operation.ended);
                candidates.push(place);
            }
        }
        candidates.retain(|place| self.sure[*place].began <= limit);
        candidates.sort_by_key(|place| std::cmp::Reverse(self.sure[*place].ended));
        let mut next = Vec::new();
        if let State::Is(Some(value)) = node.state
            && self.deleting.get(&value).is_some_and(|began| *began <= limit)
        {
            next.push(Node { state: State::Is(None), ..node.clone() });
        }
        for place in candidates {
            let operation = &self.sure[place];
            match apply(node.state, operation) {
                Some(state) => next.push(self.with(node, place, state, node.drawn)),
                // The failed condition may be explained by an earlier write whose value nobody read.
                None if fails_a_condition(operation) => {
                    if let Some(drawn) = self.draw(node, limit) {
                        next.push(self.with(node, place, State::Unseen, drawn));
                    }
                }
                None => {}
            }
        }
        next
    }

    /// Uses an unread write that can replace the current content and began by `limit`. Returns the updated counts.
    fn draw(&self, node: &Node, limit: u64) -> Option<UsedWrites> {
        let (plain, over_nothing) = node.drawn;
        let has = |began: &[u64], drawn: u32| began.get(drawn as usize).is_some_and(|began| *began <= limit);
        match node.state {
            State::Is(Some(value)) if self.unseen_over.get(&value).is_some_and(|began| *began <= limit) => {
                Some(node.drawn)
            }
            State::Is(None) if has(&self.unseen_over_nothing, over_nothing) => Some((plain, over_nothing + 1)),
            _ => has(&self.unseen, plain).then_some((plain + 1, over_nothing)),
        }
    }

    fn with(&self, node: &Node, place: usize, state: State, drawn: UsedWrites) -> Node {
        let mut next = Node { state, drawn, ..node.clone() };
        next.add(place, self.sure.len());
        next
    }
}

impl Node {
    fn has(&self, place: usize) -> bool {
        let Some(at) = place.checked_sub(self.low) else { return true };
        self.beyond.get(at / 64).is_some_and(|word| word >> (at % 64) & 1 == 1)
    }

    /// Adds an operation and normalises `low`, so that equal sets are equal nodes.
    fn add(&mut self, place: usize, count: usize) {
        if place != self.low {
            let at = place - self.low;
            if self.beyond.len() <= at / 64 {
                self.beyond.resize(at / 64 + 1, 0);
            }
            self.beyond[at / 64] |= 1 << (at % 64);
            return;
        }
        let first = (place + 1..count).find(|next| !self.has(*next)).unwrap_or(count);
        let rest: Vec<usize> = (first..self.low + self.beyond.len() * 64).filter(|next| self.has(*next)).collect();
        (self.low, self.beyond) = (first, Vec::new());
        for next in rest {
            self.add(next, count);
        }
    }
}

/// Returns the state after the operation, or none if its response contradicts `state`.
fn apply(state: State, operation: &Operation) -> Option<State> {
    let is = |held: Content| state == State::Is(held);
    let (right, after) = match (operation.action, operation.outcome) {
        (Action::Read, Outcome::Found(held)) => (is(held), state),
        (Action::Write(value), Outcome::Done) => (true, State::Is(Some(value))),
        (Action::Cas { expects, value }, Outcome::Was(true)) => (is(expects), State::Is(Some(value))),
        (Action::Cas { expects, .. }, Outcome::Was(false)) => (!is(expects), state),
        (Action::Delete { expects }, Outcome::Was(true)) => (is(Some(expects)) || is(None), State::Is(None)),
        (Action::Delete { expects }, Outcome::Was(false)) => (!is(Some(expects)) && !is(None), state),
        // Other combinations of action and outcome do not occur in a history.
        _ => (false, state),
    };
    right.then_some(after)
}

fn fails_a_condition(operation: &Operation) -> bool {
    operation.outcome == Outcome::Was(false)
}

/// A key whose history has no explanation.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) key: String,
    pub(super) verdict: Verdict,
    /// The smallest contradictory set of operations found, with the writes of the values that they read.
    pub(super) window: Vec<Operation>,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.verdict {
            Verdict::Undecided => return write!(f, "{}: no verdict within {STEPS_MAX} steps", self.key),
            _ => writeln!(f, "{}: no order explains these {} operations:", self.key, self.window.len())?,
        }
        self.window.iter().try_for_each(|operation| writeln!(f, "    {operation}"))
    }
}

/// Returns all keys whose history has no explanation, sorted.
pub(super) fn findings(history: &History) -> Vec<Finding> {
    let of_key = |(key, operations): (&String, &Vec<Operation>)| match check(operations) {
        Verdict::Linearizable => None,
        Verdict::Undecided => Some(Finding { key: key.clone(), verdict: Verdict::Undecided, window: Vec::new() }),
        Verdict::Anomaly => {
            Some(Finding { key: key.clone(), verdict: Verdict::Anomaly, window: smallest_window(operations) })
        }
    };
    history.iter().filter_map(of_key).collect()
}

/// Reduces a contradictory history to a minimal contradictory one.
fn smallest_window(history: &[Operation]) -> Vec<Operation> {
    // Find the shortest prefix of the history that is contradictory. Operations that have no response by the end of
    // that prefix count as having an unknown outcome.
    let mut ends: Vec<u64> = history.iter().map(|operation| operation.ended).filter(|end| *end != u64::MAX).collect();
    ends.sort_unstable();
    let is_late = |end: &u64| check(&until(history, *end)) == Verdict::Anomaly;
    let first = ends.partition_point(|end| !is_late(end)).min(ends.len().saturating_sub(1));
    let mut window = until(history, ends[first]);
    // Then drop as many early operations as possible, while the rest stays contradictory for every initial state.
    let mut earlier: Vec<u64> = window.iter().map(|operation| operation.ended).collect();
    earlier.sort_unstable();
    for end in earlier.into_iter().rev() {
        let shorter = since(&window, end);
        if contradicts_itself(&shorter) {
            window = shorter;
            break;
        }
    }
    let starts_anywhere = contradicts_itself(&window);
    let mut place = 0;
    while place < window.len() {
        let mut fewer = window.clone();
        let without = fewer.remove(place);
        let still = if starts_anywhere { contradicts_itself(&fewer) } else { check(&fewer) == Verdict::Anomaly };
        if still && !is_needed(&without, &fewer) {
            window = fewer;
        } else {
            place += 1;
        }
    }
    // Show the full operations, with later responses, and the writes of the values read.
    let is_in =
        |operation: &Operation| window.iter().any(|o| (o.client, o.began) == (operation.client, operation.began));
    let shown = history.iter().filter(|operation| is_in(operation) || is_needed(operation, &window));
    let mut shown: Vec<Operation> = shown.cloned().collect();
    shown.sort_by_key(|operation| operation.began);
    shown
}

/// Returns the history as known at `moment`.
fn until(history: &[Operation], moment: u64) -> Vec<Operation> {
    let known = history.iter().filter(|operation| operation.began <= moment);
    let open = |operation: &Operation| {
        if operation.ended > moment {
            Operation { outcome: Outcome::Unknown, ended: u64::MAX, ..operation.clone() }
        } else {
            operation.clone()
        }
    };
    known.map(open).collect()
}

/// Returns the history from `moment` on. Operations in progress at that moment have an unknown outcome.
fn since(history: &[Operation], moment: u64) -> Vec<Operation> {
    let left = |operation: &Operation| {
        if operation.began > moment {
            return Some(operation.clone());
        }
        let wrote = !matches!(operation.outcome, Outcome::Found(_) | Outcome::Was(false));
        let open = Operation { outcome: Outcome::Unknown, ended: u64::MAX, ..operation.clone() };
        (wrote && operation.ended > moment && operation.action != Action::Read).then_some(open)
    };
    history.iter().filter_map(left).collect()
}

/// Whether the operations contradict each other for every initial state.
fn contradicts_itself(operations: &[Operation]) -> bool {
    let mut first = BTreeSet::new();
    for operation in operations {
        match (operation.action, operation.outcome) {
            (_, Outcome::Found(held)) => _ = first.insert(held),
            (Action::Cas { expects, .. }, _) => _ = first.insert(expects),
            (Action::Delete { expects }, _) => _ = first.insert(Some(expects)),
            _ => {}
        }
    }
    let states = first.into_iter().map(State::Is).chain([State::Is(None), State::Unseen]);
    Search::new(operations).from(&states.collect::<Vec<_>>()) == Verdict::Anomaly
}

/// Whether any of `others` reads or expects the value that this operation wrote. Such a write must stay in the report,
/// since without it they would look contradictory for the wrong reason.
fn is_needed(operation: &Operation, others: &[Operation]) -> bool {
    let (Action::Write(value) | Action::Cas { value, .. }) = operation.action else { return false };
    let sees = |other: &Operation| {
        other.outcome == Outcome::Found(Some(value))
            || matches!(other.action, Action::Cas { expects: Some(v), .. } | Action::Delete { expects: v } if v == value)
    };
    others.iter().any(sees)
}

#[cfg(test)]
#[path = "checker_tests.rs"]
mod tests;
