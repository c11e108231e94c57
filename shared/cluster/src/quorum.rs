//! The quorum and the verdict: is there a leader, is there a quorum, how many voters may still fail?
//!
//! Pure arithmetic: of V voters, U are up, and a quorum needs V/2 + 1. A crash reduces U but not V.

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

use super::raft::{Leader, ObservedRaft, Peer};
use super::server::ServerRow;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    pub voters: usize,
    pub up: usize,
    /// Voters whose state is unknown.
    pub unseen: usize,
    /// The number of voters that are up but that autopilot calls unhealthy, such as a server that is behind. They do
    /// not count as spare voters.
    #[serde(default)]
    pub unhealthy: usize,
}

impl Quorum {
    pub fn of(servers: &[ServerRow]) -> Self {
        let voters = || servers.iter().filter(|server| server.vote == Some(true));
        Self {
            voters: voters().count(),
            up: voters().filter(|server| server.up == Some(true)).count(),
            unseen: voters().filter(|server| server.up.is_none()).count(),
            unhealthy: voters().filter(|server| server.is_up_and_unhealthy()).count(),
        }
    }

    pub fn need(self) -> usize {
        self.voters / 2 + 1
    }

    /// Voters that are known not to be up.
    pub fn down(self) -> usize {
        self.voters.saturating_sub(self.up + self.unseen)
    }

    pub fn is_met(self) -> bool {
        self.voters > 0 && self.up >= self.need()
    }

    /// The number of voters that are up and healthy.
    pub fn healthy(self) -> usize {
        self.up.saturating_sub(self.unhealthy)
    }

    /// The number of healthy voters that may still fail without losing the quorum. Voters of unknown state count as
    /// down.
    pub fn spare(self) -> usize {
        self.healthy().saturating_sub(self.need())
    }

    /// Whether the next failure of a voter ends the quorum. False for a single voter, which was never meant to survive
    /// one.
    pub fn is_at_risk(self) -> bool {
        self.voters > 1 && self.spare() == 0
    }
}

/// A cluster that became smaller because autopilot removed dead servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostVoters {
    /// The server that was removed last.
    pub node: String,
    /// The number of voters before the removals.
    pub before: usize,
    pub since: WallTime,
}

impl LostVoters {
    /// Updates `known`, the loss so far, for a change of the Raft configuration from `before` to `after`. `was_dead`
    /// tells whether a voter had failed when it was removed. Returns `None` once the cluster has its former number of
    /// voters again.
    pub fn observe(
        known: Option<&Self>,
        (before, after): (&[Peer], &[Peer]),
        at: WallTime,
        was_dead: impl Fn(&Peer) -> bool,
    ) -> Option<Self> {
        let voters = |peers: &[Peer]| peers.iter().filter(|peer| peer.voter == Some(true)).count();
        let is_gone = |old: &&Peer| old.voter == Some(true) && !after.iter().any(|new| new.id == old.id);
        let removed = before.iter().filter(is_gone).find(|old| was_dead(old));
        let left = voters(after);
        let count = known.map_or_else(|| voters(before), |lost| lost.before);
        match removed {
            _ if left >= count => None,
            Some(peer) if left > 0 => Some(Self { node: peer.node.clone(), before: count, since: at }),
            _ => known.cloned(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The configuration is not known yet.
    Waiting,
    /// Peers are known, but some votes or states are not.
    Unclear(Quorum),
    NoQuorum {
        quorum: Quorum,
        /// When the voter failed whose loss ended the quorum, if that was observed.
        since: Option<WallTime>,
    },
    NoLeader {
        quorum: Quorum,
        since: Option<WallTime>,
    },
    /// A server claims to lead, but no quorum confirms it.
    Unconfirmed(Quorum),
    /// No agent in reach has a leader, and the other servers are enough to have one.
    Unseen {
        since: Option<WallTime>,
    },
    /// The cluster has not formed: `bootstrap_expect` asks for more servers than are here.
    Forming {
        expected: usize,
        here: usize,
    },
    /// The active agent is a server outside the Raft configuration and cannot observe the cluster.
    NotInRaft,
    /// Writes succeed, but no voter may fail.
    NoSpare(Quorum),
    Ok(Quorum),
}

impl Verdict {
    pub fn of(servers: &[ServerRow], raft: &ObservedRaft) -> Self {
        let quorum = Quorum::of(servers);
        let votes_hidden = servers.iter().any(|server| server.in_raft && server.vote.is_none());
        let is_short = quorum.voters > 0 && !votes_hidden && quorum.up + quorum.unseen < quorum.need();
        let has_peers = servers.iter().any(|server| server.in_raft);
        let here = servers.iter().filter(|server| server.up == Some(true)).count();
        let expected = servers.iter().filter_map(|server| server.expects).max().unwrap_or(0);
        match raft.leader {
            Leader::None { .. } | Leader::Unseen { .. } if raft.peers_known && !has_peers && here < expected => {
                Self::Forming { expected, here }
            }
            _ if !raft.has_leader() && raft.is_active_outside() => Self::NotInRaft,
            Leader::Unseen { since } => Self::Unseen { since },
            Leader::Unknown if has_peers => Self::Unclear(quorum),
            _ if is_short && !raft.has_leader() => Self::NoQuorum { quorum, since: quorum_lost_at(servers, quorum) },
            Leader::None { since } => Self::NoLeader { quorum, since },
            _ if !has_peers => Self::Waiting,
            _ if !raft.has_leader() => Self::Unconfirmed(quorum),
            _ if votes_hidden || !quorum.is_met() => Self::Unclear(quorum),
            _ if quorum.is_at_risk() || lone_voter(servers).is_some() => Self::NoSpare(quorum),
            _ => Self::Ok(quorum),
        }
    }

    /// Whether the cluster commits writes; `None` if that is unknown.
    pub fn has_writes(self) -> Option<bool> {
        match self {
            Self::Ok(_) | Self::NoSpare(_) => Some(true),
            Self::NoQuorum { .. } | Self::NoLeader { .. } | Self::Unconfirmed(_) | Self::Forming { .. } => Some(false),
            Self::Waiting | Self::Unclear(_) | Self::Unseen { .. } | Self::NotInRaft => None,
        }
    }
}

/// Returns the only voter and its `bootstrap_expect`, if that asks for several servers, as after a recovery.
pub fn lone_voter(servers: &[ServerRow]) -> Option<(&ServerRow, usize)> {
    let mut voters = servers.iter().filter(|server| server.vote == Some(true));
    let (Some(voter), None) = (voters.next(), voters.next()) else { return None };
    voter.expects.filter(|count| *count > 1).map(|count| (voter, count))
}

/// When the voter failed whose vote was needed for a majority.
fn quorum_lost_at(servers: &[ServerRow], quorum: Quorum) -> Option<WallTime> {
    let down = servers.iter().filter(|server| server.vote == Some(true) && server.up == Some(false));
    let mut times: Vec<WallTime> = down.map(|server| server.down_since).collect::<Option<_>>()?;
    times.sort_unstable();
    times.get(quorum.voters.checked_sub(quorum.need())?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{LeaderInfo, ServerProgress};
    use crate::server::ServerRole;

    fn of(servers: &[ServerRow], leader: Leader) -> Verdict {
        Verdict::of(servers, &ObservedRaft { leader, peers_known: true, ..ObservedRaft::default() })
    }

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
            role: match c {
                'L' => ServerRole::Leader,
                'D' => ServerRole::Unconfirmed,
                _ => ServerRole::Follower,
            },
            progress: ServerProgress { healthy: Some(c != 'b'), ..ServerProgress::default() },
            ..ServerRow::default()
        };
        spec.chars().enumerate().map(row).collect()
    }

    #[track_caller]
    fn check(spec: &str, expected: fn(Quorum) -> Verdict, numbers: (usize, usize, usize)) {
        let servers = servers(spec);
        let leader = if spec.contains(['L', 'D']) {
            Leader::Known(LeaderInfo { confirmed: Some(spec.contains('L')), ..LeaderInfo::default() })
        } else {
            Leader::None { since: None }
        };
        let quorum = Quorum::of(&servers);
        assert_eq!(of(&servers, leader), expected(quorum), "{spec}");
        assert_eq!((quorum.up, quorum.need(), quorum.spare()), numbers, "{spec}");
    }

    #[test]
    fn verdicts_follow_from_live_voters() {
        check("L", Verdict::Ok, (1, 1, 0));
        check("Lff", Verdict::Ok, (3, 2, 1));
        check("Lfx", Verdict::NoSpare, (2, 2, 0));
        check("Lf", Verdict::NoSpare, (2, 2, 0));
        check("Lffx", Verdict::NoSpare, (3, 3, 0));
        // The verdict is unclear, since the leader has not noticed the loss of its quorum yet.
        check("Lxx", Verdict::Unclear, (1, 2, 0));
        check("fxx", |quorum| Verdict::NoQuorum { quorum, since: None }, (1, 2, 0));
        check("Lffl", Verdict::Ok, (3, 2, 1));
        check("ff", |quorum| Verdict::NoLeader { quorum, since: None }, (2, 2, 0));
        check("Lf?", Verdict::NoSpare, (2, 2, 0));
        check("L??", Verdict::Unclear, (1, 2, 0));
        check("Dff", Verdict::Unconfirmed, (3, 2, 1));
        // `b` is up and behind: autopilot calls it unhealthy.
        check("Lfb", Verdict::NoSpare, (3, 2, 0));
        check("Lffb", Verdict::NoSpare, (4, 3, 0));
        check("Lfffb", Verdict::Ok, (5, 3, 1));
        check("Lbb", Verdict::NoSpare, (3, 2, 0));
        check("Dxx", |quorum| Verdict::NoQuorum { quorum, since: None }, (1, 2, 0));
    }

    #[test]
    fn a_single_voter_is_ok_unless_it_expects_several() {
        let leader = || Leader::Known(LeaderInfo { confirmed: Some(true), ..LeaderInfo::default() });
        for (spec, expects, is_ok) in [("L", 1, true), ("L", 3, false), ("Ll", 3, false), ("Lff", 5, true)] {
            let mut servers = servers(spec);
            servers[0].expects = Some(expects);
            let expected = if is_ok { Verdict::Ok } else { Verdict::NoSpare };
            assert_eq!(of(&servers, leader()), expected(Quorum::of(&servers)), "{spec} {expects}");
        }
    }

    #[test]
    fn a_quorum_is_lost_when_the_needed_voter_fails() {
        let mut servers = servers("fxxxx");
        for (at, server) in servers.iter_mut().enumerate().skip(1) {
            server.down_since = Some(WallTime::from_micros(50 - 10 * at as i64));
        }
        let Verdict::NoQuorum { since, .. } = of(&servers, Leader::None { since: None }) else { panic!() };
        assert_eq!(since, Some(WallTime::from_micros(30)), "the third of five");
        servers[4].down_since = None;
        let Verdict::NoQuorum { since, .. } = of(&servers, Leader::None { since: None }) else { panic!() };
        assert_eq!(since, None, "one failed before anybody watched");
    }

    #[test]
    fn without_data_the_verdict_is_waiting() {
        assert_eq!(of(&[], Leader::Unknown), Verdict::Waiting);
    }

    #[test]
    fn cluster_without_a_configuration_waits_for_the_expected_servers() {
        let server = ServerRow { up: Some(true), expects: Some(3), ..ServerRow::default() };
        let verdict = |count| of(&vec![server.clone(); count], Leader::None { since: None });
        assert_eq!(verdict(2), Verdict::Forming { expected: 3, here: 2 });
        assert!(matches!(verdict(3), Verdict::NoLeader { .. }));
    }
}
