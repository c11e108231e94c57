//! Queries: responses, acks, filters, relays, limits; keys; name conflicts.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_events::MemberEvent;

use super::codec::{Alive, Message};
use super::codec_tests::captured_events;
use super::key_query::{KeyAction, KeyReply, key_query};
use super::name_conflict::{VOTE_AFTER, read_name_holder, write_name_holder};
use super::query::{QueryParams, QueryRefusal, QueryResult};
use super::serf_codec::SerfMessage;
use super::serf_event_codec::{FLAG_ACK, FLAG_NO_BROADCAST, Filter, QueryMessage, RelayMessage, ResponseMessage};
use super::tests::{Subject, address, sent};
use super::{Input, Notice, Operation, Output, VERSIONS, packet};

fn query<'a>(id: u32, name: &'a str, payload: &'a [u8]) -> QueryMessage<'a> {
    QueryMessage {
        ltime: 9,
        id,
        from: address(2),
        node: "a",
        filters: Vec::new(),
        flags: 0,
        relay_factor: 0,
        timeout_nanos: 5_000_000_000,
        name,
        payload,
    }
}

fn receive(subject: &mut Subject, query: &QueryMessage<'_>) -> Output {
    subject.receive(&[Message::User(&query.to_bytes())])
}

fn unhandled_queries(out: &Output) -> usize {
    out.notices.iter().filter(|notice| matches!(notice, Notice::Query(_))).count()
}

/// Serf's messages in packets to this address.
fn serf_messages_to(out: &Output, to: std::net::SocketAddr) -> Vec<Vec<u8>> {
    let messages = sent(out, |message| matches!(message, Message::User(_)));
    // Skip memberlist's type byte.
    messages.into_iter().filter(|(at, _)| *at == to).map(|(_, bytes)| bytes[1..].to_vec()).collect()
}

/// Flags and payloads of the responses to 10.0.0.`to`.
fn responses(out: &Output, to: u8) -> Vec<(u32, Vec<u8>)> {
    let mut found = Vec::new();
    for body in serf_messages_to(out, address(to)) {
        if let Ok(SerfMessage::Response(response)) = SerfMessage::read(&body) {
            found.push((response.flags, response.payload.to_vec()));
        }
    }
    found
}

fn start(subject: &mut Subject, operation: Operation) -> Output {
    let mut out = Output::default();
    subject.swim.handle(subject.now, Input::Operation(operation), &mut out);
    out
}

fn result(out: &Output) -> Option<Result<QueryResult, QueryRefusal>> {
    out.notices.iter().find_map(|notice| match notice {
        Notice::QueryEnded { outcome, .. } => Some(outcome.clone()),
        _ => None,
    })
}

#[test]
fn query_is_delivered_once_acked_and_rebroadcast() {
    let mut subject = Subject::among(&["a", "b"]);
    let mut query = query(1, "uptime", b"");
    query.flags = FLAG_ACK;
    let out = receive(&mut subject, &query);
    assert_eq!((unhandled_queries(&out), responses(&out, 2)), (1, vec![(FLAG_ACK, vec![])]));
    assert_eq!(subject.swim.stats().query_queue, 1);
    let again = receive(&mut subject, &query);
    assert_eq!((unhandled_queries(&again), responses(&again, 2)), (0, vec![]));
}

#[test]
fn filters_apply_to_delivery_and_not_to_rebroadcast() {
    let check = |filter: Filter<'_>, expected: usize| {
        let mut subject = Subject::among(&["a", "b"]);
        let bytes = filter.to_bytes();
        let mut query = query(1, "uptime", b"");
        query.filters = vec![&bytes];
        assert_eq!(unhandled_queries(&receive(&mut subject, &query)), expected, "{filter:?}");
        assert_eq!(subject.swim.stats().query_queue, 1);
    };
    check(Filter::Nodes(vec!["x", "me"]), 1);
    check(Filter::Nodes(vec!["x"]), 0);
    check(Filter::Tag { tag: "none", expression: "^$" }, 1);
    check(Filter::Tag { tag: "none", expression: "." }, 0);
    check(Filter::Tag { tag: "none", expression: "[" }, 0);
}

#[test]
fn query_with_the_no_broadcast_flag_is_not_rebroadcast() {
    let mut subject = Subject::among(&["a", "b"]);
    let mut query = query(1, "uptime", b"");
    query.flags = FLAG_NO_BROADCAST;
    assert_eq!(unhandled_queries(&receive(&mut subject, &query)), 1);
    assert_eq!(subject.swim.stats().query_queue, 0);
}

#[test]
fn query_collects_one_response_per_member_until_its_timeout() {
    let mut subject = Subject::among(&["a", "b"]);
    let params = QueryParams { name: "uptime".to_owned(), ack: true, ..QueryParams::default() };
    let out = start(&mut subject, Operation::Query { id: 4, params });
    assert_eq!(result(&out), None);
    let id = subject
        .swim
        .queries
        .recent_ids
        .entries()
        .next()
        .and_then(|(_, ids)| ids.first().copied())
        .expect("our own is remembered");
    for (from, flags) in [("a", FLAG_ACK), ("a", 0), ("a", 0), ("stranger", 0), ("b", 0)] {
        let response = ResponseMessage { ltime: 1, id, from, flags, payload: b"1d" };
        subject.receive(&[Message::User(&response.to_bytes())]);
    }
    let other = ResponseMessage { ltime: 1, id: id ^ 1, from: "b", flags: FLAG_ACK, payload: b"" };
    subject.receive(&[Message::User(&other.to_bytes())]);
    // The query's timeout is 200 ms × 16 × log10(4), with the logarithm rounded up.
    let out = subject.advance(Duration::from_millis(3300));
    let result = result(&out).expect("the timeout has passed").expect("the query was sent");
    assert_eq!(result.nodes, 3);
    assert_eq!(result.acks.iter().map(|name| &**name).collect::<Vec<_>>(), ["me", "a"]);
    assert_eq!(result.responses, [("a".into(), b"1d".to_vec()), ("b".into(), b"1d".to_vec())]);
}

#[test]
fn queries_are_limited_in_size_and_number() {
    let mut subject = Subject::among(&["a"]);
    let long = QueryParams { name: "q".to_owned(), payload: vec![0; 1000], ..QueryParams::default() };
    let out = start(&mut subject, Operation::Query { id: 1, params: long });
    assert_eq!(result(&out), Some(Err(QueryRefusal::TooLong)));
    for id in 0..64 {
        let params = QueryParams { name: "q".to_owned(), ..QueryParams::default() };
        assert_eq!(result(&start(&mut subject, Operation::Query { id, params })), None);
    }
    let params = QueryParams { name: "q".to_owned(), ..QueryParams::default() };
    let out = start(&mut subject, Operation::Query { id: 99, params });
    assert_eq!(result(&out), Some(Err(QueryRefusal::TooMany)));
}

#[test]
fn response_is_also_relayed_when_the_query_asks_for_it() {
    let mut subject = Subject::among(&["a", "b", "c"]);
    let mut query = query(1, "_serf_ping", b"");
    (query.flags, query.relay_factor) = (FLAG_ACK, 2);
    let out = receive(&mut subject, &query);
    assert_eq!(responses(&out, 2).len(), 1);
    // Not counting the query itself, which is rebroadcast.
    let relays = |to| serf_messages_to(&out, address(to)).iter().filter(|body| body[0] == 9).count();
    assert_eq!(relays(3) + relays(4), 2, "b and c relay, a sent the query");
}

#[test]
fn responses_are_relayed_to_members_only() {
    let mut subject = Subject::among(&["a", "b"]);
    let relay = |to| RelayMessage { to: address(to), node: "b", body: b"\x05\x80" }.to_bytes();
    let out = subject.receive(&[Message::User(&relay(3))]);
    assert_eq!(serf_messages_to(&out, address(3)), [b"\x05\x80".to_vec()]);
    let out = subject.receive(&[Message::User(&relay(77))]);
    assert_eq!(out.packets.len(), 0);
    assert_eq!(subject.swim.stats().counters.refused, 1);
}

#[test]
fn key_query_goes_to_the_driver_and_ends_when_all_have_responded() {
    let mut subject = Subject::among(&["a"]);
    let params = key_query(KeyAction::Install, &[7; 16], 0);
    let out = start(&mut subject, Operation::Query { id: 1, params });
    let reply = out.notices.iter().find_map(|notice| match notice {
        Notice::KeyRequest { action: KeyAction::Install, key, reply } if *key == [7; 16] => Some(reply.clone()),
        _ => None,
    });
    let answer = KeyReply { succeeded: true, ..KeyReply::default() }.to_bytes();
    let out = start(&mut subject, Operation::Respond { reply: reply.expect("a key request"), payload: answer.clone() });
    assert_eq!(result(&out), None);
    let id = subject
        .swim
        .queries
        .recent_ids
        .entries()
        .next()
        .and_then(|(_, ids)| ids.first().copied())
        .expect("our own is remembered");
    let response = ResponseMessage { ltime: 1, id, from: "a", flags: 0, payload: &answer };
    let out = subject.receive(&[Message::User(&response.to_bytes())]);
    let result = result(&out).expect("all members have responded").expect("the query was sent");
    assert_eq!(result.responses.len(), 2);
}

fn claim(subject: &mut Subject, name: &str, last: u8) -> Output {
    let meta = super::member::to_meta(&BTreeMap::from([("id".to_owned(), format!("id-{last}"))]));
    let alive = Alive { incarnation: 9, node: name, address: address(last), meta: &meta, versions: VERSIONS };
    subject.receive(&[Message::Alive(alive)])
}

fn conflicts(out: &Output) -> usize {
    out.notices.iter().filter(|notice| matches!(notice, Notice::Member(MemberEvent::Conflict(_)))).count()
}

#[test]
fn name_conflict_is_reported_once_a_minute_with_both_addresses() {
    let mut subject = Subject::among(&["a", "b"]);
    let out = claim(&mut subject, "a", 9);
    let conflict = out.notices.iter().find_map(|notice| match notice {
        Notice::Member(MemberEvent::Conflict(report)) => Some(report.clone()),
        _ => None,
    });
    let conflict = conflict.expect("a conflict");
    assert_eq!((conflict.state.address.as_str(), conflict.state.tags["id"].as_str()), ("10.0.0.9", "id-9"));
    assert_eq!(conflict.provenance.held_by.expect("the holder of the name").address, "10.0.0.2:8301");
    assert_eq!(conflicts(&claim(&mut subject, "a", 9)), 0);
    assert_eq!(conflicts(&claim(&mut subject, "a", 8)), 1);
}

/// The result of a vote about our name, in which each member answers with the given address.
fn vote(holders: &[(&str, u8)]) -> Option<(usize, usize)> {
    let names: Vec<&str> = holders.iter().map(|(name, _)| *name).collect();
    let mut subject = Subject::among(&names);
    claim(&mut subject, "me", 9);
    assert!(subject.swim.queries.recent_ids.entries().next().is_none(), "the other node may have died just now");
    subject.now = subject.now + VOTE_AFTER;
    claim(&mut subject, "me", 9);
    let (ltime, ids) = subject.swim.queries.recent_ids.entries().next().expect("a vote was started");
    let id = *ids.first().expect("a query's ID");
    for (from, last) in holders {
        let alive =
            Alive { incarnation: 1, node: "me", address: address(*last), meta: b"\xff\x80", versions: VERSIONS };
        let held = super::member::Member::new(&alive, subject.now);
        let payload = write_name_holder(Some(&held));
        let response = ResponseMessage { ltime, id, from, flags: 0, payload: &payload };
        subject.receive(&[Message::User(&response.to_bytes())]);
    }
    let out = subject.advance(Duration::from_secs(7));
    out.notices.iter().find_map(|notice| match notice {
        Notice::NameConflictLost { matching, responses, is_copy: false } => Some((*matching, *responses)),
        _ => None,
    })
}

#[test]
fn majority_vote_decides_a_name_conflict() {
    assert_eq!(vote(&[("a", 1), ("b", 1), ("c", 9)]), None);
    assert_eq!(vote(&[("a", 9), ("b", 1), ("c", 9)]), Some((1, 3)));
    assert_eq!(vote(&[("a", 9), ("b", 1)]), Some((1, 2)), "half is no majority");
    assert_eq!(vote(&[]), None, "nobody is there to say");
}

#[test]
fn conflict_query_is_answered_with_our_record_of_the_member() {
    let mut subject = Subject::among(&["a", "b"]);
    let out = receive(&mut subject, &query(1, "_serf_conflict", b"b"));
    assert_eq!(read_name_holder(&responses(&out, 2)[0].1), Ok(Some(address(3))));
    let out = receive(&mut subject, &query(2, "_serf_conflict", b"nobody"));
    assert_eq!(read_name_holder(&responses(&out, 2)[0].1), Ok(None));
    let out = receive(&mut subject, &query(3, "_serf_conflict", b"me"));
    assert_eq!(responses(&out, 2), []);
}

#[test]
fn captured_queries_and_responses_survive_a_round_trip() {
    let mut queries = 0;
    let mut result = 0;
    let mut relays = 0;
    let mut keys = 0;
    for packet in captured_events("udp") {
        packet::unpack(&packet, &mut |bare| {
            let Ok(Message::User(body)) = Message::read(bare) else { return };
            match SerfMessage::read(body) {
                Ok(SerfMessage::Query(query)) => {
                    for bytes in &query.filters {
                        assert_eq!(Filter::read(bytes).expect("a filter").to_bytes(), *bytes);
                    }
                    assert_eq!(query.to_bytes(), body);
                    queries += 1;
                    if query.name == "_serf_list-keys" {
                        assert_eq!(key_query(KeyAction::List, &[], 0).payload, query.payload);
                    }
                }
                Ok(SerfMessage::Response(response)) => {
                    assert_eq!(response.to_bytes(), body);
                    result += 1;
                    if let Some(reply) = KeyReply::read(response.payload) {
                        assert_eq!(reply.to_bytes(), response.payload);
                        keys += 1;
                    }
                }
                Ok(SerfMessage::Relay(relay)) => {
                    assert_eq!(relay.to_bytes(), body);
                    relays += 1;
                }
                _ => {}
            }
        })
        .expect("a packet");
    }
    assert!(queries >= 5 && result >= 10 && relays >= 2 && keys >= 1, "{queries} {result} {relays} {keys}");
}
