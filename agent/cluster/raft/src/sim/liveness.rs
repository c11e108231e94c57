//! Demands writes while a fault lasts. A majority of the servers can talk to each other and has working disks; round
//! trips, sync times, loss, all other links and the fate of all other servers are drawn from ranges.

use std::time::Duration;

use agent_runtime::clock;
use agent_store::command::{Command, KvCommand, NodeFields, Registration, TxnOp};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use super::chaos::seeds;
use super::client::{RunningServers, leader};
use super::network::SlowLink;
use super::schedule::{FOUNDERS, Fault, MACHINES, Schedule};
use super::seams;
use super::world::{STEP, World, live};

const ROUND_TRIP_MS_MAX: u64 = 600;
const SYNC_MS_MAX: u64 = 1_500;
const LOSS_MAX: f64 = 0.05;
/// A fault lasts until this many writes have succeeded, and for at least [`SPAN_MIN`].
const WRITES_MIN: u32 = 5;
const SPAN_MIN: Duration = Duration::from_secs(3);
const RESET_TIME: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Killed,
    PoweredOff,
    DiskFull,
    DiskHangs,
}

/// Lasting faults. Servers are numbered from the leader, which is 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Conditions {
    /// Two servers, and the round trip between them.
    round_trips_ms: Vec<(usize, usize, u64)>,
    loss: f64,
    syncs_ms: Vec<u64>,
    /// The faults begin together with the slowness, before any server has measured it.
    is_sudden: bool,
    cuts: Vec<(usize, usize)>,
    fates: Vec<(usize, Fate)>,
    /// These followers lose their connections to the leader for [`RESET_TIME`], seconds apart.
    resets: Vec<usize>,
    keeps_leader: bool,
    /// The longest pause of writes that is allowed, if it is not the one that follows from the faults.
    pause_ms_max: Option<u64>,
}

fn pairs(servers: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..servers).flat_map(|one| (0..one).map(move |other| (other, one)))
}

impl Conditions {
    fn uniform(servers: usize, round_trip_ms: u64, sync_ms: u64) -> Self {
        let round_trips_ms = pairs(servers).map(|(one, other)| (one, other, round_trip_ms)).collect();
        Self { round_trips_ms, syncs_ms: vec![sync_ms; servers], is_sudden: true, ..Self::default() }
    }

    fn draw(rng: &mut SmallRng) -> Self {
        let servers = if rng.random() { FOUNDERS } else { MACHINES };
        let mut order: Vec<usize> = (0..servers).collect();
        order.shuffle(rng);
        let minority = &order[..servers / 2];
        let mut range = |max: u64| {
            let most = if rng.random_ratio(1, 4) { 0 } else { rng.random_range(0..=max) };
            rng.random_range(0..=most)..=most
        };
        let round_trip = range(ROUND_TRIP_MS_MAX);
        let sync = range(SYNC_MS_MAX);
        let loss = if rng.random_ratio(1, 3) { rng.random_range(0.0..LOSS_MAX) } else { 0.0 };
        let may_be_cut = |(one, other): &(usize, usize)| minority.contains(one) || minority.contains(other);
        let fates = [Fate::Killed, Fate::PoweredOff, Fate::DiskFull, Fate::DiskHangs];
        Self {
            round_trips_ms: pairs(servers).map(|(a, b)| (a, b, rng.random_range(round_trip.clone()))).collect(),
            loss,
            syncs_ms: (0..servers).map(|_| rng.random_range(sync.clone())).collect(),
            is_sudden: rng.random(),
            cuts: pairs(servers).filter(may_be_cut).filter(|_| rng.random()).collect(),
            fates: minority
                .iter()
                .filter_map(|n| {
                    let fate = *fates.choose(rng)?;
                    rng.random::<bool>().then_some((*n, fate))
                })
                .collect(),
            resets: (1..servers).filter(|_| rng.random_ratio(1, 8)).collect(),
            keeps_leader: !minority.contains(&0) && loss == 0.0,
            pause_ms_max: None,
        }
    }

    /// The longest pause of writes that is allowed: time for a leader to step down, two elections and a write. With a
    /// faulty disk, twice that and 5 s more.
    fn pause_max(&self) -> Duration {
        let round_trip = self.round_trips_ms.iter().map(|(.., ms)| *ms).max().unwrap_or_default();
        let sync = self.syncs_ms.iter().copied().max().unwrap_or_default();
        let pause = 4_000 + 20 * round_trip + 10 * sync;
        let has_faulty_disk = self.fates.iter().any(|(_, fate)| matches!(fate, Fate::DiskFull | Fate::DiskHangs));
        Duration::from_millis(self.pause_ms_max.unwrap_or(if has_faulty_disk { 2 * pause + 5_000 } else { pause }))
    }
}

impl World {
    /// Applies the faults and writes while they last. The error says what the cluster failed to do.
    pub(super) async fn endure(&mut self, conditions: &Conditions) -> Result<(), String> {
        let first = leader(&self.running).ok_or("no leader before the fault")?;
        let before = first.state().borrow().clone();
        let mut order: Vec<usize> = (0..conditions.syncs_ms.len()).collect();
        order.sort_by_key(|n| self.machines[*n].id != first.id());
        if before.peers.iter().filter(|peer| peer.voter).count() != order.len() {
            return Err("not all servers vote before the fault".to_owned());
        }
        let addresses: Vec<_> = order.iter().map(|n| self.machines[*n].at).collect();
        for (one, other, ms) in &conditions.round_trips_ms {
            let link = SlowLink { round_trip: Duration::from_millis(*ms), loss: conditions.loss };
            self.net.slow_down(addresses[*one], addresses[*other], link);
        }
        for (n, ms) in order.iter().zip(&conditions.syncs_ms) {
            seams::slow(&self.machines[*n].name, Some(*ms..=*ms));
        }
        if !conditions.is_sudden {
            self.keep_writing(conditions).await?;
        }
        for follower in &conditions.resets {
            self.net.reset(addresses[0], addresses[*follower], RESET_TIME);
            self.keep_writing(conditions).await?;
        }
        for (one, other) in &conditions.cuts {
            self.net.cut(addresses[*one], addresses[*other]);
        }
        for (server, fate) in &conditions.fates {
            let n = order[*server];
            match fate {
                Fate::Killed | Fate::PoweredOff => self.stop(n, *fate == Fate::PoweredOff),
                Fate::DiskFull => self.machines[n].disk.harm(|faults| faults.full = true),
                Fate::DiskHangs => seams::hang(&self.machines[n].name),
            }
        }
        self.keep_writing(conditions).await?;
        let is_deposed = first.state().borrow().term != before.term;
        if conditions.keeps_leader && is_deposed {
            return Err("a healthy leader was deposed".to_owned());
        }
        Ok(())
    }

    /// Makes the followers take a running leader for dead, to show why no guarantee may rest on the lease.
    pub(super) async fn feign_death(&mut self) -> Result<(), &'static str> {
        let deposed = leader(&self.running).ok_or("no leader")?;
        let machine = self.machines.iter().find(|machine| machine.id == deposed.id()).ok_or("an unknown leader")?;
        self.machines.iter().for_each(|other| self.net.reset(machine.at, other.at, SPAN_MIN));
        timeout(SPAN_MIN, write(&self.running, command(0))).await.map_err(|_| "no successor")?;
        if !deposed.reconfiguration().has_lease() {
            return Err("the successor waited for the end of the lease");
        }
        deposed.barrier().await.err().map(drop).ok_or("a quorum confirmed the deposed leader")
    }

    async fn keep_writing(&mut self, conditions: &Conditions) -> Result<(), String> {
        let pause_max = conditions.pause_max();
        let until = clock::now() + SPAN_MIN;
        let mut longest = Duration::ZERO;
        let mut count = 0;
        while count < WRITES_MIN || clock::now() < until {
            let start = clock::now();
            let written = timeout(pause_max, write(&self.running, command(count))).await;
            written.map_err(|_| format!("no write within {pause_max:?}"))?;
            longest = longest.max(clock::now().since(start));
            count += 1;
            sleep(SPAN_MIN / 10).await;
        }
        self.log(format!("the longest pause was {longest:?}"));
        Ok(())
    }
}

/// Returns registrations and transactions in turn. The judge compares their outcomes on all servers.
fn command(number: u32) -> Command {
    let name = format!("writer-{}", clock::now().micros());
    if number.is_multiple_of(2) {
        return Registration { node: NodeFields { name, ..NodeFields::default() }, ..Registration::default() }.into();
    }
    let set = |key: &str| TxnOp::Kv(KvCommand::Set { key: key.to_owned(), value: name.clone().into(), flags: 0 });
    Command::Txn(vec![set("pair/a"), set("pair/b")])
}

/// Repeats the write at each new leader until one acknowledges it.
async fn write(running: &RunningServers, command: Command) {
    loop {
        if let Some(raft) = leader(running) {
            let replaced = async {
                while leader(running).is_none_or(|latest| latest.id() == raft.id()) {
                    sleep(STEP).await;
                }
            };
            tokio::select! {
                biased;
                written = raft.write(command.clone()) => if written.is_ok() { return },
                () = replaced => {}
            }
        }
        sleep(STEP).await;
    }
}

/// Returns the report of a failed run.
fn failure(seed: u64, conditions: Conditions) -> Option<String> {
    let mut faults: Vec<_> = (FOUNDERS..conditions.syncs_ms.len()).map(|n| (300, Fault::Add(n))).collect();
    let begins_at = if faults.is_empty() { 1_200 } else { 2_500 };
    faults.push((begins_at + seed % 100, Fault::Lasting(conditions)));
    let result = live(&Schedule::of(seed, faults), None);
    let has_failed = !result.violations.is_empty();
    has_failed.then(|| format!("SIM_SEED={seed}: {}\n{}", result.violations.join("\n"), result.log.join("\n")))
}

#[track_caller]
fn check(runs: u64, conditions: impl Fn(u64) -> Conditions) {
    let failures: Vec<_> = seeds(runs).filter_map(|seed| failure(seed, conditions(seed))).collect();
    assert!(failures.is_empty(), "{} runs failed\n{}", failures.len(), failures.join("\n\n"));
}

#[test]
fn a_majority_that_can_talk_keeps_writing() {
    check(12, |seed| Conditions::draw(&mut SmallRng::seed_from_u64(seed)));
}

#[test]
fn a_leader_stays_when_links_and_disks_turn_slow() {
    for (round_trip_ms, sync_ms) in [(120, 0), (ROUND_TRIP_MS_MAX, SYNC_MS_MAX)] {
        let slow = Conditions::uniform(3, round_trip_ms, sync_ms);
        check(1, |_| Conditions { fates: vec![(2, Fate::Killed)], keeps_leader: true, ..slow.clone() });
    }
}

#[test]
fn slow_survivors_elect_a_leader() {
    for fate in [Fate::Killed, Fate::PoweredOff] {
        for (round_trip_ms, sync_ms) in [(0, 400), (ROUND_TRIP_MS_MAX, SYNC_MS_MAX)] {
            check(1, |_| Conditions { fates: vec![(0, fate)], ..Conditions::uniform(3, round_trip_ms, sync_ms) });
        }
    }
}

#[test]
fn quick_survivors_wait_no_longer_than_they_must() {
    for (fate, pause_ms_max) in [(Fate::Killed, Some(100)), (Fate::PoweredOff, Some(1_300))] {
        check(1, |_| Conditions { fates: vec![(0, fate)], pause_ms_max, ..Conditions::uniform(3, 0, 0) });
    }
}

#[test]
fn a_leader_that_cannot_commit_releases_the_follower_that_it_reaches() {
    for fate in [Fate::Killed, Fate::DiskHangs] {
        let cuts = vec![(0, 2), (0, 3)];
        check(1, |_| Conditions { cuts: cuts.clone(), fates: vec![(4, fate)], ..Conditions::uniform(5, 0, 0) });
    }
}

#[test]
fn a_leader_without_a_quorum_votes_for_the_only_server_that_reaches_one() {
    let cuts: Vec<_> = pairs(5).filter(|pair| ![(0, 1), (1, 2)].contains(pair)).collect();
    check(1, |_| Conditions { cuts: cuts.clone(), ..Conditions::uniform(5, 0, 0) });
}

#[test]
fn short_resets_of_one_follower_after_the_other_depose_no_leader() {
    check(1, |_| Conditions { resets: vec![1, 2], keeps_leader: true, ..Conditions::uniform(3, 0, 0) });
}
