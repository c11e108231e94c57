//! The guided demo selects the node that it names, and goes on only when the event of a step has happened.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_hides, assert_shows, member, raft_state, t};
use console_ui::messages::{DemoAction, DemoFault, Effect, FaultKind, Msg};
use shared_events::*;

/// Plays the demo's cluster. The agent in use is srv-1.
struct Demo {
    scenario: Scenario,
    ms: i64,
    term: u64,
    leader: usize,
    faults: Vec<DemoFault>,
}

impl Demo {
    /// Three servers that are up. The leader srv-3 is not the first row.
    fn new() -> Self {
        let mut demo = Self { scenario: fixture::three(), ms: 60_000, term: 41, leader: 0, faults: Vec::new() };
        demo.scenario.model.setup.demo = true;
        demo.shows("Try 1 of 4: waiting for three servers and a leader");
        demo.elect(2);
        demo.report(2, MemberStatus::Alive);
        demo
    }

    #[track_caller]
    fn shows(&mut self, text: &str) {
        // Draw twice, because the tour advances by only one step in each frame.
        for _ in 0..2 {
            self.ms += 10;
            self.scenario.tick(self.ms);
        }
        assert_shows(&mut self.scenario, &[text]);
        let line = self.scenario.model.tour_text().expect("the guide");
        assert!(line.chars().count() <= 78, "{line}");
    }

    fn report(&mut self, at: usize, status: MemberStatus) {
        let report =
            MemberReport::from(member(&format!("srv-{}", at + 1), &format!("172.20.20.1{at}"), IDS[at], status));
        let is_alive = status == MemberStatus::Alive;
        let event = if is_alive { MemberEvent::Joined(report) } else { MemberEvent::Failed(report) };
        self.scenario.event(self.ms, "srv-1", Body::Member(event));
        if is_alive {
            self.answers(at);
        }
    }

    fn elect(&mut self, leader: usize) {
        (self.term, self.leader) = (self.term + 1, leader);
        let role = if leader == 0 { Role::Leader } else { Role::Follower };
        let state = raft_state(3, role, self.term, Some(leader), Some(self.ms));
        self.scenario.event(self.ms, "srv-1", Body::Raft(RaftEvent::State(state)));
    }

    fn answers(&mut self, at: usize) {
        let Body::Replication(ReplicationEvent::Progress(progress)) = fixture::progress(at, self.leader, 18_204, 10)
        else {
            unreachable!()
        };
        let progress = ReplicationEvent::Progress(Progress { term: self.term, ..progress });
        self.scenario.event(self.ms, "srv-1", Body::Replication(progress));
    }

    /// Presses a key of the demo, which must refer to this node.
    #[track_caller]
    fn press(&mut self, key: &str, expected: &str) {
        let effects = self.scenario.press(key);
        let [Effect::Demo { node, action }] = &effects[..] else { panic!("{effects:?}") };
        assert_eq!(node, expected);
        let kind = match action {
            DemoAction::Kill | DemoAction::Start => FaultKind::Killed,
            DemoAction::Pause => FaultKind::Paused,
            DemoAction::Isolate => FaultKind::Isolated,
        };
        let fault = DemoFault { node: node.clone(), kind };
        if self.faults.contains(&fault) {
            self.faults.retain(|other| *other != fault)
        } else {
            self.faults.push(fault)
        }
        let node = node.clone();
        let faults = self.faults.clone();
        self.scenario.send(Msg::DemoDone { at: t(self.ms), node, result: Ok("changed".into()), faults });
    }

    fn goto(&mut self, node: &str) {
        self.scenario.type_text(&format!(":goto {node}"));
        self.scenario.press("enter");
    }
}

#[test]
fn each_key_hits_the_named_node_and_each_step_waits_for_its_event() {
    let mut demo = Demo::new();
    demo.shows("Try 1 of 4: a crash; K kills the leader srv-3");
    demo.shows("▸★ srv-3");
    demo.press("K", "srv-3");
    demo.report(2, MemberStatus::Failed);
    demo.shows("waiting for the others to replace srv-3");
    demo.elect(1);
    demo.shows("srv-2 leads now, 3 shows the votes; B starts srv-3");
    demo.scenario.press("3");
    demo.shows("srv-2 leads now, the timeline shows the gap; B starts srv-3");
    demo.press("B", "srv-3");
    demo.shows("Try 2 of 4: waiting for three servers");
    demo.report(2, MemberStatus::Alive);
    demo.shows("C cuts the leader srv-2 off");
    demo.report(2, MemberStatus::Failed);
    demo.shows("C cuts the leader srv-2 off");
    demo.report(2, MemberStatus::Alive);
    demo.press("C", "srv-2");
    demo.shows("waiting for the others to replace srv-2");
    demo.elect(0);
    demo.shows("srv-1 leads the others, 6 compares both sides; C reconnects srv-2");
    demo.press("C", "srv-2");
    demo.shows("Try 3 of 4: a lost quorum; K kills srv-2");
    demo.press("K", "srv-2");
    demo.shows("K kills srv-3");
    demo.press("K", "srv-3");
    demo.shows("waiting for the quorum to be lost");
    let deposed = RaftState { confirmed: false, ..raft_state(3, Role::Leader, demo.term, Some(0), None) };
    demo.scenario.event(demo.ms, "srv-1", Body::Raft(RaftEvent::State(deposed)));
    demo.scenario.stopped(demo.ms, &[1, 2]);
    demo.shows("no quorum, o shows the recovery steps; B starts srv-2");
    demo.press("B", "srv-2");
    demo.scenario.stopped(demo.ms, &[]);
    demo.elect(0);
    demo.report(2, MemberStatus::Failed);
    demo.report(1, MemberStatus::Alive);
    demo.shows("one server is still missing; B starts srv-3");
    demo.press("B", "srv-3");
    demo.shows("Try 3 of 4: waiting for three servers");
    demo.report(2, MemberStatus::Alive);
    demo.shows("Done. Next: # groups");
    demo.scenario.tick(130_000);
    assert_hides(&mut demo.scenario, &["Done:"]);
}

#[test]
fn killing_a_follower_does_not_count() {
    let mut demo = Demo::new();
    demo.shows("K kills the leader srv-3");
    demo.goto("srv-2");
    demo.shows("type :goto srv-3, then K kills the leader srv-3");
    demo.press("K", "srv-2");
    demo.report(1, MemberStatus::Failed);
    demo.shows("Try 1 of 4: the tour is paused; B starts srv-2");
    demo.press("B", "srv-2");
    demo.report(1, MemberStatus::Alive);
    demo.shows("Try 1 of 4: a crash; K kills the leader srv-3");
    demo.press("K", "srv-3");
}

#[test]
fn leader_that_returns_before_an_election_does_not_count() {
    let mut demo = Demo::new();
    demo.shows("K kills the leader srv-3");
    demo.press("K", "srv-3");
    demo.shows("waiting for the others");
    demo.press("B", "srv-3");
    demo.shows("Try 1 of 4: a crash; K kills the leader srv-3");
}

#[test]
fn selection_follows_a_new_leader_unless_the_operator_filters() {
    let mut demo = Demo::new();
    demo.shows("K kills the leader srv-3");
    demo.elect(1);
    demo.shows("a crash; K kills the leader srv-2");
    demo.scenario.type_text("2/db-1");
    demo.scenario.press("enter");
    demo.elect(0);
    demo.shows("type :goto srv-1");
    demo.press("H", "db-1");
    demo.shows("the tour is paused; H resumes db-1");
}
