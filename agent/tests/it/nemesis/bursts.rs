//! Short runs that check only that the keys are linearizable, under bursts of requests at a follower. The one on real
//! processes also kills and pauses servers, and transfers the leadership.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use agent_simulator::{enable_chaos, seeds};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use super::client::{CLIENTS, Client, Reads, Workload, merged};
use super::faults::Fault;
use super::faults::Target::{Follower, Leader};
use super::supervision::alarm;
use super::{checker, now};
use crate::support::{Cluster, Host, Lan, eventually, reserve_core, simulate};

const FAULTS: [Fault; 5] =
    [Fault::Kill(Leader), Fault::Kill(Follower), Fault::Pause(Leader), Fault::Pause(Follower), Fault::Transfer];
/// An election within the time of a request. Further elections on a busy machine break no guarantee.
const SETTINGS: &str = "-hcl=performance { raft_multiplier = 1 } autopilot { cleanup_dead_servers = false }";
/// A fault begins this long after its burst at most, so that it hits requests in flight.
const FAULT_DELAY_MAX: Duration = Duration::from_millis(20);

#[test]
fn bursts_at_a_follower_are_linearizable_in_a_simulation() {
    simulate!();
    enable_chaos();
    let lan = Lan::new(3);
    let cluster = Cluster::launch_on_with(&lan, &[SETTINGS]);
    let outside = Host::simulated("172.20.20.99".to_owned());
    outside.machine().make_observer();
    // The other simulated runs have the faults, and few bursts that meet a healthy cluster.
    outside.within(|| run(cluster, 30, Vec::new(), rand::make_rng::<SmallRng>()));
}

#[test]
fn bursts_at_a_follower_are_linearizable_on_real_processes() {
    reserve_core();
    for seed in seeds(1) {
        println!("seed {seed} (SIM_SEED repeats its faults, but not their timing)");
        run(Cluster::launch_with(&[3, 3, 3], &[SETTINGS]), 12, FAULTS.to_vec(), SmallRng::seed_from_u64(seed));
    }
}

/// Sends `bursts` bursts before the faults. They are counted, so that a busy machine checks as much as an idle one.
fn run(mut cluster: Cluster, bursts: usize, mut faults: Vec<Fault>, mut rng: SmallRng) {
    (0..3).for_each(|at| cluster.wait_for_voters(at, 3));
    let addresses = cluster.servers.iter().map(|server| server.http().parse().expect("an address")).collect();
    let workload = Workload::new(addresses, Reads::Consistent, now());
    let client = |number| Client::new(number, &workload, SmallRng::from_rng(&mut rng));
    let mut clients: Vec<_> = (0..CLIENTS).map(client).collect();
    (0..bursts).for_each(|_| burst_at_a_follower(&cluster, &mut clients, &mut rng));
    faults.shuffle(&mut rng);
    for fault in &faults {
        survive(*fault, &mut cluster, &mut clients, &mut rng);
        burst_at_a_follower(&cluster, &mut clients, &mut rng);
    }
    let keys: BTreeSet<String> = clients.iter().flat_map(Client::keys).collect();
    for key in keys {
        eventually("the last read", || clients[0].read(&key, 0), |has_succeeded| *has_succeeded);
    }
    let history = merged(&mut Vec::from_iter(clients.into_iter().map(Client::finish)));
    let findings: Vec<String> = checker::findings(&history).iter().map(ToString::to_string).collect();
    assert!(findings.is_empty(), "{faults:?}\n{}", findings.join("\n"));
    cluster.servers.iter().for_each(|server| assert_eq!(alarm(&server.log()), None));
}

/// Begins the fault within a burst, and ends it within another one, after the other servers have agreed on a leader.
fn survive(fault: Fault, cluster: &mut Cluster, clients: &mut [Client<'_>], rng: &mut SmallRng) {
    let leader = cluster.leader(None);
    let follower = (leader + 1) % 3;
    let target =
        if matches!(fault, Fault::Kill(Follower) | Fault::Pause(Follower)) { (leader + 2) % 3 } else { leader };
    let server = &cluster.servers[target];
    burst(clients, follower, || {
        thread::sleep(FAULT_DELAY_MAX.mul_f64(rng.random()));
        match fault {
            Fault::Kill(_) => server.signal(Signal::KILL),
            Fault::Pause(_) => server.signal(Signal::STOP),
            _ => {
                let transfer = || server.post("/v1/operator/raft/transfer-leader");
                eventually("a transfer", transfer, |answer| answer.status == 200);
            }
        }
    });
    if fault == Fault::Transfer {
        return;
    }
    cluster.leader(Some(target));
    // The target is behind when it returns, and a paused leader still takes itself for the leader.
    burst(clients, follower, || ());
    let server = &mut cluster.servers[target];
    if matches!(fault, Fault::Kill(_)) {
        server.start_again();
    }
    burst(clients, target, || server.signal(Signal::CONT));
}

/// Repeats a burst until all its requests succeed.
fn burst_at_a_follower(cluster: &Cluster, clients: &mut [Client<'_>], rng: &mut SmallRng) {
    let attempt = || burst(clients, (cluster.leader(None) + rng.random_range(1..3)) % 3, || ());
    eventually("a burst without a failure", attempt, |has_succeeded| *has_succeeded);
}

/// Has all clients send a burst to this agent. Returns whether all their requests have succeeded.
fn burst(clients: &mut [Client<'_>], agent: usize, meanwhile: impl FnOnce()) -> bool {
    thread::scope(|scope| {
        let threads: Vec<_> = clients.iter_mut().map(|client| scope.spawn(move || client.burst(agent))).collect();
        meanwhile();
        threads.into_iter().all(|thread| thread.join().expect("no client panics"))
    })
}
