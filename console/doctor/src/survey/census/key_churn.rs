//! Finds the keys that are written again and again, on servers that do not list their writers.
//!
//! The index of a prefix is that of its last write. So the search follows the prefixes whose index has grown, and then
//! counts the responses to blocking queries.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use shared_api::top::Rate;
use shared_diagnosis::Record;
use shared_i18n::t;
use tokio::time::{Instant, sleep, timeout_at};

use super::keys::KeyList;
use super::{Churn, RATES, churn_of, read_if_found};
use crate::survey::AgentApi;

/// How long the search waits for a key to be written. A key that is not written within this time is of no interest.
const SETTLE: Duration = Duration::from_millis(500);
const SEARCH_REQUESTS_MAX: usize = 200;
/// The most keys that the search, and the following of each prefix, may make a server walk. A server walks all keys of
/// a prefix for each request.
const WALKED_KEYS_MAX: usize = 500_000;
const SEARCH_TIME: Duration = Duration::from_secs(2);
const AT_ONCE: usize = 4;
/// A prefix with at least this many changing branches is followed as a whole, instead of branch by branch.
const SPREAD_MIN: usize = 5;
const FOLLOWED_MAX: usize = 8;
const FOLLOW_TIME: Duration = Duration::from_secs(2);
const RESPONSES_MAX: usize = 30;

/// A key, or the common prefix of several.
#[derive(Clone, Copy, Debug)]
struct Branch<'a> {
    prefix: &'a str,
    keys: &'a [String],
}

pub(super) async fn follow(api: &AgentApi<'_>, first: &KeyList) -> Vec<Churn> {
    sleep(SETTLE).await;
    let changing = search(api, first).await;
    let rates = stream::iter(changing).map(|branch| measure(api, branch)).buffered(FOLLOWED_MAX);
    rates.filter_map(std::future::ready).collect().await
}

async fn search<'a>(api: &AgentApi<'_>, first: &'a KeyList) -> Vec<Branch<'a>> {
    let until = Instant::now() + SEARCH_TIME;
    let has_changed = async |branch: Branch<'a>| {
        let (index, _) = read(api, branch, None).await?;
        (index > first.index).then_some(branch)
    };
    let mut waiting = VecDeque::from_iter(has_changed(Branch { prefix: "", keys: &first.names }).await);
    let mut found = Vec::new();
    let mut requests = 0;
    let mut walked = 0;
    while let Some(branch) = waiting.pop_front() {
        let parts = branch.split();
        requests += parts.len();
        walked += branch.keys.len();
        if requests > SEARCH_REQUESTS_MAX || walked > WALKED_KEYS_MAX || Instant::now() > until {
            found.push(branch);
            continue;
        }
        let reads = stream::iter(parts).map(has_changed).buffered(AT_ONCE);
        let changed: Vec<Branch<'_>> = reads.filter_map(std::future::ready).collect().await;
        let is_spread = changed.len() >= SPREAD_MIN && !branch.prefix.is_empty();
        if changed.is_empty() || is_spread {
            found.push(branch);
        } else {
            waiting.extend(changed);
        }
    }
    for branch in found.split_off(FOLLOWED_MAX.min(found.len())) {
        api.run.omit(RATES, t!("too much changes to follow"), branch.prefix, t!("run it again"));
    }
    found
}

impl<'a> Branch<'a> {
    fn is_key(self) -> bool {
        matches!(self.keys, [only] if only == self.prefix)
    }

    /// Splits the branch into smaller ones, by the character that follows its prefix in each key.
    fn split(self) -> Vec<Self> {
        if self.is_key() {
            return Vec::new();
        }
        let next = |key: &str| key.get(self.prefix.len()..)?.chars().next();
        self.keys.chunk_by(|a, b| next(a) == next(b)).filter_map(Self::of).collect()
    }

    fn of(keys: &'a [String]) -> Option<Self> {
        let first = keys.first()?;
        let common = first.chars().zip(keys.last()?.chars()).take_while(|(a, b)| a == b);
        Some(Self { prefix: &first[..common.map(|(a, _)| a.len_utf8()).sum()], keys })
    }
}

/// Reads the index of a branch, and for a single key the size of its value. With `after`, the read blocks until the
/// index is higher.
async fn read(api: &AgentApi<'_>, branch: Branch<'_>, after: Option<u64>) -> Option<(u64, usize)> {
    let request = api.read(&format!("/v1/kv/{}", branch.prefix)).query_some("index", after);
    let request = request.query_some("wait", after.map(|_| format!("{}s", FOLLOW_TIME.as_secs())));
    let request =
        if branch.is_key() { request.query("raw", "") } else { request.query("keys", "").query("separator", "/") };
    // Consul: a key that was deleted has the index of the last write to any key.
    let (index, body) = read_if_found(api, request).await?;
    Some((index, if branch.is_key() { body.len() } else { 0 }))
}

async fn measure(api: &AgentApi<'_>, branch: Branch<'_>) -> Option<Churn> {
    let (mut index, _) = read(api, branch, None).await?;
    let began = Instant::now();
    let responses_max = (WALKED_KEYS_MAX / branch.keys.len().max(1)).min(RESPONSES_MAX);
    let mut changes = 0;
    let mut bytes = 0;
    while changes < responses_max
        && let Ok(Some((next, size))) = timeout_at(began + FOLLOW_TIME, read(api, branch, Some(index))).await
        && next > index
    {
        index = next;
        changes += 1;
        bytes += size;
    }
    let seconds = if changes < responses_max { FOLLOW_TIME } else { began.elapsed() }.as_secs_f64();
    let rate = Rate { requests_per_second: changes as f64 / seconds, bytes_per_second: bytes as f64 / seconds };
    let name = format!("{}{}", branch.prefix, if branch.is_key() { "" } else { "*" });
    (changes > 0).then(|| churn_of(Record::Key, name, rate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splitting_ends_at_each_key_exactly_once() {
        let keys = ["app", "app/a", "app/ab", "app/b", "clock", "订单/1", "订货"].map(String::from);
        let mut waiting = vec![Branch { prefix: "", keys: &keys }];
        let mut reached = Vec::new();
        while let Some(branch) = waiting.pop() {
            reached.extend(branch.is_key().then_some(branch.prefix));
            waiting.extend(branch.split().into_iter().rev());
        }
        assert_eq!(reached, keys);
    }
}
