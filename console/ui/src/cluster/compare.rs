//! Two agents side by side: what each of them sees, and whether the cluster is split between them.

use std::collections::{BTreeMap, BTreeSet};

use shared_time::WallTime;

use crate::messages::connection::{AgentId, ConnectionError};
use crate::messages::node_agent::Attempt;

/// The number of log entries that one agent may be behind the other without being marked, since the two are polled at
/// different moments.
const BEHIND_MIN: u64 = 50;

/// A cluster as one agent sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub node: String,
    pub datacenter: String,
    /// `Leader`, `Follower`, `Candidate`; empty for a client.
    pub role: String,
    /// Node name or address; `None` if the agent sees no leader.
    pub leader: Option<String>,
    pub term: Option<u64>,
    pub commit: Option<u64>,
    pub last_log: Option<u64>,
    pub catalog_index: Option<u64>,
    /// Status word by node name.
    pub members: BTreeMap<String, String>,
    /// Voters of the Raft configuration; `None` if the token may not read it.
    pub voters: Option<BTreeSet<String>>,
}

impl View {
    pub fn is_alive(&self, node: &str) -> bool {
        self.members.get(node).is_some_and(|status| status == "alive")
    }

    /// Whether the token may not read the members. An agent would otherwise list at least itself.
    pub fn hides_members(&self) -> bool {
        !self.members.contains_key(&self.node)
    }

    pub fn alive(&self) -> usize {
        self.members.values().filter(|status| *status == "alive").count()
    }

    /// Voters that this agent sees alive, and the number of all voters.
    pub fn voters_up(&self) -> Option<(Vec<&str>, usize)> {
        let voters = self.voters.as_ref().filter(|voters| !voters.is_empty() && !self.hides_members())?;
        let up = voters.iter().map(String::as_str).filter(|voter| self.is_alive(voter)).collect();
        Some((up, voters.len()))
    }

    /// Whether the voters on this agent's side are a majority.
    pub fn can_elect(&self) -> Option<bool> {
        self.voters_up().map(|(up, all)| up.len() > all / 2)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    pub at: WallTime,
    pub view: Result<View, ConnectionError>,
}

/// The result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    Waiting,
    /// The agent of this node does not answer.
    Silent {
        node: String,
        error: ConnectionError,
    },
    OtherDatacenter,
    /// The token may not read the members of one of the two agents.
    Hidden,
    /// Each agent considers the other one's side failed, and no node is on both sides.
    Split,
    /// The agents consider each other failed, but both see these nodes.
    Partial {
        common: Vec<String>,
    },
    /// Only one of the agents considers the other one failed.
    OneWay {
        blind: String,
        missed: String,
    },
    /// The agents name different leaders, although they see the same members.
    Leaders,
    /// The log of this node is behind that of the other one.
    Behind {
        node: String,
        entries: u64,
    },
    Members,
    Same,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Compare {
    /// The agent that is compared with the one in use.
    pub other: Option<AgentId>,
    /// A node that the operator has chosen for the comparison, which begins as soon as its agent is found.
    pub awaited: Option<String>,
    /// The ways to the awaited node that have failed.
    pub attempts: Vec<Attempt>,
    pub views: BTreeMap<AgentId, Reported>,
    /// The agents whose views were requested last.
    pub requested: Vec<AgentId>,
    /// First visible line.
    pub top: usize,
}

impl Compare {
    /// Whether the compared agent and the agent in use see the cluster differently.
    pub fn has_difference(&self, active: AgentId) -> bool {
        let finding = self.other.map(|other| self.finding(active, other));
        finding.is_some_and(|it| {
            !matches!(it, Finding::Waiting | Finding::Hidden | Finding::Same | Finding::Silent { .. })
        })
    }

    pub fn finding(&self, a: AgentId, b: AgentId) -> Finding {
        let (Some(a), Some(b)) = (self.views.get(&a), self.views.get(&b)) else { return Finding::Waiting };
        match (&a.view, &b.view) {
            (Ok(a), Ok(b)) => compare(a, b),
            (Err(error), _) => Finding::Silent { node: "A".to_owned(), error: error.clone() },
            (_, Err(error)) => Finding::Silent { node: "B".to_owned(), error: error.clone() },
        }
    }
}

fn compare(a: &View, b: &View) -> Finding {
    let behind = |one: &View, other: &View| other.commit?.checked_sub(one.commit?).filter(|n| *n > BEHIND_MIN);
    match (a.is_alive(&b.node), b.is_alive(&a.node)) {
        _ if a.datacenter != b.datacenter => Finding::OtherDatacenter,
        _ if a.hides_members() || b.hides_members() => Finding::Hidden,
        (false, false) => {
            let common: Vec<String> = a.members.keys().filter(|n| a.is_alive(n) && b.is_alive(n)).cloned().collect();
            if common.is_empty() { Finding::Split } else { Finding::Partial { common } }
        }
        (false, true) => Finding::OneWay { blind: a.node.clone(), missed: b.node.clone() },
        (true, false) => Finding::OneWay { blind: b.node.clone(), missed: a.node.clone() },
        _ if a.leader != b.leader => Finding::Leaders,
        _ if a.members != b.members => Finding::Members,
        _ => match (behind(a, b), behind(b, a)) {
            (Some(entries), _) => Finding::Behind { node: a.node.clone(), entries },
            (_, Some(entries)) => Finding::Behind { node: b.node.clone(), entries },
            _ => Finding::Same,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A view in which the nodes of `alive` are alive and the others failed.
    fn view(node: &str, alive: &str, leader: &str) -> View {
        let status = |name: char| if alive.contains(name) { "alive" } else { "failed" };
        View {
            node: node.into(),
            leader: Some(leader.to_owned()).filter(|leader| !leader.is_empty()),
            commit: Some(100),
            members: "abcd".chars().map(|name| (name.to_string(), status(name).to_owned())).collect(),
            voters: Some(["a", "b", "c"].map(str::to_owned).into()),
            ..View::default()
        }
    }

    #[test]
    fn split_is_told_from_a_change_of_leader() {
        let one_way = Finding::OneWay { blind: "b".into(), missed: "a".into() };
        for (a, b, expected) in [
            (("abcd", "a"), ("abcd", "a"), Finding::Same),
            (("acd", "a"), ("b", "b"), Finding::Split),
            (("acd", "a"), ("bc", ""), Finding::Partial { common: vec!["c".into()] }),
            (("abcd", "a"), ("bc", "c"), one_way),
            (("abcd", "a"), ("abcd", ""), Finding::Leaders),
            (("abcd", "a"), ("abc", "a"), Finding::Members),
        ] {
            assert_eq!(compare(&view("a", a.0, a.1), &view("b", b.0, b.1)), expected, "{a:?} {b:?}");
        }
        let hidden = View { members: BTreeMap::new(), ..view("b", "abcd", "a") };
        assert_eq!((compare(&view("a", "abcd", "a"), &hidden), hidden.can_elect()), (Finding::Hidden, None));
        let behind = View { commit: Some(20), ..view("b", "abcd", "a") };
        let expected = Finding::Behind { node: "b".into(), entries: 80 };
        assert_eq!(compare(&view("a", "abcd", "a"), &behind), expected);
    }

    #[test]
    fn side_with_a_majority_of_the_voters_can_elect() {
        assert_eq!(view("a", "acd", "a").can_elect(), Some(true));
        assert_eq!(view("b", "bd", "b").can_elect(), Some(false));
        assert_eq!(View { voters: None, ..view("a", "abc", "a") }.can_elect(), None);
    }
}
