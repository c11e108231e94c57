//! Clusters of servers: elections after failures, without loss of acknowledged writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{Agent, Cluster, Stream, eventually, own_address, scratch, simulate, within};

/// Acknowledged values by key.
type Acknowledged = Mutex<BTreeMap<String, String>>;

/// Writes keys to any server that accepts them until `stop`. Only the response `true` counts as acknowledged.
fn write(servers: &[Agent], writer: usize, stop: &AtomicBool, acknowledged: &Acknowledged) {
    for n in 0..u64::MAX {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let key = format!("{writer}/{n}");
        let value = format!("{writer}-{n}");
        // A killed server does not answer: the next key goes to another one.
        let server = &servers[usize::try_from(n).expect("small") % servers.len()];
        if server.try_put(&format!("/v1/kv/{key}"), &value).is_ok_and(|a| a.status == 200 && a.body.trim() == "true") {
            acknowledged.lock().expect("whole").insert(key, value);
        }
    }
}

#[test]
fn three_servers_lose_their_leaders_and_nothing_that_was_acknowledged() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    cluster.leader(None);
    cluster.wait_for_voters(0, 3);
    let acknowledged = Acknowledged::default();
    for round in 0..3 {
        let leader = cluster.leader(None);
        let stop = AtomicBool::new(false);
        let count = || acknowledged.lock().expect("whole").len();
        std::thread::scope(|scope| {
            for writer in 0..2 {
                let servers = &cluster.servers;
                let acknowledged = &acknowledged;
                let stop = &stop;
                scope.spawn(move || write(servers, round * 2 + writer, stop, acknowledged));
            }
            let before = count();
            eventually("a write", count, |count| *count > before);
            cluster.servers[leader].signal(Signal::KILL);
            cluster.leader(Some(leader));
            let before = count();
            eventually("a write without the old leader", count, |count| *count > before);
            stop.store(true, Ordering::Relaxed);
        });
        cluster.servers[leader].ended();
        cluster.servers[leader].start_again();
        let next = cluster.leader(None);
        assert_ne!(next, leader, "one that was just started does not depose a healthy leader");
    }
    cluster.leader(None);
    let acknowledged = acknowledged.into_inner().expect("whole");
    let (last, value) = acknowledged.last_key_value().expect("writes");
    for server in &cluster.servers {
        let read = |key: &str| server.get(&format!("/v1/kv/{key}?raw&stale")).body;
        for (key, value) in &acknowledged {
            eventually(key, || read(key), |seen| seen == value);
        }
        assert_eq!(read(last), *value);
    }
}

#[test]
fn a_leader_that_stops_hands_over_and_comes_back_as_a_follower() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    let ended = cluster.servers[leader].stop(Signal::TERM);
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    assert!(ended.output.contains("transferred the leadership"), "{}", ended.output);
    let next = cluster.leader(Some(leader));
    let log = cluster.servers[next].log();
    assert!(log.contains("handed its leadership over") && log.contains("election won: tally=2"), "{log}");
    cluster.servers[leader].start_again();
    assert_eq!(cluster.leader(None), next);
}

#[test]
fn servers_that_are_terminated_end_without_a_wait_for_their_peers() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    // The first follower leaves while the others are up; the leader and the other follower then leave at the same time.
    cluster.servers[followers[0]].signal(Signal::TERM);
    let first = cluster.servers[followers[0]].ended();
    cluster.servers[leader].signal(Signal::TERM);
    cluster.servers[followers[1]].signal(Signal::TERM);
    for ended in [first, cluster.servers[leader].ended(), cluster.servers[followers[1]].ended()] {
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(!ended.output.contains("did not end in time"), "{}", ended.output);
        assert!(ended.output.contains("shutdown complete"), "{}", ended.output);
    }
}

#[test]
fn a_server_leaves_where_that_is_safe_and_is_refused_with_the_arithmetic_where_not() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    let answer = cluster.servers[leader].put("/v1/agent/leave", "");
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(cluster.servers[leader].ended().code, Some(0));
    let stays = cluster.leader(Some(leader));
    cluster.wait_for_voters(stays, 2);
    let other = (0..3).find(|at| *at != leader && *at != stays).expect("three");
    cluster.servers[other].signal(Signal::KILL);
    cluster.servers[other].ended();
    let refused = || {
        let answer = cluster.servers[stays].put("/v1/agent/leave", "");
        (answer.status, answer.body)
    };
    // Wait until gossip has detected the server's death.
    let gone = || cluster.servers[stays].get("/v1/agent/members").json().to_string();
    eventually("the death", gone, |members| members.contains(r#""Status":4"#));
    let (status, body) = refused();
    assert!(status == 500 && body.contains("0 of them up, 1 needed"), "{status} {body}");
}

#[test]
fn a_leave_with_one_of_three_down_is_refused_unless_the_quorum_may_be_lost() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let down = (leader + 1) % 3;
    let stays = (leader + 2) % 3;
    cluster.servers[down].signal(Signal::KILL);
    cluster.servers[down].ended();
    let refused = "leave refused: 2 voters would remain, 1 of them up, 2 needed: no quorum; ?lose-quorum=yes insists";
    for at in [leader, stays] {
        let members = || cluster.servers[at].get("/v1/agent/members").json().to_string();
        eventually("the death", members, |members| members.contains(r#""Status":4"#));
        let answer = cluster.servers[at].put("/v1/agent/leave", "");
        assert_eq!((answer.status, answer.body.trim()), (500, refused));
    }
    let health = || {
        let answer = cluster.servers[stays].get("/v1/operator/autopilot/health");
        (answer.status, answer.json()["FailureTolerance"].as_u64())
    };
    eventually("the health of two of three", health, |seen| *seen == (429, Some(0)));
    let answer = cluster.servers[stays].put("/v1/agent/leave?lose-quorum=yes", "");
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert_eq!(cluster.servers[stays].ended().code, Some(0));
}

#[test]
fn autopilots_rules_are_those_of_the_first_leader_and_then_of_whoever_sets_them() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    let path = "/v1/operator/autopilot/configuration";
    let follower = (leader + 1) % 3;
    // The configuration exists only after the first leader has written it; until then the body is no JSON.
    let rules = |at: usize| cluster.servers[at].get(path).body;
    let ours = r#"{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"#;
    eventually("the first leader's rules", || rules(follower), |rules| rules.starts_with(ours));
    let set = cluster.servers[follower].put(path, r#"{"MinQuorum": 3, "ServerStabilizationTime": "1m10.5s"}"#);
    assert_eq!((set.status, set.body.trim()), (200, "true"));
    let told = || cluster.servers[leader].log();
    eventually("the leader takes them over", told, |log| log.contains("the autopilot configuration has changed"));
    cluster.servers[leader].signal(Signal::KILL);
    cluster.servers[leader].ended();
    let next = cluster.leader(Some(leader));
    let kept = r#""MinQuorum":3,"ServerStabilizationTime":"1m10.5s","#;
    eventually("the next leader keeps them", || cluster.servers[next].get(path).body, |rules| rules.contains(kept));
}

#[test]
fn a_dead_server_that_autopilot_removes_has_left_both_pools() {
    simulate!();
    /// The time limit for the removal of a dead server, for which autopilot first waits half a minute.
    const REMOVAL_LIMIT: Duration = Duration::from_secs(120);
    let cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let dead = (leader + 1) % 3;
    let statuses = || {
        ["/v1/agent/members", "/v1/agent/members?wan=1"].map(|pool| {
            let members = cluster.servers[leader].get(pool).json();
            let member = members.as_array()?.iter().find(|it| it["Addr"] == cluster.servers[dead].address)?;
            member["Status"].as_u64()
        })
    };
    eventually("alive in both pools", statuses, |seen| *seen == [Some(1); 2]);
    cluster.servers[dead].signal(Signal::KILL);
    within(REMOVAL_LIMIT, "left both pools", statuses, |seen| *seen == [Some(3); 2]);
}

#[test]
fn servers_with_different_expectations_are_told_so_by_name() {
    simulate!();
    let cluster = Cluster::launch(&[3, 2]);
    for (at, words) in
        [(0, "n1 has bootstrap_expect 2, this server 3"), (1, "n0 has bootstrap_expect 3, this server 2")]
    {
        eventually(words, || cluster.servers[at].log(), |log| log.contains(words));
    }
    assert_eq!(cluster.servers[0].get("/v1/status/leader").body.trim(), "\"\"");
}

#[test]
fn a_server_that_waits_for_others_says_which_hosts_are_missing_and_why() {
    simulate!();
    let dir = scratch();
    let absent = own_address();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={absent}:8301");
    let server = Agent::start(dir.path(), &["-server", "-node=n0", "-bootstrap-expect=2", &data, &join]);
    let line = format!("bootstrap: 1 of 2 servers: n0; missing one more server; {absent} refused the connection");
    eventually("what it waits for", || server.log(), |log| log.contains(&line));
}

#[test]
fn an_election_is_heard_at_every_agent_as_each_server_saw_it() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(0, 3);
    let dir = scratch();
    let data = dir.path().join("data");
    let join = format!("-retry-join={}", cluster.servers[0].address);
    let client = Agent::start(dir.path(), &["-node=c", &join, &format!("-data-dir={}", data.display())]);
    let bystander = (0..3).find(|at| *at != leader).expect("three");
    let asked = [&client, &cluster.servers[bystander]];
    let open = |agent: &Agent| Stream::open(&agent.http(), "/v1/agent/events?kind=raft&kind=election", None);
    let mut streams: Vec<_> = asked.iter().map(|agent| open(agent).expect("a stream").1).collect();
    // Wait until each stream has reported the Raft state of every server, in its initial snapshot or later.
    for stream in &mut streams {
        let mut heard = std::collections::BTreeSet::new();
        stream.until(|_, data| {
            if data["Type"] == "state" {
                heard.insert(data["Origin"]["Node"].to_string());
            }
            heard.len() == 3
        });
    }
    cluster.servers[leader].signal(Signal::KILL);
    cluster.servers[leader].ended();
    let old = format!("n{leader}");
    let is_won = |data: &serde_json::Value| data["Result"] == "won" && data["Candidate"] != old.as_str();
    // If the killed leader was the client's server, the client reports the election as `past`, from the initial
    // snapshot of its next server's stream.
    streams[0].until(|_, data| (data["Type"] == "ended" || data["Type"] == "past") && is_won(data));
    let mut won = None;
    let mut granted = None;
    streams[1].until(|_, data| {
        let from = data["Origin"]["Node"].as_str().map(str::to_owned);
        if data["Type"] == "ended" && is_won(data) {
            won = from;
        } else if data["Type"] == "vote-granted" && data["PreVote"] == false && data["Tally"] == 0 {
            // Take the voter's own event about its vote, which is the one without a tally.
            granted = from;
        }
        won.is_some() && granted.is_some() && won != granted
    });
}

/// Returns the size of the largest snapshot, or 0.
fn newest_snapshot(data: &Path) -> u64 {
    let names = std::fs::read_dir(data.join("raft/snapshots")).into_iter().flatten().flatten();
    names.filter_map(|name| name.metadata().ok()).map(|about| about.len()).max().unwrap_or(0)
}

/// The largest value fits into a log segment, a message between servers and a snapshot record.
#[test]
fn the_longest_value_is_written_through_a_follower_and_survives_a_restart_of_all() {
    simulate!();
    const BYTES: usize = 63 << 20;
    let config = scratch();
    let file = config.path().join("config.json");
    // Raise `raft_multiplier` as compat.md advises: on a busy machine, copying such a value delays heartbeats.
    let text = format!(
        r#"{{"limits": {{"kv_max_value_size": {BYTES}}}, "performance": {{"raft_multiplier": 5}},
            "raft_snapshot_threshold": 1, "raft_snapshot_interval": "1s"}}"#
    );
    std::fs::write(&file, text).expect("a file");
    let mut cluster = Cluster::launch_with(&[3, 3, 3], &[&format!("-config-file={}", file.display())]);
    let follower = (cluster.leader(None) + 1) % 3;
    let value = "v".repeat(BYTES);
    let answer = cluster.servers[follower].put("/v1/kv/long", &value);
    assert_eq!(answer.body.trim(), "true", "{}", cluster.servers[follower].log());
    let least = || cluster.dirs.iter().map(|dir| newest_snapshot(&dir.path().join("data"))).min();
    eventually("snapshots with it", least, |least| *least > Some(BYTES as u64));
    eventually("its log line", || cluster.servers[follower].log(), |log| log.contains("snapshot complete up to"));
    for server in &mut cluster.servers {
        server.stop(Signal::KILL);
    }
    cluster.servers.iter_mut().for_each(Agent::start_again);
    cluster.leader(None);
    for server in &cluster.servers {
        assert!(server.get("/v1/kv/long?raw").body == value, "{} has another value", server.address);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the header is compared with the time that has passed")]
fn last_contact_counts_from_the_last_message_of_the_leader() {
    simulate!();
    let cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    let cut_off = &cluster.servers[(leader + 1) % 3];
    let other = &cluster.servers[(leader + 2) % 3];
    // Let some time pass without any read, so that a last contact counted from the last read would be too long.
    let idle = std::time::Duration::from_secs(4);
    std::thread::sleep(idle);
    let start = std::time::Instant::now();
    [&cluster.servers[leader], other].iter().for_each(|server| server.signal(Signal::KILL));
    eventually("no leader", || cut_off.get("/v1/status/leader").body, |body| !body.contains(":8300"));
    let answer = cut_off.get("/v1/catalog/nodes?stale");
    let millis: u128 = answer.header("x-consul-lastcontact").and_then(|text| text.parse().ok()).expect("a number");
    assert!(millis < (start.elapsed() + idle / 2).as_millis(), "{millis} ms after {:?}", start.elapsed());
}

#[test]
fn a_leader_without_a_quorum_does_not_call_itself_leader() {
    simulate!();
    let cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    let claim = || cluster.servers[leader].get("/v1/agent/self").json()["Stats"]["consul"]["leader"].clone();
    eventually("a quorum confirms it", claim, |claim| claim == "true");
    for follower in [leader + 1, leader + 2] {
        cluster.servers[follower % 3].signal(Signal::KILL);
    }
    eventually("it steps down", claim, |claim| claim == "false");
}
