//! PURE: which servers form a cluster with `bootstrap_expect`, and which of them proposes it. `coordinator` carries it
//! out.
//!
//! Only the server with the lowest ID of at least `bootstrap_expect` servers proposes, and forms the cluster once all
//! have agreed durably. An agreement binds a server until the proposer of that cluster, the only one that could have
//! formed it, has agreed to another.
//!
//! Consul: servers without `bootstrap_expect` count too, so one server with it is enough.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::GossipServer;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub(crate) name: String,
    /// `address:port` of the server's RPC listener.
    pub(crate) address: String,
}

/// The servers that form a cluster. The one with the lowest ID proposes it.
pub(crate) type Founders = BTreeMap<Uuid, Founder>;

/// This server, and the part of its configuration that decides how it forms a cluster.
#[derive(Clone, Debug)]
pub struct BootstrapConfig {
    pub id: Uuid,
    pub name: String,
    pub datacenter: String,
    /// `bootstrap_expect`; 0 when it is not set.
    pub expect: u32,
    /// The fingerprint of this server's `bootstrap_snapshot`.
    pub snapshot: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The live servers cannot form a cluster yet; the text says why.
    Wait(String),
    /// This server proposes the cluster.
    Propose(Founders),
    /// The server named `proposer` proposes the cluster.
    AwaitProposal { founders: Founders, proposer: String },
}

/// The number of servers that `own` waits for; 0 if it waits for a leader to add it.
pub(crate) fn expected_servers(own: &BootstrapConfig, alive: &[GossipServer]) -> u32 {
    if own.expect > 0 || !is_new_pool(alive) {
        return own.expect;
    }
    alive.iter().map(|server| server.expect).max().unwrap_or(0)
}

fn is_new_pool(alive: &[GossipServer]) -> bool {
    !alive.iter().any(|server| server.may_have_cluster)
}

/// The next step of `own`, given the servers that gossip reports as alive, `own` among them.
pub(crate) fn next_step(own: &BootstrapConfig, alive: &[GossipServer]) -> Step {
    let expect = expected_servers(own, alive);
    let mut conflicts: Vec<String> = Vec::new();
    for other in alive.iter().filter(|s| s.id != own.id) {
        let name = &other.name;
        if other.datacenter != own.datacenter {
            conflicts.push(format!("{name} is in datacenter {}, this server in {}", other.datacenter, own.datacenter));
        } else if other.bootstrap {
            conflicts.push(format!("{name} has bootstrap set, and forms a cluster alone"));
        } else if other.expect != expect && other.expect != 0 {
            conflicts.push(format!("{name} has bootstrap_expect {}, this server {expect}", other.expect));
        } else if other.snapshot != own.snapshot {
            let theirs = describe_snapshot(other.snapshot.as_deref());
            conflicts.push(format!("{name} has {theirs}, this server {}", describe_snapshot(own.snapshot.as_deref())));
        }
    }
    let counts = |s: &GossipServer| s.expect == expect || (s.expect == 0 && is_new_pool(alive));
    let is_founder =
        |s: &&GossipServer| s.id == own.id || (s.datacenter == own.datacenter && counts(s) && !s.bootstrap);
    let founder = |s: &GossipServer| (s.id, Founder { name: s.name.clone(), address: s.address.clone() });
    let founders: Founders = alive.iter().filter(is_founder).map(founder).collect();
    let names = join_names(&founders);
    let count = founders.len();
    let missing = (expect as usize).saturating_sub(count);
    let mut text = format!("{count} of {expect} servers: {names}");
    if missing > 0 {
        let what = if missing == 1 { "one more server".to_owned() } else { format!("{missing} more servers") };
        text.push_str(&format!("; missing {what}"));
    }
    if !conflicts.is_empty() {
        return Step::Wait(format!("{text}; {}", conflicts.join("; ")));
    }
    let names: BTreeSet<&str> = founders.values().map(|founder| founder.name.as_str()).collect();
    match founders.first_key_value().map(|(id, founder)| (*id, founder.name.clone())) {
        Some(_) if missing > 0 => Step::Wait(text),
        Some(_) if names.len() != count => Step::Wait(format!("{text}; two of them have the same name")),
        Some((lowest, _)) if lowest == own.id => Step::Propose(founders),
        Some((_, proposer)) => Step::AwaitProposal { founders, proposer },
        None => Step::Wait(text),
    }
}

fn describe_snapshot(fingerprint: Option<&str>) -> String {
    match fingerprint {
        Some(fingerprint) => format!("a bootstrap_snapshot whose SHA-256 begins with {fingerprint}"),
        None => "no bootstrap_snapshot".to_owned(),
    }
}

/// Why a server does not agree to a proposal. The proposer logs the text after the server's name.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Objection {
    #[error("it is in datacenter {0}")]
    OtherDatacenter(String),
    #[error("it has {}", describe_snapshot(.0.as_deref()))]
    OtherSnapshot(Option<String>),
    #[error("it proposes a cluster itself")]
    Proposing,
    #[error("this server is not among those named")]
    NotNamed,
    #[error(
        "it has agreed to form a cluster of {}, and {}, which proposed that, has not released it",
        join_names(.0),
        .0.values().next().map_or("nobody", |proposer| &proposer.name)
    )]
    Bound(Founders),
    /// The server is still waiting itself. The text is the status line of its [`Step::Wait`].
    #[error("{0}")]
    Waiting(String),
    #[error("it sees other servers than those named")]
    OtherServers,
}

/// Decides whether a server without Raft state agrees to form a cluster of `proposed`, or why not. `current` is its
/// agreement so far, `agreed` the servers that have agreed already, the proposer among them.
pub(crate) fn check_proposal(
    own: &BootstrapConfig,
    current: Option<&Founders>,
    alive: &[GossipServer],
    proposed: &Founders,
    agreed: &[Uuid],
) -> Result<(), Objection> {
    if !proposed.contains_key(&own.id) {
        return Err(Objection::NotNamed);
    }
    if let Some(current) = current.filter(|current| *current != proposed) {
        let proposer = current.first_key_value();
        let is_released = proposer.is_some_and(|(id, _)| *id == own.id || agreed.contains(id));
        if !is_released {
            return Err(Objection::Bound(current.clone()));
        }
    }
    match next_step(own, alive) {
        Step::Wait(why) => Err(Objection::Waiting(why)),
        Step::Propose(founders) | Step::AwaitProposal { founders, .. } if founders == *proposed => Ok(()),
        Step::Propose(_) | Step::AwaitProposal { .. } => Err(Objection::OtherServers),
    }
}

fn join_names(founders: &Founders) -> String {
    founders.values().map(|founder| founder.name.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u128) -> Uuid {
        Uuid::from_u128(n)
    }

    fn alive(n: u128) -> GossipServer {
        GossipServer {
            id: id(n),
            name: format!("n{n}"),
            address: format!("10.0.0.{n}:8300"),
            datacenter: "dc1".to_owned(),
            expect: 3,
            bootstrap: false,
            snapshot: None,
            may_have_cluster: false,
        }
    }

    fn own(n: u128) -> BootstrapConfig {
        BootstrapConfig { id: id(n), name: format!("n{n}"), datacenter: "dc1".to_owned(), expect: 3, snapshot: None }
    }

    fn founders(ids: &[u128]) -> Founders {
        let founder = |n: &u128| Founder { name: format!("n{n}"), address: format!("10.0.0.{n}:8300") };
        ids.iter().map(|n| (id(*n), founder(n))).collect()
    }

    #[track_caller]
    fn check_waits(own: &BootstrapConfig, alive: &[GossipServer], words: &[&str]) {
        let Step::Wait(text) = next_step(own, alive) else { panic!("does not wait") };
        for word in words {
            assert!(text.contains(word), "{text}");
        }
    }

    #[test]
    fn the_lowest_id_of_the_expected_number_of_servers_proposes() {
        let all = [alive(3), alive(1), alive(2)];
        assert_eq!(next_step(&own(1), &all), Step::Propose(founders(&[1, 2, 3])));
        for other in [2, 3] {
            let expected = Step::AwaitProposal { founders: founders(&[1, 2, 3]), proposer: "n1".to_owned() };
            assert_eq!(next_step(&own(other), &all), expected);
        }
    }

    #[test]
    fn too_few_servers_wait_and_say_why_and_more_than_expected_all_take_part() {
        check_waits(&own(1), &[alive(1)], &["1 of 3 servers: n1", "missing 2 more servers"]);
        check_waits(&own(1), &[alive(1), alive(2)], &["2 of 3 servers: n1, n2", "missing one more server"]);
        let four = [alive(1), alive(2), alive(3), alive(4)];
        assert_eq!(next_step(&own(1), &four), Step::Propose(founders(&[1, 2, 3, 4])));
    }

    #[test]
    fn servers_without_bootstrap_expect_count_unless_a_cluster_exists() {
        let plain = |n| GossipServer { expect: 0, ..alive(n) };
        let first = BootstrapConfig { expect: 0, ..own(1) };
        assert_eq!(next_step(&first, &[plain(1), plain(2), alive(3)]), Step::Propose(founders(&[1, 2, 3])));
        let four = [plain(1), plain(2), alive(3), plain(4)];
        assert_eq!(check_proposal(&own(3), None, &four, &founders(&[1, 2, 3, 4]), &[id(1)]), Ok(()));
        assert_eq!(expected_servers(&first, &[plain(1), plain(2), plain(3)]), 0);
        let formed = [plain(1), GossipServer { may_have_cluster: true, ..plain(2) }, alive(3)];
        assert_eq!(expected_servers(&first, &formed), 0);
        check_waits(&own(3), &formed, &["1 of 3 servers"]);
    }

    #[test]
    fn conflicts_name_the_other_server() {
        let mut other = alive(2);
        other.expect = 5;
        check_waits(&own(1), &[alive(1), other.clone(), alive(3)], &["n2 has bootstrap_expect 5, this server 3"]);
        other.expect = 0;
        other.bootstrap = true;
        check_waits(&own(1), &[alive(1), other.clone(), alive(3)], &["n2 has bootstrap set"]);
        other.datacenter = "dc2".to_owned();
        check_waits(&own(1), &[alive(1), other, alive(3)], &["n2 is in datacenter dc2, this server in dc1"]);
        let mut twin = alive(2);
        twin.name = "n3".to_owned();
        check_waits(&own(1), &[alive(1), twin, alive(3)], &["the same name"]);
    }

    #[test]
    fn only_servers_with_the_same_snapshot_form_a_cluster_and_may_be_more_than_expected() {
        let with = |n, sum: &str| GossipServer { snapshot: Some(sum.to_owned()), ..alive(n) };
        let seeded = BootstrapConfig { snapshot: Some("aa".to_owned()), ..own(1) };
        check_waits(&seeded, &[with(1, "aa"), with(2, "aa"), with(3, "bb")], &["n3 has a", "with bb, this server"]);
        check_waits(&seeded, &[with(1, "aa"), with(2, "aa"), alive(3)], &["n3 has no bootstrap_snapshot"]);
        check_waits(&own(1), &[alive(1), alive(2), with(3, "aa")], &["this server no bootstrap_snapshot"]);
        let five = [1, 2, 3, 4, 5];
        assert_eq!(next_step(&seeded, &five.map(|n| with(n, "aa"))), Step::Propose(founders(&five)));
    }

    #[test]
    fn an_agreement_binds_until_its_proposer_has_agreed_to_another() {
        let first = founders(&[1, 2, 3]);
        let second = founders(&[1, 2, 4]);
        let all = [alive(1), alive(2), alive(4)];
        let check =
            |current: Option<&Founders>, agreed: &[Uuid]| check_proposal(&own(2), current, &all, &second, agreed);
        assert_eq!(check(None, &[id(1)]), Ok(()));
        assert_eq!(check(Some(&second), &[id(1)]), Ok(()));
        assert_eq!(check(Some(&first), &[id(1)]), Ok(()), "the same proposer");
        let binding = founders(&[0, 2, 3]);
        assert!(
            check(Some(&binding), &[id(1)])
                .is_err_and(|why| why.to_string().contains("n0, which proposed that, has not"))
        );
        assert_eq!(check(Some(&binding), &[id(1), id(0)]), Ok(()), "its proposer has agreed");
    }

    #[test]
    fn a_server_that_sees_others_or_is_not_named_does_not_agree() {
        let proposed = founders(&[1, 2, 3]);
        let check = |n: u128, all: &[GossipServer]| check_proposal(&own(n), None, all, &proposed, &[id(1)]);
        assert!(check(4, &[alive(1), alive(2), alive(4)]).is_err_and(|why| why.to_string().contains("not among")));
        assert!(check(2, &[alive(1), alive(2), alive(4)]).is_err_and(|why| why.to_string().contains("other servers")));
        assert!(check(2, &[alive(1), alive(2)]).is_err_and(|why| why.to_string().contains("missing one more")));
    }
}
