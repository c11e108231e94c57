//! Infers the timeline of a period that nobody has watched, from what an agent remembers: the elections with their
//! outages, and the changes of the servers in gossip. For the web UI, and for a report without a recording.

use shared_events::{MemberStatus, VoteAnswer};
use shared_time::WallTime;

use crate::election::{Election, ElectionLog, OutageDuration, Outcome};
use crate::raft::{Leader, ObservedRaft, SILENCE_MS};
use crate::server::ServerRow;
use crate::timeline::{Phase, Timeline};

/// Gossip reports one failure or partition within this time.
const DETECTION_US: u64 = 60_000_000;

/// The remembered past, and the present state.
#[derive(Clone, Copy)]
pub struct Remembered<'a> {
    pub elections: &'a ElectionLog,
    /// The reports of gossip about servers, oldest first.
    pub gossip: &'a [GossipReport],
    pub raft: &'a ObservedRaft,
    pub servers: &'a [ServerRow],
    pub now: WallTime,
}

/// The status that gossip reported for a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipReport {
    pub at: WallTime,
    pub node: String,
    pub status: MemberStatus,
}

enum Step<'a> {
    /// An outage began, which this election ended. Without an election, the outage lasts.
    Outage(Option<&'a Election>),
    Won(&'a Election),
    Gossip(&'a GossipReport),
}

impl<'a> Remembered<'a> {
    pub fn timeline(self) -> Timeline {
        let mut timeline = Timeline::default();
        for (at, step) in self.steps() {
            match step {
                Step::Outage(election) => self.begin_outage(&mut timeline, at, election),
                Step::Won(election) => self.win(&mut timeline, election),
                Step::Gossip(report) => self.apply_gossip(&mut timeline, report),
            }
        }
        self.add_present(&mut timeline);
        timeline
    }

    /// The won elections, oldest first.
    fn wins(self) -> impl DoubleEndedIterator<Item = &'a Election> {
        self.elections.newest().rev().filter(|election| election.outcome == Outcome::Won)
    }

    fn steps(self) -> Vec<(WallTime, Step<'a>)> {
        let mut steps = Vec::new();
        for election in self.wins() {
            steps.extend(outage_start(election).map(|at| (at, Step::Outage(Some(election)))));
            steps.push((election.until, Step::Won(election)));
        }
        steps.extend(self.leaderless_since().map(|at| (at, Step::Outage(None))));
        steps.extend(self.gossip.iter().map(|report| (report.at, Step::Gossip(report))));
        steps.sort_by_key(|(at, _)| *at);
        steps
    }

    /// The start of the present outage. A leader that loses its quorum reports no time, so the silence of its last
    /// follower stands for it.
    fn leaderless_since(self) -> Option<WallTime> {
        match self.raft.leader {
            Leader::None { since: Some(since) } | Leader::Unseen { since: Some(since) } => Some(since),
            _ if self.raft.has_leader() => None,
            _ => {
                let silent = self.servers.iter().filter(|row| row.progress.contact_ms > Some(SILENCE_MS));
                let last_answer = silent.filter_map(|row| row.progress.answered_at).max()?;
                Some(self.wins().next_back().map_or(last_answer, |election| election.until.max(last_answer)))
            }
        }
    }

    fn begin_outage(self, timeline: &mut Timeline, at: WallTime, election: Option<&Election>) {
        let leader = leader_at(timeline, at);
        timeline.record_leaderless(at);
        if let Some((leader, election)) = leader.zip(election)
            && !took_part(election, &leader)
            && !election.is_transfer()
        {
            timeline.record(&leader, at, Phase::Down);
        }
    }

    fn win(self, timeline: &mut Timeline, election: &Election) {
        let Election { term, candidate, at, until, .. } = election;
        if let Some(OutageDuration::Millis(ms)) = election.outage {
            timeline.record_outage(*until, ms);
        }
        // Before the first election that is remembered, a live server's phase is unknown.
        if timeline.wins().is_empty() {
            timeline.record_leaderless(*until);
        }
        timeline.record(candidate, *at, Phase::Candidate);
        timeline.record_leader(candidate, *term, *until, true);
        for voter in election.votes.keys().filter(|voter| *voter != candidate) {
            if took_part(election, voter) {
                timeline.record(voter, *until, Phase::Follower);
            } else if timeline.at(voter, *until) == Some(Phase::Down) && !self.is_gone(voter, *until) {
                // A leader that only paused is back at a time that nobody remembers.
                timeline.record(voter, *until, Phase::Unknown);
            }
        }
    }

    /// Whether gossip had given a server up at this time, or was about to; or else whether it is still down.
    fn is_gone(self, node: &str, at: WallTime) -> bool {
        let reports = || self.gossip.iter().filter(|report| report.node == node);
        let last = reports().rfind(|report| report.at <= at);
        let next = reports().find(|report| report.at > at);
        let is_down = |row: &ServerRow| row.node == node && Phase::of(row, self.raft) == Some(Phase::Down);
        let is_gone_next = match next {
            Some(report) => report.status != MemberStatus::Alive && report.at.micros_since(at) < DETECTION_US,
            None => self.servers.iter().any(is_down),
        };
        is_gone_next || last.is_some_and(|report| report.status != MemberStatus::Alive)
    }

    fn apply_gossip(self, timeline: &mut Timeline, report: &GossipReport) {
        let GossipReport { at, node, status } = report;
        let here = &self.raft.local.node;
        let leader = leader_at(timeline, *at);
        match status {
            MemberStatus::Failed if self.was_view_partial(*at) => {
                if leader.as_ref() != Some(here) {
                    timeline.record(here, *at, Phase::CutOff);
                }
            }
            MemberStatus::Failed | MemberStatus::Left => {
                if leader.as_ref() == Some(node) {
                    timeline.record_leaderless(*at);
                }
                timeline.record(node, *at, Phase::Down);
            }
            MemberStatus::Alive => {
                let phase = match leader {
                    Some(_) => Phase::Follower,
                    None if timeline.wins().is_empty() => Phase::Unknown,
                    None => Phase::NoLeader,
                };
                if matches!(timeline.at(node, *at), None | Some(Phase::Down | Phase::Unknown)) {
                    timeline.record(node, *at, phase);
                }
                if timeline.at(here, *at) == Some(Phase::CutOff) {
                    timeline.record(here, *at, phase);
                }
            }
            MemberStatus::Suspect | MemberStatus::Leaving => {}
        }
    }

    /// Whether the remembering agent was cut off around this time: its gossip failed a leader that went on leading.
    fn was_view_partial(self, at: WallTime) -> bool {
        let is_near = |report: &&GossipReport| report.at.micros().abs_diff(at.micros()) < DETECTION_US;
        let mut failures = self.gossip.iter().filter(is_near).filter(|report| report.status == MemberStatus::Failed);
        failures.any(|report| self.surely_led(&report.node, report.at))
    }

    /// Whether a server had won the last election at this time, and is known to have led beyond it.
    fn surely_led(self, node: &str, at: WallTime) -> bool {
        let has_won = self.wins().rfind(|election| election.until <= at).is_some_and(|it| it.candidate == node);
        let has_gone_on = match self.wins().find(|election| election.until > at) {
            Some(next) => outage_start(next).is_some_and(|start| start > at),
            None => self.raft.has_leader() && self.raft.leader_name() == Some(node),
        };
        has_won && has_gone_on
    }

    fn add_present(self, timeline: &mut Timeline) {
        for row in self.servers {
            let Some(phase) = Phase::of(row, self.raft) else { continue };
            let since = match phase {
                Phase::Down | Phase::CutOff => row.down_since,
                Phase::Unknown => self.leaderless_since(),
                _ => None,
            };
            match since {
                Some(since) if timeline.at(&row.node, since) != Some(phase) => {
                    timeline.correct(&row.node, since, phase)
                }
                _ if phase == Phase::Follower && timeline.at(&row.node, self.now) != Some(phase) => {
                    timeline.record(&row.node, row.progress.stable_since.unwrap_or(self.now), phase);
                }
                _ => {}
            }
            timeline.record(&row.node, self.now, phase);
        }
        self.end_former_servers(timeline);
        timeline.set_servers(self.servers);
    }

    /// Ends the last interval of each server that has departed at a time that nobody remembers.
    fn end_former_servers(self, timeline: &mut Timeline) {
        let is_former = |node: &str| !self.servers.is_empty() && self.servers.iter().all(|row| row.node != node);
        let rows = timeline.nodes().filter(|(node, _)| is_former(node));
        let ends: Vec<_> = rows.filter_map(|(node, row)| Some((node.to_owned(), *row.last()?))).collect();
        for (node, last) in ends.into_iter().filter(|(_, last)| last.phase != Phase::Down) {
            timeline.record(&node, WallTime::from_micros(last.at.micros() + 1), Phase::Unknown);
        }
    }
}

fn outage_start(election: &Election) -> Option<WallTime> {
    let Some(OutageDuration::Millis(ms)) = election.outage else { return None };
    Some(WallTime::from_micros(election.until.micros().saturating_sub_unsigned(ms.saturating_mul(1_000))))
}

fn took_part(election: &Election, node: &str) -> bool {
    election.candidate == node || matches!(election.votes.get(node), Some(VoteAnswer::Granted | VoteAnswer::Refused))
}

fn leader_at(timeline: &Timeline, at: WallTime) -> Option<String> {
    let mut nodes = timeline.nodes().map(|(node, _)| node);
    nodes.find(|node| timeline.at(node, at) == Some(Phase::Leader)).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use MemberStatus::{Alive, Failed, Left};
    use shared_events::{ElectionRecord, ElectionResult};

    use super::*;
    use crate::raft::LeaderInfo;
    use crate::server::ServerRole;

    fn t(s: i64) -> WallTime {
        WallTime::from_micros(s * 1_000_000)
    }

    /// Infers the timeline of the servers `a`, `b` and `c`, as `c` remembers it at second 100. `a` wins at second 0, and
    /// with `takeover`, `b` wins at second 50 without a vote of `a`, after this outage. Expects a letter for each 10 s.
    #[track_caller]
    fn check(
        takeover: Option<OutageDuration>,
        gossip: &[(i64, &str, MemberStatus)],
        present: &[(&str, ServerRole)],
        expected: [&str; 3],
    ) {
        let mut elections = ElectionLog::default();
        let mut win = |term, at, candidate: &str, of_a, outage| {
            let votes = [("a", of_a), ("b", VoteAnswer::Granted), ("c", VoteAnswer::Granted)];
            let record = ElectionRecord {
                term,
                at: t(at),
                candidate: candidate.to_owned(),
                cause: String::new(),
                votes: votes.map(|(voter, answer)| (voter.to_owned(), answer)).into(),
                tally: 2,
                need: 2,
                result: ElectionResult::Won,
                leaderless_ms: None,
                no_writes_ms: None,
            };
            elections.record(&record, outage);
        };
        win(1, 0, "a", VoteAnswer::Granted, None);
        if takeover.is_some() {
            win(2, 50, "b", VoteAnswer::Silent, takeover);
        }
        let report = |&(at, node, status): &(i64, &str, _)| GossipReport { at: t(at), node: node.to_owned(), status };
        let gossip: Vec<_> = gossip.iter().map(report).collect();
        let row =
            |&(node, role): &(&str, _)| ServerRow { node: node.into(), role, in_raft: true, ..Default::default() };
        let servers: Vec<_> = present.iter().map(row).collect();
        let mut raft = ObservedRaft::default();
        "c".clone_into(&mut raft.local.node);
        raft.leader = match servers.iter().find(|row| row.role == ServerRole::Leader) {
            Some(row) => Leader::Known(LeaderInfo { node: Some(row.node.clone()), ..LeaderInfo::default() }),
            None => Leader::None { since: Some(t(30)) },
        };
        let timeline =
            Remembered { elections: &elections, gossip: &gossip, raft: &raft, servers: &servers, now: t(100) }
                .timeline();
        let letter = |node, at| match timeline.at(node, t(at)) {
            Some(Phase::Leader) => 'L',
            Some(Phase::Follower) => 'f',
            Some(Phase::Candidate | Phase::NoLeader) => '.',
            Some(Phase::CutOff) => '/',
            Some(Phase::Down) => 'x',
            Some(Phase::Unknown) | None => '?',
        };
        let drawn = ["a", "b", "c"].map(|node| (0..10).map(|at| letter(node, at * 10 + 5)).collect::<String>());
        assert_eq!(drawn, expected);
    }

    const LEADER: ServerRole = ServerRole::Leader;
    const FOLLOWER: ServerRole = ServerRole::Follower;
    const DOWN: ServerRole = ServerRole::Down;
    const MEASURED: Option<OutageDuration> = Some(OutageDuration::Millis(30_000));

    #[test]
    fn a_lost_leader_does_not_lead_during_the_outage() {
        let others = |a| [a, "ff...LLLLL", "ff...fffff"];
        let with_a = |role| [("a", role), ("b", LEADER), ("c", FOLLOWER)];
        check(MEASURED, &[], &with_a(DOWN), others("LLxxxxxxxx"));
        check(MEASURED, &[(60, "a", Failed), (80, "a", Alive)], &with_a(FOLLOWER), others("LLxxxxxxff"));
        check(MEASURED, &[], &with_a(FOLLOWER), others("LLxxx?????"));
        check(Some(OutageDuration::Unknown), &[(20, "a", Failed)], &with_a(DOWN), others("LLxxxxxxxx"));
        let leaderless = [("a", DOWN), ("b", ServerRole::NoLeader), ("c", ServerRole::NoLeader)];
        check(None, &[(40, "a", Failed)], &leaderless, ["LLL.xxxxxx", "fff.......", "fff......."]);
    }

    #[test]
    fn a_server_that_has_left_does_not_follow() {
        let present = [("a", LEADER), ("c", FOLLOWER)];
        check(None, &[(30, "b", Left)], &present, ["LLLLLLLLLL", "fffxxxxxxx", "ffffffffff"]);
        check(None, &[], &present, ["LLLLLLLLLL", "??????????", "ffffffffff"]);
    }

    #[test]
    fn a_live_server_has_no_phase_while_no_election_is_remembered() {
        let gossip = [GossipReport { at: t(10), node: "a".to_owned(), status: Alive }];
        let elections = &ElectionLog::default();
        let remembered =
            Remembered { elections, gossip: &gossip, raft: &ObservedRaft::default(), servers: &[], now: t(99) };
        assert_eq!(remembered.timeline().at("a", t(50)), Some(Phase::Unknown));
    }

    #[test]
    fn the_gossip_of_a_server_that_was_cut_off_fails_nobody() {
        let gossip = [(30, "b", Failed), (32, "a", Failed), (60, "a", Alive), (61, "b", Alive)];
        let present = [("a", LEADER), ("b", FOLLOWER), ("c", FOLLOWER)];
        check(None, &gossip, &present, ["LLLLLLLLLL", "ffffffffff", "fff///ffff"]);
    }
}
