//! The timeline against the truth: drawn failures and disconnections, with and without the servers' changes of health.

use std::ops::Range;
use std::sync::Arc;

use console_fixture::{self as fixture, Scenario, assert_hides, assert_shows, t};
use console_ui::cluster::event_log::{Entry, Topic};
use console_ui::cluster::member::Member;
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, StreamFrame};
use console_ui::update::update;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use shared_api::agent::AgentMember;
use shared_api::changes::{HealthChange, HealthChanges};
use shared_events::{Body, Event, EventId, Level, LogEvent, MemberState, Origin};
use shared_lists::health::Health;
use shared_time::WallTime;

const SEEDS: u64 = 40;
/// The instances of `web`, by node and ID.
const INSTANCES: [(&str, &str); 3] = [("srv-2", "web-1"), ("srv-2", "web-2"), ("srv-3", "web-1")];
/// The time that a response takes.
const DELAY_MS: i64 = 20;

/// A cluster with its true changes, and a console that follows it as the client does.
struct World {
    scenario: Scenario,
    kind: AgentKind,
    ms: i64,
    is_failing: [bool; 3],
    truth: Vec<Arc<HealthChange>>,
    /// The server lists the changes from this time on.
    since: WallTime,
    /// The difference between the servers' clock and the console's.
    skew_ms: i64,
    cursor: WallTime,
    outages: Vec<Range<WallTime>>,
}

fn status(is_failing: bool) -> &'static str {
    if is_failing { "critical" } else { "passing" }
}

impl World {
    fn new(kind: AgentKind, skew_ms: i64) -> Self {
        let mut world = Self {
            scenario: if kind == AgentKind::Quorate { fixture::three() } else { fixture::hashicorp_three() },
            kind,
            ms: 600_000,
            is_failing: [false; 3],
            truth: Vec::new(),
            since: t(-3_600_000),
            skew_ms,
            cursor: WallTime::default(),
            outages: Vec::new(),
        };
        world.read_changes();
        world.poll();
        world
    }

    fn flip(&mut self, after_ms: i64, instance: usize) {
        self.ms += after_ms;
        let (node, id) = INSTANCES[instance];
        self.is_failing[instance] ^= true;
        self.truth.push(Arc::new(HealthChange {
            time: t(self.ms + self.skew_ms),
            node: node.into(),
            check_id: format!("service:{id}"),
            service_name: "web".into(),
            from: status(!self.is_failing[instance]).into(),
            status: status(self.is_failing[instance]).into(),
            output: String::new(),
        }));
    }

    fn receive(&mut self, polled: Polled) {
        self.ms += DELAY_MS;
        update(&mut self.scenario.model, Msg::Polled { agent: AgentId(0), at: t(self.ms), polled });
    }

    fn read_changes(&mut self) {
        let changes: Vec<_> = self.truth.iter().filter(|it| it.time >= self.cursor.max(self.since)).cloned().collect();
        self.cursor = changes.last().map_or(self.cursor, |change| change.time);
        let list = (self.kind == AgentKind::Quorate).then_some(HealthChanges { since: self.since, changes });
        self.receive(Polled::HealthChanges(list));
    }

    fn poll(&mut self) {
        let check = |((node, id), is_failing): (&(&str, &str), bool)| {
            fixture::service_check(node, &format!("service:{id}"), id, "up", status(is_failing), "")
        };
        self.receive(Polled::Checks(INSTANCES.iter().zip(self.is_failing).map(check).collect()));
        self.read_changes();
    }

    /// Cuts the console off while something happens.
    fn outage(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let start = t(self.ms);
        self.scenario.lost(self.ms + 1, ConnectionError::TimedOut, 1, self.ms + 1_000);
        meanwhile(self);
        self.ms += 8_000;
        self.scenario.link(self.ms, ConnectionState::Live { kind: self.kind });
        self.outages.push(start..t(self.ms));
        self.cursor = WallTime::default();
        self.read_changes();
        self.poll();
    }

    fn play(&mut self, rng: &mut SmallRng, restarts_servers: bool) {
        let flips = |world: &mut Self, rng: &mut SmallRng, count| {
            for _ in 0..count {
                world.flip([5, 900, 70_000][rng.random_range(0..3)], rng.random_range(0..INSTANCES.len()));
            }
        };
        for _ in 0..12 {
            let count = rng.random_range(1..5);
            if rng.random_bool(0.3) {
                self.outage(|world| {
                    flips(world, rng, count);
                    if restarts_servers {
                        world.since = t(world.ms + 1);
                    }
                });
            } else {
                // Only the servers' list has what happens between two polls.
                flips(self, rng, if self.kind == AgentKind::Quorate { count } else { 1 });
                self.poll();
            }
        }
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.scenario.model.cluster.event_log.store().during(t(-3_600_000)..=t(36_000_000)).map(Arc::as_ref)
    }

    fn health_entries(&self) -> Vec<&Entry> {
        let is_of_web = |entry: &&Entry| entry.subject.object.starts_with("service:web-");
        self.entries().filter(is_of_web).collect()
    }
}

fn is_about(entry: &Entry, change: &HealthChange) -> bool {
    let subject = &entry.subject;
    (&*subject.node, &*subject.object, subject.topic)
        == (&change.node, &change.check_id, Topic::Health(Health::parse(&change.status)))
}

#[test]
fn with_the_servers_list_each_change_has_one_entry_with_its_true_time() {
    for seed in 0..SEEDS {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let mut world = World::new(AgentKind::Quorate, [0, -300_000, 300_000][rng.random_range(0..3)]);
        world.play(rng, false);
        let entries = world.health_entries();
        assert_eq!(entries.len(), world.truth.len(), "seed {seed}");
        for (entry, change) in entries.iter().zip(&world.truth) {
            assert!(is_about(entry, change) && entry.at == change.time, "seed {seed}: {entry:?} {change:?}");
        }
        assert!(world.entries().all(|entry| !entry.text.contains("health may be missing")), "seed {seed}");
    }
}

#[test]
fn without_that_list_each_entry_is_true_and_each_missing_change_is_in_a_gap() {
    for (seed, kind) in (0..SEEDS).zip([AgentKind::HashiCorp, AgentKind::Quorate].into_iter().cycle()) {
        let mut world = World::new(kind, 0);
        world.play(&mut SmallRng::seed_from_u64(seed), true);
        let entries = world.health_entries();
        let tells = |entry: &Entry, change: &HealthChange| {
            let earliest = entry.not_before.map_or(entry.at.micros() - DELAY_MS * 1_000, WallTime::micros);
            is_about(entry, change) && (earliest..=entry.at.micros()).contains(&change.time.micros())
        };
        for entry in &entries {
            assert!(world.truth.iter().any(|change| tells(entry, change)), "seed {seed}: {entry:?}");
            assert_eq!(entry.not_before.is_some(), entry.text.starts_with("in the last "), "seed {seed}");
        }
        for change in world.truth.iter().filter(|change| !entries.iter().any(|entry| tells(entry, change))) {
            let outage = world.outages.iter().find(|outage| outage.contains(&change.time)).expect("an outage");
            let is_gap = |entry: &Entry| entry.subject.topic == Topic::Gap && !entry.text.contains("locks");
            assert!(world.entries().any(|entry| is_gap(entry) && entry.at == outage.start), "seed {seed}: {change:?}");
        }
    }
}

#[test]
fn a_check_that_fails_recovers_and_fails_again_has_three_rows_beside_another_instance() {
    for kind in [AgentKind::Quorate, AgentKind::HashiCorp] {
        let mut world = World::new(kind, 0);
        for instance in [0, 1, 0, 0] {
            world.flip(300, instance);
            world.poll();
        }
        let failed = "web: passing to critical (web-1)";
        for keys in ["1", "5"] {
            world.scenario.press(keys);
            let screen = world.scenario.screen(120, 60);
            let rows: Vec<_> = screen.lines().filter_map(|line| line[line.find("web: ")?..].get(..32)).collect();
            let expected = [failed, "web: passing to critical (web-2)", "web: critical to passing (web-1)", failed];
            assert_eq!(rows, expected, "{screen}");
        }
    }
}

#[test]
fn a_generated_id_leaves_the_new_status_in_its_row() {
    let mut scenario = fixture::three();
    let id = "_nomad-check-8a9f3c2e7b1d4f60a5c8e2b7d9f1a3c5e7092b4d";
    for (ms, status) in [(61_000, "passing"), (62_000, "critical")] {
        scenario.polled(ms, Polled::Checks(vec![fixture::check("srv-2", id, "payments-reconciliation", status, "")]));
    }
    let screen = scenario.screen(80, 24);
    assert!(screen.contains("payments-reconciliation: passing to critical"), "{screen}");
}

#[test]
fn a_failure_during_an_outage_does_not_get_the_time_of_the_reconnection() {
    for kind in [AgentKind::Quorate, AgentKind::HashiCorp] {
        let mut world = World::new(kind, 0);
        world.outage(|world| [0, 1, 1].into_iter().for_each(|instance| world.flip(10_000, instance)));
        world.scenario.press("5");
        let checks = &world.scenario.model.cluster.checks;
        let since = checks.find("srv-2", "service:web-1").expect("a check").since;
        let flaps = checks.find("srv-2", "service:web-2").expect("a check").history.changes().count();
        if kind == AgentKind::Quorate {
            assert_eq!((since, flaps), (Some(world.truth[0].time), 2));
            assert_shows(
                &mut world.scenario,
                &["web: passing to critical (web-2)", "web: critical to passing (web-2)"],
            );
            assert_hides(&mut world.scenario, &["in the last", "events may be missing"]);
        } else {
            assert_eq!((since, flaps), (None, 0));
            let rows = ["gap of 38s: events may be missing", "in the last 38s: web: passing to critical (web-1)"];
            assert_shows(&mut world.scenario, &rows);
        }
    }
}

#[test]
fn a_stream_that_begins_anew_has_a_gap_and_what_the_buffer_still_knows() {
    let warning = |seq, ms| Event {
        id: EventId { boot: "cd34".into(), seq },
        origin: Origin { node: "srv-1".into(), boot: "cd34".into(), seq },
        time: t(ms),
        node: "srv-1".into(),
        body: Body::Log(LogEvent::Line { level: Level::Warn, logger: "agent".into(), message: "slow".into() }),
    };
    let mut scenario = fixture::three();
    scenario.polled(61_000, Polled::PastEvents(Some(vec![warning(1, 30_000)])));
    scenario.send(Msg::Event { agent: AgentId(0), at: t(62_000), event: Box::new(warning(2, 62_000)) });
    scenario.lost(65_000, ConnectionError::TimedOut, 1, 66_000);
    scenario.link(100_000, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.frame(100_000, StreamFrame::Reset { reason: "no longer buffered".into() });
    scenario.polled(100_010, Polled::PastEvents(Some(vec![warning(2, 62_000), warning(9, 80_000)])));
    scenario.frame(100_020, StreamFrame::SnapshotEnd);
    let lines = scenario.model.cluster.event_log.newest().filter(|entry| &*entry.text == "slow");
    assert!(lines.map(|entry| entry.at).eq([80_000, 62_000, 30_000].map(t)));
    scenario.press("5");
    assert_shows(&mut scenario, &["gap of 38s: events may be missing"]);
}

#[test]
fn a_new_instance_has_no_past_health_from_its_node() {
    let mut scenario = fixture::catalog();
    let new = fixture::service_check("db-1", "c3", "web-3", "up", "critical", "");
    let mut checks = fixture::checks("warning", "");
    checks.push(new.clone());
    scenario.polled(592_000, Polled::Checks(checks));
    scenario.press("4 G");
    scenario.screen(120, 36);
    let entry = fixture::entry("db-1", "172.20.20.31", "web-3", 8081, &[], &[fixture::serf("db-1"), new]);
    scenario.polled(592_000, fixture::instances("web", vec![entry]));
    scenario.tick(600_000);
    scenario.press("/");
    scenario.type_text("web");
    scenario.press("enter");
    let screen = scenario.screen(200, 50);
    assert!(screen.contains("·······✖") && !screen.contains("●✖"), "{screen}");
}

#[test]
fn a_change_of_a_member_at_consul_has_one_row_whether_its_log_line_is_early_late_or_lost() {
    let poll = |scenario: &mut Scenario, ms, is_alive| {
        let row = |member: &Member| {
            let MemberState { name, address, port, tags, .. } = member.state.clone();
            let status = if is_alive || name != "srv-2" { 1 } else { 4 };
            AgentMember { name, addr: address, port, tags, status, ..AgentMember::default() }
        };
        let rows = scenario.model.cluster.members.lan().map(row).collect();
        scenario.polled(ms, Polled::Members(rows));
    };
    for seed in 0..SEEDS {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut scenario = fixture::hashicorp_three();
        let changes = [("failed", "Failed"), ("joined", "Join")].repeat(3);
        for (ms, (word, event)) in (20_000..).step_by(20_000).zip(&changes) {
            let is_alive = *word == "joined";
            let line = format!("[INFO]  agent.server.serf.lan: serf: EventMember{event}: srv-2 172.20.20.11");
            let [is_early, is_late] = [[true, false], [false, true], [false, false]][rng.random_range(0..3)];
            if is_early {
                scenario.log_line(ms, &line);
                // This response was under way when the line was logged.
                poll(&mut scenario, ms + 1, !is_alive);
            }
            poll(&mut scenario, ms + 500, is_alive);
            if is_late {
                scenario.log_line(ms + 501, &line);
            }
            poll(&mut scenario, ms + 1_500, is_alive);
        }
        let word = |entry: &Entry| match entry.subject.topic {
            Topic::Member(_, word) => Some(word),
            _ => None,
        };
        let words: Vec<&str> = scenario.model.cluster.event_log.newest().filter_map(word).collect();
        assert_eq!(words, ["joined", "failed"].repeat(3), "seed {seed}");
    }
}
