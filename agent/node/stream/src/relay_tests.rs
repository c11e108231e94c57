//! Relay between two buses without a network.

use std::collections::BTreeMap;

use shared_events::{Body, ElectionEvent, ElectionRecord, ElectionResult, RaftEvent, RaftState, Role};
use shared_time::WallTime;

use super::*;

fn record(term: u64) -> ElectionRecord {
    ElectionRecord {
        term,
        at: WallTime::from_micros(1),
        candidate: "a".to_owned(),
        cause: "test".to_owned(),
        votes: BTreeMap::new(),
        tally: 2,
        need: 2,
        result: ElectionResult::Won,
        leaderless_ms: None,
        no_writes_ms: None,
    }
}

fn publish(bus: &Bus, term: u64) {
    bus.publish(WallTime::from_micros(1), Body::Election(ElectionEvent::Ended(record(term))));
}

async fn ask(bus: &Bus, since: &Option<String>, own_only: bool) -> Bytes {
    let request = EventsRequest { since: since.clone(), own_only, replication: false, tokens: Vec::new() };
    answer(bus, request, |_| true).await.expect("an answer")
}

fn relay(bus: &Bus, tasks: &Tasks) -> Relay {
    let (_, members) = watch::channel(Arc::default());
    Relay {
        bus: bus.clone(),
        pool: Pool::new(None, tasks),
        members,
        datacenter: "dc1".to_owned(),
        node_name: "b".to_owned(),
        server: true,
        tokens: watch::channel(VecDeque::new()).1,
    }
}

/// Term and origin of each election in the snapshot.
fn terms(bus: &Bus, own_only: bool) -> Vec<(u64, String)> {
    let filter = Filter { kinds: BTreeSet::from(RELAYED_KINDS), level: Level::Info, node: None, own_only };
    let frames = bus.subscribe(filter, None).expect("opens").frames.concat();
    let mut parser = Parser::new(FRAME_BYTES_MAX);
    let mut items = Vec::new();
    parser.feed(&frames, &mut items);
    let event = |item: sse::Item| match item {
        sse::Item::Frame(frame) => serde_json::from_str::<Event>(&frame.data).ok(),
        _ => None,
    };
    let term = |event: Event| match event.body {
        Body::Election(ElectionEvent::Past(record)) => Some((record.term, event.origin.node)),
        _ => None,
    };
    items.into_iter().filter_map(event).filter_map(term).collect()
}

#[tokio::test]
async fn relayed_events_keep_their_origin_and_are_imported_once() {
    let a = Bus::new("a", "aa");
    let b = Bus::new("b", "bb");
    let tasks = Tasks::new();
    let importer = relay(&b, &tasks);
    let mut since = None;
    publish(&a, 3);
    importer.import(&ask(&a, &since, true).await, &mut since);
    publish(&a, 4);
    importer.import(&ask(&a, &since, true).await, &mut since);
    // Import everything again, as after a lost response.
    importer.import(&ask(&a, &None, true).await, &mut None);
    let origin = || "a".to_owned();
    assert_eq!(terms(&b, false), [(3, origin()), (4, origin())]);
    assert_eq!(terms(&b, true), [], "relayed events are excluded");
    assert_eq!(since.as_deref(), Some("aa-2"));
}

#[tokio::test]
async fn request_waits_for_the_next_event() {
    let a = Bus::new("a", "aa");
    publish(&a, 1);
    let since = Some("aa-1".to_owned());
    let (frames, ()) = tokio::join!(ask(&a, &since, true), async { publish(&a, 2) });
    assert!(String::from_utf8_lossy(&frames).contains("id: aa-2"), "{frames:?}");
}

#[tokio::test]
async fn snapshot_has_the_raft_state_of_each_present_server() {
    let a = Bus::new("a", "aa");
    let b = Bus::new("b", "bb");
    let tasks = Tasks::new();
    let state = RaftState {
        role: Role::Leader,
        term: 7,
        confirmed: true,
        leader_id: None,
        leader_since: None,
        last_log: 1,
        commit: 1,
        applied: 1,
        snapshot: 0,
        peers: Vec::new(),
        differences: Vec::new(),
        is_excluded: false,
        is_disk_slow: false,
        widened_timing: None,
    };
    for bus in [&a, &b] {
        bus.publish(WallTime::from_micros(1), Body::Raft(RaftEvent::State(state.clone())));
    }
    relay(&b, &tasks).import(&ask(&a, &None, true).await, &mut None);
    let count = |bus: &Bus| {
        let filter = Filter { kinds: BTreeSet::from(["raft"]), level: Level::Info, node: None, own_only: false };
        bus.subscribe(filter, None).expect("opens").frames.len() - 1
    };
    assert_eq!(count(&b), 2);
    b.retain_raft_states(|node| node == "a");
    assert_eq!(count(&b), 2);
    b.retain_raft_states(|_| false);
    assert_eq!(count(&b), 1, "the local state stays");
}

#[test]
fn request_encoding_is_stable() {
    let request =
        EventsRequest { since: Some("aa-2".to_owned()), own_only: true, replication: false, tokens: vec!["s".into()] };
    let bytes = b"\x84\xa5since\xa4aa-2\xa8own_only\xc3\xabreplication\xc2\xa6tokens\x91\xa1s";
    assert_eq!(payload::encode(&request)[..], bytes[..]);
    assert_eq!(payload::decode::<EventsRequest>(bytes).expect("decodes"), request);
}
