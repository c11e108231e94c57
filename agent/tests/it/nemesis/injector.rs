//! Injects faults and ends them. Several may be active at once.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_simulator::Disk;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rustix::process::Signal;

use super::client::{BURST, Workload};
use super::faults::{Fault, ScheduledFault, Scope, Target};
use super::late_writes::BlindSpot;
use super::strangers::Stranger;
use super::supervision::{SupervisedAgent, SupervisedCluster};
use super::terms::Terms;
use super::{graphs, now};

/// Time limit of operator commands.
const ORDER_WITHIN: Duration = Duration::from_secs(3);

/// A network fault. The network is always configured with all active ones.
#[derive(Debug)]
enum NetworkFault {
    /// Blocks packets from the first group to the second.
    Cut(Vec<usize>, Vec<usize>),
    /// Two hosts, and the round trip between them.
    Delay(usize, usize, Duration),
    Loss(usize, usize, f64),
    Reset(usize, usize),
}

pub(super) struct Nemesis<'a> {
    cluster: &'a SupervisedCluster,
    terms: &'a Mutex<Terms>,
    rng: SmallRng,
    /// Network faults by number of the fault.
    network_faults: BTreeMap<usize, Vec<NetworkFault>>,
    struck: usize,
    pub(super) counts: BTreeMap<&'static str, usize>,
    /// A line with the time for each action, printed with an anomaly.
    pub(super) fault_log: Vec<String>,
    /// By the numbers of their faults.
    pub(super) blind_spots: BTreeMap<usize, BlindSpot>,
    workload: &'a Workload,
}

/// An active fault.
pub(super) struct ActiveFault {
    number: usize,
    pub(super) fault: Fault,
    target: usize,
    /// The server refused to leave.
    refused: bool,
    stranger: Option<SupervisedAgent>,
}

impl<'a> Nemesis<'a> {
    pub(super) fn new(
        cluster: &'a SupervisedCluster,
        terms: &'a Mutex<Terms>,
        rng: SmallRng,
        workload: &'a Workload,
    ) -> Self {
        let network_faults = BTreeMap::new();
        let counts = BTreeMap::new();
        let fault_log = Vec::new();
        Self {
            cluster,
            terms,
            rng,
            network_faults,
            struck: 0,
            counts,
            fault_log,
            blind_spots: BTreeMap::new(),
            workload,
        }
    }

    /// Runs a round and returns after its last fault has ended.
    pub(super) fn round(&mut self, strikes: &[ScheduledFault]) {
        let start = now();
        let mut to_come: Vec<&ScheduledFault> = strikes.iter().collect();
        to_come.sort_by_key(|strike| std::cmp::Reverse(strike.after));
        let mut on: Vec<(ActiveFault, Instant)> = Vec::new();
        while !(to_come.is_empty() && on.is_empty()) {
            if to_come.last().is_some_and(|strike| start.elapsed() >= strike.after) {
                let strike = to_come.pop().expect("it was there just now");
                on.push((self.begin(strike.fault), now() + strike.lasts));
            } else if let Some(place) = on.iter().position(|(_, until)| now() >= *until) {
                let (strike, _) = on.swap_remove(place);
                self.end(&strike);
            } else {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
    }

    /// Returns the number of terms that had a leader.
    pub(super) fn terms_seen(&self) -> usize {
        self.terms.lock().unwrap_or_else(PoisonError::into_inner).count()
    }

    pub(super) fn note(&mut self, text: &str) {
        self.fault_log.push(format!("{:10.6} s  {text}", self.workload.began.elapsed().as_secs_f64()));
    }

    pub(super) fn begin(&mut self, fault: Fault) -> ActiveFault {
        self.workload.begin_burst(self.rng.random_range(0..self.cluster.agents.len()));
        std::thread::sleep(BURST.mul_f64(self.rng.random()));
        self.struck += 1;
        let number = self.struck;
        let target = self.target(fault);
        *self.counts.entry(fault.name()).or_default() += 1;
        self.note(&format!("{number} begins: {fault}, server {target}"));
        let server = &self.cluster.servers()[target];
        if matches!(fault, Fault::Pause(_) | Fault::Delay { .. } | Fault::Loss { .. }) {
            let paused = matches!(fault, Fault::Pause(_)).then_some(target);
            self.blind_spots.insert(number, BlindSpot { paused, period: self.workload.micros()..u64::MAX });
        }
        let mut refused = false;
        let mut stranger = None;
        match fault {
            Fault::Kill(_) => server.kill(),
            Fault::KillAll => self.cluster.servers().iter().for_each(SupervisedAgent::kill),
            Fault::PowerFailure(_) => server.power_off(),
            Fault::PowerFailureOfAll => self.cluster.servers().iter().for_each(SupervisedAgent::power_off),
            Fault::Pause(_) => server.signal(Signal::STOP),
            Fault::Jump { seconds, .. } => server.host.machine().set_clock_error(i64::from(seconds) * 1_000),
            Fault::FullDisk(_) => {
                // Excuse a server that is still starting: a full disk stops no running agent, but may prevent a start.
                if !server.has_started() {
                    server.excuse();
                }
                server.change_disk(|disk| *disk = Disk { is_full: true, copies_on_write: true, ..disk.clone() });
            }
            Fault::SyncFails(_) => {
                server.excuse();
                server.change_disk(|disk| disk.is_broken = true);
            }
            Fault::SyncSlow { scope, ms } => {
                for place in self.servers_in(scope, target) {
                    let time = Duration::from_millis(ms.into()).mul_f64(self.share(scope));
                    self.delay_syncs(place, time);
                }
            }
            Fault::Stranger(start) => {
                let arrived = Stranger::arrive(self.cluster, format!("stranger{number}"), start, &mut self.rng);
                self.note(&arrived.join);
                stranger = Some(arrived.agent);
            }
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
            | Fault::Graph
            | Fault::GraphWithMajority
            | Fault::Delay { .. }
            | Fault::Loss { .. }
            | Fault::Reset(_) => {
                let network_faults = self.network_faults(fault, target);
                self.note(&format!("{network_faults:.2?}"));
                self.network_faults.insert(number, network_faults);
                self.apply_network_faults();
            }
        }
        ActiveFault { number, fault, target, refused, stranger }
    }

    pub(super) fn end(&mut self, strike: &ActiveFault) {
        let server = &self.cluster.servers()[strike.target];
        match strike.fault {
            Fault::Kill(_) | Fault::PowerFailure(_) => server.start(),
            Fault::KillAll | Fault::PowerFailureOfAll => self.cluster.servers().iter().for_each(SupervisedAgent::start),
            Fault::Pause(_) => server.signal(Signal::CONT),
            Fault::Jump { .. } => server.host.machine().set_clock_error(0),
            Fault::FullDisk(_) => server.change_disk(|disk| disk.is_full = false),
            Fault::SyncFails(_) => {
                server.change_disk(|disk| disk.is_broken = false);
                // Excuse the server, because it may still stop from the disk fault, or may not have noticed it yet.
                server.excuse();
            }
            Fault::SyncSlow { scope, .. } => {
                for place in self.servers_in(scope, strike.target) {
                    self.delay_syncs(place, Duration::ZERO);
                }
            }
            Fault::Stranger(_) => {
                let stranger = strike.stranger.as_ref().expect("it has arrived");
                stranger.kill();
                self.order(strike.target, &format!("PUT /v1/agent/force-leave/{}?prune", stranger.name));
            }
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
            | Fault::Graph
            | Fault::GraphWithMajority
            | Fault::Delay { .. }
            | Fault::Loss { .. }
            | Fault::Reset(_) => {
                self.network_faults.remove(&strike.number);
                self.apply_network_faults();
            }
        }
        if let Some(spot) = self.blind_spots.get_mut(&strike.number) {
            spot.period.end = self.workload.micros();
        }
        self.note(&format!("{} is over", strike.number));
    }

    fn delay_syncs(&self, server: usize, time: Duration) {
        let (least, most) = Disk::default().sync_time.into_inner();
        self.cluster.servers()[server].change_disk(|disk| disk.sync_time = least + time..=most + time);
    }

    /// Sends an operator command, records the response, and returns whether it succeeded.
    fn order(&mut self, target: usize, line: &str) -> bool {
        let answer = self.cluster.servers()[target].ask(line, "", ORDER_WITHIN);
        let said = match &answer {
            Ok(answer) => format!("{} {}", answer.status, answer.body.trim()),
            Err(error) => format!("{error:?}"),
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
            | Fault::PowerFailure(target)
            | Fault::Pause(target)
            | Fault::Deaf(target)
            | Fault::Mute(target)
            | Fault::Jump { target, .. }
            | Fault::FullDisk(target)
            | Fault::SyncFails(target)
            | Fault::SyncSlow { scope: Scope::One(target), .. }
            | Fault::Delay { scope: Scope::One(target), .. }
            | Fault::Loss { scope: Scope::One(target), .. }
            | Fault::Reset(target)
            | Fault::Restart(target)
            | Fault::Leave(target)
            | Fault::Remove(target) => match target {
                Target::Leader => leader,
                Target::Follower => (leader + self.rng.random_range(1..count)) % count,
                Target::Any => self.rng.random_range(0..count),
                Target::AfterLeader(places) => (leader + places) % count,
                Target::Server(place) => place,
            },
            _ => leader,
        }
    }

    /// Returns the servers that a fault affects. `target` is the leader, unless the scope names another server.
    fn servers_in(&self, scope: Scope, target: usize) -> Vec<usize> {
        let all = 0..self.cluster.servers().len();
        match scope {
            Scope::One(_) => vec![target],
            Scope::Followers => all.filter(|place| *place != target).collect(),
            Scope::All | Scope::Uneven => all.collect(),
        }
    }

    /// Returns the links from the servers in this scope to all agents.
    fn links_in(&self, scope: Scope, target: usize) -> impl Iterator<Item = (usize, usize)> + use<> {
        let servers = self.servers_in(scope, target);
        let links = (0..self.cluster.agents.len()).flat_map(|b| (0..b).map(move |a| (a, b)));
        links.filter(move |(a, b)| servers.contains(a) || servers.contains(b))
    }

    fn share(&mut self, scope: Scope) -> f64 {
        if scope == Scope::Uneven { self.rng.random() } else { 1.0 }
    }

    /// Returns the affected links of a fault. The client agent reaches both sides of a partition.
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
                // In a ring of three all servers are neighbours, so the first two are separated instead; both still
                // reach the third.
                let apart = pairs.filter(|(a, b)| if count == 3 { *b == 1 } else { !are_neighbours(*a, *b) });
                apart.flat_map(|(a, b)| part(&[ring[a]], &[ring[b]])).collect()
            }
            Fault::Deaf(_) => vec![NetworkFault::Cut(others, vec![target])],
            Fault::Mute(_) => vec![NetworkFault::Cut(vec![target], others)],
            Fault::Graph | Fault::GraphWithMajority => {
                let connected = if fault == Fault::Graph { Vec::new() } else { graphs::majority(&mut self.rng, count) };
                let server = |places_after_leader| vec![(target + places_after_leader) % count];
                let cuts = graphs::cuts(&mut self.rng, count, &connected);
                cuts.into_iter().map(|(from, to)| NetworkFault::Cut(server(from), server(to))).collect()
            }
            Fault::Delay { scope, round_trip_ms } => {
                let round_trip = Duration::from_millis(round_trip_ms.into());
                let links = self.links_in(scope, target);
                links.map(|(a, b)| NetworkFault::Delay(a, b, round_trip.mul_f64(self.share(scope)))).collect()
            }
            Fault::Loss { scope, percent } => {
                let loss = f64::from(percent) / 100.0;
                self.links_in(scope, target).map(|(a, b)| NetworkFault::Loss(a, b, loss * self.share(scope))).collect()
            }
            Fault::Reset(_) => vec![NetworkFault::Reset(self.leader(), target)],
            _ => Vec::new(),
        }
    }

    fn apply_network_faults(&self) {
        let lan = &self.cluster.lan;
        lan.heal();
        for wire in self.network_faults.values().flatten() {
            match wire {
                NetworkFault::Cut(from, to) => lan.cut(from, to),
                NetworkFault::Delay(a, b, round_trip) => lan.change_link(*a, *b, |link| link.delay = *round_trip / 2),
                NetworkFault::Loss(a, b, loss) => lan.change_link(*a, *b, |link| link.loss = *loss),
                NetworkFault::Reset(a, b) => lan.change_link(*a, *b, |link| link.resets = true),
            }
        }
    }
}
