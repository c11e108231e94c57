//! A schedule of faults with their times, generated from a seed.

use std::fmt;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng, SeedableRng};

use super::liveness::Conditions;
use super::network::NetworkFaults;
use super::strangers::{self, Stranger};

pub(crate) const MACHINES: usize = 5;
/// Number of machines that form the cluster; the others may be added.
pub(crate) const FOUNDERS: usize = 3;
const SPAN_MS: u64 = 6_000;
const FIRST_MS: u64 = 1_200;

/// An intentional bug that the judge must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// Syncs report success without any effect.
    SyncsLie,
    /// Consistent reads are answered from local state.
    ReadsWithoutBarrier,
    /// After a power failure a machine starts with an old disk.
    OldDisk,
}

/// A fault or change. Machines are numbered from 0.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fault {
    /// A power failure of these machines after this number of disk operations.
    Power(Vec<usize>, u32),
    /// A power failure this number of disk operations after the installation of a leader's snapshot.
    PowerInInstall(usize, u32),
    /// Kills processes.
    Kill(Vec<usize>),
    SyncFails(usize, u32),
    WriteFails(usize, u32),
    Full(usize),
    Room(usize),
    /// Syncs take up to this number of milliseconds.
    Slow(usize, u64),
    /// Syncs do not end.
    Hang(usize),
    Quick(usize),
    /// Blocks messages in one direction.
    Cut(usize, usize),
    /// Separates these machines from the others.
    Split(Vec<usize>),
    Heal,
    NetworkFaults(NetworkFaults),
    Transfer,
    Add(usize),
    Remove(usize),
    /// Restarts machines with new addresses.
    Move(Vec<usize>),
    /// Restarts two machines with swapped addresses.
    Swap(usize, usize),
    /// Makes a backup of the disk.
    BackUp(usize),
    /// Restarts the machine with its backup.
    Restore(usize),
    /// Restores all machines from backups; this one has a newer backup, and starts last.
    RestoreAll(usize),
    /// The second founder misses writes, all founders stop, and the first returns with an empty disk and its old ID.
    Wipe(usize, usize),
    /// Starts a second machine with a copy of the disk.
    Copy(usize),
    /// Gives the cluster its ID, as the end of an upgrade does.
    AssignClusterId,
    /// The leader of another cluster tries to take the servers over, and to be added.
    Stranger(Stranger),
    /// Moves the wall clocks by this number of milliseconds.
    Wall(i64),
    /// No fault: the leader must accept writes now, and a lock delay must end in its time.
    Probe,
    /// The disks of all but the leader pause for this number of milliseconds. A write must succeed after that.
    SlowFollowers(u64),
    /// A follower's disk hangs, and after this number of milliseconds the leadership is transferred to that follower.
    /// Writes must resume.
    TransferToHanging(u64),
    /// Faults that spare a majority. Writes must succeed while they last.
    Lasting(Conditions),
    /// All connections of the leader are reset while it runs on.
    FalseDeath,
    /// The leadership is transferred from server to server without a pause, and the last leader is removed. No request
    /// may fail.
    Relay,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) faults: Vec<(Duration, Fault)>,
}

impl Schedule {
    pub(crate) fn random(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut faults = Vec::new();
        for _ in 0..rng.random_range(6..18) {
            let at = rng.random_range(FIRST_MS..SPAN_MS);
            let (fault, undone) = draw(&mut rng);
            faults.push((at, fault));
            if let Some(undone) = undone {
                faults.push((at + rng.random_range(100..3_000), undone));
            }
        }
        // This fault is drawn rarely, since it has to last for seconds.
        if rng.random_ratio(1, 4) {
            let who = rng.random_range(0..FOUNDERS);
            let at = rng.random_range(FIRST_MS..SPAN_MS / 2);
            faults.extend([(at, Fault::Hang(who)), (at + rng.random_range(3_000..8_000), Fault::Quick(who))]);
        }
        if rng.random_ratio(1, 8) {
            let wiped = rng.random_range(0..FOUNDERS);
            let behind = (wiped + rng.random_range(1..FOUNDERS)) % FOUNDERS;
            faults.push((rng.random_range(FIRST_MS..SPAN_MS), Fault::Wipe(wiped, behind)));
        }
        faults.extend(strangers::draw(&mut rng, FIRST_MS..SPAN_MS));
        faults.sort_by_key(|(at, _)| *at);
        let faults = faults.into_iter().map(|(at, fault)| (Duration::from_millis(at), fault)).collect();
        Self { seed, faults }
    }

    /// Builds a fixed schedule from milliseconds and faults.
    pub(crate) fn of(seed: u64, faults: Vec<(u64, Fault)>) -> Self {
        Self { seed, faults: faults.into_iter().map(|(at, fault)| (Duration::from_millis(at), fault)).collect() }
    }

    pub(crate) fn span(&self) -> Duration {
        self.faults.last().map_or(Duration::from_millis(FIRST_MS), |(at, _)| *at) + Duration::from_millis(500)
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.faults.iter().try_for_each(|(at, fault)| writeln!(f, "  {:>5} ms  {fault}", at.as_millis()))
    }
}

fn some(rng: &mut SmallRng) -> Vec<usize> {
    let count = *[1, 1, 1, 2, 2, 3, MACHINES].choose(rng).unwrap_or(&1);
    let all: Vec<usize> = (0..MACHINES).collect();
    all.choose_multiple(rng, count).copied().collect()
}

/// Draws a fault, with the action that ends it if needed.
fn draw(rng: &mut SmallRng) -> (Fault, Option<Fault>) {
    let who = rng.random_range(0..MACHINES);
    match rng.random_range(0..40) {
        0..6 => (Fault::Power(some(rng), rng.random_range(0..40)), None),
        6..9 => (Fault::Kill(some(rng)), None),
        9..11 => (Fault::SyncFails(who, rng.random_range(0..30)), None),
        11 => (Fault::WriteFails(who, rng.random_range(0..30)), None),
        12 | 13 => (Fault::Full(who), Some(Fault::Room(who))),
        14 => (Fault::Slow(who, rng.random_range(20..1_500)), Some(Fault::Quick(who))),
        15 => (Fault::PowerInInstall(who, rng.random_range(0..6)), None),
        16..18 => (Fault::Cut(who, (who + rng.random_range(1..MACHINES)) % MACHINES), Some(Fault::Heal)),
        18..22 => (Fault::Split(some(rng)), Some(Fault::Heal)),
        22 | 23 => {
            let weather = NetworkFaults {
                loss: rng.random_range(0.0..0.3),
                twice: rng.random_range(0.0..0.3),
                late: rng.random_range(0.0..0.3),
                delay_ms_max: rng.random_range(1..300),
            };
            (Fault::NetworkFaults(weather), Some(Fault::NetworkFaults(NetworkFaults::FAIR)))
        }
        24 | 25 => (Fault::Transfer, None),
        26..29 => (Fault::Add(rng.random_range(0..MACHINES)), None),
        29 | 30 => (Fault::Remove(who), None),
        31 | 32 => (Fault::Move(some(rng)), None),
        33 | 34 => (Fault::Swap(who, (who + rng.random_range(1..MACHINES)) % MACHINES), None),
        35 | 36 => (Fault::BackUp(who), Some(Fault::Restore(who))),
        37 => (Fault::Copy(who), None),
        38 => (Fault::RestoreAll(rng.random_range(0..FOUNDERS)), None),
        _ => (Fault::Wall(rng.random_range(-60_000..60_000)), None),
    }
}
