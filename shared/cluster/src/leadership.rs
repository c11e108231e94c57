//! The leader of the cluster, decided from the reports of all agents in reach.
//!
//! One agent's report is its view, not the state of the cluster. The leader of the highest term leads while a quorum
//! acknowledges it, whoever else has lost it. The cluster has no leader only if the servers that nothing is known about
//! are too few to elect one.

use super::raft::{LeaderInfo, ObservedRaft, Peer};

/// The result of comparing the reports.
#[derive(Clone, Debug, PartialEq)]
pub enum Leadership {
    /// A quorum acknowledges this leader, as far as any agent knows.
    Leader(LeaderInfo),
    /// No server can have a quorum. `claimant` is a server that still calls itself the leader.
    None { claimant: Option<LeaderInfo> },
    /// No agent in reach has a leader, but the other servers are enough to have one.
    Unseen,
}

impl Leadership {
    /// Decides from [`ObservedRaft::reports`]. `voters` are those of the configuration or, without one, the servers
    /// that gossip lists.
    pub fn of(raft: &ObservedRaft, voters: &[Peer]) -> Self {
        let claim = newest_claim(raft);
        if let Some(claim) = claim.clone().filter(|claim| is_acknowledged(raft, voters, claim)) {
            return Self::Leader(claim);
        }
        let is_unknown = |peer: &&Peer| raft.report_of(peer).is_none() && !raft.stopped.contains_key(&peer.id);
        let is_seen = match voters.len() {
            0 => raft.reports.iter().any(|report| !report.id.is_empty()),
            count => voters.iter().filter(is_unknown).count() <= count / 2,
        };
        if is_seen {
            Self::None { claimant: claim.filter(|claim| claim.confirmed == Some(false)) }
        } else {
            Self::Unseen
        }
    }
}

/// The leader of the highest term, with all that the agents know about it. Its election ended every earlier term.
fn newest_claim(raft: &ObservedRaft) -> Option<LeaderInfo> {
    let claims = || raft.reports.iter().filter_map(|report| Some((report, raft.leader_of(report)?)));
    let (_, mut newest) =
        claims().max_by_key(|(report, claim)| (claim.term, !report.id.is_empty(), report.is_active))?;
    for (_, claim) in claims() {
        if newest.is_same_term(&claim) {
            newest.merge(claim);
        }
    }
    // The leader's own report is merged in, whether it came directly or through a relay, because a follower cannot tell
    // whether its leader still has a quorum.
    let own = raft.peers.iter().find(|peer| newest.is(peer)).and_then(|peer| {
        let direct = raft.report_of(peer).and_then(|report| report.leader.as_ref());
        let relayed = raft.progress.get(&peer.id).and_then(|progress| progress.reported_leader.as_ref());
        direct.or(relayed).filter(|own| own.is_same_term(&newest))
    });
    if let Some(own) = own.cloned() {
        newest.merge(own);
    }
    Some(newest)
}

fn is_acknowledged(raft: &ObservedRaft, voters: &[Peer], claim: &LeaderInfo) -> bool {
    // A report from an earlier term does not contradict the leader: it is late, or comes from a server whose vote was
    // not needed.
    let denies = |peer: &&Peer| {
        raft.report_of(peer).is_some_and(|report| {
            let is_earlier = report.term.zip(claim.term).is_some_and(|(own, claimed)| own < claimed);
            !is_earlier && !raft.leader_of(report).is_some_and(|leader| leader.is_same_server(claim))
        })
    };
    let has_resigned = voters.iter().filter(denies).any(|peer| claim.is(peer));
    let has_quorum = voters.is_empty() || voters.len() - voters.iter().filter(denies).count() > voters.len() / 2;
    claim.confirmed != Some(false) && !has_resigned && has_quorum
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;
    use crate::raft::Report;

    /// A word for each of the servers a, b, c and so on: `-` out of reach, `x` stopped, `_4` without a leader in term
    /// 4, `b4` follows b in term 4, `b4?` the same without a quorum, `b4!` the same without contact.
    #[track_caller]
    fn check(servers: &str, expected: &str) {
        let mut raft = ObservedRaft::default();
        for (id, word) in ('a'..).map(String::from).zip(servers.split(' ')) {
            raft.peers.push(Peer { id: id.clone(), node: id.clone(), address: format!("{id}:1"), voter: Some(true) });
            if word == "x" {
                raft.stopped.insert(id, WallTime::default());
            } else if word != "-" {
                let term = word[1..2].parse().ok();
                let confirmed = Some(!word.ends_with('?'));
                let leader = LeaderInfo { id: Some(word[..1].to_owned()), term, confirmed, ..LeaderInfo::default() };
                let leader = (!word.starts_with('_')).then_some(leader);
                let contact_ms = word.ends_with('!').then_some(60_000);
                raft.reports.push(Report { node: id.clone(), id, term, leader, contact_ms, ..Report::default() });
            }
        }
        let found = match Leadership::of(&raft, &raft.peers) {
            Leadership::Leader(leader) => leader.node.unwrap_or_default(),
            Leadership::None { claimant: Some(_) } => "unconfirmed".to_owned(),
            Leadership::None { claimant: None } => "none".to_owned(),
            Leadership::Unseen => "unseen".to_owned(),
        };
        assert_eq!(found, expected, "{servers}");
    }

    #[test]
    fn acknowledged_leader_of_the_highest_term_leads_whoever_lost_it() {
        check("c2 c2 c2", "c");
        check("_2 c2 c2", "c");
        check("_2 c2 -", "c");
        check("c2! c2 c2", "c");
        // Without pre-votes, a server that is cut off raises its term.
        check("_9 c2 c2", "c");
        check("a2? c3 c3", "c");
        check("a2 c3 -", "c");
        check("a2? a2 c3 c3 c3", "c");
        check("_2 _2 c3", "c");
    }

    #[test]
    fn minority_without_a_leader_says_nothing_about_the_others() {
        check("_2 - -", "unseen");
        check("c2! - -", "unseen");
        check("a2? - -", "unseen");
        check("a2? a2 - - -", "unseen");
        check("_2 x - - -", "unseen");
    }

    #[test]
    fn cluster_has_no_leader_if_the_unknown_servers_are_no_quorum() {
        check("_2", "none");
        check("_2 -", "none");
        check("_2 _2 -", "none");
        check("_2 x -", "none");
        check("_2 _2 - -", "none");
        check("a2? x x", "unconfirmed");
        check("a2? _2 _2", "unconfirmed");
    }

    #[test]
    fn claim_ends_when_the_leader_or_too_many_voters_deny_it() {
        check("_2 a2 a2", "none");
        // The leader is paused, and its last report still stands.
        check("a2 _2 _2", "none");
        check("a2 _2 _2 a2 a2", "a");
    }
}
