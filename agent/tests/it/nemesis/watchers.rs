//! Three watchers for each server: one reads the leaders from its event stream, one follows the keys with blocking
//! stale reads to detect indexes that go back, and one counts its comparisons of replicas.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use super::client::{Workload, read};
use super::request::ask;
use super::supervision::{SupervisedAgent, SupervisedCluster};
use super::terms::Terms;
use super::versions::{ProcessIndexes, Versions};
use crate::support::Stream;

/// Pause before the next request to a server that does not answer.
const AGAIN: Duration = Duration::from_millis(50);
/// Wait of a blocking query, and the time limit of its response.
const WAIT: &str = "500ms";
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
const COMPARISONS: &str = "quorate_raft_digest_comparisons";
const SCRAPE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Observations {
    pub(super) terms: Mutex<Terms>,
    pub(super) versions: Mutex<Versions>,
    /// Comparisons of digests, by all processes.
    pub(super) comparisons: AtomicU64,
    /// Stops the watchers.
    pub(super) stop: AtomicBool,
}

/// Stops the watchers and the agents, also when the test panics. The streams end with the agents.
pub(super) struct StopWatchers<'a>(pub(super) &'a Observations, pub(super) &'a SupervisedCluster);

impl Drop for StopWatchers<'_> {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::SeqCst);
        self.1.agents.iter().for_each(SupervisedAgent::kill);
    }
}

impl Observations {
    fn goes_on(&self) -> bool {
        !self.stop.load(Ordering::SeqCst)
    }

    /// Counts a server's comparisons of replicas from its metrics. Those between the last scrape of a process and its
    /// end are not counted.
    pub(super) fn count_comparisons(&self, server: &SupervisedAgent) {
        let mut by_life = BTreeMap::new();
        while self.goes_on() {
            let life = server.lives();
            if let Ok(answer) = server.ask("GET /v1/agent/metrics?format=prometheus", "", ANSWER_WITHIN)
                && answer.status == 200
                && server.lives() == life
            {
                let series = answer.body.lines().filter(|line| line.starts_with(COMPARISONS));
                let counts = series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
                by_life.insert(life, counts.sum::<u64>());
            }
            std::thread::sleep(SCRAPE_INTERVAL);
        }
        self.comparisons.fetch_add(by_life.values().sum(), Ordering::Relaxed);
    }

    /// Records the leaders that a server's event stream reports. Must run on the server's host, so that a power failure
    /// ends the stream at once.
    pub(super) fn watch_leaders(&self, cluster: &SupervisedCluster, server: &SupervisedAgent) {
        let names = cluster.servers().iter().map(|server| server.name.clone());
        let ids: BTreeMap<String, String> = names.zip(cluster.ids.iter().cloned()).collect();
        let address = server.address.to_string();
        while self.goes_on() {
            if let Ok((answer, stream)) = Stream::open(&address, "/v1/agent/events?kind=raft&kind=election", None)
                && answer.status == 200
            {
                for (_, _, event) in stream {
                    self.terms.lock().unwrap_or_else(PoisonError::into_inner).see(&event, &ids);
                }
            }
            std::thread::sleep(AGAIN);
        }
    }

    /// Follows the keys at a server with blocking stale reads, and checks their indexes. Must run on the host of the
    /// test clients.
    pub(super) fn watch_keys(&self, server: &SupervisedAgent, workload: &Workload) {
        let mut life = ProcessIndexes::default();
        let mut lived = 0;
        let mut prefix = String::new();
        let mut index = 0;
        while self.goes_on() {
            workload.pace();
            let lives = server.lives();
            if lives != lived || prefix != workload.prefix() {
                index = 0;
                prefix = workload.prefix();
                if lives != lived {
                    (life, lived) = (ProcessIndexes::default(), lives);
                }
            }
            let line = format!("GET /v1/kv/{prefix}?recurse&stale&wait={WAIT}&index={index}");
            let answer = ask(server.address, &line, "", ANSWER_WITHIN);
            let (Ok(answer), true) = (answer, server.lives() == lived) else {
                std::thread::sleep(AGAIN);
                continue;
            };
            if !matches!(answer.status, 200 | 404) {
                std::thread::sleep(AGAIN);
                continue;
            }
            let mut versions = self.versions.lock().unwrap_or_else(PoisonError::into_inner);
            index = answer.index().unwrap_or(0);
            versions.follow(&mut life, &format!("answers about {prefix}"), index, &server.name);
            let pairs = if answer.status == 200 { answer.json() } else { serde_json::Value::Null };
            for pair in pairs.as_array().into_iter().flatten() {
                if let (Some(key), Some((value, index))) = (pair["Key"].as_str(), read(pair)) {
                    versions.see_in(&mut life, key, value, index, &server.name);
                }
            }
        }
    }
}
