//! The servers of this datacenter, and the clusters that they announce in their tags.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use shared_events::consul_server::{
    CLUSTER_TAG, DEV_TAG, JOINS_NONE, JOINS_TAG, SNAPSHOT_TAG, ServerTags, UNASSIGNED_CLUSTER, is_too_old,
};

use super::Swim;
use super::codec::Alive;
use super::member::{Member, to_tags};
use super::name::Name;

/// If two clusters have equally many servers, an agent prefers the variant that is declared later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cluster {
    /// A server without Raft state, which every pool admits.
    New,
    /// An upgraded server whose cluster has no ID yet, or that has not received it. Only Raft can tell its cluster.
    Unassigned,
    Consul,
    Id(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub name: Name,
    pub address: SocketAddr,
    pub node_id: String,
    pub cluster: Cluster,
    pub is_dev: bool,
    /// The server has `-dev`, or `bootstrap` and no snapshot, so without state it founds an empty cluster alone.
    pub is_founder: bool,
    /// The cluster ID that a server without data has chosen, or `JOINS_LOST`.
    pub joins: Option<String>,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::New => f.write_str("it is a -dev server"),
            Self::Unassigned => f.write_str("its cluster has no ID yet"),
            Self::Consul => f.write_str("it is a HashiCorp Consul server"),
            Self::Id(id) => write!(f, "its cluster ID is {id}"),
        }
    }
}

impl Swim {
    /// The cluster that these tags announce. `None` for clients, for servers of other datacenters, and for those
    /// that are too old.
    pub(super) fn cluster_of(&self, tags: &BTreeMap<String, String>) -> Option<Cluster> {
        let policy = self.admission.policy.as_ref()?;
        let server = ServerTags::parse(tags).filter(|server| server.datacenter == policy.datacenter)?;
        match tags.get(CLUSTER_TAG).map(String::as_str) {
            _ if is_too_old(tags) => None,
            _ if !server.is_quorate => Some(Cluster::Consul),
            None | Some(UNASSIGNED_CLUSTER) => Some(Cluster::Unassigned),
            Some("") => Some(Cluster::New),
            Some(id) => Some(Cluster::Id(id.to_owned())),
        }
    }

    pub(super) fn server_of(&self, alive: &Alive<'_>) -> Option<Server> {
        // Without a policy, as in the simulation of large pools, no tags need to be decoded.
        self.admission.policy.as_ref()?;
        let tags = to_tags(alive.meta);
        Some(Server {
            cluster: self.cluster_of(&tags)?,
            name: alive.node.into(),
            address: alive.address,
            node_id: tags.get("id").cloned().unwrap_or_default(),
            is_dev: tags.contains_key(DEV_TAG),
            is_founder: is_founder(&tags),
            joins: tags.get(JOINS_TAG).filter(|value| ![JOINS_NONE, ""].contains(&value.as_str())).cloned(),
        })
    }

    /// Updates the index of servers. It is called after each change of a member's address or tags.
    pub(super) fn index_server(&mut self, name: &Name) {
        let Some(member) = self.members.get(name) else { return };
        match self.server_of(&member.to_alive()).filter(|_| *name != self.me) {
            Some(server) => self.servers.insert(Name::clone(name), server),
            None => self.servers.remove(name),
        };
    }

    pub(super) fn is_server(&self) -> bool {
        self.admission.policy.as_ref().is_some_and(|policy| policy.server)
    }

    /// Whether a member with the server's name and address is listed. It may be a successor or a predecessor.
    pub(super) fn is_listed(&self, server: &Server) -> bool {
        self.members.get(&server.name).is_some_and(|member| member.address == server.address)
    }

    pub(super) fn is_listed_in_its_cluster(&self, server: &Server) -> bool {
        self.is_listed(server) && self.servers.get(&server.name).is_some_and(|it| it.cluster == server.cluster)
    }

    /// The other listed servers whose records satisfy a condition.
    pub(super) fn servers_where(&self, holds: fn(&Member) -> bool) -> impl Iterator<Item = &Server> + Clone {
        self.servers.values().filter(move |server| self.members.get(&server.name).is_some_and(holds))
    }

    pub(super) fn living_servers(&self) -> impl Iterator<Item = &Server> + Clone {
        self.servers_where(|member| !member.is_dead_or_left())
    }

    /// The servers of our cluster that have not left, including failed ones.
    pub(super) fn own_servers(&self) -> impl Iterator<Item = &Server> {
        self.servers_where(|member| !member.has_left()).filter(|server| self.choice.is_own(server))
    }
}

pub(super) fn is_founder(tags: &BTreeMap<String, String>) -> bool {
    tags.contains_key(DEV_TAG) || (tags.contains_key("bootstrap") && !tags.contains_key(SNAPSHOT_TAG))
}
