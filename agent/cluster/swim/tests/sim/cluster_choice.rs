//! The rules by which clients choose between clusters, each in one scenario. `agent/testing/operations` draws sequences
//! of operators' actions on whole agents.

use std::time::Duration;

use rand::seq::SliceRandom;

use super::chaos::seeds;
use super::datacenter::{CLIENTS, CONSUL, DEV, Datacenter, EMPTY, Server, Stop};

/// The time limit for a client's move after the last old server has stopped: a probe that fails, gossip, and two
/// liveness checks.
const MOVED_WITHIN: Duration = Duration::from_secs(10);
/// The time limit for noticing a stranger. A stranger tries once a second, and a client that has just started takes its
/// time to answer.
const NOTICED_WITHIN: Duration = Duration::from_secs(4);

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn a_cluster_at_no_join_address_gets_only_the_clients_that_an_operator_joins_it_to() {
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
        datacenter.run(seconds(90));
        let uses_new = CLIENTS.map(|client| datacenter.clusters_seen_by(client).contains("new"));
        assert_eq!(Vec::from_iter(uses_new), [true, false, false], "{stop:?}");
    }
}

#[test]
fn a_dev_server_gets_a_client_in_an_outage_only_by_an_operators_join() {
    let (mut datacenter, servers) = Datacenter::with_cluster(1, "old", 1);
    datacenter.stop(servers[0].host, Stop::Kill);
    datacenter.run(seconds(60));
    let laptop = datacenter.new_servers(DEV, 1);
    datacenter.start_servers(&laptop);
    datacenter.retry_joins.extend([(laptop[0].host, 0), (0, laptop[0].host)]);
    datacenter.run(seconds(90));
    assert_eq!(datacenter.violation, None);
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
fn clients_never_follow_an_empty_cluster_with_fewer_servers_than_theirs() {
    for count in [1, 3] {
        let (mut datacenter, old) = Datacenter::with_cluster(1, "own", count);
        old.iter().for_each(|server| datacenter.stop(server.host, Stop::Kill));
        datacenter.run(seconds(30));
        let wiped = [Server { cluster: EMPTY.to_owned(), ..old[0].clone() }];
        datacenter.permitted.insert(EMPTY.to_owned());
        datacenter.start_servers(&wiped);
        datacenter.retry_joins.extend(CLIENTS.map(|client| (client, wiped[0].host)));
        let has_moved = datacenter.run_until(seconds(900), |it| it.clusters_seen_by(0).contains(EMPTY));
        assert_eq!(has_moved, count == 1, "{count} servers");
        for client in CLIENTS {
            assert_eq!(datacenter.join_by_operator(wiped[0].host, client), Ok(()));
        }
        assert!(datacenter.run_until(MOVED_WITHIN, |it| it.all_clients_use(EMPTY)), "{count} servers");
    }
}
