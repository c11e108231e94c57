//! Keeps the recent requests that have failed, found nothing, had no effect or were slow: the `Misses` of the
//! self-test. The log has only those with an error.
//!
//! These requests have a sampler of their own, so that a rare one survives a flood of successful requests.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::{Authorizer, Permission};
use shared_api::self_test::{Miss, Outcome, SLOW};
use shared_time::{Moment, millis};
use tokio::time::Instant;

use super::report::RESOLUTION_TIME_MAX;
use super::subject::{may_see_tokens, permission_for, without_secret};
use super::{RNG, Sample, Subject};
use crate::requests::Error;
use crate::traffic::Traffic;

const ENTRIES_MAX: usize = 128;
/// The most missing permissions that are kept of one caller's calls of one method.
const PERMISSIONS_MAX: usize = 8;
/// How long a request stays in the list. That is longer than the longest wait of a blocking query.
const RETENTION: Duration = Duration::from_secs(15 * 60);

/// The `Target` and `Query` of a [`Miss`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    path: String,
    query: String,
}

impl Target {
    /// Creates a target, with long texts shortened and secrets cut off.
    pub fn new(path: &str, query: &str) -> Self {
        Self { path: without_secret(path), query: without_secret(query) }
    }
}

/// A request of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub method: String,
    pub client: IpAddr,
    pub target: Target,
    /// Everything that `target` names.
    pub subjects: Vec<Subject>,
    /// The target without names, for a token that may not read one of the `subjects`.
    pub outline: Target,
}

impl Attempt {
    fn target_for(&self, token: &Authorizer, blocked: &[String]) -> &Target {
        let may_read_all = self.subjects.iter().all(|subject| subject.is_visible(token, blocked));
        if may_read_all { &self.target } else { &self.outline }
    }
}

/// The end of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    /// How the request has failed. `None` for a success.
    pub outcome: Option<Outcome>,
    /// The duration of the request. Zero for a blocking query that was answered, whose wait is intended.
    pub took: Duration,
}

impl Ending {
    pub fn miss(self) -> Option<Outcome> {
        self.outcome.or((self.took >= SLOW).then_some(Outcome::Slow))
    }
}

/// A failed, empty or slow request, with the count of its repetitions. Has no `Debug`, which would print the token's
/// secret.
#[derive(Clone)]
struct Entry {
    attempt: Attempt,
    secret: Option<Box<str>>,
    outcome: Outcome,
    code: String,
    /// The permissions that the repetitions lacked, newest first.
    permissions: Vec<Permission>,
    longest: Duration,
    count: f64,
    last: Moment,
}

impl Entry {
    fn is_of(&self, attempt: &Attempt, secret: Option<&str>) -> bool {
        self.attempt == *attempt && self.secret.as_deref() == secret
    }
}

/// The failed, empty or slow requests, the oldest first.
#[derive(Default)]
pub(super) struct Misses(Vec<Entry>);

impl Misses {
    /// Adds an entry, and returns whether another one was evicted for it.
    fn add(&mut self, mut entry: Entry) -> bool {
        self.expire(entry.last);
        let is_same =
            |known: &Entry| known.is_of(&entry.attempt, entry.secret.as_deref()) && known.outcome == entry.outcome;
        if let Some(at) = self.0.iter().position(is_same) {
            let known = self.0.remove(at);
            entry.count += known.count;
            entry.longest = entry.longest.max(known.longest);
            for permission in known.permissions {
                if entry.permissions.len() < PERMISSIONS_MAX && !entry.permissions.contains(&permission) {
                    entry.permissions.push(permission);
                }
            }
        }
        let is_full = self.0.len() == ENTRIES_MAX;
        if is_full {
            self.0.remove(self.victim());
        }
        self.0.push(entry);
        is_full
    }

    /// Returns the position of the entry to evict: an old entry with the most common outcome, so that a flood of one
    /// outcome does not evict the others. A request that has repeated is kept longer than those that came once.
    fn victim(&self) -> usize {
        let with = |outcome| self.0.iter().enumerate().filter(move |(_, known)| known.outcome == outcome);
        let outcomes: BTreeSet<Outcome> = self.0.iter().map(|known| known.outcome).collect();
        let common = outcomes.into_iter().max_by_key(|outcome| with(*outcome).count()).unwrap_or_default();
        let mut older_half = with(common).take(with(common).count() / 2);
        older_half.find(|(_, known)| known.count < 2.0).or_else(|| with(common).next()).map_or(0, |(at, _)| at)
    }

    /// Removes the entries of a request that has now succeeded. Slow and abandoned ones stay, because delays come and
    /// go, and one quick answer does not end them.
    fn remove(&mut self, attempt: &Attempt, secret: Option<&str>) {
        let is_of_time = |known: &Entry| matches!(known.outcome, Outcome::Slow | Outcome::Abandoned);
        self.0.retain(|known| is_of_time(known) || !known.is_of(attempt, secret));
    }

    fn expire(&mut self, now: Moment) {
        self.0.retain(|known| now.since(known.last) <= RETENTION);
    }
}

impl<'a> Traffic<'a> {
    /// Records the end of a request that has the backend's token. `describe` also returns the response code.
    ///
    /// Failed, empty and slow requests are sampled apart from the others, so that a busy agent keeps a rare one too. A
    /// success removes the earlier failures of the same request, but only if it was sampled for the list of the
    /// heaviest callers, which `sample` tells.
    pub fn note_ending(&self, ending: Ending, sample: Option<Sample>, describe: &dyn Fn() -> (Attempt, String)) {
        let misses = &self.counts.misses;
        if let Some(outcome) = ending.miss() {
            self.add_miss(outcome, ending.took, true, describe, &|| None);
        } else if sample.is_some() && !misses.lock().0.is_empty() {
            let (attempt, _) = describe();
            let secret = self.counted_secret();
            misses.lock().remove(&attempt, secret.as_deref());
        }
    }

    /// Notes a request that has failed before its token was read.
    pub fn note_miss_without_token(&self, describe: &dyn Fn() -> (Attempt, String)) {
        self.add_miss(Outcome::Failed, Duration::ZERO, false, describe, &|| None);
    }

    /// `describe` and `lacked` run only for the misses that are sampled.
    pub(super) fn add_miss(
        &self,
        outcome: Outcome,
        took: Duration,
        has_token: bool,
        describe: &dyn Fn() -> (Attempt, String),
        lacked: &dyn Fn() -> Option<Permission>,
    ) {
        let last = clock::now();
        let Some(count) = RNG.with_borrow_mut(|rng| self.counts.miss_sampler.draw(0, last, rng)) else { return };
        let (attempt, code) = describe();
        let secret = if has_token { self.counted_secret() } else { None };
        let permissions = Vec::from_iter(lacked());
        let entry = Entry { attempt, secret, outcome, code, permissions, longest: took, count, last };
        if self.counts.misses.lock().add(entry) {
            metrics::counter!("quorate.self_test.misses_evicted").increment(1);
        }
    }

    /// Lists the failed, empty or slow requests, newest first, with the names that the token may read. The caller
    /// checks `agent:read`.
    pub fn misses(self, blocked: &'a [String]) -> BoxFuture<'a, Result<Vec<Miss>, Error>> {
        async move {
            let reader = self.router.authorizer().await?;
            let shows_tokens = may_see_tokens(&reader, blocked);
            let now = clock::now();
            let entries = {
                let mut misses = self.counts.misses.lock();
                misses.expire(now);
                misses.0.clone()
            };
            let deadline = Instant::now() + RESOLUTION_TIME_MAX;
            let mut rows = Vec::new();
            for Entry { attempt, secret, outcome, code, permissions, longest, count, last } in entries.into_iter().rev()
            {
                let shown = if shows_tokens { secret.as_deref() } else { None };
                let token = self.describe_token(shown, deadline).await;
                let (accessor_id, token_description) =
                    token.map(|it| (it.accessor, it.description)).unwrap_or_default();
                let Target { path, query } = attempt.target_for(&reader, blocked).clone();
                rows.push(Miss {
                    method: attempt.method,
                    target: path,
                    query,
                    outcome,
                    code,
                    permissions: permissions.into_iter().map(|it| permission_for(it, &reader, blocked)).collect(),
                    milliseconds: millis(longest),
                    address: attempt.client.to_canonical().to_string(),
                    accessor_id,
                    token_description,
                    count: count as u64,
                    age_milliseconds: millis(now.since(last)),
                });
            }
            Ok(rows)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn entry(target: &str, outcome: Outcome, second: u64) -> Entry {
        Entry {
            attempt: Attempt {
                method: "GET".to_owned(),
                client: Ipv4Addr::LOCALHOST.into(),
                target: Target::new(target, ""),
                subjects: Vec::new(),
                outline: Target::new("*", ""),
            },
            secret: None,
            outcome,
            code: String::new(),
            permissions: Vec::new(),
            longest: Duration::ZERO,
            count: 1.0,
            last: Moment::from_micros(second * 1_000_000),
        }
    }

    fn targets(misses: &Misses) -> Vec<&str> {
        misses.0.iter().map(|entry| entry.attempt.target.path.as_str()).collect()
    }

    #[test]
    fn a_repeated_miss_and_one_of_another_kind_outlast_a_flood() {
        let mut misses = Misses::default();
        misses.add(entry("other", Outcome::Failed, 0));
        (0..2).for_each(|_| assert!(!misses.add(entry("polled", Outcome::Empty, 0))));
        let evictions = (0..1_000).filter(|number| misses.add(entry(&format!("{number}"), Outcome::Empty, 1))).count();
        assert_eq!((misses.0.len(), evictions), (ENTRIES_MAX, 1_002 - ENTRIES_MAX));
        assert_eq!((&targets(&misses)[..2], misses.0[1].count), (&["other", "polled"][..], 2.0));
    }

    #[test]
    fn a_success_ends_a_miss_of_its_own_token_and_time_ends_all() {
        let mut misses = Misses::default();
        let [empty, slow] = [entry("a", Outcome::Empty, 0), entry("b", Outcome::Slow, 1)];
        for entry in [&empty, &slow] {
            misses.add(entry.clone());
            misses.remove(&entry.attempt, Some("another"));
        }
        assert_eq!(targets(&misses), ["a", "b"]);
        misses.remove(&empty.attempt, None);
        misses.remove(&slow.attempt, None);
        assert_eq!(targets(&misses), ["b"]);
        misses.add(entry("c", Outcome::Empty, RETENTION.as_secs() + 2));
        assert_eq!(targets(&misses), ["c"]);
    }
}
