//! The three rules by which an agent chooses its cluster, as one function. `assets/docs/identity.md` has them in words.

use std::time::Duration;

/// How long an agent waits for the cluster that it expects, before it settles for another.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) struct Evidence {
    pub(super) agent: Agent,
    /// This agent runs with `-dev`, or is a client of such servers.
    pub(super) is_dev: bool,
    pub(super) has_join_addresses: bool,
    pub(super) other: Option<OtherCluster>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Agent {
    /// A server with data. A lone founder has `bootstrap` or `-dev`, and lists no other server of its cluster.
    Server { is_lone_founder: bool },
    /// A server without data. It may found a cluster after its search, unless another founder goes first.
    /// Consul: `bootstrap_expect` has no effect if a server with data has answered each of the empty ones.
    EmptyServer { may_found: bool, is_answered: bool },
    /// A client that has no cluster yet.
    NewClient,
    /// `servers` is the number that its cluster had.
    Client { servers: usize, is_answered: bool },
}

/// A running cluster that is not the agent's own.
#[derive(Clone, Copy, Debug)]
pub(super) struct OtherCluster {
    pub(super) route: Route,
    pub(super) servers: usize,
    pub(super) is_dev: bool,
    pub(super) has_leader: bool,
    /// How long it has run while no server of the agent's own cluster answered.
    pub(super) alone_for: Duration,
}

/// How an agent has met another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// That cluster has joined the agent, or shares members with it.
    Unasked,
    /// Likewise, and it has the name and node ID of an own server: that was recovered at a new address, or copied.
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
    Refuse,
    /// The agent may join the other cluster later.
    Wait,
    /// A client moves. A server with data starts over, provided that nobody has stored anything in its cluster.
    Join,
}

pub(super) fn decide(evidence: Evidence) -> Decision {
    let Some(other) = evidence.other else {
        return match evidence.agent {
            Agent::EmptyServer { is_answered: true, .. } => Decision::Wait,
            Agent::EmptyServer { may_found: true, .. } => Decision::Found,
            _ => Decision::Stay,
        };
    };
    let is_laptop = other.is_dev && !evidence.is_dev;
    let is_meant = other.route >= Route::JoinAddress || (!evidence.has_join_addresses && !is_laptop);
    let has_waited = other.alone_for >= PATIENCE;
    match evidence.agent {
        // Rule 1
        Agent::Server { is_lone_founder } if !is_lone_founder || other.is_dev != evidence.is_dev => Decision::Stay,
        Agent::Server { .. } if other.route < Route::JoinAddress && other.servers == 1 => Decision::Wait,
        Agent::Server { .. } if is_meant && other.has_leader => Decision::Join,
        Agent::Server { .. } => Decision::Wait,
        // Rule 2
        Agent::EmptyServer { .. } if is_meant => Decision::Join,
        Agent::EmptyServer { .. } if is_laptop => decide(Evidence { other: None, ..evidence }),
        Agent::EmptyServer { .. } if has_waited => Decision::Join,
        Agent::EmptyServer { .. } => Decision::Wait,
        // Rule 3
        Agent::NewClient => Decision::Join,
        Agent::Client { is_answered: true, .. } => Decision::Stay,
        Agent::Client { .. } if other.route == Route::Operator => Decision::Join,
        Agent::Client { .. } if is_laptop || !(is_meant || other.route == Route::Namesake) => Decision::Refuse,
        Agent::Client { servers, .. } if (is_meant && other.servers >= servers) || has_waited => Decision::Join,
        Agent::Client { .. } => Decision::Wait,
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::*;
    use super::*;

    const SERVER: Agent = Agent::Server { is_lone_founder: false };
    const FOUNDER: Agent = Agent::Server { is_lone_founder: true };
    const SEARCHING: Agent = Agent::EmptyServer { may_found: false, is_answered: false };
    const SEARCHED: Agent = Agent::EmptyServer { may_found: true, is_answered: false };
    const SERVED: Agent = Agent::Client { servers: 3, is_answered: true };
    const LOST: Agent = Agent::Client { servers: 3, is_answered: false };

    /// Without further words, the other cluster is a durable one of three servers that has just come unasked, and has a
    /// leader.
    const TABLE: &[(Agent, &str, Decision)] = &[
        (SERVER, "nobody", Stay),
        (SERVER, "at-address", Stay),
        (SERVER, "operator", Stay),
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
        (LOST, "nobody", Stay),
        (LOST, "at-address", Join),
        (LOST, "no-addresses", Join),
        (LOST, "late", Refuse),
        (LOST, "namesake", Wait),
        (LOST, "namesake late", Join),
        (LOST, "at-address one", Wait),
        (LOST, "no-addresses one", Wait),
        (LOST, "at-address one late", Join),
        (LOST, "operator one", Join),
        (LOST, "at-address dev late", Refuse),
        (LOST, "no-addresses dev late", Refuse),
        (LOST, "operator dev one", Join),
        (LOST, "at-address dev own-dev", Join),
    ];

    #[test]
    fn each_situation_has_its_decision() {
        for (agent, words, expected) in TABLE {
            let has = |word: &str| words.split(' ').any(|it| it == word);
            let routes =
                [("namesake", Route::Namesake), ("at-address", Route::JoinAddress), ("operator", Route::Operator)];
            let other = OtherCluster {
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
