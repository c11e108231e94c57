//! Elections of HashiCorp's servers, put together from the logs of all agents.

use std::collections::BTreeMap;

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, answer, t};
use console_ui::messages::connection::{AgentId, ConnectionError, ConnectionState};
use console_ui::messages::effect::Discover;
use console_ui::messages::polled::Polled;
use console_ui::messages::{DiscoveredServer, Effect, ListedServer, Msg};
use console_ui::subjects::elections::post_mortem;
use console_ui::update::refresh_derived;
use serde_json::json;
use shared_cluster::election::{Election, OutageDuration, Outcome};
use shared_events::VoteAnswer::{Granted, Refused, Silent};

/// Sends the follower's own Raft state, in which it last heard from the leader `silent` ago.
fn stats(scenario: &mut Scenario, agent: u8, ms: i64, term: u64, silent: &str, leader: &str) {
    let stats = json!({"state": "Follower", "term": term.to_string(), "last_contact": silent, "leader_addr": leader,
        "last_log_index": "30", "commit_index": "30", "applied_index": "30"});
    scenario.send(Msg::Polled { agent: AgentId(agent), at: t(ms), polled: Polled::Stats(answer(stats)) });
}

const RAFT: &str = "agent.server.raft:";

/// srv-3, the leader, dies at 20 s. srv-1 stands at 27 s, srv-2 at the same time, and srv-2 wins at 33 s.
fn killed_leader() -> Scenario {
    lose_leader(fixture::hashicorp_three())
}

fn lose_leader(mut scenario: Scenario) -> Scenario {
    stats(&mut scenario, 0, 18_000, 2, "100ms", "172.20.20.12:8300");
    stats(&mut scenario, 1, 24_000, 2, "4.1s", "172.20.20.12:8300");
    for (agent, id, node, at) in [(0, IDS[0], "172.20.20.10", 27_000), (1, IDS[1], "172.20.20.11", 27_010)] {
        let lost =
            format!("[WARN]  {RAFT} heartbeat timeout reached, starting election: last-leader=172.20.20.12:8300");
        scenario.log_line_of(agent, at, &lost);
        let stands =
            format!("[INFO]  {RAFT} entering candidate state: node=\"Node at {node}:8300 [Candidate]\" term=3");
        scenario.log_line_of(agent, at + 1, &stands);
        scenario.log_line_of(agent, at + 2, &format!("[DEBUG] {RAFT} votes: needed=2"));
        scenario.log_line_of(agent, at + 3, &format!("[DEBUG] {RAFT} vote granted: from={id} term=3 tally=1"));
        let failed =
            format!("[ERROR] {RAFT} failed to make requestVote RPC: target=\"{{Voter {} x:8300}}\" error=x", IDS[2]);
        scenario.log_line_of(agent, at + 4, &failed);
    }
    for line in [
        "[WARN]  {R} Election timeout reached, restarting election",
        "[INFO]  {R} entering candidate state: node=\"Node at 172.20.20.11:8300 [Candidate]\" term=4",
        "[DEBUG] {R} votes: needed=2",
        "[DEBUG] {R} vote granted: from={2} term=4 tally=1",
        "[DEBUG] {R} vote granted: from={1} term=4 tally=2",
        "[INFO]  {R} election won: tally=2",
    ] {
        scenario.log_line_of(1, 33_000, &line.replace("{R}", RAFT).replace("{1}", IDS[0]).replace("{2}", IDS[1]));
    }
    scenario.log_line(33_002, &format!("[INFO]  {RAFT} entering follower state: follower=\"Node at x\" leader="));
    scenario.log_line(33_010, "[INFO]  agent.server: New leader elected: payload=srv-2");
    scenario.polled(33_500, Polled::Leader(Some("172.20.20.11:8300".into())));
    scenario
}

fn election<'a>(scenario: &'a Scenario, term: u64, candidate: &str) -> &'a Election {
    scenario.model.cluster.raft.elections.find(term, candidate).expect("the election")
}

#[test]
fn lost_and_won_elections_have_cause_votes_and_outage() {
    let mut scenario = killed_leader();
    let votes = |answers: [_; 3]| -> BTreeMap<String, _> {
        ["srv-1", "srv-2", "srv-3"].map(str::to_owned).into_iter().zip(answers).collect()
    };
    let lost = election(&scenario, 3, "srv-1");
    assert_eq!((lost.cause.as_str(), lost.outcome), ("heartbeat timeout", Outcome::Lost));
    assert_eq!(lost.votes, votes([Granted, Refused, Silent]));
    let timed_out = election(&scenario, 3, "srv-2");
    assert_eq!((timed_out.outcome, &timed_out.votes), (Outcome::TimedOut, &votes([Refused, Granted, Silent])));
    let won = election(&scenario, 4, "srv-2");
    assert_eq!((won.cause.as_str(), won.outcome, won.tally), ("election timeout", Outcome::Won, Some(2)));
    // The outage is measured from the last contact with the old leader, at 19.9 s.
    assert_eq!(won.outage, Some(OutageDuration::Millis(13_100)));
    assert_eq!(scenario.model.cluster.raft.last_outage, won.outage);
    scenario.tick(35_000);
    scenario.press("3");
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!("hashicorp_killed_leader_120x36", scenario.screen(120, 36)));
}

#[test]
fn refusal_in_a_voters_log_belongs_to_the_candidates_election() {
    let mut scenario = fixture::hashicorp_three();
    // The voter's log line arrives before those of the candidate, which can happen.
    let refused = "rejecting vote request since we have a leader: from=172.20.20.11:8300 leader=172.20.20.12:8300";
    scenario.log_line(20_000, &format!("[WARN]  {RAFT} {refused}"));
    scenario.log_line_of(1, 19_990, &format!("[INFO]  {RAFT} entering candidate state: node=x term=3"));
    scenario.log_line_of(1, 19_990, &format!("[DEBUG] {RAFT} votes: needed=2"));
    assert_eq!(election(&scenario, 3, "srv-2").votes, BTreeMap::from([("srv-1".to_owned(), Refused)]));
    assert!(scenario.model.cluster.raft.has_leader(), "the agent in use still follows its leader");
}

#[test]
fn winner_without_a_readable_log_has_an_election_without_votes() {
    let mut scenario = fixture::hashicorp_three();
    scenario.polled(20_000, Polled::Leader(None));
    scenario.log_line(21_000, "[INFO]  agent.server: New leader elected: payload=srv-2");
    scenario.polled(21_500, Polled::Leader(Some("172.20.20.11:8300".into())));
    stats(&mut scenario, 0, 22_000, 7, "5ms", "172.20.20.11:8300");
    let won = election(&scenario, 7, "srv-2");
    assert_eq!((won.outcome, won.votes.len(), won.cause.as_str()), (Outcome::Won, 0, ""));
}

#[test]
fn other_clusters_do_not_mix_with_the_displayed_one() {
    let mut scenario = fixture::hashicorp_three();
    let agent = scenario.model.cluster.agents[1].identity.as_mut().expect("an identity");
    agent.node = "elsewhere".into();
    scenario.log_line_of(1, 20_000, &format!("[INFO]  {RAFT} entering candidate state: node=x term=3"));
    scenario.log_line_of(1, 20_000, &format!("[DEBUG] {RAFT} votes: needed=2"));
    assert!(scenario.model.cluster.raft.elections.is_empty());
}

fn causes(scenario: &Scenario) -> Vec<&str> {
    scenario.model.cluster.raft.elections.newest().map(|election| election.cause.as_str()).collect()
}

fn lose_connection(scenario: &mut Scenario, ms: i64, error: ConnectionError) {
    scenario.send(Msg::Connection { agent: AgentId(2), at: t(ms), state: ConnectionState::Unobserved { error } });
}

const GOSSIP_FAILS: &str = "[INFO]  agent.server.serf.lan: serf: EventMemberFailed: srv-3 172.20.20.12";

#[test]
fn death_of_the_leader_is_the_cause_of_all_attempts_and_heads_the_post_mortem() {
    let mut scenario = fixture::hashicorp_three();
    lose_connection(&mut scenario, 12_000, ConnectionError::Refused);
    for ms in [13_000, 14_000, 15_000] {
        let suspect = "memberlist: Suspect srv-3 has failed, no acks received";
        scenario.log_line(ms, &format!("[INFO]  agent.server.memberlist.lan: {suspect}"));
    }
    let mut scenario = lose_leader(scenario);
    assert_eq!(causes(&scenario), ["leader srv-3 died"; 3]);
    scenario.press("3 tab");
    let effects = scenario.press("Y");
    let [Effect::Copy(text)] = effects.as_slice() else { panic!("{effects:?}") };
    assert_eq!(text.lines().next(), Some("# Election of term 4: srv-2 won (leader srv-3 died)"));
    assert!(!text.contains('=') && !text.contains("memberlist"), "no raw log line: {text}");
    assert_eq!(text.matches("suspected by srv-1").count(), 1, "{text}");
}

#[test]
fn gossip_names_the_cause_after_the_election() {
    let mut scenario = killed_leader();
    lose_connection(&mut scenario, 34_000, ConnectionError::TimedOut);
    scenario.log_line(36_000, GOSSIP_FAILS);
    assert_eq!(causes(&scenario), ["leader srv-3 failed"; 3]);
}

#[test]
fn leader_that_answers_the_console_or_dies_later_is_not_the_cause() {
    let timeouts = ["election timeout", "heartbeat timeout", "heartbeat timeout"];
    let mut scenario = killed_leader();
    scenario.log_line(36_000, GOSSIP_FAILS);
    assert_eq!(causes(&scenario), timeouts);
    let mut scenario = killed_leader();
    lose_connection(&mut scenario, 40_000, ConnectionError::Refused);
    assert_eq!(causes(&scenario), timeouts);
}

/// Sends Raft's lines of one server. `{1}` is the ID of srv-1, `{@1}` its address.
fn raft_lines(scenario: &mut Scenario, agent: u8, ms: i64, lines: &[&str]) {
    for line in lines {
        let mut line = line.replacen("] ", &format!("] {RAFT} "), 1);
        for (n, id) in (1..).zip(IDS) {
            line = line
                .replace(&format!("{{{n}}}"), id)
                .replace(&format!("{{@{n}}}"), &format!("172.20.20.1{}:8300", n - 1));
        }
        scenario.log_line_of(agent, ms, &line);
    }
}

const HEARTBEAT_LOST: &str =
    "[WARN] heartbeat timeout reached, starting election: last-leader-addr={@3} last-leader-id={3}";
const ENTERS: &str = r#"[INFO] entering candidate state: node="Node at {@2} [Candidate]" term=3"#;
const NEEDS: &str = "[DEBUG] calculated votes needed: needed=2 term=3";
const ASKS_FOR_PRE_VOTES: [&str; 7] = [
    ENTERS,
    "[DEBUG] asking for pre-vote: term=3 from={1} address={@1}",
    "[DEBUG] pre-voting for self: term=3 id={2}",
    "[DEBUG] asking for pre-vote: term=3 from={3} address={@3}",
    NEEDS,
    "[DEBUG] pre-vote received: from={2} term=3 tally=0",
    "[DEBUG] pre-vote granted: from={2} term=3 tally=1",
];
const ASKS_FOR_VOTES: [&str; 3] = [
    "[DEBUG] asking for vote: term=3 from={1} address={@1}",
    "[DEBUG] voting for self: term=3 id={2}",
    "[DEBUG] asking for vote: term=3 from={3} address={@3}",
];
const WINS: [&str; 3] = [
    "[DEBUG] vote granted: from={2} term=3 tally=1",
    "[DEBUG] vote granted: from={1} term=3 tally=2",
    "[INFO] election won: term=3 tally=2",
];

/// srv-2 has no link to srv-3, the leader, and fails 200 pre-votes from 20 s on. Then the link returns.
fn failed_pre_votes() -> Scenario {
    let mut scenario = fixture::hashicorp_three();
    stats(&mut scenario, 0, 18_000, 2, "10ms", "172.20.20.12:8300");
    for round in 0..200 {
        let ms = 20_000 + round * 7_000;
        let timeout = if round == 0 { HEARTBEAT_LOST } else { "[WARN] Election timeout reached, restarting election" };
        let refusal = "[WARN] rejecting pre-vote request since we have a leader: from={@2} leader={@3} leader-id={3}";
        raft_lines(&mut scenario, 0, ms + 1, &[refusal]);
        raft_lines(&mut scenario, 1, ms, &[timeout]);
        raft_lines(&mut scenario, 1, ms, &ASKS_FOR_PRE_VOTES);
        let answers = [
            "[DEBUG] pre-vote received: from={1} term=2 tally=1",
            "[DEBUG] pre-vote denied: from={1} term=2 tally=1",
            r#"[ERROR] failed to make requestVote RPC: target="{Voter {3} {@3}}" error="i/o timeout" term=3"#,
            "[DEBUG] pre-vote received: from={3} term=3 tally=1",
            "[DEBUG] pre-vote denied: from={3} term=3 tally=1",
            "[INFO] pre-vote campaign failed, waiting for election timeout: term=3 tally=1 refused=2 votesNeeded=2",
        ];
        raft_lines(&mut scenario, 1, ms + 2, &answers);
    }
    let follows =
        r#"[INFO] entering follower state: follower="Node at {@2} [Follower]" leader-address={@3} leader-id={3}"#;
    raft_lines(&mut scenario, 1, 1_415_000, &[follows]);
    scenario
}

#[test]
fn failed_pre_votes_are_one_row_with_their_voters_and_begin_no_term() {
    let scenario = failed_pre_votes();
    let rows: Vec<_> = scenario.model.cluster.raft.elections.newest().collect();
    let [row] = rows.as_slice() else { panic!("{rows:?}") };
    assert_eq!((row.outcome, row.at, row.cause.as_str()), (Outcome::PreVote, t(20_000), "heartbeat timeout"));
    assert_eq!(row.votes.values().copied().collect::<Vec<_>>(), [Refused, Granted, Silent]);
    assert_eq!((row.tally, row.need, scenario.model.cluster.raft.term), (Some(1), Some(2), Some(2)));
    assert!(row.steps.iter().any(|step| step.text == "pre-vote refused by srv-1: term 3, we have a leader"), "{row:?}");
}

#[test]
fn election_long_after_failed_pre_votes_has_its_own_time_cause_and_votes() {
    let mut scenario = failed_pre_votes();
    let ms = 9_000_000;
    lose_connection(&mut scenario, ms - 5_000, ConnectionError::Refused);
    raft_lines(&mut scenario, 1, ms, &[HEARTBEAT_LOST]);
    raft_lines(&mut scenario, 1, ms, &ASKS_FOR_PRE_VOTES);
    let granted = [
        "[DEBUG] pre-vote received: from={1} term=3 tally=1",
        "[DEBUG] pre-vote granted: from={1} term=3 tally=2",
        "[INFO] pre-vote successful, starting election: term=3 tally=2 refused=0 votesNeeded=2",
    ];
    raft_lines(&mut scenario, 1, ms + 2, &granted);
    assert_eq!((scenario.model.cluster.raft.term, election(&scenario, 3, "srv-2").votes.len()), (Some(3), 0));
    raft_lines(&mut scenario, 1, ms + 3, &ASKS_FOR_VOTES);
    raft_lines(&mut scenario, 1, ms + 9, &WINS);
    assert_eq!(causes(&scenario), ["leader srv-3 died", "heartbeat timeout"]);
    let won = election(&scenario, 3, "srv-2");
    assert_eq!((won.outcome, won.at, won.tally, won.need), (Outcome::Won, t(ms), Some(2), Some(2)));
    let report = post_mortem::markdown(&scenario.model, won);
    assert!(!report.contains("Attempts") && !report.contains("pre-vote failed"), "{report}");
}

#[test]
fn transfer_is_the_cause_even_without_the_leaders_log() {
    let mut scenario = failed_pre_votes();
    for lines in [&[ENTERS][..], &ASKS_FOR_VOTES, &[NEEDS], &WINS] {
        raft_lines(&mut scenario, 1, 2_000_000, lines);
    }
    assert_eq!(causes(&scenario), ["leadership transfer", "heartbeat timeout"]);
}

fn discovered(node: &str, address: &str, error: Option<ConnectionError>) -> DiscoveredServer {
    DiscoveredServer { node: node.into(), address: address.into(), error, proven_name: None }
}

#[test]
fn discovery_connects_to_the_servers_that_answer() {
    let mut scenario = fixture::three();
    let effects = scenario.press("d");
    let listed = |node: &str, host: &str| ListedServer { node: node.into(), host: host.into() };
    let servers = vec![listed("srv-2", "172.20.20.11"), listed("srv-3", "172.20.20.12")];
    assert_eq!(effects, [Effect::Discover { agent: AgentId(0), servers, with_token: false }]);
    let servers = vec![
        discovered("srv-2", "172.20.20.11:8500", None),
        discovered("srv-3", "172.20.20.12:8500", Some(ConnectionError::Refused)),
        discovered("srv-4", "172.20.20.13:8500", Some(ConnectionError::Forbidden)),
    ];
    scenario.send(Msg::Discovered { at: t(41_000), with_token: false, servers });
    let text = scenario.model.place.status_message.as_ref().expect("a message").text.clone();
    assert_eq!(
        text,
        "connected to srv-2; srv-4: needs a token, D sends this console's; srv-3: 172.20.20.12:8500 refused the connection"
    );
    let connects = |scenario: &mut Scenario| {
        let effects = refresh_derived(&mut scenario.model);
        effects.into_iter().filter(|effect| matches!(effect, Effect::Connect { .. })).collect::<Vec<_>>()
    };
    let agent = AgentId(1);
    let like = AgentId(0);
    let address = "172.20.20.11:8500".to_owned();
    assert_eq!(
        connects(&mut scenario),
        [Effect::Connect { agent, like, address, with_token: false, proven_name: None }]
    );
    assert_eq!(connects(&mut scenario), []);
}

#[test]
fn a_former_server_that_is_out_of_reach_is_given_up_until_it_is_found_again() {
    let mut scenario = fixture::three();
    scenario.model.setup.discover = Discover::WithoutToken;
    let effects = |scenario: &mut Scenario| {
        let mut effects = refresh_derived(&mut scenario.model);
        effects.retain(|effect| matches!(effect, Effect::Connect { .. } | Effect::Disconnect(_)));
        effects
    };
    let former = || discovered("srv-9", "172.20.20.19:8500", None);
    let servers = vec![discovered("srv-2", "172.20.20.11:8500", None), former()];
    scenario.send(Msg::Discovered { at: t(61_000), with_token: false, servers });
    assert!(matches!(effects(&mut scenario)[..], [Effect::Connect { .. }, Effect::Connect { .. }]));
    for agent in [AgentId(1), AgentId(2)] {
        let state = ConnectionState::Unobserved { error: ConnectionError::Refused };
        scenario.send(Msg::Connection { agent, at: t(62_000), state });
    }
    assert_eq!(effects(&mut scenario), [Effect::Disconnect(AgentId(2))]);
    assert_eq!(effects(&mut scenario), []);
    assert!(!scenario.model.cluster.agents[2].can_be_used());
    scenario.send(Msg::Discovered { at: t(63_000), with_token: false, servers: vec![former()] });
    assert!(matches!(effects(&mut scenario)[..], [Effect::Connect { agent: AgentId(2), .. }]));
}

#[test]
fn unreadable_log_of_another_agent_is_reported_once() {
    let mut scenario = fixture::hashicorp_three();
    for ms in [20_000, 25_000] {
        let state = ConnectionState::Unobserved { error: ConnectionError::Refused };
        scenario.send(Msg::Connection { agent: AgentId(1), at: t(ms), state });
    }
    let text = "cannot read the elections of 172.20.20.11:8500: it refused the connection";
    assert_eq!(scenario.model.cluster.event_log.newest().filter(|entry| *entry.text == *text).count(), 1);
}
