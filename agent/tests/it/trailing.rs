//! A follower that trails hands its blocking queries to the leader.

use std::thread::{scope, sleep};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::streaming::{gauge, index, is_streamed};
use crate::support::{Agent, Cluster, Lan, eventually, scratch, simulate};

const CLIENT: usize = 3;
const KEY: &str = "/v1/kv/lock?raw";
const HEALTH: &str = "/v1/health/service/web?passing";
/// Five heartbeats, in simulated time.
const DELAY_MAX: Duration = Duration::from_millis(500);
/// The time in which requests reach the server that holds them.
const SETTLING: Duration = Duration::from_secs(2);

/// Three servers, and a client whose server is `follower`.
struct Site {
    lan: Lan,
    cluster: Cluster,
    leader: usize,
    follower: usize,
    client: Agent,
    _dir: tempfile::TempDir,
}

impl Site {
    fn form() -> Self {
        let lan = Lan::new(4);
        let cluster = Cluster::launch_on(&Lan { hosts: lan.hosts[..CLIENT].to_vec() });
        let leader = cluster.leader(None);
        cluster.wait_for_voters(leader, 3);
        let follower = (leader + 1) % 3;
        for other in [leader, (leader + 2) % 3] {
            lan.change_link(CLIENT, other, |link| link.resets = true);
        }
        let dir = scratch();
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let join = format!("-retry-join={}", cluster.servers[follower].address);
        let host = &lan.hosts[CLIENT];
        let client = Agent::launch_at(host.address.clone(), Some(host), dir.path(), &["-node=c", &data, &join]);
        client.wait_for_http();
        let site = Self { lan, cluster, leader, follower, client, _dir: dir };
        site.write("old");
        eventually("the key", || site.client.get(KEY).body, |body| body == "old");
        eventually("a view", || site.client.get(&format!("{HEALTH}&index=1")), is_streamed);
        site.lan.heal();
        // A client that has just lost a server shortens its waits.
        sleep(Duration::from_secs(20));
        site
    }

    fn write(&self, value: &str) {
        let node = json!({"Node": {"Verb": "set", "Node": {"Node": "ext", "Address": "10.0.0.1"}}});
        let instance = json!({"ID": "web", "Service": "web", "Tags": [value]});
        let service = json!({"Service": {"Verb": "set", "Node": "ext", "Service": instance}});
        let leader = &self.cluster.servers[self.leader];
        assert_eq!(leader.put("/v1/txn", &json!([node, service]).to_string()).status, 200);
        assert_eq!(leader.put("/v1/kv/lock", value).status, 200);
    }

    fn blocking(&self, path: &str) -> String {
        format!("{path}&index={}", index(&self.cluster.servers[self.leader].get(path)))
    }

    fn held_at_leader(&self) -> f64 {
        gauge(&self.cluster.servers[self.leader], "queries_blocking")
    }
}

fn hang_disk(site: &Site) {
    site.lan.hosts[site.follower].machine().change_disk(|disk| disk.hangs = true);
    // A follower applies the entries that it has received, so it trails only once the leader waits for its answers.
    for number in 0..50 {
        assert_eq!(site.cluster.servers[site.leader].put(&format!("/v1/kv/other/{number}"), "").status, 200);
    }
}

/// Leaves the follower only the connections that it opens itself, and those of the client.
fn shut_out_leader(site: &Site) {
    site.lan.hosts[site.follower].machine().reject_tcp(8300);
    site.lan.change_link(site.leader, site.follower, |link| link.resets = true);
    sleep(Duration::from_millis(150));
    site.lan.heal();
}

/// Checks the queries that wait when the fault begins, and those that arrive in the `pause` before the change.
fn check(fault: fn(&Site), pause: Duration) {
    let site = Site::form();
    let follower = &site.cluster.servers[site.follower];
    let paths = [KEY, &format!("{KEY}&consistent"), HEALTH].map(|path| site.blocking(path));
    let leaders_own = site.held_at_leader();
    scope(|scope| {
        let mut waiting = Vec::new();
        let mut begin_queries = || {
            for agent in [follower, follower, &site.client] {
                waiting.extend(paths.iter().map(|path| (path, scope.spawn(move || agent.get(path)))));
            }
        };
        begin_queries();
        sleep(SETTLING);
        assert_eq!(site.held_at_leader(), leaders_own);
        fault(&site);
        sleep(pause / 2);
        begin_queries();
        sleep(pause / 2);
        site.write("new");
        sleep(DELAY_MAX);
        let late: Vec<_> = waiting.iter().filter(|(_, query)| !query.is_finished()).map(|(path, _)| path).collect();
        assert!(late.is_empty(), "after a pause of {pause:?}: {late:?}");
        for (path, query) in waiting {
            assert!(query.join().unwrap().body.contains("new"), "{path}");
        }
    });
}

#[test]
fn blocking_queries_wake_soon_at_a_follower_whose_disk_hangs() {
    simulate!();
    check(hang_disk, Duration::ZERO);
}

#[test]
fn blocking_queries_wake_soon_at_a_follower_that_the_leader_cannot_reach() {
    simulate!();
    check(shut_out_leader, Duration::ZERO);
}

#[test]
fn blocking_queries_wake_soon_at_a_follower_that_has_long_had_no_heartbeat() {
    simulate!();
    check(shut_out_leader, Duration::from_secs(10));
}

#[test]
fn a_follower_keeps_its_blocking_queries_while_the_leader_pauses() {
    simulate!();
    let site = Site::form();
    let path = site.blocking(KEY);
    let leaders_own = site.held_at_leader();
    scope(|scope| {
        let waiting = scope.spawn(|| site.client.get(&path));
        sleep(SETTLING);
        let leader = &site.cluster.servers[site.leader];
        leader.signal(Signal::STOP);
        sleep(DELAY_MAX);
        leader.signal(Signal::CONT);
        sleep(SETTLING);
        assert_eq!(site.held_at_leader(), leaders_own);
        site.write("new");
        assert_eq!(waiting.join().unwrap().body, "new");
    });
}
