//! The event stream over HTTP: snapshot, live events, resume, reset.

use std::io::Write;
use std::net::TcpStream;

use agent_swim::codec::{Alive, State};
use agent_swim::member::to_meta;
use agent_swim::stream::push_pull;

use crate::support::{Agent, Stream, eventually, scratch, simulate};

fn is_end(event: &str, _: &serde_json::Value) -> bool {
    event == "snapshot-end"
}

#[test]
fn stream_starts_with_a_complete_snapshot() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let (answer, mut stream) = Stream::open(&agent.http(), "/v1/agent/events", None).expect("a stream");
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("content-type"), Some("text/event-stream"));
    let snapshot = stream.until(is_end);
    let has = |kind: &str, typ: &str| snapshot.iter().any(|(_, event, data)| event == kind && data["Type"] == typ);
    for (kind, typ) in [("agent", "running"), ("member", "present"), ("raft", "state"), ("election", "past")] {
        assert!(has(kind, typ), "no {kind} {typ} in {snapshot:#?}");
    }
    assert!(snapshot.iter().all(|(id, event, data)| event == "snapshot-end" || *id == data["ID"]), "{snapshot:#?}");
}

#[test]
fn snapshot_has_all_members_of_a_large_pool_that_arrived_at_once() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-data-dir", &dir.path().join("data").to_string_lossy()]);
    let names: Vec<String> = (0..10_000).map(|n| format!("n{n}")).collect();
    let meta = to_meta(&[("role", "node"), ("dc", "dc1")].map(|(key, value)| (key.into(), value.into())).into());
    let address = format!("{}:9", agent.address).parse().expect("an address");
    let alive = Alive { incarnation: 1, node: "", address, meta: &meta, versions: [1, 5, 2, 2, 5, 4] };
    let state = push_pull(false, names.iter().map(|node| (Alive { node, ..alive }, State::Alive)), &[]);
    let mut peer = TcpStream::connect((agent.address.as_str(), 8301)).expect("the gossip port");
    peer.write_all(&state).expect("the agent reads");
    let members = || {
        let (_, mut stream) = Stream::open(&agent.http(), "/v1/agent/events?kind=member", None).expect("a stream");
        stream.until(is_end).iter().filter(|(_, event, _)| event == "member").count()
    };
    eventually("all members are in the snapshot", members, |count| *count == names.len() + 1);
}

#[test]
fn stream_resumes_after_a_disconnect_and_resets_after_a_restart() {
    simulate!();
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    let (_, mut stream) = Stream::open(&agent.http(), "/v1/agent/events?kind=replication", None).expect("a stream");
    let last = stream.until(is_end).pop().expect("a frame").0;
    drop(stream);
    agent.put("/v1/kv/a", "1");
    let (_, mut again) =
        Stream::open(&agent.http(), "/v1/agent/events?kind=replication", Some(&last)).expect("a stream");
    let (id, event, data) = again.next().expect("an event");
    assert_eq!((event.as_str(), &data["Type"]), ("replication", &"progress".into()), "{id}");
    drop(again);
    agent.stop(rustix::process::Signal::KILL);
    agent.restart();
    let (_, mut other) = Stream::open(&agent.http(), "/v1/agent/events", Some(&id)).expect("a stream");
    let frames = other.until(is_end);
    assert_eq!(frames[0].1, "reset", "{frames:#?}");
}

#[test]
fn last_event_of_an_agent_is_stopping() {
    simulate!();
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    let (_, mut stream) = Stream::open(&agent.http(), "/v1/agent/events?kind=agent", None).expect("a stream");
    stream.until(is_end);
    agent.signal(rustix::process::Signal::TERM);
    let (_, _, data) = stream.next().expect("an event");
    assert_eq!((&data["Type"], &data["Leaving"]), (&"stopping".into(), &false.into()));
    assert!(stream.next().is_none());
    assert_eq!(agent.ended().code, Some(1));
}

#[test]
fn log_lines_are_streamed_on_request() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let (_, mut stream) = Stream::open(&agent.http(), "/v1/agent/events?kind=log", None).expect("a stream");
    stream.until(is_end);
    agent.put(&format!("/v1/agent/join/{}", agent.address), "");
    let seen = stream.until(|_, data| data["Message"].as_str().is_some_and(|m| m.starts_with("(LAN) joined")));
    assert!(seen.iter().all(|(_, event, _)| event == "log"));
}

#[test]
fn past_returns_the_last_events_and_ends() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let (_, mut stream) = Stream::open(&agent.http(), "/v1/agent/events?kind=user", None).expect("a stream");
    for name in ["first", "second", "third"] {
        agent.put(&format!("/v1/event/fire/{name}"), "");
        stream.until(|_, data| data["Name"] == name);
    }
    let body = agent.get("/v1/agent/events?kind=user&past=2").body;
    let positions = ["\"first\"", "\"second\"", "\"third\"", "snapshot-end"].map(|text| body.find(text));
    assert!(matches!(positions, [None, Some(second), Some(third), None] if second < third), "{body}");
}

#[test]
fn unknown_kind_is_rejected_with_the_list_of_kinds() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let answer = agent.get("/v1/agent/events?kind=rift");
    assert_eq!(answer.status, 400);
    assert!(answer.body.contains("use member, raft, election"), "{answer:?}");
}
