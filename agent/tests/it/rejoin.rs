//! Rejoining a pool from the snapshot of known members, and finding one through `retry_join`.

use std::path::Path;

use rustix::process::Signal;

use crate::support::pool::{PoolOf, SOON, seen_by};
use crate::support::{Agent, eventually, own_address, scratch, simulate, within};

fn snapshot(data: &Path) -> String {
    std::fs::read_to_string(data.join("serf/local.snapshot")).unwrap_or_default()
}

#[track_caller]
fn sees(agent: &Agent, count: usize) {
    within(
        SOON,
        "who is alive for it",
        || seen_by(agent),
        |seen| seen.values().filter(|(status, _)| *status == "alive").count() == count,
    );
}

#[test]
fn a_killed_agent_goes_back_to_its_pool_by_itself() {
    simulate!();
    let mut pool = PoolOf::joined(3, &[], &[]);
    let places: Vec<_> =
        pool.agents.iter().map(|(name, agent)| format!("alive: {name} {}:8301\n", agent.address)).collect();
    let data = pool.data(1);
    let is_whole = |text: &String| places.iter().all(|line| text.contains(line));
    eventually("the file names all", || snapshot(&data), is_whole);
    pool.at(1).stop(Signal::KILL);
    // Pause the others, because an agent that one of them reaches first makes no attempt of its own.
    let attempt = "Attempting re-join to previously known node";
    [0, 2].into_iter().for_each(|other| pool.at(other).signal(Signal::STOP));
    pool.at(1).start_again();
    eventually("its attempt", || pool.said(attempt), |count| *count > 0);
    [0, 2].into_iter().for_each(|other| pool.at(other).signal(Signal::CONT));
    pool.all_see(&[]);
    eventually("its success", || pool.said("Re-joined to previously known node"), |count| *count == 1);
    // The server rejoins too, and continues its Lamport time.
    pool.at(0).stop(Signal::KILL);
    pool.at(0).start_again();
    pool.all_see(&[]);
}

#[test]
fn one_that_left_comes_back_only_when_it_is_told_to() {
    simulate!();
    let mut pool = PoolOf::joined(2, &[], &[]);
    let data = pool.data(1);
    eventually(
        "the file names both",
        || snapshot(&data),
        |text| text.contains("alive: n1 ") && text.contains("alive: n2 "),
    );
    pool.at(1).put("/v1/agent/leave", "");
    assert_eq!(pool.at(1).ended().code, Some(0));
    assert!(snapshot(&data).contains("\nleave\n"), "{}", snapshot(&data));
    let address = own_address();
    let arguments = [String::from("-node=n2"), format!("-data-dir={}", data.display())];
    let dir = scratch();
    let faithful = Agent::launch_at(address, None, dir.path(), &[&*arguments[0], &*arguments[1], "-rejoin"]);
    sees(&faithful, 2);
    drop(faithful);

    let mut other = PoolOf::joined(2, &[], &[]);
    let data = other.data(1);
    eventually("the file names both", || snapshot(&data), |text| text.contains("alive: n1 "));
    other.at(1).put("/v1/agent/leave", "");
    other.at(1).ended();
    other.at(1).start_again();
    let since_leave = || snapshot(&data).rsplit("leave\n").next().unwrap_or_default().to_owned();
    eventually("a pool of its own", since_leave, |text| text.contains("alive: n2 ") && !text.contains("alive: n1 "));
    assert_eq!(other.said("Attempting re-join"), 0);

    // With `-rejoin` the agent still remembers the pool that it left.
    other.at(1).stop(Signal::KILL);
    let (dir, data) = (scratch(), format!("-data-dir={}", data.display()));
    let faithful = Agent::launch_at(own_address(), None, dir.path(), &["-node=n2", &data, "-rejoin"]);
    sees(&faithful, 2);
}

#[test]
fn rejoin_finds_a_pool_that_was_left_right_after_the_join() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let address = own_address();
    let server = Agent::server(other.path());
    for joins in [true, false] {
        let mut client = client_at(address.clone(), dir.path(), &["-node=n2"]);
        client.wait_for_http();
        if joins {
            assert_eq!(client.put(&format!("/v1/agent/join/{}", server.address), "").status, 200);
        }
        client.stop(Signal::INT);
    }
    sees(&client_at(address, dir.path(), &["-node=n2", "-rejoin"]), 2);
}

#[test]
fn a_file_that_cannot_be_written_is_told_and_the_agent_goes_on() {
    simulate!();
    let dir = scratch();
    let data = dir.path().join("data");
    std::fs::create_dir_all(data.join("serf/local.snapshot")).expect("a directory in the file's place");
    let agent = Agent::start(dir.path(), &["-node=n1", &format!("-data-dir={}", data.display())]);
    eventually("the warning", || agent.log(), |log| log.contains("Failed to update snapshot"));
    assert_eq!(agent.get("/v1/agent/self").status, 200);
}

#[test]
fn members_are_found_in_a_file_that_is_written_later() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let list = dir.path().join("servers");
    let server = Agent::server(other.path());
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let retry = format!("-retry-join=provider=file path={}", list.display());
    let client = Agent::start(dir.path(), &["-node=two", &data, &retry, "-retry-interval=200ms"]);
    eventually("the failure is told", || client.log(), |log| log.contains("Cannot discover address"));
    std::fs::write(&list, format!("# ours\n{}\n", server.address)).expect("written");
    sees(&client, 2);
    assert!(client.log().contains("Discovered servers"), "{}", client.log());
}

#[test]
fn our_own_address_counts_and_is_not_the_success_that_ends_the_search() {
    simulate!();
    let dir = scratch();
    let address = own_address();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let retry = format!("-retry-join={address}");
    let more = ["-node=n1", &data, &retry, "-retry-interval=100ms", "-retry-max=2"];
    let mut alone = Agent::launch_at(address, None, dir.path(), &more);
    let ended = alone.ended();
    assert_eq!(ended.code, Some(1), "{}", ended.output);
    for words in ["num_agents=1", "Retry join failed: error=\"agent: max join LAN retry exhausted, exiting\""] {
        assert!(ended.output.contains(words), "{words}: {}", ended.output);
    }
}

#[test]
fn an_agent_at_the_former_address_of_another_does_not_rejoin_itself() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let own = own_address();
    let late = own_address();
    std::fs::create_dir(dir.path().join("serf")).expect("a directory");
    let known = format!("alive: n2 {own}:8301\nalive: n3 {late}:8301\n");
    std::fs::write(dir.path().join("serf/local.snapshot"), known).expect("written");
    let moved = client_at(own, dir.path(), &["-node=n1"]);
    eventually("the first attempt", || moved.log(), |log| log.contains("Failed to re-join any"));
    sees(&client_at(late, other.path(), &["-node=n3"]), 2);
}

#[test]
fn retry_join_goes_on_when_another_agent_has_joined_this_one() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch()];
    let late = own_address();
    let middle = client_at(own_address(), dirs[0].path(), &["-node=n1", "-retry-join", &late, "-retry-interval=100ms"]);
    let _last = client_at(own_address(), dirs[1].path(), &["-node=n2", "-retry-join", &middle.address]);
    sees(&middle, 2);
    sees(&client_at(late, dirs[2].path(), &["-node=n3"]), 3);
}

fn client_at(address: String, dir: &Path, more: &[&str]) -> Agent {
    Agent::launch_at(address, None, dir, &[&["-data-dir", &*dir.to_string_lossy()], more].concat())
}

#[test]
fn a_client_gets_its_only_server_back_after_that_has_left() {
    simulate!();
    // After its restart, a server with a data directory rejoins the members that it remembers. A `-dev` server
    // remembers none, so the client must find it by `retry_join`.
    for (flags, has_retry_join) in [(&["-server", "-bootstrap"][..], false), (&["-dev"], true)] {
        let dirs = [scratch(), scratch()];
        let [server_data, client_data] = dirs.each_ref().map(|it| format!("-data-dir={}/data", it.path().display()));
        let mut server = Agent::start(dirs[0].path(), &[flags, &["-node=one", &server_data]].concat());
        let retry_join = format!("-retry-join={}", server.address);
        let mut flags = vec!["-node=two", &client_data];
        flags.extend(has_retry_join.then_some(retry_join.as_str()));
        let client = Agent::start(dirs[1].path(), &flags);
        assert_eq!(client.put(&format!("/v1/agent/join/{}", server.address), "").status, 200);
        let writes = || eventually("a write", || client.put("/v1/kv/a", ""), |answer| answer.status == 200);
        writes();
        for _ in 0..2 {
            server.stop(Signal::INT);
            sees(&client, 1);
            server.start_again();
            writes();
        }
    }
}

#[test]
fn servers_that_all_left_on_ctrl_c_rejoin_each_other_and_the_other_datacenter() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch()];
    let start = |at: usize, flags: &[&str]| {
        let data = format!("-data-dir={}/data", dirs[at].path().display());
        let node = format!("-node=n{at}");
        let arguments = [&["-server", &node, &data], flags].concat();
        let terminal = vec![("TERM", "dumb".to_owned())];
        let server = Agent::launch_in(terminal, own_address(), None, dirs[at].path(), &arguments);
        server.wait_for_http();
        server
    };
    let mut servers = [start(0, &["-datacenter=fra", "-bootstrap"]), start(1, &["-datacenter=fra"])];
    let remote = start(2, &["-datacenter=sin", "-bootstrap"]);
    assert_eq!(servers[1].put(&format!("/v1/agent/join/{}", servers[0].address), "").status, 200);
    assert_eq!(servers[0].put(&format!("/v1/agent/join/{}?wan=1", remote.address), "").status, 200);
    for dir in &dirs[..2] {
        let file = || std::fs::read_to_string(dir.path().join("data/serf/remote.snapshot")).unwrap_or_default();
        eventually("the file names all", file, |text| {
            ["n0.fra", "n1.fra", "n2.sin"].iter().all(|it| text.contains(it))
        });
    }
    for server in servers.iter_mut().rev() {
        assert_eq!(server.stop(Signal::INT).code, Some(0));
    }
    servers.iter_mut().for_each(Agent::start_again);
    for server in &servers {
        sees(server, 2);
        eventually("a write in sin", || server.put("/v1/kv/a?dc=sin", ""), |answer| answer.status == 200);
    }
}
