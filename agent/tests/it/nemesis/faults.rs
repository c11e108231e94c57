//! The faults and their schedule: a seed shuffles all of them into rounds of one to three overlapping ones. Pure.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::strangers::Start;

const ROUND_TRIP_MS: RangeInclusive<u16> = 1..=600;
pub(super) const SYNC_MS: RangeInclusive<u16> = 1..=1_500;
const LOSS_PERCENT: RangeInclusive<u8> = 1..=10;

/// Selects the server that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// The last known leader.
    Leader,
    /// A random server.
    Any,
    /// A random server except the leader.
    Follower,
    /// The server so many places after the leader.
    AfterLeader(usize),
    Server(usize),
}

/// Selects the servers whose disks or links a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    One(Target),
    Followers,
    All,
    /// All disks or links are affected, each by a random fraction of the fault's strength.
    Uneven,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    Kill(Target),
    KillAll,
    /// A kill that resets no connection, and loses any part of the unsynced writes.
    PowerFailure(Target),
    PowerFailureOfAll,
    Pause(Target),
    /// A partition with the leader in the minority.
    LeaderInMinority,
    /// A partition with the leader in the majority.
    LeaderInMajority,
    /// Each server reaches only its neighbours; of three, two do not reach each other.
    Ring,
    /// The server receives nothing from the others.
    Deaf(Target),
    /// The others receive nothing from the server.
    Mute(Target),
    /// Any links between servers are cut, in one direction or both.
    Graph,
    /// Like `Graph`, but the servers of some majority all still reach each other.
    GraphWithMajority,
    Delay {
        scope: Scope,
        round_trip_ms: u16,
    },
    Loss {
        scope: Scope,
        percent: u8,
    },
    /// Connections between the leader and this server are reset, and new ones refused.
    Reset(Target),
    Jump {
        target: Target,
        seconds: i32,
    },
    FullDisk(Target),
    SyncFails(Target),
    SyncSlow {
        scope: Scope,
        ms: u16,
    },
    Restart(Target),
    /// The server leaves and joins again.
    Leave(Target),
    /// An operator removes the server from Raft; it is restarted and joins again.
    Remove(Target),
    Transfer,
    Stranger(Start),
}

impl Fault {
    /// The name in the report.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Kill(_) => "kill",
            Self::KillAll => "kill of all",
            Self::PowerFailure(_) => "power failure",
            Self::PowerFailureOfAll => "power failure of all",
            Self::Pause(_) => "pause",
            Self::LeaderInMinority => "partition, leader in the minority",
            Self::LeaderInMajority => "partition, leader in the majority",
            Self::Ring => "ring",
            Self::Deaf(_) | Self::Mute(_) => "one-way partition",
            Self::Graph | Self::GraphWithMajority => "graph of links",
            Self::Delay { .. } => "delay",
            Self::Loss { .. } => "loss",
            Self::Reset(_) => "reset",
            Self::Stranger(_) => "stranger",
            Self::Jump { .. } => "clock jump",
            Self::FullDisk(_) => "full disk",
            Self::SyncFails(_) => "failing sync",
            Self::SyncSlow { .. } => "slow sync",
            Self::Restart(_) => "orderly restart",
            Self::Leave(_) => "leave and rejoin",
            Self::Remove(_) => "removal and rejoin",
            Self::Transfer => "transfer of leadership",
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// A fault with its start within the round and its duration.
#[derive(Clone, Debug)]
pub(super) struct ScheduledFault {
    pub(super) fault: Fault,
    pub(super) after: Duration,
    pub(super) lasts: Duration,
}

pub(super) fn delay(rng: &mut SmallRng) -> Fault {
    Fault::Delay { scope: scope(rng), round_trip_ms: rng.random_range(ROUND_TRIP_MS) }
}

pub(super) fn loss(rng: &mut SmallRng) -> Fault {
    Fault::Loss { scope: scope(rng), percent: rng.random_range(LOSS_PERCENT) }
}

pub(super) fn slow_sync(rng: &mut SmallRng) -> Fault {
    Fault::SyncSlow { scope: scope(rng), ms: rng.random_range(SYNC_MS) }
}

fn scope(rng: &mut SmallRng) -> Scope {
    let scopes =
        [Scope::One(Target::Leader), Scope::One(Target::Follower), Scope::Followers, Scope::All, Scope::Uneven];
    *scopes.choose(rng).expect("some")
}

/// Returns every kind of short fault. The most important kinds appear several times, such as for the leader and for a
/// follower.
fn all_faults(rng: &mut SmallRng) -> Vec<Fault> {
    use Target::{Any, Follower, Leader};
    let one = |rng: &mut SmallRng| *[Leader, Any].choose(rng).expect("two");
    let mut jump = |forward: bool| {
        let seconds = rng.random_range(5..900);
        Fault::Jump { target: one(rng), seconds: if forward { seconds } else { -seconds } }
    };
    let jumps = [jump(true), jump(false)];
    let slow =
        [Leader, Follower].map(|target| Fault::SyncSlow { scope: Scope::One(target), ms: rng.random_range(SYNC_MS) });
    let fixed = [
        Fault::Kill(Leader),
        Fault::Kill(Leader),
        Fault::Kill(Follower),
        Fault::KillAll,
        Fault::PowerFailure(Leader),
        Fault::PowerFailure(Follower),
        Fault::PowerFailureOfAll,
        Fault::Pause(Leader),
        Fault::Pause(Any),
        Fault::LeaderInMinority,
        Fault::LeaderInMinority,
        Fault::LeaderInMajority,
        Fault::Ring,
        Fault::Deaf(Leader),
        Fault::Mute(Leader),
        Fault::FullDisk(Leader),
        Fault::FullDisk(Follower),
        Fault::SyncFails(one(rng)),
        Fault::Restart(Leader),
        Fault::Restart(Follower),
        Fault::Leave(one(rng)),
        Fault::Remove(one(rng)),
        Fault::Transfer,
        Fault::Transfer,
        Fault::Graph,
        Fault::Reset(Follower),
        delay(rng),
        loss(rng),
    ];
    fixed.into_iter().chain(jumps).chain(slow).collect()
}

/// Shuffles all faults into rounds.
pub(super) fn rounds(rng: &mut SmallRng) -> Vec<Vec<ScheduledFault>> {
    let mut faults = all_faults(rng);
    faults.shuffle(rng);
    let mut rounds = Vec::new();
    while !faults.is_empty() {
        let count = [1, 2, 2, 3].choose(rng).copied().unwrap_or(1).min(faults.len());
        let strike = |fault| ScheduledFault {
            fault,
            after: Duration::from_millis(rng.random_range(0..700)),
            lasts: Duration::from_millis(rng.random_range(200..2_200)),
        };
        rounds.push(faults.split_off(faults.len() - count).into_iter().map(strike).collect());
    }
    rounds
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn a_seed_determines_the_order_of_all_faults() {
        let told = |seed| format!("{:?}", rounds(&mut SmallRng::seed_from_u64(seed)));
        assert_eq!(told(1), told(1));
        assert_ne!(told(1), told(2));
        for name in [
            "KillAll",
            "PowerFailure",
            "Ring",
            "Deaf",
            "Mute",
            "Jump",
            "FullDisk",
            "SyncFails",
            "SyncSlow",
            "Leave",
            "Remove",
        ] {
            assert!(told(3).contains(name), "{name}");
        }
    }
}
