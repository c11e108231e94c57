//! User events on their way from the pool to the list and the event stream.

use super::*;

struct Fixture {
    receiver: EventReceiver,
    events: watch::Receiver<Events>,
    stream: mpsc::Receiver<StreamEvent>,
}

fn fixture() -> Fixture {
    let (events_sender, events) = watch::channel(Events::default());
    let (sender, stream) = mpsc::channel(1024);
    let settings =
        Settings { node_name: "alpha".to_owned(), server: true, services: Box::new(Vec::new), remote_exec: None };
    Fixture { receiver: EventReceiver { settings, events_sender, stream: sender }, events, stream }
}

fn fired(name: &str, node_filter: &str, ltime: u64) -> UserEvent {
    let event = ConsulEvent {
        id: format!("00000000-0000-0000-0000-{ltime:012}"),
        name: name.to_owned(),
        node_filter: node_filter.to_owned(),
        version: 1,
        ..ConsulEvent::default()
    };
    let name = payload::serf_name(name).into();
    UserEvent { ltime, name, payload: event.to_bytes().into(), coalesce: false }
}

fn plain(name: &str) -> UserEvent {
    UserEvent { ltime: 1, name: name.into(), payload: b"bytes"[..].into(), coalesce: true }
}

fn listed(fixture: &Fixture) -> Vec<u64> {
    fixture.events.borrow().iter().map(|event| event.ltime).collect()
}

#[test]
fn latest_256_matching_events_are_listed_oldest_first() {
    let fixture = fixture();
    for ltime in 1..=300 {
        fixture.receiver.on_user_event(&fired("deploy", "", ltime));
    }
    assert_eq!(listed(&fixture), (45..=300).collect::<Vec<_>>());
}

#[test]
fn events_for_other_nodes_are_streamed_but_not_listed() {
    let mut fixture = fixture();
    fixture.receiver.on_user_event(&fired("deploy", "^beta$", 1));
    fixture.receiver.on_user_event(&fired("deploy", "^alpha$", 2));
    fixture.receiver.on_user_event(&fired("deploy", "[", 3));
    assert_eq!(listed(&fixture), [2]);
    let matches: Vec<bool> = std::iter::from_fn(|| fixture.stream.try_recv().ok())
        .map(|event| matches!(event, StreamEvent::Fired { matches_filters: true, .. }))
        .collect();
    assert_eq!(matches, [false, true, false]);
}

#[test]
fn plain_serf_events_are_streamed_but_not_listed() {
    let mut fixture = fixture();
    fixture.receiver.on_user_event(&plain("deploy"));
    fixture.receiver.on_user_event(&plain("consul:event:deploy"));
    fixture.receiver.on_user_event(&plain(NEW_LEADER));
    fixture.receiver.on_user_event(&fired(REMOTE_EXEC, "", 9));
    assert_eq!(listed(&fixture), [0; 0]);
    assert_eq!(std::iter::from_fn(|| fixture.stream.try_recv().ok()).count(), 4);
}
