//! Tests of the effects that the observer derives from two successive states.

use super::*;

fn own() -> ObservedServer {
    let peer = Peer { name: "one".to_owned(), address: "10.0.0.1:8300".to_owned() };
    ObservedServer { id: ServerId(1), peer }
}

fn peer(n: u128) -> RaftPeer {
    RaftPeer {
        id: ServerId(n).to_string(),
        node: ["", "one", "two", "three"][n as usize].to_owned(),
        address: format!("10.0.0.{n}:8300"),
        voter: true,
    }
}

/// A state in a configuration of servers 1 to `voters`; `leader` is 0 for none.
fn state(role: Role, term: u64, leader: u128, voters: u128) -> RaftState {
    RaftState {
        role,
        term,
        leader_id: (leader > 0).then(|| ServerId(leader).to_string()),
        confirmed: leader > 0,
        leader_since: None,
        last_log: term,
        commit: 0,
        applied: 0,
        snapshot: 0,
        peers: (1..=voters).map(peer).collect(),
        differences: Vec::new(),
        is_excluded: false,
        is_disk_slow: false,
        widened_timing: None,
    }
}

/// A short description of each effect, except for `State`, which follows every change.
fn describe(effects: Vec<Effect>) -> Vec<String> {
    let describe = |effect| {
        Some(match effect {
            Effect::Log(Line::InitialConfiguration { index, servers }) => format!("configuration {index} {servers}"),
            Effect::Log(Line::Follower { leader }) => format!("follower {leader}"),
            Effect::Log(Line::Leader) => "leader".to_owned(),
            Effect::Log(Line::AddedPeer { id }) => format!("added {}", id.trim_start_matches(['0', '-'])),
            Effect::Log(Line::Pipelining { peer }) => format!("pipelining {}", peer.node),
            Effect::StepDown { term, .. } => format!("+down {term}"),
            Effect::Notice(Notice::Election(event)) => format!("{event:?}"),
            Effect::Notice(Notice::Raft(event)) => match event {
                RaftEvent::State(_) => return None,
                RaftEvent::LeaderLost { term, leader_id, .. } => format!("+gone {term} {}", leader_id.len()),
                RaftEvent::LeaderElected { term, leader, leaderless_ms, .. } => {
                    format!("+elected {term} {leader} {leaderless_ms}")
                }
                RaftEvent::LeaderConfirmed { term } => format!("+confirmed {term}"),
                RaftEvent::Gap { from_term, to_term } => format!("+gap {from_term}-{to_term}"),
                RaftEvent::MembershipChanged { peers } => format!("+members {}", peers.len()),
                RaftEvent::SnapshotTaken { index } => format!("+snapshot {index}"),
                RaftEvent::SnapshotRestored { index } => format!("+restored {index}"),
            },
            Effect::Notice(Notice::Replication(_)) => "+progress".to_owned(),
        })
    };
    effects.into_iter().filter_map(describe).collect()
}

fn observer(state: RaftState) -> Observer {
    Observer::new(own(), Moment::from_micros(0), 1, state).0
}

/// Checks the effects of a change from one state to another 250 ms later.
#[track_caller]
fn check(old: RaftState, new: RaftState, expected: &[&str]) {
    let effects = observer(old).update(Moment::from_micros(250_000), WallTime::from_micros(9), new);
    assert_eq!(describe(effects), expected);
}

use Role::{Candidate, Follower, Leader};

#[test]
fn the_first_lines_are_the_configuration_and_the_role() {
    let effects = Observer::new(own(), Moment::default(), 1, state(Follower, 0, 0, 1)).1;
    let id = ServerId(1);
    let servers = format!("[{{Suffrage:Voter ID:{id} Address:10.0.0.1:8300}}]");
    assert_eq!(describe(effects), [format!("configuration 1 {servers}"), "follower ".to_owned()]);
    let effects = Observer::new(own(), Moment::default(), 0, state(Follower, 0, 0, 0)).1;
    assert_eq!(describe(effects)[0], "configuration 0 []");
}

#[test]
fn a_candidacy_is_not_reported_and_a_won_leadership_is() {
    let mut observer = observer(state(Follower, 4, 0, 3));
    let now = Moment::from_micros(1);
    let effects = describe(observer.update(now, WallTime::from_micros(9), state(Candidate, 5, 0, 3)));
    assert_eq!(effects, Vec::<String>::new());
    let effects = describe(observer.update(now, WallTime::from_micros(9), state(Leader, 5, 1, 3)));
    assert_eq!(effects, ["leader", "added 2", "added 3", "+elected 5 one 0", "+confirmed 5", "+progress"]);
    assert_eq!(observer.state().leader_since, Some(WallTime::from_micros(9)));
}

#[test]
fn every_change_of_leader_is_reported() {
    check(state(Follower, 4, 2, 3), state(Follower, 4, 2, 3), &[]);
    check(state(Follower, 4, 2, 3), state(Follower, 5, 0, 3), &["+gone 4 36"]);
    check(state(Follower, 4, 2, 3), state(Follower, 5, 3, 3), &["+gone 4 36", "+elected 5 three 0", "+confirmed 5"]);
    check(state(Follower, 4, 0, 3), state(Follower, 5, 3, 3), &["+elected 5 three 250", "+confirmed 5"]);
    check(state(Leader, 4, 1, 3), state(Follower, 5, 0, 3), &["+down 4", "+gone 4 36", "follower "]);
    let deposed = ["+down 4", "+gone 4 36", "follower 10.0.0.2:8300", "+elected 5 two 0", "+confirmed 5"];
    check(state(Leader, 4, 1, 3), state(Follower, 5, 2, 3), &deposed);
    check(state(Follower, 4, 0, 3), state(Follower, 7, 0, 3), &["+gap 5-6"]);
}

#[test]
fn a_leader_is_confirmed_when_a_quorum_answers() {
    let cut_off = RaftState { confirmed: false, ..state(Leader, 4, 1, 3) };
    check(state(Leader, 4, 1, 3), cut_off.clone(), &["+progress"]);
    check(cut_off, state(Leader, 4, 1, 3), &["+confirmed 4", "+progress"]);
}

#[test]
fn members_and_snapshots_are_reported() {
    check(state(Follower, 4, 2, 2), state(Follower, 4, 2, 3), &["+members 3"]);
    let later = RaftState { snapshot: 90, ..state(Follower, 4, 2, 3) };
    check(state(Follower, 4, 2, 3), later, &["+snapshot 90"]);
}

#[test]
fn progress_is_reported_once_a_second_while_it_changes() {
    let mut observer = observer(state(Leader, 4, 1, 1));
    let mut step = |at_ms: u64, applied: u64| {
        let now = Moment::from_micros(at_ms * 1_000);
        let effects =
            describe(observer.update(now, WallTime::default(), RaftState { applied, ..state(Leader, 4, 1, 1) }));
        (effects.len(), observer.deadline().map(|at| at.micros() / 1_000))
    };
    assert_eq!(step(0, 1), (1, None));
    assert_eq!(step(300, 2), (0, Some(1_000)));
    assert_eq!(step(600, 3), (0, Some(1_000)));
    assert_eq!(step(1_000, 3), (1, None));
    assert_eq!(step(1_001, 3), (0, None));
}

#[test]
fn term_keeps_its_start_when_its_leader_is_lost_and_found() {
    let mut observer = observer(state(Role::Follower, 2, 0, 3));
    let mut since = |second: i64, term, leader| {
        let wall = WallTime::from_micros(second);
        observer.update(Moment::from_micros(0), wall, state(Role::Follower, term, leader, 3));
        observer.state().leader_since.map(WallTime::micros)
    };
    assert_eq!([since(1, 2, 2), since(2, 2, 0), since(3, 2, 2), since(4, 3, 2)], [Some(1), None, Some(1), Some(4)]);
}
