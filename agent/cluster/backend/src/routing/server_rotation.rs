//! The servers of the datacenter as gossip reports them, in the order in which an agent tries them.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;

use shared_events::MemberState;
use shared_events::consul_server::ConsulServer;

/// A server as gossip reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerEntry {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    /// The newest format of the replicated state that the server reads.
    pub(crate) format: u32,
    /// False if the server runs HashiCorp's Consul, for which requests are translated.
    pub(crate) is_quorate: bool,
}

/// The servers in the order in which they are tried. Requests go to the first until it fails.
#[derive(Debug)]
pub(crate) struct Rotation {
    pub(crate) seed: String,
    pub(crate) round: u64,
    pub(crate) order: Vec<ServerEntry>,
    /// All servers of Quorate that gossip knows, failed ones too.
    pub(crate) known: Vec<ServerEntry>,
}

fn entry(server: &ConsulServer<'_>) -> Option<ServerEntry> {
    let address = server.rpc_socket()?;
    let id = server.tags.id.to_owned();
    let name = server.member.name.clone();
    Some(ServerEntry { id, name, address, format: server.tags.state_format, is_quorate: server.tags.is_quorate })
}

/// The servers of the datacenter that are alive or suspect.
fn servers(members: &[MemberState], datacenter: &str) -> Vec<ServerEntry> {
    let servers = members.iter().filter_map(ConsulServer::from_member);
    let alive = servers.filter(|server| server.is_alive() && server.tags.datacenter == datacenter);
    alive.filter_map(|server| entry(&server)).collect()
}

impl Rotation {
    pub(crate) fn new(seed: String) -> Self {
        Self { seed, round: 0, order: Vec::new(), known: Vec::new() }
    }

    /// Finds the Quorate server at an address. Failed servers count too, because gossip may report the leader as failed
    /// while it still answers.
    pub(crate) fn at(&self, address: SocketAddr) -> Option<&ServerEntry> {
        let alive = self.order.iter().filter(|server| server.is_quorate);
        alive.chain(&self.known).find(|server| server.address == address)
    }

    /// The first server that understands requests of this format, or else the first one.
    pub(crate) fn first_for(&self, format: u32) -> Option<&ServerEntry> {
        let capable = self.order.iter().find(|server| !server.is_quorate || server.format >= format);
        capable.or(self.order.first())
    }

    /// Updates the servers from the members of the gossip pool, and returns whether the set of servers changed.
    pub(crate) fn follow(&mut self, members: &[MemberState], datacenter: &str) -> bool {
        let known = members.iter().filter_map(ConsulServer::from_member).filter_map(|server| entry(&server));
        self.known = known.filter(|server| server.is_quorate).collect();
        self.update(servers(members, datacenter))
    }

    /// Replaces the set of servers and returns whether it changed. Known servers keep their order, above all the
    /// first.
    fn update(&mut self, current: Vec<ServerEntry>) -> bool {
        let before = self.order.clone();
        self.order.retain(|server| current.contains(server));
        let mut new: Vec<_> = current.into_iter().filter(|server| !self.order.contains(server)).collect();
        new.sort_by_key(|server| self.rank(server));
        self.order.append(&mut new);
        self.order != before
    }

    /// Returns the servers in another order with each call. The order of the rotation stays as it is.
    pub(crate) fn shuffled(&mut self) -> Vec<ServerEntry> {
        self.round += 1;
        let mut order = self.order.clone();
        order.sort_by_key(|server| self.rank(server));
        order
    }

    /// Moves the server at this address to the end if it is the first.
    pub(crate) fn demote(&mut self, address: SocketAddr) {
        if self.order.first().is_some_and(|server| server.address == address) {
            self.order.rotate_left(1);
        }
    }

    /// Makes the server at this address the first.
    pub(crate) fn prefer(&mut self, address: SocketAddr) {
        let position = self.order.iter().position(|server| server.address == address);
        self.order.rotate_left(position.unwrap_or(0));
    }

    /// A pseudo-random rank that differs by agent and round.
    fn rank(&self, server: &ServerEntry) -> u64 {
        let mut hasher = DefaultHasher::new();
        (&self.seed, self.round, &server.id, &server.name).hash(&mut hasher);
        hasher.finish()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use shared_events::{MemberStatus, Pool};

    use super::*;

    pub(crate) fn member(name: &str, role: &str, status: MemberStatus) -> MemberState {
        let tags = [
            ("role", role),
            ("dc", "dc1"),
            ("port", "8300"),
            ("id", name),
            ("impl", "quorate"),
            ("vsn", "2"),
            ("build", "1.8.7:"),
        ];
        MemberState {
            pool: Pool::Lan,
            name: name.to_owned(),
            address: "10.0.0.1".to_owned(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: tags.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect::<BTreeMap<_, _>>(),
        }
    }

    fn all(names: &[&str]) -> Vec<ServerEntry> {
        servers(&names.iter().map(|name| member(name, "consul", MemberStatus::Alive)).collect::<Vec<_>>(), "dc1")
    }

    fn rotation(seed: &str, names: &[&str]) -> Rotation {
        let mut rotation = Rotation::new(seed.to_owned());
        rotation.update(all(names));
        rotation
    }

    fn names(rotation: &Rotation) -> Vec<&str> {
        rotation.order.iter().map(|server| &*server.name).collect()
    }

    #[test]
    fn live_servers_of_the_datacenter_are_used() {
        let mut consul = member("consul", "consul", MemberStatus::Alive);
        consul.tags.remove("impl");
        let mut far = member("far", "consul", MemberStatus::Alive);
        far.tags.insert("dc".to_owned(), "dc2".to_owned());
        let members = [
            member("a", "consul", MemberStatus::Alive),
            member("client", "node", MemberStatus::Alive),
            member("b", "consul", MemberStatus::Suspect),
            member("left", "consul", MemberStatus::Left),
            member("failed", "consul", MemberStatus::Failed),
            consul,
            far,
        ];
        let names: Vec<_> = servers(&members, "dc1").into_iter().map(|server| server.name).collect();
        assert_eq!(names, ["a", "b", "consul"]);
    }

    #[test]
    fn hashicorps_servers_take_requests_of_every_format_and_lead_no_cluster_of_ours() {
        let mut theirs = member("theirs", "consul", MemberStatus::Alive);
        theirs.tags.remove("impl");
        let mut rotation = Rotation::new("x".to_owned());
        assert!(rotation.follow(&[theirs], "dc1"));
        assert_eq!(rotation.first_for(9).map(|server| &*server.name), Some("theirs"));
        assert_eq!(rotation.at("10.0.0.1:8300".parse().expect("an address")), None);
        assert!(rotation.follow(&[member("ours", "consul", MemberStatus::Alive)], "dc1"));
        assert_eq!(names(&rotation), ["ours"]);
    }

    #[test]
    fn the_first_server_is_kept_until_it_fails_or_leaves() {
        let mut rotation = rotation("x", &["a", "b", "c"]);
        let first = rotation.order[0].clone();
        assert!(rotation.update(all(&["a", "b", "c", "d", "e"])));
        assert!(!rotation.update(all(&["e", "d", "c", "b", "a"])), "the order of the members does not matter");
        assert_eq!(rotation.order[0], first);
        rotation.demote("10.0.0.9:8300".parse().expect("an address"));
        assert_eq!(rotation.order[0], first);
        rotation.demote(first.address);
        assert_eq!((rotation.order[0] != first, rotation.order[4] == first), (true, true));
        let second = rotation.order[0].name.clone();
        let rest: Vec<_> = ["a", "b", "c", "d", "e"].into_iter().filter(|name| **name != *second).collect();
        assert!(rotation.update(all(&rest)));
        assert!(!names(&rotation).contains(&&*second));
    }

    #[test]
    fn agents_are_spread_over_the_servers() {
        let mut firsts = BTreeMap::<String, usize>::new();
        for seed in 0..300 {
            let rotation = rotation(&format!("agent-{seed}"), &["a", "b", "c"]);
            *firsts.entry(rotation.order[0].name.clone()).or_default() += 1;
        }
        assert!(firsts.len() == 3 && firsts.values().all(|count| *count > 50), "{firsts:?}");
        let mut rotation = rotation("x", &["a", "b", "c", "d", "e"]);
        let before = rotation.order.clone();
        assert!((0..5).any(|_| rotation.shuffled()[0] != before[0]));
        assert_eq!(rotation.order, before);
    }
}
