//! Strangers, as a server and a client see them in the states that other members send.

use std::time::Duration;

use shared_events::Pool;
use shared_time::Moment;

use crate::admission::AdmissionPolicy;
use crate::codec::{Accusation, Alive, State};
use crate::member::to_meta;
use crate::stream::{self, StreamMessage};
use crate::timing::Timing;
use crate::{Config, Output, Swim, VERSIONS};

const CLIENT: &str = "role=node";
const CONSUL: &str = "";
const EARLIER: &str = "impl=quorate";
const NEW: &str = "impl=quorate cluster=";
const UNASSIGNED: &str = "impl=quorate cluster=unassigned";
const OURS: &str = "impl=quorate cluster=ours";
const OTHER: &str = "impl=quorate cluster=other";

fn config(host: u8, tags: &str) -> Config {
    let tags = format!("role=consul dc=dc1 port=8300 vsn=2 build=1.8.7: {tags}");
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
}

impl Agent {
    fn new(tags: &str) -> Self {
        let now = Moment::default();
        let mut swim = Swim::new(config(0, tags), now, 7, &mut Output::default());
        swim.set_admission_policy(AdmissionPolicy {
            pool: Pool::Lan,
            name: "0".to_owned(),
            node_id: String::new(),
            datacenter: "dc1".to_owned(),
            server: tags != CLIENT,
            allowed: Vec::new(),
        });
        if tags == OURS {
            swim.restore_cluster(now, "ours".to_owned());
        }
        Self { swim, now, incarnation: 0 }
    }

    /// Returns whether a pool of these hosts may join.
    fn accepts(&mut self, pool: &[(u8, &str)]) -> bool {
        self.incarnation += 1;
        let configs = pool.iter().map(|(host, tags)| config(*host, tags));
        let records: Vec<_> = configs.map(|it| (to_meta(&it.tags), it)).collect();
        let incarnation = self.incarnation;
        let members = records.iter().map(|(meta, it)| {
            (Alive { incarnation, node: &it.name, address: it.address, meta, versions: VERSIONS }, State::Alive)
        });
        let mut out = Output::default();
        let state = stream::decompress_message(stream::push_pull(true, members, &[])).unwrap();
        self.swim.on_stream_request(self.now, 1, records[0].1.address, &state, &mut out);
        self.wait(0);
        !matches!(StreamMessage::read(&out.replies[0].bytes), Ok(StreamMessage::Error(_)))
    }

    fn wait(&mut self, seconds: u64) {
        self.now = self.now + Duration::from_secs(seconds);
        self.swim.review_servers(self.now, &mut Output::default());
    }

    fn fail(&mut self, node: &str) {
        let accusation = Accusation { incarnation: self.incarnation, node, from: "0" };
        self.swim.on_dead(self.now, &accusation, &mut Output::default());
        self.wait(0);
    }

    fn hosts(&self) -> String {
        self.swim.member_states().into_iter().map(|member| member.name).collect()
    }
}

#[test]
fn another_pool_is_refused_and_a_stranger_in_ours_is_left_out() {
    for own in [OURS, CLIENT] {
        for stranger in [OTHER, EARLIER, CONSUL] {
            let mut agent = Agent::new(own);
            assert!(agent.accepts(&[(1, OURS)]) && agent.accepts(&[(2, NEW)]));
            assert!(!agent.accepts(&[(8, CLIENT), (9, stranger)]), "{own}: {stranger}");
            assert!(agent.accepts(&[(1, OURS), (3, CLIENT), (9, stranger)]));
            assert_eq!(agent.hosts(), "0123");
            assert_eq!(agent.swim.stats().counters.strangers_refused, 2);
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
    }
}

#[test]
fn late_news_of_an_upgrade_makes_no_stranger() {
    let mut agent = Agent::new(NEW);
    agent.accepts(&[(1, EARLIER), (9, EARLIER)]);
    agent.swim.announce_cluster("ours".to_owned(), &mut Output::default());
    agent.accepts(&[(1, OURS)]);
    assert_eq!((agent.hosts().as_str(), agent.swim.stats().counters.strangers_refused), ("019", 0));
    agent.wait(10);
    assert_eq!(agent.hosts(), "01");
}

#[test]
fn a_client_turns_to_the_successors_of_its_servers() {
    for (old, new) in [(OURS, OTHER), (OURS, CONSUL), (CONSUL, OURS)] {
        let mut client = Agent::new(CLIENT);
        client.accepts(&[(1, old), (2, old)]);
        client.accepts(&[(1, new)]);
        assert_eq!(client.hosts(), "02");
        client.fail("2");
        assert!(client.accepts(&[(3, new)]));
        client.accepts(&[(2, old)]);
        assert_eq!(client.hosts(), "013");
    }
}

#[test]
fn a_client_refuses_a_known_stranger_during_an_outage() {
    let mut client = Agent::new(CLIENT);
    client.accepts(&[(1, OURS)]);
    client.accepts(&[(9, OTHER)]);
    client.wait(30);
    client.accepts(&[(9, OTHER)]);
    client.fail("1");
    client.wait(599);
    assert!(!client.accepts(&[(9, OTHER)]));
    client.wait(1);
    assert!(client.accepts(&[(9, OTHER)]));
}

#[test]
fn a_restarted_client_waits_for_its_cluster() {
    let mut client = Agent::new(CLIENT);
    client.swim.restore_cluster(client.now, "ours".to_owned());
    assert!(!client.accepts(&[(9, CONSUL)]));
    client.wait(3);
    assert!(client.accepts(&[(9, CONSUL)]));
}

#[test]
fn a_server_in_memory_joins_only_its_like() {
    let mut dev = Agent::new(&format!("{NEW} in_memory=1"));
    assert!(!dev.accepts(&[(1, OURS)]) && !dev.accepts(&[(1, EARLIER)]));
    assert!(dev.accepts(&[(1, &format!("{OURS} in_memory=1")), (2, OURS)]));
}

#[test]
fn a_server_with_state_and_without_an_id_may_join_but_is_not_joined() {
    let mut server = Agent::new(OURS);
    let Config { name, address, tags, .. } = config(1, UNASSIGNED);
    let alive = Alive { incarnation: 1, node: &name, address, meta: &to_meta(&tags), versions: VERSIONS };
    let preflight = server.swim.check_pool(server.now, &[(alive, State::Alive)], Some(address), &mut Output::default());
    assert!(preflight.is_err());
    assert!(server.accepts(&[(1, UNASSIGNED)]));
    assert_eq!(server.hosts(), "01");
}
