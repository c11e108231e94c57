//! Injects faults and ends them. Several may be active at once.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rustix::process::Signal;

use super::cluster::{Agent, Cluster};
use super::faults::{Fault, ScheduledFault, Target};
use super::now;
use super::shim::{EIO, ENOSPC};
use super::terms::Terms;

/// Time limit of operator commands.
const ORDER_WITHIN: Duration = Duration::from_secs(3);

/// A network fault. The network is always configured with all active ones.
enum NetworkFault {
    /// Blocks packets from the first group to the second.
    Cut(Vec<usize>, Vec<usize>),
    Weather(f64, Duration),
}

pub(super) struct Nemesis<'a> {
    cluster: &'a Cluster,
    terms: &'a Mutex<Terms>,
    rng: SmallRng,
    /// Network faults by number of the fault.
    network_faults: BTreeMap<usize, Vec<NetworkFault>>,
    struck: usize,
    pub(super) counts: BTreeMap<&'static str, usize>,
    /// A line with the time for each action, kept with the files of an anomaly.
    pub(super) fault_log: Vec<String>,
    began: Instant,
}

/// An active fault.
struct ActiveFault {
    number: usize,
    fault: Fault,
    target: usize,
    /// The server refused to leave.
    refused: bool,
    until: Instant,
}

impl<'a> Nemesis<'a> {
    pub(super) fn new(cluster: &'a Cluster, terms: &'a Mutex<Terms>, rng: SmallRng, began: Instant) -> Self {
        let network_faults = BTreeMap::new();
        let counts = BTreeMap::new();
        let fault_log = Vec::new();
        Self { cluster, terms, rng, network_faults, struck: 0, counts, fault_log, began }
    }

    /// Runs a round and returns after its last fault has ended.
    pub(super) fn round(&mut self, strikes: &[ScheduledFault]) {
        let start = now();
        let mut to_come: Vec<&ScheduledFault> = strikes.iter().collect();
        to_come.sort_by_key(|strike| std::cmp::Reverse(strike.after));
        let mut on: Vec<ActiveFault> = Vec::new();
        while !(to_come.is_empty() && on.is_empty()) {
            if to_come.last().is_some_and(|strike| start.elapsed() >= strike.after) {
                let strike = to_come.pop().expect("it was there just now");
                on.push(self.begin(strike));
            } else if let Some(place) = on.iter().position(|strike| now() >= strike.until) {
                let strike = on.swap_remove(place);
                self.end(&strike);
            } else {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }

    fn note(&mut self, text: &str) {
        self.fault_log.push(format!("{:10.6} s  {text}", self.began.elapsed().as_secs_f64()));
    }

    fn begin(&mut self, strike: &ScheduledFault) -> ActiveFault {
        self.struck += 1;
        let number = self.struck;
        let fault = strike.fault;
        let target = self.target(fault);
        *self.counts.entry(fault.name()).or_default() += 1;
        self.note(&format!("{number} begins: {fault}, server {target}"));
        let server = &self.cluster.servers()[target];
        let mut refused = false;
        match fault {
            Fault::Kill(_) => server.kill(),
            Fault::KillAll => self.cluster.servers().iter().for_each(Agent::kill),
            Fault::Pause(_) => server.signal(Signal::STOP),
            Fault::Jump { seconds, .. } => server.page.wall_clock_is_ahead_by(i64::from(seconds) * 1_000_000),
            Fault::FullDisk(_) => {
                // A full disk stops no running agent, but may prevent a start.
                if !server.has_started() {
                    server.excuse();
                }
                server.page.writes_fail(ENOSPC);
            }
            Fault::SyncFails(_) => {
                server.excuse();
                server.page.syncs_fail(EIO);
            }
            Fault::SyncSlow { ms, .. } => server.page.syncs_take(i64::from(ms) * 1_000),
            Fault::Restart(_) => {
                server.is_to_end();
                server.signal(Signal::TERM);
            }
            Fault::Leave(_) => {
                server.is_to_end();
                refused = !self.order(target, "PUT /v1/agent/leave");
            }
            Fault::Remove(_) => {
                let line = format!("DELETE /v1/operator/raft/peer?id={}", self.cluster.ids[target]);
                _ = self.order((target + 1) % self.cluster.servers().len(), &line);
            }
            Fault::Transfer => _ = self.order(target, "POST /v1/operator/raft/transfer-leader"),
            Fault::LeaderInMinority
            | Fault::LeaderInMajority
            | Fault::Ring
            | Fault::Deaf(_)
            | Fault::Mute(_)
            | Fault::Weather { .. } => {
                let network_faults = self.network_faults(fault, target);
                self.network_faults.insert(number, network_faults);
                self.apply_network_faults();
            }
        }
        ActiveFault { number, fault, target, refused, until: now() + strike.lasts }
    }

    fn end(&mut self, strike: &ActiveFault) {
        let server = &self.cluster.servers()[strike.target];
        match strike.fault {
            Fault::Kill(_) => server.start(),
            Fault::KillAll => self.cluster.servers().iter().for_each(Agent::start),
            Fault::Pause(_) => server.signal(Signal::CONT),
            Fault::Jump { .. } => server.page.wall_clock_is_ahead_by(0),
            Fault::FullDisk(_) | Fault::SyncFails(_) => {
                server.page.writes_fail(0);
                server.page.syncs_fail(0);
                if matches!(strike.fault, Fault::SyncFails(_)) {
                    // The server may still stop, or may not have noticed the fault.
                    server.excuse();
                }
                let refused = server.page.refused();
                self.note(&format!("the disk refused server {} {refused} times so far", strike.target));
            }
            Fault::SyncSlow { .. } => server.page.syncs_take(0),
            Fault::Restart(_) | Fault::Leave(_) | Fault::Remove(_) => {
                if strike.refused || matches!(strike.fault, Fault::Remove(_)) {
                    server.is_to_end();
                    server.signal(Signal::TERM);
                }
                server.wait_for_end();
                server.start();
            }
            Fault::Transfer => {}
            Fault::LeaderInMinority
            | Fault::LeaderInMajority
            | Fault::Ring
            | Fault::Deaf(_)
            | Fault::Mute(_)
            | Fault::Weather { .. } => {
                self.network_faults.remove(&strike.number);
                self.apply_network_faults();
            }
        }
        self.note(&format!("{} is over", strike.number));
    }

    /// Sends an operator command, records the response, and returns whether it succeeded.
    fn order(&mut self, target: usize, line: &str) -> bool {
        let answer = self.cluster.servers()[target].ask(line, "", ORDER_WITHIN);
        let said = match &answer {
            Ok(answer) => format!("{} {}", answer.status, answer.body.trim()),
            Err(trouble) => format!("{trouble:?}"),
        };
        self.note(&format!("server {target} answers {line} with {said}"));
        answer.is_ok_and(|answer| answer.status == 200)
    }

    fn leader(&self) -> usize {
        let terms = self.terms.lock().unwrap_or_else(PoisonError::into_inner);
        let place = |id: &String| self.cluster.ids.iter().position(|known| known == id);
        terms.last_leader().and_then(place).unwrap_or(0)
    }

    fn target(&mut self, fault: Fault) -> usize {
        let leader = self.leader();
        let count = self.cluster.servers().len();
        match fault {
            Fault::Kill(target)
            | Fault::Pause(target)
            | Fault::Deaf(target)
            | Fault::Mute(target)
            | Fault::Jump { target, .. }
            | Fault::FullDisk(target)
            | Fault::SyncFails(target)
            | Fault::SyncSlow { target, .. }
            | Fault::Restart(target)
            | Fault::Leave(target)
            | Fault::Remove(target) => match target {
                Target::Leader => leader,
                Target::Follower => (leader + self.rng.random_range(1..count)) % count,
                Target::Any => self.rng.random_range(0..count),
            },
            _ => leader,
        }
    }

    /// Returns the blocked links of a fault. The client agent reaches both sides of a partition.
    fn network_faults(&mut self, fault: Fault, target: usize) -> Vec<NetworkFault> {
        let count = self.cluster.servers().len();
        let mut others: Vec<usize> = (0..count).filter(|place| *place != target).collect();
        others.shuffle(&mut self.rng);
        let part = |some: &[usize], rest: &[usize]| {
            vec![NetworkFault::Cut(some.to_vec(), rest.to_vec()), NetworkFault::Cut(rest.to_vec(), some.to_vec())]
        };
        let minority = (count - 1) / 2;
        match fault {
            Fault::LeaderInMinority => {
                let with: Vec<usize> = others.drain(..minority - 1).chain([target]).collect();
                part(&with, &others)
            }
            Fault::LeaderInMajority => {
                let away: Vec<usize> = others.drain(..minority).collect();
                others.push(target);
                part(&away, &others)
            }
            Fault::Ring => {
                let mut ring: Vec<usize> = others;
                ring.push(target);
                let are_neighbours = |a: usize, b: usize| a + 1 == b || (a == 0 && b + 1 == count);
                let pairs = (0..count).flat_map(|a| (a + 1..count).map(move |b| (a, b)));
                // A ring of three is complete, so the first two are separated; both reach the third.
                let apart = pairs.filter(|(a, b)| if count == 3 { *b == 1 } else { !are_neighbours(*a, *b) });
                apart.flat_map(|(a, b)| part(&[ring[a]], &[ring[b]])).collect()
            }
            Fault::Deaf(_) => vec![NetworkFault::Cut(others, vec![target])],
            Fault::Mute(_) => vec![NetworkFault::Cut(vec![target], others)],
            Fault::Weather { loss_percent, delay_ms } => {
                vec![NetworkFault::Weather(f64::from(loss_percent) / 100.0, Duration::from_millis(delay_ms.into()))]
            }
            _ => Vec::new(),
        }
    }

    fn apply_network_faults(&self) {
        let lan = &self.cluster.lan;
        lan.heal();
        for wire in self.network_faults.values().flatten() {
            match wire {
                NetworkFault::Cut(from, to) => lan.cut(from, to),
                NetworkFault::Weather(loss, delay) => lan.worsen(*loss, *delay),
            }
        }
    }
}
