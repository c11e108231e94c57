//! Draws random operator actions on a datacenter. After each step, all clients must use the cluster that the operator
//! intends, and at no time any other cluster.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

use super::chaos::seeds;
use super::datacenter::{CLIENTS, CONSUL, DEV, Datacenter, PROVISIONAL, Server, Stop};
use super::network::NodeId;

const RUNS: u64 = 50;
const STEPS_MAX: usize = 6;
/// The time limit for a client's move after the last old server has stopped: a probe that fails, gossip, and two
/// liveness checks.
const MOVED_WITHIN: Duration = Duration::from_secs(10);
/// The time limit for noticing a stranger. A stranger tries once a second, and a client that has just started takes its
/// time to answer.
const NOTICED_WITHIN: Duration = Duration::from_secs(4);

#[derive(Clone, Debug)]
enum Step {
    /// All servers stop, and return after this time.
    Outage(Stop, Duration),
    RestartClient(NodeId, Stop),
    /// A server of another cluster joins this client again and again.
    Stranger {
        client: NodeId,
        is_dev: bool,
    },
    /// A server is wiped, forms a cluster by itself, and is restored after this time.
    WipeServer(Duration),
    Replace(Replacement),
}

/// A restore, a migration, or a recovery on new hosts.
#[derive(Clone, Debug)]
struct Replacement {
    stop: Stop,
    /// The time between the stop of the old servers and the join.
    pause: Duration,
    /// The last old server stops after the join, and after the pause.
    is_joined_early: bool,
    keeps_names: bool,
    keeps_hosts: bool,
    is_to_consul: bool,
    is_joined_at_client: bool,
    client: NodeId,
    /// The old servers return for this time afterwards.
    comeback: Option<Duration>,
}

fn draw(rng: &mut SmallRng) -> Step {
    let stop = *[Stop::Kill, Stop::Leave, Stop::Silence, Stop::Pause].choose(rng).expect("not empty");
    let mut pause = || Duration::from_secs(*[0, 0, 1, 3, 15, 45, 200].choose(rng).expect("not empty"));
    let [first, second] = [pause(), pause()];
    let client = rng.random_range(CLIENTS);
    let has_ended = matches!(stop, Stop::Kill | Stop::Leave);
    match rng.random_range(0..10) {
        0 | 1 => Step::Outage(stop, first),
        2 => Step::RestartClient(client, if has_ended { stop } else { Stop::Kill }),
        3 | 4 => Step::Stranger { client, is_dev: rng.random() },
        5 => Step::WipeServer(first),
        _ => {
            let keeps_hosts = has_ended && rng.random();
            Step::Replace(Replacement {
                stop,
                pause: first,
                // No early join if the old servers leave in turn, since they then keep their quorum to the end.
                is_joined_early: !keeps_hosts && stop != Stop::Leave && rng.random_ratio(1, 3),
                keeps_names: keeps_hosts || rng.random(),
                keeps_hosts,
                is_to_consul: rng.random_ratio(1, 5),
                is_joined_at_client: rng.random(),
                client,
                comeback: (!keeps_hosts && rng.random()).then_some(second),
            })
        }
    }
}

struct Run {
    datacenter: Datacenter,
    servers: Vec<Server>,
    clusters: u32,
    /// All Consul servers count as one cluster, so only one set of them can be told from the others.
    has_had_consul: bool,
}

impl Run {
    fn perform(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Outage(stop, span) => {
                self.servers.iter().for_each(|server| self.datacenter.stop(server.host, *stop));
                self.datacenter.run(*span);
                self.datacenter.bring_back(&self.servers);
            }
            Step::RestartClient(client, stop) => {
                self.datacenter.stop(*client, *stop);
                self.datacenter.start_client(*client, Some(&self.servers[0].cluster), &self.servers);
            }
            Step::Stranger { client, is_dev } => {
                let cluster = self.new_cluster(if *is_dev { DEV } else { "staging" });
                let stranger = self.datacenter.new_servers(&cluster, 1);
                self.datacenter.start_servers(&stranger);
                if self.datacenter.join_by_operator(stranger[0].host, *client).is_ok() {
                    return Err("a stranger has joined a working cluster".to_owned());
                }
                self.datacenter.retry_joins.push((stranger[0].host, *client));
            }
            Step::WipeServer(_) if self.servers.len() == 1 => {}
            Step::WipeServer(span) => {
                let wiped = Server { cluster: self.new_cluster("wiped"), ..self.servers[0].clone() };
                self.datacenter.stop(wiped.host, Stop::Kill);
                self.datacenter.start_servers(std::slice::from_ref(&wiped));
                self.datacenter.run(*span);
                self.datacenter.stop(wiped.host, Stop::Kill);
                self.datacenter.bring_back(&self.servers);
            }
            Step::Replace(replacement) => self.replace(replacement)?,
        }
        self.await_clients()?;
        self.datacenter.run(NOTICED_WITHIN);
        self.await_clients()
    }

    fn new_cluster(&mut self, kind: &str) -> String {
        self.clusters += 1;
        format!("{kind}-{}", self.clusters)
    }

    fn await_clients(&mut self) -> Result<(), String> {
        let cluster = &self.servers[0].cluster;
        let has_moved = self.datacenter.run_until(MOVED_WITHIN, |it| it.all_clients_use(cluster));
        if let Some(violation) = &self.datacenter.violation {
            return Err(violation.clone());
        }
        let seen: Vec<_> = CLIENTS.map(|client| self.datacenter.clusters_seen_by(client)).collect();
        if has_moved { Ok(()) } else { Err(format!("the clients use {seen:?}, and not {cluster}")) }
    }

    fn replace(&mut self, plan: &Replacement) -> Result<(), String> {
        let is_to_consul = plan.is_to_consul && !std::mem::replace(&mut self.has_had_consul, true);
        let cluster = if is_to_consul { CONSUL.to_owned() } else { self.new_cluster("restored") };
        let mut new = self.datacenter.new_servers(&cluster, self.servers.len());
        for (new, old) in new.iter_mut().zip(&self.servers) {
            if plan.keeps_names {
                new.name.clone_from(&old.name);
            }
            if plan.keeps_hosts {
                new.host = old.host;
            }
        }
        let old = std::mem::replace(&mut self.servers, new);
        let (at, to) = match self.servers[0].host {
            server if plan.is_joined_at_client => (plan.client, server),
            server => (server, plan.client),
        };
        let is_joined_early = plan.is_joined_early && old.len() > 1;
        old[usize::from(is_joined_early)..].iter().for_each(|server| self.datacenter.stop(server.host, plan.stop));
        if is_joined_early {
            self.datacenter.start_servers(&self.servers);
            if self.datacenter.join_by_operator(at, to).is_ok() {
                return Err("a join has succeeded while an old server answers".to_owned());
            }
            self.datacenter.run(plan.pause);
            self.datacenter.permitted.insert(cluster.clone());
            self.datacenter.stop(old[0].host, plan.stop);
        } else {
            self.datacenter.run(plan.pause);
            self.datacenter.permitted.insert(cluster.clone());
            self.datacenter.start_servers(&self.servers);
            self.datacenter.join_by_operator(at, to)?;
        }
        self.await_clients()?;
        self.datacenter.permitted = [cluster].into();
        if let Some(span) = plan.comeback {
            self.datacenter.bring_back(&old);
            self.datacenter.run(span);
        }
        if !plan.keeps_hosts {
            old.iter().for_each(|server| self.datacenter.stop(server.host, Stop::Kill));
        }
        Ok(())
    }
}

/// Runs the steps. The error describes the failure, with the last events.
fn run(seed: u64, steps: &[Step]) -> Result<(), String> {
    let size = if seed.is_multiple_of(3) { 1 } else { 3 };
    let has_had_consul = seed.is_multiple_of(5);
    let (datacenter, servers) = Datacenter::with_cluster(seed, if has_had_consul { CONSUL } else { "first" }, size);
    let mut run = Run { datacenter, servers, clusters: 0, has_had_consul };
    let outcome = steps.iter().try_for_each(|step| run.perform(step));
    outcome.map_err(|failure| format!("{failure}\n{}", Vec::from_iter(run.datacenter.world.log()).join("\n")))
}

#[test]
fn clients_use_the_cluster_that_the_operator_means_and_no_other() {
    for seed in seeds(RUNS) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut steps: Vec<Step> = (0..rng.random_range(1..=STEPS_MAX)).map(|_| draw(&mut rng)).collect();
        let Err(mut failure) = run(seed, &steps) else { continue };
        for at in (0..steps.len()).rev() {
            let fewer = [&steps[..at], &steps[at + 1..]].concat();
            if let Err(remaining) = run(seed, &fewer) {
                steps = fewer;
                failure = remaining;
            }
        }
        panic!("{steps:#?}\n{failure}\nagain: SIM_SEED={seed} cargo test -p agent-swim --test sim operators");
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn a_rival_is_refused_in_an_outage_until_an_operator_joins_it_to_one_client() {
    for stop in [Stop::Kill, Stop::Leave, Stop::Silence] {
        let (mut datacenter, old) = Datacenter::with_cluster(1, "old", 1);
        let new = datacenter.new_servers("new", 1);
        datacenter.start_servers(&new);
        let refusal = datacenter.join_by_operator(new[0].host, 0).expect_err("the old server answers");
        assert!(refusal.contains("stop all servers of the old one"), "{refusal}");
        datacenter.retry_joins.extend(CLIENTS.map(|client| (new[0].host, client)));
        datacenter.run(NOTICED_WITHIN);
        datacenter.stop(old[0].host, stop);
        datacenter.run(seconds(900));
        assert_eq!(datacenter.violation, None);
        datacenter.retry_joins.clear();
        datacenter.permitted.insert("new".to_owned());
        assert_eq!(datacenter.join_by_operator(new[0].host, 0), Ok(()));
        assert!(datacenter.run_until(MOVED_WITHIN, |it| it.all_clients_use("new")), "{stop:?}");
    }
}

#[test]
fn a_dev_server_gets_a_client_in_an_outage_only_by_a_join_at_that_client() {
    let (mut datacenter, servers) = Datacenter::with_cluster(1, "old", 1);
    datacenter.stop(servers[0].host, Stop::Kill);
    datacenter.run(seconds(60));
    let laptop = datacenter.new_servers(DEV, 1);
    datacenter.start_servers(&laptop);
    let refusal = datacenter.join_by_operator(laptop[0].host, 0).expect_err("a laptop");
    assert!(refusal.contains("run the command join on this client"), "{refusal}");
    datacenter.permitted.insert(DEV.to_owned());
    assert_eq!(datacenter.join_by_operator(0, laptop[0].host), Ok(()));
}

#[test]
fn a_restarted_client_prefers_its_own_cluster_and_takes_another_that_is_named_alone() {
    let (mut datacenter, own) = Datacenter::with_cluster(1, "own", 3);
    let other = datacenter.new_servers("other", 3);
    datacenter.start_servers(&other);
    datacenter.stop(0, Stop::Leave);
    datacenter.start_client(0, Some("own"), &[&other[..], &own[..1]].concat());
    datacenter.run(seconds(10));
    assert!(datacenter.all_clients_use("own"), "{:?}", datacenter.violation);
    datacenter.stop(0, Stop::Leave);
    datacenter.run(seconds(60));
    datacenter.permitted.insert("other".to_owned());
    datacenter.start_client(0, Some("own"), &other);
    assert!(datacenter.run_until(MOVED_WITHIN, |it| it.clusters_seen_by(0).contains("other")));
}

#[test]
fn a_firewall_that_rejects_tcp_does_not_make_a_server_gone() {
    let (mut datacenter, own) = Datacenter::with_cluster(1, "own", 1);
    datacenter.world.network.firewalled.insert(own[0].host);
    let other = datacenter.new_servers("other", 1);
    datacenter.start_servers(&other);
    assert!(datacenter.join_by_operator(other[0].host, 0).is_err());
    datacenter.run(seconds(10));
    assert!(datacenter.all_clients_use("own"), "{:?}", datacenter.violation);
}

#[test]
fn the_copy_of_an_only_server_joins_once_the_original_has_stopped() {
    let (mut datacenter, own) = Datacenter::with_cluster(1, "own", 1);
    let copy = [Server { node_id: own[0].node_id.clone(), ..datacenter.new_servers("own", 1).remove(0) }];
    let lists_copy = |it: &Datacenter| it.world.swim(0).is_some_and(|swim| swim.member(&copy[0].name).is_some());
    datacenter.start_servers(&copy);
    let refusal = datacenter.join_by_operator(copy[0].host, 0).expect_err("the original runs");
    assert!(refusal.contains("is a copy") && !datacenter.run_until(seconds(10), lists_copy), "{refusal}");
    datacenter.stop(own[0].host, Stop::Kill);
    // The result is ignored: the join itself may still fail, because the original server is still listed.
    let _ = datacenter.join_by_operator(copy[0].host, 0);
    assert!(datacenter.run_until(seconds(1), lists_copy));
}

#[test]
fn servers_that_have_left_in_turn_are_all_alive_after_their_start_in_any_order() {
    for seed in seeds(20) {
        let (mut datacenter, mut servers) = Datacenter::with_cluster(seed, "own", 3);
        servers.iter().for_each(|server| datacenter.stop(server.host, Stop::Leave));
        servers.shuffle(datacenter.world.rng());
        // Only the server that starts last joins the others. It first joins a client, which still lists the other
        // servers as left.
        servers.chunks(1).for_each(|server| datacenter.start_servers(server));
        for to in [CLIENTS.start, servers[0].host, servers[1].host] {
            datacenter.join_by_operator(servers[2].host, to).expect("one cluster");
        }
        assert!(datacenter.run_until(seconds(3), |it| it.world.has_converged()), "seed {seed}");
    }
}

#[test]
fn a_client_that_restarts_in_an_outage_refuses_a_dev_server() {
    let (mut datacenter, own) = Datacenter::with_cluster(1, "own", 1);
    let laptop = datacenter.new_servers(DEV, 1);
    datacenter.start_servers(&laptop);
    datacenter.retry_joins.push((laptop[0].host, 0));
    datacenter.stop(own[0].host, Stop::Kill);
    datacenter.stop(0, Stop::Kill);
    datacenter.start_client(0, Some("own"), &own);
    datacenter.run(seconds(60));
    datacenter.bring_back(&own);
    assert!(datacenter.run_until(MOVED_WITHIN, |it| it.all_clients_use("own")), "{:?}", datacenter.violation);
}

#[test]
fn a_server_refuses_a_pool_whose_servers_are_only_out_of_its_reach() {
    let (mut datacenter, theirs) = Datacenter::with_cluster(1, CONSUL, 2);
    let ours = datacenter.new_servers("ours", 1);
    datacenter.start_servers(&ours);
    datacenter.world.network.cut(&[ours[0].host], &[theirs[0].host, theirs[1].host], true);
    let consul_client = datacenter.start_consul_client(&theirs[0]);
    for (at, to) in [(ours[0].host, consul_client), (consul_client, ours[0].host)] {
        let refusal = datacenter.join_by_operator(at, to).expect_err("the Consul servers run");
        assert!(refusal.contains("does not suspect it"), "{refusal}");
    }
    theirs.iter().for_each(|server| datacenter.stop(server.host, Stop::Silence));
    datacenter.permitted.insert("ours".to_owned());
    datacenter.run(MOVED_WITHIN);
    assert_eq!(datacenter.join_by_operator(ours[0].host, consul_client), Ok(()));
}

#[test]
fn a_renamed_server_counts_once_for_the_majority() {
    let (mut datacenter, old) = Datacenter::with_cluster(1, "own", 1);
    datacenter.stop(old[0].host, Stop::Kill);
    datacenter.run(seconds(30));
    let renamed = [Server { name: "renamed".to_owned(), ..old[0].clone() }];
    datacenter.bring_back(&renamed);
    datacenter.run(NOTICED_WITHIN);
    let staging = datacenter.new_servers("staging", 1);
    datacenter.start_servers(&staging);
    assert!(datacenter.join_by_operator(staging[0].host, 0).is_err());
    datacenter.stop(renamed[0].host, Stop::Kill);
    datacenter.run(seconds(30));
    assert_eq!(datacenter.violation, None);
}

#[test]
fn clients_wait_beside_a_provisional_cluster_unless_it_replaces_their_only_server() {
    for count in [1, 3] {
        let (mut datacenter, old) = Datacenter::with_cluster(1, "own", count);
        old.iter().for_each(|server| datacenter.stop(server.host, Stop::Kill));
        datacenter.run(seconds(30));
        let wiped = [Server { cluster: PROVISIONAL.to_owned(), ..old[0].clone() }];
        datacenter.permitted.insert(PROVISIONAL.to_owned());
        datacenter.start_servers(&wiped);
        datacenter.retry_joins.extend(CLIENTS.map(|client| (client, wiped[0].host)));
        let has_moved = datacenter.run_until(seconds(90), |it| it.all_clients_use(PROVISIONAL));
        assert_eq!(has_moved, count == 1, "{count} servers");
    }
}
