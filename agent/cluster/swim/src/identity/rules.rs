//! The three rules by which an agent chooses its cluster, as one function. `assets/docs/failures.md` has them in words.

use std::time::Duration;

use shared_events::cluster_id::Kinship;

/// How long an agent waits for the cluster that it expects, before it settles for another.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    pub(crate) agent: Agent,
    /// This agent runs with `-dev`, or is a client of such servers.
    pub(crate) is_dev: bool,
    pub(crate) has_join_addresses: bool,
    pub(crate) other: Option<OtherCluster>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Agent {
    /// A server with data. A lone founder has `bootstrap` or `-dev`, and lists no other server of its cluster.
    Server { is_lone_founder: bool },
    /// A server without data. It may found a cluster after its search, unless another founder goes first.
    /// Consul: `bootstrap_expect` has no effect if a server with data has answered each of the empty ones.
    EmptyServer { may_found: bool, is_answered: bool },
    /// A client that has no cluster yet.
    NewClient,
    /// `servers` is the number that its cluster had. It is leaderless if a check has found no leader at any of them.
    Client { servers: usize, is_answered: bool, is_leaderless: bool },
}

/// A running cluster that is not the agent's own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OtherCluster {
    pub(crate) route: Route,
    pub(crate) kinship: Kinship,
    pub(crate) servers: usize,
    pub(crate) is_dev: bool,
    pub(crate) has_leader: bool,
    /// Its state comes from a snapshot archive.
    pub(crate) is_restored: bool,
    /// It has a server at the address of each of the agent's own servers, which therefore cannot return.
    pub(crate) has_taken_over: bool,
    /// One of its servers was recovered with `peers.json`, at the address of one of the agent's own servers.
    pub(crate) has_survivor: bool,
    /// It was recovered without a write that an answering server of this client has applied.
    pub(crate) lacks_writes: bool,
    /// One of its servers has run beside the own server that has the same node ID.
    pub(crate) is_copy: bool,
    /// How long it has run while no server of the agent's own cluster answered.
    pub(crate) alone_for: Duration,
}

/// How an agent has met another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Route {
    /// That cluster has joined the agent, or shares members with it.
    Unasked,
    /// Likewise, and it has the name and node ID of an own server: that was restored or recovered at a new address,
    /// or copied.
    Namesake,
    JoinAddress,
    /// An operator has run `join` between the two.
    Operator,
}

/// The variant that is declared last wins among the decisions about several clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Decision {
    #[default]
    Stay,
    /// The server founds a cluster: alone with `bootstrap` or `-dev`, and otherwise with enough others.
    Found,
    /// The client has no server, and may not follow the other cluster.
    Refuse(Refusal),
    /// The agent may join the other cluster later.
    Wait,
    /// A client moves, and a server with data [starts over](super::StartOver) unless that would lose a write.
    Join,
}

/// The reason for which a client stays away from another cluster. The texts are part of the advice for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Refusal {
    #[error("it has met another cluster, which its retry_join does not name")]
    Unasked,
    #[error("it does not return to a cluster that a recovery or a restore has replaced")]
    Replaced,
    #[error("it does not follow a smaller cluster that began empty")]
    Smaller,
}

impl Decision {
    /// Whether the decision may become `Join` at any moment. A smaller cluster may be one whose servers are starting.
    pub(crate) fn is_pending(self) -> bool {
        matches!(self, Self::Wait | Self::Refuse(Refusal::Smaller))
    }
}

pub(crate) fn decide(evidence: Evidence) -> Decision {
    let Some(other) = evidence.other else {
        return match evidence.agent {
            Agent::EmptyServer { is_answered: true, .. } => Decision::Wait,
            Agent::EmptyServer { may_found: true, .. } => Decision::Found,
            _ => Decision::Stay,
        };
    };
    let is_laptop = other.is_dev && !evidence.is_dev;
    let is_recovered = matches!(other.kinship, Kinship::Sibling | Kinship::Successor);
    let is_staging = is_recovered && other.is_copy;
    let is_meant = other.route >= Route::JoinAddress || (!evidence.has_join_addresses && !is_laptop && !is_staging);
    let is_namesake = other.route == Route::Namesake && !is_staging;
    let has_waited = other.alone_for >= PATIENCE;
    // Empty servers on other hosts may have been added while the own ones are only down. `-dev` keeps no data.
    let is_replacement = other.is_restored || other.has_taken_over || evidence.is_dev;
    // There is no way back from a recovered cluster, and its `peers.json` may be a mistake until it has elected.
    let once_it_leads = if other.has_leader { Decision::Join } else { Decision::Wait };
    let continues_own = is_recovered && other.has_survivor && !other.lacks_writes;
    match evidence.agent {
        // Rule 1
        Agent::Server { .. } if other.kinship == Kinship::Successor && other.has_survivor => once_it_leads,
        Agent::Server { is_lone_founder } if !is_lone_founder || other.is_dev != evidence.is_dev => Decision::Stay,
        Agent::Server { .. } if other.kinship != Kinship::Unrelated => Decision::Stay,
        Agent::Server { .. } if other.route < Route::JoinAddress && other.servers == 1 => Decision::Wait,
        Agent::Server { .. } if is_meant => once_it_leads,
        Agent::Server { .. } => Decision::Wait,
        // Rule 2
        Agent::EmptyServer { .. } if is_meant => Decision::Join,
        Agent::EmptyServer { .. } if is_laptop => decide(Evidence { other: None, ..evidence }),
        Agent::EmptyServer { .. } if has_waited => Decision::Join,
        Agent::EmptyServer { .. } => Decision::Wait,
        // Rule 3
        Agent::NewClient => Decision::Join,
        Agent::Client { is_answered: false, .. } if other.route == Route::Operator => Decision::Join,
        Agent::Client { is_leaderless: true, .. } if continues_own => once_it_leads,
        Agent::Client { is_answered: true, .. } => Decision::Stay,
        Agent::Client { .. } if other.kinship == Kinship::Predecessor => Decision::Refuse(Refusal::Replaced),
        Agent::Client { .. } if is_laptop || !(is_meant || is_namesake) => Decision::Refuse(Refusal::Unasked),
        Agent::Client { .. } if is_recovered => once_it_leads,
        Agent::Client { servers, .. } if other.servers < servers && !other.is_restored => {
            Decision::Refuse(Refusal::Smaller)
        }
        Agent::Client { servers, .. } if is_meant && is_replacement && other.servers >= servers => Decision::Join,
        Agent::Client { .. } if has_waited => Decision::Join,
        Agent::Client { .. } => Decision::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::*;
    use super::Refusal::*;
    use super::*;

    const SERVER: Agent = Agent::Server { is_lone_founder: false };
    const FOUNDER: Agent = Agent::Server { is_lone_founder: true };
    const SEARCHING: Agent = Agent::EmptyServer { may_found: false, is_answered: false };
    const SEARCHED: Agent = Agent::EmptyServer { may_found: true, is_answered: false };
    const SERVED: Agent = Agent::Client { servers: 3, is_answered: true, is_leaderless: false };
    const LEADERLESS: Agent = Agent::Client { servers: 3, is_answered: true, is_leaderless: true };
    const LOST: Agent = Agent::Client { servers: 3, is_answered: false, is_leaderless: true };

    /// Without further words, the other cluster is a durable one of three servers that began empty, has just come
    /// unasked, and has a leader.
    const TABLE: &[(Agent, &str, Decision)] = &[
        (SERVER, "nobody", Stay),
        (SERVER, "at-address", Stay),
        (SERVER, "operator", Stay),
        (SERVER, "successor at-address survivor", Join),
        (SERVER, "successor at-address survivor leaderless late", Wait),
        (SERVER, "successor operator late", Stay),
        (SERVER, "sibling at-address survivor", Stay),
        (SERVER, "predecessor at-address survivor", Stay),
        (SERVER, "at-address survivor", Stay),
        (FOUNDER, "predecessor at-address", Stay),
        (FOUNDER, "nobody", Stay),
        (FOUNDER, "at-address", Join),
        (FOUNDER, "operator", Join),
        (FOUNDER, "no-addresses", Join),
        (FOUNDER, "no-addresses one", Wait),
        (FOUNDER, "at-address leaderless late", Wait),
        (FOUNDER, "late", Wait),
        (FOUNDER, "operator dev", Stay),
        (FOUNDER, "operator own-dev", Stay),
        (FOUNDER, "at-address dev own-dev", Join),
        (SEARCHING, "nobody", Stay),
        (SEARCHED, "nobody", Found),
        (Agent::EmptyServer { may_found: true, is_answered: true }, "nobody", Wait),
        (SEARCHING, "at-address leaderless", Join),
        (SEARCHED, "at-address one", Join),
        (SEARCHED, "operator", Join),
        (SEARCHED, "no-addresses", Join),
        (SEARCHED, "", Wait),
        (SEARCHED, "late", Join),
        (SEARCHED, "dev late no-addresses", Found),
        (SEARCHED, "at-address dev", Join),
        (Agent::NewClient, "nobody", Stay),
        (Agent::NewClient, "dev one", Join),
        (SERVED, "at-address late", Stay),
        (SERVED, "operator", Stay),
        (SERVED, "successor at-address survivor late", Stay),
        (LEADERLESS, "successor at-address survivor one", Join),
        (LEADERLESS, "successor at-address survivor behind", Stay),
        (LEADERLESS, "sibling at-address survivor one", Join),
        (LEADERLESS, "successor at-address survivor leaderless", Wait),
        (LEADERLESS, "successor at-address late", Stay),
        (LEADERLESS, "successor namesake late", Stay),
        (LEADERLESS, "predecessor at-address survivor", Stay),
        (LOST, "nobody", Stay),
        (LOST, "at-address same-hosts", Join),
        (LOST, "at-address restored", Join),
        (LOST, "at-address", Wait),
        (LOST, "at-address late", Join),
        (LOST, "no-addresses", Wait),
        (LOST, "no-addresses late", Join),
        (LOST, "late", Refuse(Unasked)),
        (LOST, "namesake restored", Wait),
        (LOST, "namesake restored one late", Join),
        (LOST, "at-address one", Refuse(Smaller)),
        (LOST, "no-addresses one late", Refuse(Smaller)),
        (LOST, "namesake one late", Refuse(Smaller)),
        (LOST, "at-address one late", Refuse(Smaller)),
        (LOST, "at-address restored one", Wait),
        (LOST, "at-address restored one late", Join),
        (LOST, "operator one", Join),
        (LOST, "successor at-address one", Join),
        (LOST, "successor namesake one", Join),
        (LOST, "successor namesake leaderless late", Wait),
        (LOST, "successor late", Refuse(Unasked)),
        (LOST, "successor namesake copy late", Refuse(Unasked)),
        (LOST, "successor no-addresses copy late", Refuse(Unasked)),
        (LOST, "successor at-address copy", Join),
        (LOST, "predecessor at-address restored late", Refuse(Replaced)),
        (LOST, "predecessor operator", Join),
        (LOST, "at-address dev late", Refuse(Unasked)),
        (LOST, "no-addresses dev late", Refuse(Unasked)),
        (LOST, "operator dev one", Join),
        (LOST, "at-address dev own-dev", Join),
    ];

    #[test]
    fn each_situation_has_its_decision() {
        for (agent, words, expected) in TABLE {
            let has = |word: &str| words.split(' ').any(|it| it == word);
            let routes =
                [("namesake", Route::Namesake), ("at-address", Route::JoinAddress), ("operator", Route::Operator)];
            let kinships = [
                ("predecessor", Kinship::Predecessor),
                ("sibling", Kinship::Sibling),
                ("successor", Kinship::Successor),
            ];
            let other = OtherCluster {
                kinship: kinships.into_iter().find(|(word, _)| has(word)).map_or(Kinship::Unrelated, |(_, it)| it),
                is_restored: has("restored"),
                has_taken_over: has("same-hosts"),
                has_survivor: has("survivor"),
                lacks_writes: has("behind"),
                is_copy: has("copy"),
                route: routes.into_iter().find(|(word, _)| has(word)).map_or(Route::Unasked, |(_, route)| route),
                servers: if has("one") { 1 } else { 3 },
                is_dev: has("dev"),
                has_leader: !has("leaderless"),
                alone_for: Duration::from_secs(if has("late") { 60 } else { 59 }),
            };
            let evidence = Evidence {
                agent: *agent,
                is_dev: has("own-dev"),
                has_join_addresses: !has("no-addresses"),
                other: (!has("nobody")).then_some(other),
            };
            assert_eq!(decide(evidence), *expected, "{agent:?}, {words}");
        }
    }
}
