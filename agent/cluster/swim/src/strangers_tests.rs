//! Strangers, as a server and a client see them in the states that other members send. `tests/sim/cluster_choice.rs`
//! has whole pools.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_events::Pool;
use shared_events::consul_server::{JOINS_NONE, JOINS_TAG};
use shared_time::Moment;

use crate::admission::{AdmissionPolicy, Rejection};
use crate::codec::{Alive, Message, State};
use crate::identity::Membership;
use crate::member::to_meta;
use crate::stream::{self, StreamMessage};
use crate::timing::Timing;
use crate::{Config, Dial, Input, JoinCause, Notice, Operation, Output, PushPullError, Swim, VERSIONS};

const CLIENT: &str = "role=node";
const CONSUL: &str = "";
const NEW: &str = "impl=quorate cluster=";
const UNASSIGNED: &str = "impl=quorate cluster=unassigned";
const OURS: &str = "impl=quorate cluster=ours";
const OTHER: &str = "impl=quorate cluster=other";
const TOO_OLD: [&str; 3] = ["impl=quorate-0.3.0", "impl=quorate-0.6.0 cluster=ours", "role=node impl=quorate-0.6.0"];

fn config(host: u8, tags: &str) -> Config {
    let tags = format!("role=consul dc=dc1 port=8300 vsn=2 build=1.8.7: id=id-{host} {tags}");
    let pair = |text: &str| text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
    Config {
        pool: Pool::Lan,
        name: host.to_string(),
        address: ([10, 0, 0, host], 8301).into(),
        tags: tags.split_whitespace().filter_map(pair).collect(),
        timing: Timing::lan(),
        encryption_bytes: 0,
        coordinates: false,
    }
}

/// The agent on host 0. No timer runs, so members fail only when a test says so.
struct Agent {
    swim: Swim,
    now: Moment,
    incarnation: u32,
    /// The tags with which each host answers a ping.
    running: BTreeMap<u8, String>,
}

const NOW: Moment = Moment::from_micros(0);
/// The time for which a client waits for its own servers.
const MINUTE: Duration = Duration::from_secs(60);

impl Agent {
    fn new(tags: &str) -> Self {
        Self::start(tags, false)
    }

    fn start(tags: &str, has_join_addresses: bool) -> Self {
        let mut swim = Swim::new(config(0, tags), NOW, 7, &mut Output::default());
        swim.set_admission_policy(AdmissionPolicy {
            pool: Pool::Lan,
            name: "0".to_owned(),
            node_id: "id-0".to_owned(),
            datacenter: "dc1".to_owned(),
            server: tags != CLIENT,
            allowed: Vec::new(),
        });
        let last = (tags == OURS).then(|| Membership { cluster_id: "ours".to_owned(), ..Membership::default() });
        swim.start_identity(NOW, last, has_join_addresses, &mut Output::default());
        Self { swim, now: NOW, incarnation: 0, running: BTreeMap::new() }
    }

    /// Returns whether a pool of these hosts, all running, may join.
    fn accepts(&mut self, pool: &[(u8, &str)]) -> bool {
        self.running.extend(pool.iter().map(|(host, tags)| (*host, (*tags).to_owned())));
        self.accepts_list(pool)
    }

    /// Returns whether a member may join that lists these hosts as alive.
    fn accepts_list(&mut self, pool: &[(u8, &str)]) -> bool {
        let state = self.state(pool);
        let out = self.handle(Input::StreamRequest { stream: 1, from: config(pool[0].0, "").address, bytes: &state });
        !matches!(StreamMessage::read(&out.replies[0].bytes), Ok(StreamMessage::Error(_)))
    }

    /// A server whose tags end in `failed` is listed as dead.
    fn state(&mut self, pool: &[(u8, &str)]) -> Vec<u8> {
        self.incarnation += 1;
        let configs = pool.iter().map(|(host, tags)| config(*host, tags));
        let records: Vec<_> = configs.map(|it| (to_meta(&it.tags), it)).collect();
        let incarnation = self.incarnation;
        let members = records.iter().zip(pool).map(|((meta, it), (_, tags))| {
            let state = if tags.ends_with("failed") { State::Dead } else { State::Alive };
            (Alive { incarnation, node: &it.name, address: it.address, meta, versions: VERSIONS }, state)
        });
        stream::decompress_message(stream::push_pull(true, members, &[])).unwrap()
    }

    /// Handles the input, and answers the pings that follow from it.
    fn handle(&mut self, input: Input<'_>) -> Output {
        let mut out = Output::default();
        self.swim.handle(self.now, input, &mut out);
        let mut answered = 0;
        while let Some(dial) = out.dials.get(answered).cloned() {
            answered += 1;
            let Ok(StreamMessage::Bare(Message::Ping(ping))) = StreamMessage::read(&dial.bytes) else { continue };
            let host: u8 = ping.node.parse().unwrap();
            // A host that runs no server answers the ping as a client. That ends the liveness check as quickly as a
            // closed port would.
            let payload = to_meta(&config(host, self.running.get(&host).map_or(CLIENT, String::as_str)).tags);
            let ack = Message::Ack { seq: ping.seq, payload: &payload }.to_bytes();
            self.swim.handle(self.now, Input::DialAnswered { dial: dial.id, bytes: &ack }, &mut out);
        }
        out
    }

    fn begin_join(&mut self, host: u8, is_by_operator: bool) -> Dial {
        let cause = if is_by_operator { JoinCause::Operator } else { JoinCause::Configured };
        let join = Operation::Join { id: 1, to: config(host, "").address, cause };
        self.handle(Input::Operation(join)).dials.remove(0)
    }

    /// Joins host 8, which lists the `pool` as alive. Each ping of the liveness check is acked over UDP, and gets no
    /// response over TCP in time.
    fn join_with_slow_tcp(&mut self, pool: &[(u8, &str)]) -> Output {
        let preflight = self.begin_join(8, false);
        let state = self.state(pool);
        let mut out = Output::default();
        self.swim.handle(NOW, Input::DialAnswered { dial: preflight.id, bytes: &state }, &mut out);
        for dial in std::mem::take(&mut out.dials) {
            let Ok(StreamMessage::Bare(Message::Ping(ping))) = StreamMessage::read(&dial.bytes) else { continue };
            let ack = Message::Ack { seq: ping.seq, payload: &[] }.to_bytes();
            self.swim.handle(NOW, Input::Packet { from: dial.to, bytes: &ack }, &mut out);
        }
        self.swim.handle(NOW + Duration::from_secs(2), Input::Wake, &mut out);
        out
    }

    fn target_cluster(&self) -> Option<&str> {
        self.swim.config.tags.get(JOINS_TAG).map(String::as_str)
    }

    fn hosts(&self) -> String {
        self.swim.member_states().into_iter().map(|member| member.name).collect()
    }
}

/// The reason for which a join has ended, if it has been refused.
fn join_rejection(out: Output) -> Option<Rejection> {
    out.notices.into_iter().find_map(|notice| match notice {
        Notice::JoinEnded { outcome: Err(PushPullError::Rejected(rejection)), .. } => Some(rejection),
        _ => None,
    })
}

#[test]
fn another_pool_is_refused_and_a_stranger_in_ours_is_left_out() {
    for own in [OURS, CLIENT] {
        for stranger in [OTHER, CONSUL] {
            let mut agent = Agent::new(own);
            assert!(agent.accepts(&[(1, OURS)]) && agent.accepts(&[(2, NEW)]));
            assert!(!agent.accepts(&[(8, CLIENT), (9, stranger)]), "{own}: {stranger}");
            assert!(agent.accepts(&[(1, OURS), (3, CLIENT), (9, stranger)]));
            assert_eq!(agent.hosts(), "0123");
            assert_eq!(agent.swim.stats().counters.strangers_refused, 1);
        }
    }
}

#[test]
fn a_member_is_hidden_while_it_is_a_stranger() {
    for own in [OURS, CLIENT] {
        let mut agent = Agent::new(own);
        agent.accepts(&[(1, OURS), (2, OURS)]);
        agent.accepts(&[(2, OTHER)]);
        assert_eq!(agent.hosts(), "01");
        agent.accepts(&[(2, NEW)]);
        assert_eq!(agent.hosts(), "012");
        agent.accepts(&[(2, OTHER)]);
        assert_eq!(agent.hosts(), "01");
        agent.accepts(&[(2, CLIENT)]);
        assert_eq!(agent.hosts(), "012");
    }
}

#[test]
fn a_lost_client_follows_a_server_at_its_join_address_only_once_that_has_data() {
    let undecided = format!("{NEW} joins=other");
    for (at_join_address, cluster) in [(undecided.as_str(), "ours"), (OTHER, "other")] {
        let mut client = Agent::start(CLIENT, true);
        client.accepts(&[(1, OURS)]);
        let pool = [(8, at_join_address), (9, OTHER)];
        client.running = pool.iter().map(|(host, tags)| (*host, (*tags).to_owned())).collect();
        for (now, expected) in [(NOW, "ours"), (NOW + MINUTE, cluster)] {
            client.now = now;
            let preflight = client.begin_join(8, false);
            let state = client.state(&pool);
            client.handle(Input::DialAnswered { dial: preflight.id, bytes: &state });
            assert_eq!(client.swim.identity().membership.unwrap().cluster_id, expected);
        }
    }
}

#[test]
fn a_dev_server_joins_only_its_like() {
    let mut dev = Agent::new(&format!("{NEW} in_memory=1"));
    assert!(!dev.accepts(&[(1, OURS)]));
    assert!(dev.accepts(&[(1, &format!("{OURS} in_memory=1")), (2, OURS)]));
}

#[test]
fn a_pool_that_is_too_old_is_refused_and_such_an_agent_in_ours_is_left_out() {
    for own in [OURS, CLIENT] {
        for old in TOO_OLD {
            let mut agent = Agent::new(own);
            assert!(agent.accepts(&[(1, OURS), (9, old)]), "{own}: {old}");
            assert!(!agent.accepts(&[(9, old)]), "{own}: {old}");
            assert_eq!(agent.hosts(), "01");
            assert_eq!(agent.accepts(&[(8, CLIENT), (9, old)]), old.contains(CLIENT), "{own}: {old}");
        }
    }
}

#[test]
fn no_agent_joins_a_pool_that_is_too_old() {
    for own in [OURS, NEW, CLIENT] {
        for pool in [&[(8, CLIENT), (9, TOO_OLD[0])][..], &[(8, CLIENT), (9, TOO_OLD[1])], &[(9, TOO_OLD[2])]] {
            let out = Agent::new(own).join_with_slow_tcp(pool);
            assert_eq!(join_rejection(out), Some(Rejection::TooOld { name: "9".to_owned() }), "{own}: {pool:?}");
        }
    }
}

#[test]
fn an_upgraded_server_accepts_a_client_that_still_lists_it_with_its_former_release() {
    let mut server = Agent::new(OURS);
    assert!(server.accepts_list(&[(8, CLIENT), (0, TOO_OLD[0]), (1, TOO_OLD[0])]));
    assert_eq!(server.hosts(), "08");
}

#[test]
fn a_client_turns_to_as_many_other_servers_when_the_last_one_is_gone() {
    for (old, new) in [(OURS, OTHER), (OURS, CONSUL), (CONSUL, OURS)] {
        let mut client = Agent::new(CLIENT);
        client.accepts(&[(1, old), (2, old), (3, old)]);
        client.running.remove(&3);
        client.accepts(&[(1, new)]);
        assert!(!client.accepts(&[(4, new), (5, new)]));
        assert_eq!(client.hosts(), "023");
        client.running.remove(&2);
        client.accepts(&[(4, new), (5, new)]);
        client.now = NOW + MINUTE;
        assert!(client.accepts(&[(4, new), (5, new)]));
        client.accepts(&[(2, old)]);
        assert_eq!(client.hosts(), "0145");
    }
}

#[test]
fn a_server_joins_a_pool_that_still_lists_its_stopped_predecessors() {
    for predecessor in [OTHER, CONSUL] {
        let mut server = Agent::new(OURS);
        assert!(server.accepts_list(&[(8, CLIENT), (9, predecessor)]), "{predecessor}");
        assert_eq!(server.hosts(), "08");
    }
}

#[test]
fn the_udp_ack_of_a_successor_does_not_count_for_its_predecessor() {
    for (own, predecessor) in [(NEW, CONSUL), (OURS, CONSUL), (OURS, OTHER)] {
        let mut server = Agent::new(own);
        assert!(server.accepts(&[(1, own)]));
        let out = server.join_with_slow_tcp(&[(8, CLIENT), (1, predecessor)]);
        assert_eq!(join_rejection(out), Some(Rejection::OutOfReach { name: "1".to_owned() }), "{predecessor}");
    }
}

#[test]
fn the_udp_ack_of_a_listed_server_counts() {
    let mut server = Agent::new(OURS);
    server.accepts(&[(1, OURS), (2, OURS)]);
    server.accepts(&[(2, OTHER)]);
    let rejection = join_rejection(server.join_with_slow_tcp(&[(8, CLIENT), (2, OTHER)]));
    assert!(matches!(rejection, Some(Rejection::OtherCluster(_))), "{rejection:?}");
}

#[test]
fn a_consul_server_at_the_join_address_counts_unless_another_agent_has_that_address() {
    let address = config(1, "").address;
    let consul = to_meta(&config(1, CONSUL).tags);
    let client = to_meta(&config(2, CLIENT).tags);
    let alive = |node, meta| (Alive { incarnation: 1, node, address, meta, versions: VERSIONS }, State::Alive);
    let foreign_server = Rejection::ForeignServer { name: "1".to_owned(), datacenter: "dc1".to_owned() };
    for (members, expected) in [
        (vec![alive("1", &consul[..])], Some(foreign_server)),
        (vec![alive("1", &consul[..]), alive("2", &client[..])], None),
    ] {
        let mut server = Agent::new(NEW);
        let preflight = server.begin_join(1, false);
        let state = stream::decompress_message(stream::push_pull(false, members.into_iter(), &[])).unwrap();
        let out = server.handle(Input::DialAnswered { dial: preflight.id, bytes: &state });
        let is_joining = out.dials.iter().any(|dial| {
            let bytes = stream::decompress_message(dial.bytes.clone()).unwrap();
            matches!(StreamMessage::read(&bytes), Ok(StreamMessage::PushPull(ours)) if ours.join)
        });
        assert_eq!(is_joining, expected.is_none());
        assert_eq!(join_rejection(out), expected);
    }
}

#[test]
fn a_server_with_state_and_without_an_id_may_join_but_is_not_joined() {
    let mut server = Agent::new(OURS);
    let preflight = server.begin_join(1, true);
    let state = server.state(&[(1, UNASSIGNED)]);
    let notices = server.handle(Input::DialAnswered { dial: preflight.id, bytes: &state }).notices;
    assert!(notices.iter().any(|notice| matches!(notice, Notice::JoinEnded { outcome: Err(_), .. })), "{notices:?}");
    assert!(server.accepts(&[(1, UNASSIGNED)]));
    assert_eq!(server.hosts(), "01");
}

#[test]
fn a_new_server_lets_only_the_cluster_at_its_join_address_add_it() {
    let mut server = Agent::start(NEW, true);
    server.begin_join(1, false);
    server.accepts(&[(7, OTHER), (8, OTHER), (9, OTHER)]);
    assert_eq!(server.target_cluster(), Some(JOINS_NONE));
    server.accepts(&[(1, OURS)]);
    assert_eq!(server.target_cluster(), Some("ours"));
    server.handle(Input::Operation(Operation::AnnounceCluster("ours".to_owned())));
    assert_eq!(server.target_cluster(), None);
}

#[test]
fn a_new_server_takes_the_cluster_of_a_client_at_its_join_address_unless_an_operator_names_another() {
    let mut server = Agent::start(NEW, true);
    for (host, cluster, is_by_operator, expected) in [(5, (1, OURS), false, "ours"), (6, (2, OTHER), true, "other")] {
        let preflight = server.begin_join(host, is_by_operator);
        let state = server.state(&[(host, CLIENT), cluster]);
        server.handle(Input::DialAnswered { dial: preflight.id, bytes: &state });
        server.accepts(&[(host, CLIENT), cluster]);
        assert_eq!(server.target_cluster(), Some(expected));
    }
}
