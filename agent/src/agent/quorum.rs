//! Computes whether the remaining voters keep a quorum when this server leaves. Pure.
//!
//! The log, the HTTP API and the console use the texts of [`LeaveImpact`].

use std::fmt;

/// The Raft voters as this server sees them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voters {
    pub total: usize,
    /// Voters that are alive, including this server.
    pub up: usize,
    pub includes_self: bool,
}

/// The effect of a leave on the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaveImpact {
    /// This agent is not a voter.
    None,
    /// This server is the only voter. It stays in the Raft configuration and must be started first.
    OnlyVoter,
    /// The remaining voters keep a quorum.
    KeepsQuorum { remain: usize, up: usize, need: usize },
    /// The remaining voters lose their quorum.
    LosesQuorum { remain: usize, up: usize, need: usize },
}

/// The number of voters in a quorum.
pub fn quorum_size(voters: usize) -> usize {
    voters / 2 + 1
}

pub fn leave_impact(voters: Voters) -> LeaveImpact {
    if !voters.includes_self {
        return LeaveImpact::None;
    }
    if voters.total <= 1 {
        return LeaveImpact::OnlyVoter;
    }
    let remain = voters.total - 1;
    let up = voters.up.saturating_sub(1);
    // Removing this server is committed by a quorum of the new configuration.
    let need = quorum_size(remain);
    if up >= need {
        LeaveImpact::KeepsQuorum { remain, up, need }
    } else {
        LeaveImpact::LosesQuorum { remain, up, need }
    }
}

impl fmt::Display for LeaveImpact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => write!(f, "this agent is not a voter"),
            Self::OnlyVoter => {
                write!(f, "this server is the only voter and stays in the Raft configuration, start it first")
            }
            Self::KeepsQuorum { remain, up, need } => {
                write!(f, "{remain} voters remain, {up} of them up, {need} needed: they keep a quorum")
            }
            Self::LosesQuorum { remain, up, need } => {
                write!(f, "{remain} voters would remain, {up} of them up, {need} needed: no quorum")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(total: usize, up: usize, expected: LeaveImpact) {
        assert_eq!(leave_impact(Voters { total, up, includes_self: true }), expected);
    }

    #[test]
    fn the_remaining_voters_keep_a_quorum_if_a_majority_of_them_is_up() {
        check(1, 1, LeaveImpact::OnlyVoter);
        check(2, 2, LeaveImpact::KeepsQuorum { remain: 1, up: 1, need: 1 });
        check(3, 3, LeaveImpact::KeepsQuorum { remain: 2, up: 2, need: 2 });
        check(5, 4, LeaveImpact::KeepsQuorum { remain: 4, up: 3, need: 3 });
    }

    #[test]
    fn the_remaining_voters_lose_the_quorum_without_a_majority() {
        check(2, 1, LeaveImpact::LosesQuorum { remain: 1, up: 0, need: 1 });
        check(3, 2, LeaveImpact::LosesQuorum { remain: 2, up: 1, need: 2 });
        check(5, 3, LeaveImpact::LosesQuorum { remain: 4, up: 2, need: 3 });
    }

    #[test]
    fn a_leave_without_a_vote_has_no_impact() {
        assert_eq!(leave_impact(Voters { total: 3, up: 2, includes_self: false }), LeaveImpact::None);
    }
}
