//! The contract of the stream: snapshot, `snapshot-end`, live events, resume, `reset`, `lagged`.

use shared_events::{ElectionEvent, ElectionRecord, ElectionResult, KINDS, RaftEvent};

use super::*;

fn bus() -> Bus {
    Bus::new("one", "b007")
}

fn all() -> Filter {
    Filter { kinds: KINDS.into_iter().collect(), level: Level::Info, node: None, own_only: false }
}

fn only(kind: &'static str) -> Filter {
    Filter { kinds: BTreeSet::from([kind]), ..all() }
}

fn confirmed(term: u64) -> Body {
    Body::Raft(RaftEvent::LeaderConfirmed { term })
}

fn line(text: &str, level: Level) -> Body {
    Body::Log(LogEvent::Line { level, logger: "agent".into(), message: text.into() })
}

fn ended(term: u64) -> Body {
    Body::Election(ElectionEvent::Ended(ElectionRecord {
        term,
        at: WallTime::from_micros(0),
        candidate: "two".into(),
        cause: "test".into(),
        votes: BTreeMap::new(),
        tally: 1,
        need: 1,
        result: ElectionResult::Won,
        leaderless_ms: None,
        no_writes_ms: None,
    }))
}

fn publish(bus: &Bus, body: Body) {
    bus.publish(WallTime::from_micros(5), body);
}

/// ID and event name of each frame.
fn heads(frames: &[Bytes]) -> Vec<String> {
    frames
        .iter()
        .map(|frame| {
            let text = std::str::from_utf8(frame).expect("text");
            let mut lines = text.lines();
            let id = lines.next().and_then(|l| l.strip_prefix("id: ")).expect("an id");
            let event = lines.next().and_then(|l| l.strip_prefix("event: ")).expect("an event");
            assert!(lines.next().is_some_and(|l| l.starts_with("data: {")), "{text}");
            assert!(text.ends_with("}\n\n"), "{text}");
            format!("{id} {event}")
        })
        .collect()
}

fn drain(reader: &mut Reader) -> Vec<Item> {
    let mut items = Vec::new();
    while let Ok(item) = reader.queue.try_recv() {
        items.push(item);
    }
    items
}

#[test]
fn new_stream_starts_with_the_snapshot_and_continues_live() {
    let bus = bus();
    publish(&bus, ended(2));
    publish(&bus, confirmed(2));
    let mut subscription = bus.subscribe(all(), None).expect("a stream");
    assert_eq!(heads(&subscription.frames), ["b007-1 election", "b007-2 snapshot-end"]);
    assert!(std::str::from_utf8(&subscription.frames[0]).expect("text").contains(r#""Type":"past""#));
    publish(&bus, confirmed(3));
    assert_eq!(drain(&mut subscription.reader).len(), 1);
}

#[test]
fn stream_resumes_after_the_given_event() {
    let bus = bus();
    for term in 1..=4 {
        publish(&bus, confirmed(term));
    }
    let since = "b007-2".parse().expect("an ID");
    let subscription = bus.subscribe(all(), Some(&since)).expect("a stream");
    assert_eq!(heads(&subscription.frames), ["b007-3 raft", "b007-4 raft"]);
}

#[test]
fn stream_that_cannot_resume_is_reset() {
    let bus = bus();
    for term in 0..=RING_EVENTS_MAX as u64 + 1 {
        publish(&bus, confirmed(term));
    }
    for (since, reason) in [
        ("other-1", "the event ID belongs to another agent or to an earlier run of this one"),
        ("b007-999999", "the event ID is newer than the last event"),
        ("b007-1", "the events after that ID are no longer buffered"),
    ] {
        let subscription = bus.subscribe(all(), Some(&since.parse().expect("an ID"))).expect("a stream");
        let reset = std::str::from_utf8(&subscription.frames[0]).expect("text");
        assert!(reset.contains(&format!(r#"{{"Reason":"{reason}"}}"#)), "{reset}");
        assert_eq!(heads(&subscription.frames)[0], "b007-0 reset", "{since}");
        assert!(heads(&subscription.frames).last().is_some_and(|head| head.ends_with(" snapshot-end")), "{since}");
    }
    let subscription = bus.subscribe(all(), Some(&"b007-2".parse().expect("an ID"))).expect("a stream");
    assert_eq!(subscription.frames.len(), RING_EVENTS_MAX);
}

#[test]
fn first_commit_replaces_its_election_in_the_snapshot() {
    let bus = bus();
    publish(&bus, ended(2));
    publish(&bus, ended(3));
    let Body::Election(ElectionEvent::Ended(record)) = ended(2) else { panic!("an election") };
    let record = ElectionRecord { no_writes_ms: Some(1_100), ..record };
    publish(&bus, Body::Election(ElectionEvent::FirstCommit(record)));
    let frames = bus.subscribe(all(), None).expect("a stream").frames;
    assert_eq!(heads(&frames), ["b007-2 election", "b007-3 election", "b007-3 snapshot-end"]);
    assert!(std::str::from_utf8(&frames[1]).expect("text").contains(r#""Type":"past","Term":2"#));
    assert!(std::str::from_utf8(&frames[1]).expect("text").contains(r#""NoWritesMs":1100"#));
}

#[test]
fn log_lines_do_not_displace_other_events() {
    let bus = bus();
    publish(&bus, confirmed(1));
    for _ in 0..RING_EVENTS_MAX + 5 {
        publish(&bus, line("noise", Level::Info));
    }
    let since = "b007-0".parse().expect("an ID");
    let raft = bus.subscribe(only("raft"), Some(&since)).expect("a stream");
    assert_eq!(heads(&raft.frames), ["b007-1 raft"]);
    let with_lines = bus.subscribe(all(), Some(&since)).expect("a stream");
    assert_eq!(heads(&with_lines.frames)[0], "b007-0 reset");
}

#[test]
fn slow_reader_gets_the_number_of_dropped_events_before_the_next_event() {
    let bus = bus();
    let mut subscription = bus.subscribe(all(), None).expect("a stream");
    for term in 0..READER_QUEUE_MAX as u64 + 7 {
        publish(&bus, confirmed(term));
    }
    assert_eq!(drain(&mut subscription.reader).len(), READER_QUEUE_MAX);
    publish(&bus, confirmed(99));
    let items = drain(&mut subscription.reader);
    assert_eq!(items.len(), 2);
    assert_eq!(items[0], Item::Lagged(7));
}

#[test]
fn filter_selects_kind_level_and_node() {
    #[track_caller]
    fn check(filter: Filter, expected: &[&str]) {
        let bus = bus();
        publish(&bus, confirmed(1));
        publish(&bus, ended(2));
        publish(&bus, line("i", Level::Info));
        publish(&bus, line("e", Level::Error));
        let since = "b007-0".parse().expect("an ID");
        assert_eq!(heads(&bus.subscribe(filter, Some(&since)).expect("a stream").frames), expected);
    }
    check(only("raft"), &["b007-1 raft"]);
    check(Filter { level: Level::Warn, ..only("log") }, &["b007-4 log"]);
    check(Filter { node: Some("two".into()), ..all() }, &["b007-2 election"]);
}

#[test]
fn log_level_is_the_lowest_of_all_open_readers() {
    let bus = bus();
    assert_eq!(bus.log_level(), Level::Info);
    let debug = bus.subscribe(Filter { level: Level::Debug, ..only("log") }, None).expect("a stream");
    assert_eq!(bus.log_level(), Level::Debug);
    drop(debug);
    assert_eq!((bus.log_level(), bus.reader_count()), (Level::Info, 0));
}

#[test]
fn snapshot_keeps_the_last_hundred_elections() {
    let bus = bus();
    for term in 1..=150 {
        publish(&bus, ended(term));
    }
    let frames = bus.subscribe(all(), None).expect("a stream").frames;
    assert_eq!(frames.len(), ELECTIONS_MAX + 1);
    assert_eq!(heads(&frames)[0], "b007-51 election");
}

#[test]
fn number_of_streams_is_limited() {
    let bus = bus();
    let open: Vec<_> = (0..agent_runtime::limits::EVENT_STREAMS.max())
        .map(|_| bus.subscribe(all(), None).expect("a stream"))
        .collect();
    assert!(bus.subscribe(all(), None).is_err());
    drop(open);
    assert!(bus.subscribe(all(), None).is_ok());
}

#[test]
fn debug_lines_do_not_displace_a_warning() {
    let bus = bus();
    publish(&bus, line("wrong key", Level::Warn));
    (0..LOG_LINES_MAX).for_each(|_| publish(&bus, line("request", Level::Debug)));
    assert_eq!(bus.past(&Filter { level: Level::Warn, ..only("log") }, 10).len(), 1);
}
