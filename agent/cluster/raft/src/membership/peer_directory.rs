//! The other servers: names and suffrage from Raft's configuration, addresses from gossip where it has them.
//! Gossip learns a new address as soon as its server is back. The configuration has it only once there is a leader,
//! and electing one takes votes, which need the address. `transport`, `election` and `changes` look servers up here.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_runtime::tasks::Tasks;
use parking_lot::{Mutex, MutexGuard};
use shared_events::RaftPeer;
use tokio::sync::watch;
use uuid::Uuid;

use crate::GossipServer;
use crate::types::ServerId;

/// The names, suffrage and current addresses of the servers. Clones share one directory.
#[derive(Clone, Default)]
pub(crate) struct PeerDirectory {
    servers: Arc<Mutex<Servers>>,
    /// The current address of each server.
    addresses: watch::Sender<BTreeMap<ServerId, SocketAddr>>,
    /// How many connections to each server have opened.
    connections: watch::Sender<BTreeMap<Uuid, u64>>,
}

#[derive(Default)]
struct Servers {
    configured: BTreeMap<ServerId, ConfiguredServer>,
    /// The addresses of the live members, by server ID. An ID has two addresses if a data directory was copied.
    alive: BTreeMap<ServerId, Vec<SocketAddr>>,
}

struct ConfiguredServer {
    name: String,
    /// The address in the configuration. `None` if that text is no IP address and port.
    address: Option<SocketAddr>,
    is_voter: bool,
}

/// A server's role in the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suffrage {
    Voter,
    Learner,
}

impl PeerDirectory {
    /// Replaces the servers of the configuration.
    pub(crate) fn set_configuration(&self, peers: &[RaftPeer]) {
        let entry = |peer: &RaftPeer| {
            let server =
                ConfiguredServer { name: peer.node.clone(), address: peer.address.parse().ok(), is_voter: peer.voter };
            Some((peer.id.parse::<Uuid>().ok()?.into(), server))
        };
        let mut servers = self.lock();
        servers.configured = peers.iter().filter_map(entry).collect();
        self.publish(&servers);
    }

    /// Follows the servers that gossip reports as alive, until `tasks` end.
    pub(crate) fn follow_gossip(&self, mut members: watch::Receiver<Arc<Vec<GossipServer>>>, tasks: &Tasks) {
        let this = self.clone();
        let end = tasks.token();
        this.set_alive(&members.borrow_and_update());
        tasks.spawn("raft-addresses", async move {
            let updates = async {
                while members.changed().await.is_ok() {
                    this.set_alive(&members.borrow_and_update());
                }
            };
            end.run_until_cancelled(updates).await;
        });
    }

    fn set_alive(&self, members: &[GossipServer]) {
        let mut alive = BTreeMap::<ServerId, Vec<SocketAddr>>::new();
        for server in members {
            if let Ok(address) = server.address.parse() {
                alive.entry(server.id.into()).or_default().push(address);
            }
        }
        let mut servers = self.lock();
        servers.alive = alive;
        self.publish(&servers);
    }

    pub(crate) fn address_of(&self, id: ServerId) -> Option<SocketAddr> {
        self.addresses.borrow().get(&id).copied()
    }

    /// The current address of each server, as a channel that signals every change.
    pub(crate) fn addresses(&self) -> watch::Receiver<BTreeMap<ServerId, SocketAddr>> {
        self.addresses.subscribe()
    }

    /// The address in the configuration, which Consul's log lines name.
    pub(crate) fn configured_address_of(&self, id: ServerId) -> Option<String> {
        self.lock().configured.get(&id)?.address.map(|address| address.to_string())
    }

    /// The server's name, or its ID when the configuration does not have it.
    pub(crate) fn name_of(&self, id: ServerId) -> String {
        self.lock().configured.get(&id).map_or_else(|| id.to_string(), |server| server.name.clone())
    }

    /// Whether a server is a voter or a learner. `None` if the configuration does not have it.
    pub(crate) fn suffrage_of(&self, id: ServerId) -> Option<Suffrage> {
        let servers = self.lock();
        let server = servers.configured.get(&id)?;
        Some(if server.is_voter { Suffrage::Voter } else { Suffrage::Learner })
    }

    pub(crate) fn voter_count(&self) -> usize {
        self.lock().configured.values().filter(|server| server.is_voter).count()
    }

    /// Whether there is a configuration and it does not have that server.
    pub(crate) fn is_unknown(&self, id: ServerId) -> bool {
        let servers = self.lock();
        !servers.configured.is_empty() && !servers.configured.contains_key(&id)
    }

    /// Counts a connection that has opened to that server.
    pub(crate) fn count_connection(&self, id: ServerId) {
        self.connections.send_modify(|counts| *counts.entry(Uuid::from_u128(id.0)).or_default() += 1);
    }

    /// How many connections to each server have opened.
    pub(crate) fn connections(&self) -> watch::Receiver<BTreeMap<Uuid, u64>> {
        self.connections.subscribe()
    }

    /// Whether `from` is a second server with the node ID `id`, while the first is alive at another address.
    pub(crate) fn is_duplicate(&self, id: ServerId, from: IpAddr) -> bool {
        let servers = self.lock();
        let owner = servers.address_of(id).map(|address| address.ip());
        owner != Some(from) && servers.alive.get(&id).is_some_and(|all| all.iter().any(|other| other.ip() == from))
    }

    fn publish(&self, servers: &Servers) {
        let ids = servers.configured.keys().chain(servers.alive.keys());
        let new: BTreeMap<_, _> = ids.filter_map(|id| Some((*id, servers.address_of(*id)?))).collect();
        self.addresses.send_if_modified(|old| {
            let is_changed = *old != new;
            *old = new;
            is_changed
        });
    }

    fn lock(&self) -> MutexGuard<'_, Servers> {
        self.servers.lock()
    }
}

impl Servers {
    /// The address at which to reach a server. If two live servers have its ID, the address in the configuration wins.
    fn address_of(&self, id: ServerId) -> Option<SocketAddr> {
        let configured = self.configured.get(&id).and_then(|server| server.address);
        match self.alive.get(&id) {
            Some(alive) if configured.is_none_or(|address| !alive.contains(&address)) => alive.first().copied(),
            _ => configured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> SocketAddr {
        ([10, 0, 0, last], 8300).into()
    }

    fn directory(configured: &[(u128, u8)], alive: &[(u128, u8)]) -> PeerDirectory {
        let directory = PeerDirectory::default();
        let peer = |(id, at): &(u128, u8)| RaftPeer {
            id: Uuid::from_u128(*id).to_string(),
            node: format!("n{id}"),
            address: address(*at).to_string(),
            voter: *id < 3,
        };
        let member = |(id, at): &(u128, u8)| GossipServer {
            id: Uuid::from_u128(*id),
            name: format!("n{at}"),
            address: address(*at).to_string(),
            datacenter: "dc1".to_owned(),
            expect: 3,
            bootstrap: false,
            snapshot: None,
            may_have_cluster: false,
        };
        directory.set_configuration(&configured.iter().map(peer).collect::<Vec<_>>());
        directory.set_alive(&alive.iter().map(member).collect::<Vec<_>>());
        directory
    }

    /// Checks the addresses that the directory finds for servers 1 to 3. `expected` has the last part of each address,
    /// or 0 for no address.
    #[track_caller]
    fn check(configured: &[(u128, u8)], alive: &[(u128, u8)], expected: [u8; 3]) -> PeerDirectory {
        let directory = directory(configured, alive);
        let found = [1, 2, 3].map(|id| directory.address_of(ServerId(id)));
        assert_eq!(found, expected.map(|at| (at > 0).then(|| address(at))), "{configured:?} {alive:?}");
        directory
    }

    #[test]
    fn an_address_from_gossip_replaces_the_configured_one() {
        let configured = [(1, 1), (2, 2), (3, 3)];
        check(&configured, &[], [1, 2, 3]);
        check(&configured, &[(1, 1), (2, 12)], [1, 12, 3]);
        check(&configured, &[(1, 2), (2, 3), (3, 1)], [2, 3, 1]);
        check(&[], &[(1, 1)], [1, 0, 0]);
    }

    #[test]
    fn the_configured_one_of_two_servers_with_one_id_keeps_its_address_while_it_is_alive() {
        let configured = [(1, 1), (2, 2), (3, 3)];
        let both = check(&configured, &[(1, 1), (2, 2), (3, 3), (3, 4)], [1, 2, 3]);
        assert!(both.is_duplicate(ServerId(3), address(4).ip()));
        assert!(!both.is_duplicate(ServerId(3), address(3).ip()) && !both.is_duplicate(ServerId(3), address(9).ip()));
        let moved = check(&configured, &[(1, 1), (2, 2), (3, 4)], [1, 2, 4]);
        assert!(!moved.is_duplicate(ServerId(3), address(4).ip()));
    }

    #[test]
    fn names_and_suffrage_are_those_of_the_configuration() {
        let directory = directory(&[(1, 1), (3, 3)], &[(2, 2)]);
        assert_eq!(directory.name_of(ServerId(3)), "n3");
        assert_eq!(directory.name_of(ServerId(2)), ServerId(2).to_string());
        let suffrage = [1, 2, 3].map(|id| directory.suffrage_of(ServerId(id)));
        assert_eq!(suffrage, [Some(Suffrage::Voter), None, Some(Suffrage::Learner)]);
        assert!(directory.is_unknown(ServerId(2)) && !directory.is_unknown(ServerId(1)));
        assert!(!PeerDirectory::default().is_unknown(ServerId(2)), "there is no configuration");
        assert_eq!(directory.voter_count(), 1);
    }
}
