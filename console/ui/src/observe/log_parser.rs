//! Parses lines of `/v1/agent/monitor`, the only place where HashiCorp's agents report votes and suspicions. Pure.
//!
//! Supports Consul 1.8 to 2.1: `TIME [LEVEL]  logger: message: key=value …`.

use shared_events::Level;
use shared_time::WallTime;

/// A parsed line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Line<'a> {
    pub(crate) at: Option<WallTime>,
    pub(crate) level: Level,
    /// Logger name, such as `agent.server.raft`
    pub(super) logger: &'a str,
    /// The message including its fields
    pub(super) message: &'a str,
}

/// Structured content of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fact<'a> {
    HeartbeatLost {
        last_leader: &'a str,
    },
    /// The logging server became a candidate. Consul: since 1.20 a pre-vote comes first, and `term` may never begin.
    BecameCandidate {
        term: u64,
    },
    /// The logging server requests a vote or a pre-vote, of itself or of another server. Consul: 1.8 does not log this.
    Requests {
        term: u64,
        is_pre_vote: bool,
    },
    VotesNeeded(u32),
    VoteGranted {
        from: &'a str,
        term: u64,
        tally: u32,
    },
    /// The logging server refused its vote. `candidate` is a Raft address.
    VoteRefused {
        candidate: &'a str,
        reason: &'a str,
        is_pre_vote: bool,
    },
    /// The request for a vote failed: that server is down or unreachable.
    NoAnswer {
        voter: &'a str,
        /// Whether the host of that server refused the connection.
        is_refused: bool,
    },
    /// The answer to a pre-vote has arrived; the next line has its content.
    PreVoteReceived,
    /// A voter has granted or refused a pre-vote. Consul logs a voter that does not answer as refusing, and puts the
    /// voter's term in the line, not the candidate's.
    PreVoteAnswered {
        from: &'a str,
        is_granted: bool,
        tally: u32,
    },
    /// A voter of an earlier version knows no pre-votes, and counts as granting.
    PreVoteUnsupported {
        voter: &'a str,
    },
    /// The logging server has won the pre-vote, so the term of its election begins.
    PreVoteWon {
        term: u64,
    },
    /// The pre-vote has failed, because a majority refused or did not answer.
    PreVoteFailed,
    /// A voter is in a later term, so this server follows again.
    PreVoteOutdated {
        term: u64,
    },
    /// The election had no result; the next one follows.
    TimedOut,
    Won {
        /// The term of the election. Consul: the line lacks it before 1.15.
        term: Option<u64>,
        tally: u32,
    },
    /// The logging server became a follower. `leader` is empty if unknown.
    BecameFollower {
        leader: &'a str,
    },
    /// The logging server, which leads, asks another one to start an election. Consul: the line prints pointers in
    /// place of that server's ID and address.
    TransfersLeadership,
    /// The logging server lost the leadership.
    SteppedDown,
    NewLeader {
        node: &'a str,
    },
    /// Autopilot cannot ask this server for its state, and repeats the last figures.
    HealthUnknown {
        server: &'a str,
    },
    /// Autopilot promotes, demotes or removes a server, or declines to.
    Reconfigures,
    Suspect {
        node: &'a str,
    },
    /// The logging agent refuted a suspicion about itself.
    Refuted {
        by: &'a str,
    },
    MarkedFailed {
        node: &'a str,
        confirmations: &'a str,
    },
    Joined {
        node: &'a str,
        address: &'a str,
    },
    Left {
        node: &'a str,
    },
    Failed {
        node: &'a str,
    },
}

/// Parses a line; `None` if it has another format.
pub(super) fn parse(line: &str) -> Option<Line<'_>> {
    let line = line.trim_end_matches(['\r', '\n']).trim_start();
    let (time, rest) = line.split_once(" [")?;
    let (level, rest) = rest.split_once(']')?;
    let level = level.parse().ok()?;
    let at = time.parse::<jiff::Timestamp>().ok().map(|at| WallTime::from_micros(at.as_microsecond()));
    let rest = rest.trim_start();
    // Logger names contain no spaces. A line without a logger is all message.
    let (logger, message) = match rest.split_once(": ") {
        Some((logger, message)) if !logger.contains(' ') => (logger, message),
        _ => ("", rest),
    };
    Some(Line { at, level, logger, message: message.trim() })
}

/// Value of `key=` in a message, unquoted.
pub(super) fn field<'a>(message: &'a str, key: &str) -> Option<&'a str> {
    let mut from = 0;
    loop {
        let at = from + message[from..].find(key)?;
        let after = &message[at + key.len()..];
        let starts_word = at == 0 || message[..at].ends_with(' ');
        if starts_word && let Some(value) = after.strip_prefix('=') {
            return Some(match value.strip_prefix('"') {
                Some(quoted) => quoted.split('"').next().unwrap_or(quoted),
                None => value.split(' ').next().unwrap_or(value),
            });
        }
        from = at + key.len();
    }
}

pub(super) fn fact<'a>(line: &Line<'a>) -> Option<Fact<'a>> {
    let message = line.message;
    if line.logger.ends_with(".raft") {
        pre_vote(message).or_else(|| raft(message))
    } else if line.logger.contains("memberlist") {
        memberlist(message)
    } else if line.logger.contains(".serf.lan") {
        serf(message)
    } else if line.logger.ends_with(".autopilot") {
        let changes = ["Promoting server", "Demoting server", "removed server", "will not remove server"];
        changes.iter().any(|head| message.starts_with(head)).then_some(Fact::Reconfigures)
    } else if message.starts_with("error getting server health from server") {
        Some(Fact::HealthUnknown { server: field(message, "server")? })
    } else if message.starts_with("New leader elected: ") {
        Some(Fact::NewLeader { node: field(message, "payload")? })
    } else {
        None
    }
}

fn pre_vote(message: &str) -> Option<Fact<'_>> {
    let term = || field(message, "term")?.parse().ok();
    let starts = |head: &str| message.starts_with(head);
    if starts("pre-voting for self") || starts("asking for pre-vote") {
        Some(Fact::Requests { term: term()?, is_pre_vote: true })
    } else if starts("pre-vote received") {
        Some(Fact::PreVoteReceived)
    } else if starts("pre-vote denied: found newer term") {
        Some(Fact::PreVoteOutdated { term: term()? })
    } else if starts("pre-vote granted") || starts("pre-vote denied") {
        let from = field(message, "from")?;
        let tally = field(message, "tally")?.parse().ok()?;
        Some(Fact::PreVoteAnswered { from, is_granted: starts("pre-vote granted"), tally })
    } else if starts("pre-vote successful") {
        Some(Fact::PreVoteWon { term: term()? })
    } else if starts("pre-vote campaign failed") {
        Some(Fact::PreVoteFailed)
    } else if starts("target does not support pre-vote RPC") {
        Some(Fact::PreVoteUnsupported { voter: target(message)? })
    } else {
        refusal(message.strip_prefix("rejecting pre-vote request since ")?, true)
    }
}

/// Parses the rest of a line about a refused vote, which has the form `REASON: candidate=ADDRESS …`.
fn refusal(rest: &str, is_pre_vote: bool) -> Option<Fact<'_>> {
    let candidate = field(rest, "candidate").or_else(|| field(rest, "from"))?;
    Some(Fact::VoteRefused { candidate, reason: rest.split(": ").next().unwrap_or(rest), is_pre_vote })
}

/// The ID in `target="{Voter ID ADDRESS}"`.
fn target(message: &str) -> Option<&str> {
    field(message, "target")?.split(' ').nth(1)
}

fn raft(message: &str) -> Option<Fact<'_>> {
    let number = |key: &str| field(message, key).and_then(|text| text.parse().ok());
    let term = || field(message, "term")?.parse().ok();
    let text = |keys: [&str; 2]| keys.into_iter().find_map(|key| field(message, key)).unwrap_or("");
    let starts = |head: &str| message.starts_with(head);
    if starts("heartbeat timeout reached, starting election") {
        Some(Fact::HeartbeatLost { last_leader: text(["last-leader", "last-leader-addr"]) })
    } else if starts("entering candidate state") {
        Some(Fact::BecameCandidate { term: term()? })
    } else if starts("voting for self") || starts("asking for vote") {
        Some(Fact::Requests { term: term()?, is_pre_vote: false })
    } else if starts("votes: ") || starts("calculated votes needed") {
        Some(Fact::VotesNeeded(number("needed")?))
    } else if starts("vote granted") {
        Some(Fact::VoteGranted { from: field(message, "from")?, term: term()?, tally: number("tally")? })
    } else if let Some(rest) = message.strip_prefix("rejecting vote request since ") {
        refusal(rest, false)
    } else if starts("failed to make requestVote RPC") {
        Some(Fact::NoAnswer { voter: target(message)?, is_refused: message.contains("connection refused") })
    } else if starts("Election timeout reached") {
        Some(Fact::TimedOut)
    } else if starts("election won") {
        Some(Fact::Won { term: term(), tally: number("tally")? })
    } else if starts("entering follower state") {
        Some(Fact::BecameFollower { leader: text(["leader", "leader-address"]) })
    } else if starts("starting leadership transfer") {
        Some(Fact::TransfersLeadership)
    } else if starts("failed to contact quorum of nodes, stepping down") || starts("peer has newer term, stopping") {
        Some(Fact::SteppedDown)
    } else {
        None
    }
}

fn memberlist(message: &str) -> Option<Fact<'_>> {
    let message = message.strip_prefix("memberlist: ").unwrap_or(message);
    if let Some(rest) = message.strip_prefix("Suspect ") {
        return Some(Fact::Suspect { node: rest.split(' ').next()? });
    }
    if let Some(rest) = message.strip_prefix("Refuting a suspect message (from: ") {
        return Some(Fact::Refuted { by: rest.trim_end_matches(')') });
    }
    let (node, rest) = message.strip_prefix("Marking ")?.split_once(" as failed, ")?;
    let confirmations = rest.split_once('(').map_or("", |(_, rest)| rest.trim_end_matches(')'));
    Some(Fact::MarkedFailed { node, confirmations })
}

fn serf(message: &str) -> Option<Fact<'_>> {
    let message = message.strip_prefix("serf: ").unwrap_or(message);
    let (kind, rest) = message.split_once(": ")?;
    let (node, address) = rest.split_once(' ').unwrap_or((rest, ""));
    match kind {
        "EventMemberJoin" => Some(Fact::Joined { node, address }),
        "EventMemberLeave" => Some(Fact::Left { node }),
        "EventMemberFailed" => Some(Fact::Failed { node }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(rest: &str, expected: Option<Fact<'_>>) {
        let text = format!("2026-11-21T02:11:07.079Z [INFO]  {rest}");
        let line = parse(&text).expect("a line");
        assert_eq!(fact(&line), expected, "{rest}");
    }

    #[test]
    fn election_lines_of_consul_1_8_are_parsed() {
        check(
            "agent.server.raft: heartbeat timeout reached, starting election: last-leader=172.20.20.11:8300",
            Some(Fact::HeartbeatLost { last_leader: "172.20.20.11:8300" }),
        );
        check(
            "agent.server.raft: heartbeat timeout reached, starting election: last-leader=",
            Some(Fact::HeartbeatLost { last_leader: "" }),
        );
        check(
            r#"agent.server.raft: entering candidate state: node="Node at 172.20.20.10:8300 [Candidate]" term=41"#,
            Some(Fact::BecameCandidate { term: 41 }),
        );
        check("agent.server.raft: votes: needed=2", Some(Fact::VotesNeeded(2)));
        check(
            "agent.server.raft: vote granted: from=c1e05d70 term=41 tally=2",
            Some(Fact::VoteGranted { from: "c1e05d70", term: 41, tally: 2 }),
        );
        check(
            "agent.server.raft: rejecting vote request since we have a leader: from=10.32.3.60:8300 leader=10.32.9.122:8300",
            Some(Fact::VoteRefused { candidate: "10.32.3.60:8300", reason: "we have a leader", is_pre_vote: false }),
        );
        check(
            "agent.server.raft: rejecting vote request since our last term is greater: candidate=10.98.0.9:8300 \
             last-term=301 last-candidate-term=299",
            Some(Fact::VoteRefused {
                candidate: "10.98.0.9:8300",
                reason: "our last term is greater",
                is_pre_vote: false,
            }),
        );
        check(
            "agent.server.raft: failed to make requestVote RPC: target=\"{Voter 69062c45 10.98.1.245:8300}\" \
             error=\"dial tcp 10.98.1.245:8300: connection refused\"",
            Some(Fact::NoAnswer { voter: "69062c45", is_refused: true }),
        );
        check("agent.server.raft: election won: tally=2", Some(Fact::Won { term: None, tally: 2 }));
        check("agent.server.raft: Election timeout reached, restarting election", Some(Fact::TimedOut));
        check(
            r#"agent.server.raft: entering follower state: follower="Node at 127.0.0.1:8300 [Follower]" leader="#,
            Some(Fact::BecameFollower { leader: "" }),
        );
        check("agent.server: New leader elected: payload=srv-1", Some(Fact::NewLeader { node: "srv-1" }));
    }

    #[test]
    fn election_lines_of_current_versions_are_parsed() {
        check(
            "agent.server.raft: heartbeat timeout reached, starting election: last-leader-addr=10.0.0.2:8300 \
             last-leader-id=c1e05d70",
            Some(Fact::HeartbeatLost { last_leader: "10.0.0.2:8300" }),
        );
        check(
            "agent.server.raft: heartbeat timeout reached, not part of a stable configuration or a non-voter, not \
             triggering a leader election",
            None,
        );
        for line in
            ["voting for self: term=3 id=5f0c11a2", "asking for vote: term=3 from=c1e05d70 address=10.0.0.2:8300"]
        {
            check(&format!("agent.server.raft: {line}"), Some(Fact::Requests { term: 3, is_pre_vote: false }));
        }
        check("agent.server.raft: calculated votes needed: needed=2 term=3", Some(Fact::VotesNeeded(2)));
        check(
            "agent.server.raft: vote granted: from=c1e05d70 term=3 tally=2",
            Some(Fact::VoteGranted { from: "c1e05d70", term: 3, tally: 2 }),
        );
        check(
            "agent.server.raft: rejecting vote request since we have a leader: from=10.0.0.3:8300 leader=10.0.0.1:8300 \
             leader-id=5f0c11a2",
            Some(Fact::VoteRefused { candidate: "10.0.0.3:8300", reason: "we have a leader", is_pre_vote: false }),
        );
        check(
            "agent.server.raft: failed to make requestVote RPC: target=\"{Voter 5f0c11a2 10.0.0.1:8300}\" \
             error=\"dial tcp 10.0.0.1:8300: i/o timeout\" term=3",
            Some(Fact::NoAnswer { voter: "5f0c11a2", is_refused: false }),
        );
        check("agent.server.raft: election won: term=3 tally=2", Some(Fact::Won { term: Some(3), tally: 2 }));
        check(
            r#"agent.server.raft: entering follower state: follower="Node at 10.0.0.1:8300 [Follower]" leader-address=10.0.0.2:8300 leader-id=c1e05d70"#,
            Some(Fact::BecameFollower { leader: "10.0.0.2:8300" }),
        );
        check(
            "agent.server.raft: starting leadership transfer: id=0xc000a1c2d0 address=0xc000a1c2e0",
            Some(Fact::TransfersLeadership),
        );
        check(
            "agent.server.raft: starting leadership transfer: id=<nil> address=<nil>",
            Some(Fact::TransfersLeadership),
        );
    }

    #[test]
    fn pre_vote_lines_are_parsed() {
        let requests = Fact::Requests { term: 3, is_pre_vote: true };
        let answered = |is_granted, tally| Fact::PreVoteAnswered { from: "c1e05d70", is_granted, tally };
        for (line, fact) in [
            ("pre-voting for self: term=3 id=5f0c11a2", requests),
            ("asking for pre-vote: term=3 from=c1e05d70 address=10.0.0.2:8300", requests),
            ("pre-vote received: from=c1e05d70 term=3 tally=1", Fact::PreVoteReceived),
            ("pre-vote granted: from=c1e05d70 term=3 tally=2", answered(true, 2)),
            ("pre-vote denied: from=c1e05d70 term=2 tally=1", answered(false, 1)),
            ("pre-vote denied: found newer term, falling back to follower: term=7", Fact::PreVoteOutdated { term: 7 }),
            (
                "pre-vote successful, starting election: term=3 tally=2 refused=0 votesNeeded=2",
                Fact::PreVoteWon { term: 3 },
            ),
            (
                "pre-vote campaign failed, waiting for election timeout: term=2 tally=1 refused=2 votesNeeded=2",
                Fact::PreVoteFailed,
            ),
            (
                "target does not support pre-vote RPC, treating as granted: target=\"{Voter c1e05d70 10.0.0.2:8300}\" \
                 error=\"unexpected command\" term=3",
                Fact::PreVoteUnsupported { voter: "c1e05d70" },
            ),
        ] {
            check(&format!("agent.server.raft: {line}"), Some(fact));
        }
        for (reason, fields) in [
            ("we have a leader", "from=10.0.0.3:8300 leader=10.0.0.1:8300 leader-id=5f0c11a2"),
            ("node is not in configuration", "from=10.0.0.3:8300"),
            ("node is not a voter", "from=10.0.0.3:8300"),
            ("our last term is greater", "candidate=10.0.0.3:8300 last-term=3 last-candidate-term=2"),
            ("our last index is greater", "candidate=10.0.0.3:8300 last-index=31 last-candidate-index=30"),
        ] {
            check(
                &format!("agent.server.raft: rejecting pre-vote request since {reason}: {fields}"),
                Some(Fact::VoteRefused { candidate: "10.0.0.3:8300", reason, is_pre_vote: true }),
            );
        }
    }

    #[test]
    fn autopilot_lines_are_parsed() {
        check(
            r#"agent.server: error getting server health from server: server=srv-3 error="context deadline exceeded""#,
            Some(Fact::HealthUnknown { server: "srv-3" }),
        );
        for line in [
            "Promoting server: id=c1e05d70 address=10.0.0.2:8300 name=srv-2",
            "Demoting server: id=c1e05d70 address=10.0.0.2:8300 name=srv-2",
            "removed server: id=c1e05d70",
            "will not remove server node as a removal of a majority of servers is not safe: id=c1e05d70",
        ] {
            check(&format!("agent.server.autopilot: {line}"), Some(Fact::Reconfigures));
        }
    }

    #[test]
    fn gossip_lines_are_parsed() {
        check(
            "agent.server.memberlist.lan: memberlist: Suspect db-1 has failed, no acks received",
            Some(Fact::Suspect { node: "db-1" }),
        );
        check(
            "agent.server.memberlist.lan: memberlist: Refuting a suspect message (from: srv-2)",
            Some(Fact::Refuted { by: "srv-2" }),
        );
        check(
            "agent.client.memberlist.lan: memberlist: Marking db-1 as failed, suspect timeout reached (2 peer confirmations)",
            Some(Fact::MarkedFailed { node: "db-1", confirmations: "2 peer confirmations" }),
        );
        check(
            "agent.server.serf.lan: serf: EventMemberJoin: db-1 10.0.0.3",
            Some(Fact::Joined { node: "db-1", address: "10.0.0.3" }),
        );
        check("agent.server.serf.lan: serf: EventMemberFailed: db-1 10.0.0.3", Some(Fact::Failed { node: "db-1" }));
    }

    #[test]
    fn other_lines_have_no_structured_content() {
        check("agent: Synced node info", None);
        check("agent.server.raft: vote granted: from=x term=notanumber tally=1", None);
        check("agent.server.raft: pipelining replication: peer=x", None);
        for text in ["", "==> Consul agent running!", "no time here", "2026-11-21 [NOLEVEL] x: y"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn timestamps_are_parsed_in_any_time_zone() {
        let z = parse("2026-11-21T02:11:07.079Z [DEBUG] agent: Node info in sync").expect("a line");
        let plus = parse("    2026-11-21T03:11:07.079+0100 [DEBUG] agent: Node info in sync").expect("a line");
        assert!(z.at.is_some());
        assert_eq!(z, plus);
        assert_eq!((z.level, z.logger, z.message), (Level::Debug, "agent", "Node info in sync"));
    }

    #[test]
    fn field_names_match_whole_words() {
        assert_eq!(field("follower=\"a b\" leader=x", "leader"), Some("x"));
        assert_eq!(field("last-leader=y", "leader"), None);
        assert_eq!(field("nothing", "leader"), None);
    }
}
