//! Effect of losing or removing servers on the quorum, computed in advance.
//!
//! Pure arithmetic, like `quorum`. A crash keeps the number of voters V and reduces the live ones. A leave,
//! force-leave or peer removal also reduces V, and the remaining live voters must form the new majority.

use serde::{Deserialize, Serialize};
use shared_i18n::t;

use super::mark::Mark;
use super::quorum::Quorum;
use super::server::{ServerRole, ServerRow};

/// State of the cluster after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CrashResult {
    /// The remaining voters are a majority; if the leader failed, they elect another.
    QuorumHolds {
        spare: usize,
    },
    NoQuorum,
    /// The server has no vote.
    NoVote,
    /// The server is down or cut off already.
    AlreadyDown,
    /// The state of other voters is unknown, or they are unhealthy.
    Unknown,
}

/// The servers that crash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lost {
    /// One server, by its name.
    Server(String),
    /// This many voters, whichever they are.
    Voters(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Impact {
    pub lost: Lost,
    pub leader: bool,
    /// Live voters afterwards.
    pub left: usize,
    pub need: usize,
    pub result: CrashResult,
}

impl Impact {
    /// Whether this is the crash of the server with this name.
    pub fn is_of(&self, server: &str) -> bool {
        matches!(&self.lost, Lost::Server(name) if name == server)
    }
}

/// The effect of a crash of each server, followed by a row for the smallest number of lost voters that ends the quorum.
pub fn impacts(servers: &[ServerRow]) -> Vec<Impact> {
    let quorum = Quorum::of(servers);
    let need = quorum.need();
    // Without a leader, the result of a crash is unknown: nothing shows that the running servers reach each other.
    let has_leader = servers.iter().any(|server| server.role == ServerRole::Leader);
    let mut rows = Vec::new();
    for server in servers.iter().filter(|server| server.in_raft) {
        let leader = matches!(server.role, ServerRole::Leader | ServerRole::Unconfirmed);
        let (left, result) = match (server.vote, server.up) {
            (Some(false), _) => (quorum.up, CrashResult::NoVote),
            (_, Some(false)) => (quorum.up, CrashResult::AlreadyDown),
            (None, _) | (_, None) => (quorum.up, CrashResult::Unknown),
            (Some(true), Some(true)) => {
                let unhealthy = quorum.unhealthy - usize::from(server.is_up_and_unhealthy());
                let after = Quorum { up: quorum.up.saturating_sub(1), unhealthy, ..quorum };
                match crash(after) {
                    CrashResult::QuorumHolds { .. } if !has_leader => (after.up, CrashResult::Unknown),
                    result => (after.up, result),
                }
            }
        };
        rows.push(Impact { lost: Lost::Server(server.name().to_owned()), leader, left, need, result });
    }
    if has_leader && quorum.is_met() && quorum.spare() > 0 && quorum.unseen + quorum.unhealthy == 0 {
        let lost = quorum.spare() + 1;
        let left = quorum.up - lost;
        let lost = Lost::Voters(lost);
        rows.push(Impact { lost, leader: false, left, need, result: CrashResult::NoQuorum });
    }
    rows
}

/// The result of a crash after which these voters are left.
fn crash(left: Quorum) -> CrashResult {
    if left.up + left.unseen < left.need() {
        CrashResult::NoQuorum
    } else if left.healthy() < left.need() {
        // The quorum depends on a voter that is behind or of unknown state, which may or may not catch up in time.
        CrashResult::Unknown
    } else {
        CrashResult::QuorumHolds { spare: left.spare() }
    }
}

/// A third state of the quorum that a dialog shows, beside the states before and after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Alternative {
    /// First restart this failed server, then make the change.
    AfterRecovery { first: String },
    /// The removed server comes back: as a learner, then as a voter.
    AfterRejoin,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumImpact {
    pub now: Quorum,
    pub after: Quorum,
    pub later: Option<(Alternative, Quorum)>,
    /// The remaining voters that are known to be up and healthy are no majority.
    pub is_lost: bool,
    /// Some votes or states are unknown, so the result may be worse.
    pub is_hidden: bool,
    pub leads: bool,
}

impl QuorumImpact {
    /// Whether the change costs the quorum. Without a leader it may: the configuration cannot change then, and the
    /// change in gossip cannot be undone.
    pub fn is_fatal(&self, has_leader: bool) -> bool {
        self.is_lost || !has_leader
    }
}

/// Effect of removing a server, given by node name or Raft ID. `None` if it is not in the Raft configuration.
pub fn leaving(servers: &[ServerRow], server: &str, forced: bool) -> Option<QuorumImpact> {
    leaving_all(servers, &[server.to_owned()], forced)
}

/// Joint effect of removing these nodes. `None` if none of them is in the Raft configuration.
pub fn leaving_all(servers: &[ServerRow], nodes: &[String], forced: bool) -> Option<QuorumImpact> {
    let find = |name: &String| servers.iter().find(|row| row.in_raft && (row.node == *name || row.id == *name));
    let is_removed = |row: &ServerRow| nodes.iter().filter_map(find).any(|found| std::ptr::eq(found, row));
    let removed: Vec<&ServerRow> = servers.iter().filter(|row| is_removed(row)).collect();
    if removed.is_empty() {
        return None;
    }
    let now = Quorum::of(servers);
    let is_hidden = now.unseen > 0 || servers.iter().any(|row| row.in_raft && row.vote.is_none());
    let mut after = now;
    for row in removed.iter().filter(|row| row.vote == Some(true)) {
        after.voters -= 1;
        match row.up {
            Some(true) => {
                after.up -= 1;
                after.unhealthy -= usize::from(row.is_up_and_unhealthy());
            }
            Some(false) => {}
            None => after.unseen -= 1,
        }
    }
    let decides = |quorum: Quorum| quorum.voters > 0 && quorum.healthy() >= quorum.need();
    let votes = removed.iter().filter(|row| row.vote != Some(false)).count();
    let has_vote = votes > 0;
    let is_lost = has_vote && !decides(after);
    let later = if forced {
        has_vote
            .then(|| (Alternative::AfterRejoin, Quorum { voters: after.voters + votes, up: after.up + votes, ..after }))
    } else {
        let down = servers.iter().find(|row| row.vote == Some(true) && row.up == Some(false) && !is_removed(row));
        let with = Quorum { up: after.up + 1, ..after };
        match down {
            Some(row) if is_lost && decides(with) => {
                Some((Alternative::AfterRecovery { first: row.name().to_owned() }, with))
            }
            _ => None,
        }
    };
    let leads = removed.iter().any(|row| row.role == ServerRole::Leader);
    Some(QuorumImpact { now, after, later, is_lost, is_hidden, leads })
}

/// The simultaneous crash of some nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crash {
    pub after: Quorum,
    /// Whether the leader is among the nodes.
    pub leads: bool,
    /// Whether there is a leader, which shows that the running voters reach each other.
    pub has_leader: bool,
    /// Whether it is unknown for some servers if they have a vote.
    pub is_hidden: bool,
}

impl Crash {
    /// Takes names or Raft IDs. Clients, learners and failed servers change nothing.
    pub fn of(servers: &[ServerRow], nodes: &[&str]) -> Self {
        let mut after = Quorum::of(servers);
        let lost = servers.iter().filter(|row| nodes.contains(&row.node.as_str()) || nodes.contains(&row.id.as_str()));
        let mut leads = false;
        for row in lost.filter(|row| row.in_raft) {
            leads |= row.role == ServerRole::Leader;
            match (row.vote, row.up) {
                (Some(true), Some(true)) => {
                    after.up -= 1;
                    after.unhealthy -= usize::from(row.is_up_and_unhealthy());
                }
                (Some(true), None) => after.unseen -= 1,
                _ => {}
            }
        }
        let is_hidden = servers.iter().any(|row| row.in_raft && row.vote.is_none());
        let has_leader = servers.iter().any(|row| row.role == ServerRole::Leader);
        Self { after, leads, has_leader, is_hidden }
    }

    /// The effect on the quorum in one line.
    pub fn describe(&self) -> (Mark, String) {
        let Self { after, leads, has_leader, is_hidden } = *self;
        if is_hidden || after.voters == 0 {
            return (Mark::Unknown, t!("the effect on the quorum is unknown").to_owned());
        }
        let counts = t!("voters up: {up}, needed: {need}", up = after.up, need = after.need());
        match crash(after) {
            CrashResult::NoQuorum => (Mark::Failed, format!("{}: {counts}", t!("NO QUORUM"))),
            CrashResult::QuorumHolds { .. } if has_leader => {
                let mark = if after.is_at_risk() { Mark::Warning } else { Mark::Good };
                let election = if leads { t!("; a new leader is elected") } else { "" };
                (mark, format!("{}: {counts}{election}", t!("the quorum holds")))
            }
            _ => (Mark::Unknown, format!("{}: {counts}", t!("the quorum is uncertain"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::ServerProgress;

    /// Servers by state: `L` leader, `f` follower, `b` follower that is behind, `l` learner, `x` down, `?` unknown.
    fn servers(spec: &str) -> Vec<ServerRow> {
        let row = |(at, c): (usize, char)| ServerRow {
            id: at.to_string(),
            node: format!("srv-{}", at + 1),
            in_raft: true,
            vote: Some(c != 'l'),
            up: match c {
                'x' => Some(false),
                '?' => None,
                _ => Some(true),
            },
            role: if c == 'L' { ServerRole::Leader } else { ServerRole::Follower },
            progress: ServerProgress { healthy: Some(c != 'b'), ..ServerProgress::default() },
            ..ServerRow::default()
        };
        spec.chars().enumerate().map(row).collect()
    }

    /// Expected: voters and live voters afterwards, and whether the quorum is lost.
    #[track_caller]
    fn check(spec: &str, node: usize, expected: (usize, usize, bool)) {
        let cost = leaving(&servers(spec), &format!("srv-{node}"), false).expect("a server");
        assert_eq!((cost.after.voters, cost.after.up, cost.is_lost), expected, "{spec}, {node} leaves");
    }

    #[test]
    fn a_leave_reduces_the_number_of_voters() {
        check("ff", 1, (1, 1, false));
        check("fff", 1, (2, 2, false));
        check("ffx", 3, (2, 2, false));
        check("ffx", 1, (2, 1, true));
        check("f", 1, (0, 0, true));
        check("fx", 1, (1, 0, true));
        check("fx", 2, (1, 1, false));
        check("ffl", 3, (2, 2, false));
        check("fffxx", 4, (4, 3, false));
        check("fffxx", 1, (4, 2, true));
        check("ffb", 1, (2, 2, true));
        check("ffb", 3, (2, 2, false));
    }

    #[test]
    fn safer_alternatives_are_found() {
        let later = |spec: &str, node: &str, forced| leaving(&servers(spec), node, forced).and_then(|cost| cost.later);
        let back = Alternative::AfterRecovery { first: "srv-3".into() };
        assert_eq!(later("ffx", "srv-2", false), Some((back, Quorum { voters: 2, up: 2, ..Quorum::default() })));
        assert_eq!(later("fff", "srv-2", false), None);
        assert_eq!(later("fxx", "srv-1", false), None);
        assert_eq!(
            later("ffx", "srv-3", true),
            Some((Alternative::AfterRejoin, Quorum { voters: 3, up: 3, ..Quorum::default() }))
        );
    }

    /// Expected: live voters after the crash, and whether they are a majority.
    #[track_caller]
    fn check_crash(spec: &str, nodes: &[&str], expected: (usize, bool)) {
        let after = Crash::of(&servers(spec), nodes).after;
        assert_eq!((after.up, after.is_met()), expected, "{spec}, {nodes:?} crash");
    }

    #[test]
    fn a_crash_keeps_the_number_of_voters() {
        check_crash("fff", &["srv-1"], (2, true));
        check_crash("fff", &["srv-1", "srv-3"], (1, false));
        check_crash("ff", &["srv-1"], (1, false));
        check_crash("ffx", &["srv-3"], (2, true));
        check_crash("ffl", &["srv-3", "web-1"], (2, true));
    }

    #[test]
    fn a_crash_is_called_safe_or_fatal_only_if_that_is_known() {
        let mark = |spec: &str, nodes: &[&str]| Crash::of(&servers(spec), nodes).describe().0;
        assert_eq!(mark("Lff", &["web-1"]), Mark::Good);
        assert_eq!(mark("Lff", &["srv-1"]), Mark::Warning);
        assert_eq!(mark("Lff", &["srv-1", "srv-2"]), Mark::Failed);
        for spec in ["Lf?", "Lfb", "fff", ""] {
            assert_eq!(mark(spec, &["srv-1"]), Mark::Unknown, "{spec}");
        }
    }

    #[test]
    fn voters_in_unknown_state_do_not_count_as_live() {
        let cost = leaving(&servers("ff?"), "srv-1", false).expect("a server");
        assert!(cost.is_hidden && cost.is_lost);
        assert_eq!(leaving(&servers("ff"), "web-1", false), None);
    }

    #[track_caller]
    fn check_impact(spec: &str, expected: &[CrashResult]) {
        let results: Vec<CrashResult> = impacts(&servers(spec)).into_iter().map(|row| row.result).collect();
        assert_eq!(results, expected, "{spec}");
    }

    #[test]
    fn impacts_predict_the_loss_of_each_server() {
        check_impact("L", &[CrashResult::NoQuorum]);
        check_impact("Lf", &[CrashResult::NoQuorum, CrashResult::NoQuorum]);
        check_impact(
            "Lff",
            &[
                CrashResult::QuorumHolds { spare: 0 },
                CrashResult::QuorumHolds { spare: 0 },
                CrashResult::QuorumHolds { spare: 0 },
                CrashResult::NoQuorum,
            ],
        );
        check_impact("Lfx", &[CrashResult::NoQuorum, CrashResult::NoQuorum, CrashResult::AlreadyDown]);
        check_impact("Lfl", &[CrashResult::NoQuorum, CrashResult::NoQuorum, CrashResult::NoVote]);
        check_impact("Lf?", &[CrashResult::Unknown, CrashResult::Unknown, CrashResult::Unknown]);
        let holds = CrashResult::QuorumHolds { spare: 0 };
        check_impact("Lfb", &[CrashResult::Unknown, CrashResult::Unknown, holds]);
    }

    #[test]
    fn servers_that_may_each_leave_can_lose_the_quorum_together() {
        let servers = servers("Lfffx");
        let nodes: Vec<String> = servers[1..4].iter().map(|row| row.node.clone()).collect();
        let is_lost = |count: usize| leaving_all(&servers, &nodes[..count], false).map(|impact| impact.is_lost);
        assert_eq!([0, 1, 2, 3].map(is_lost), [None, Some(false), Some(false), Some(true)]);
    }
}
