//! Servers and clients on the hosts of a `World`, with the joins that the agent makes by itself. Raft is left out: a
//! server is started with the ID of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use agent_swim::admission::AdmissionPolicy;
use agent_swim::timing::Timing;
use shared_events::Pool;
use shared_events::consul_server::{CLUSTER_TAG, ConsulServer, DEV_TAG};

use super::network::NodeId;
use super::world::{Agent, World};

pub(crate) const CLIENTS: Range<NodeId> = 0..3;
const HOSTS: usize = 64;
/// The name of a cluster of Consul servers, which have no ID.
pub(crate) const CONSUL: &str = "consul";
/// The name of a cluster of `-dev` servers begins with this.
pub(crate) const DEV: &str = "dev";
/// The prefix of the clusters that a `bootstrap` server has founded.
pub(crate) const EMPTY: &str = "empty";
const STEP: Duration = Duration::from_millis(100);
const RETRY_JOIN_STEPS: u32 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Kill,
    Leave,
    /// The host is cut off, and the process runs on.
    Silence,
}

#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) host: NodeId,
    pub(crate) name: String,
    pub(crate) node_id: String,
    pub(crate) cluster: String,
}

pub(crate) struct Datacenter {
    pub(crate) world: World,
    /// The clusters that the clients may use now.
    pub(crate) permitted: BTreeSet<String>,
    /// Pairs of a host and the one that it joins every second.
    pub(crate) retry_joins: Vec<(NodeId, NodeId)>,
    /// The first case in which a client used a cluster that is not `permitted`.
    pub(crate) violation: Option<String>,
    used_hosts: usize,
    steps: u32,
}

impl Datacenter {
    pub(crate) fn new(seed: u64) -> Self {
        let mut world = World::empty(HOSTS, Timing::lan(), seed);
        world.keeps_log = true;
        let permitted = BTreeSet::new();
        Self { world, permitted, retry_joins: Vec::new(), violation: None, used_hosts: CLIENTS.end, steps: 0 }
    }

    /// Starts a cluster of `size` servers on new hosts, which the clients may use, and the clients.
    pub(crate) fn with_cluster(seed: u64, cluster: &str, size: usize) -> (Self, Vec<Server>) {
        let mut datacenter = Self::new(seed);
        let servers = datacenter.new_servers(cluster, size);
        datacenter.permitted.insert(cluster.to_owned());
        datacenter.start_servers(&servers);
        for client in CLIENTS {
            datacenter.start_client(client, None, &servers);
        }
        datacenter.run(Duration::from_secs(3));
        (datacenter, servers)
    }

    pub(crate) fn new_servers(&mut self, cluster: &str, size: usize) -> Vec<Server> {
        let hosts = self.used_hosts..self.used_hosts + size;
        self.used_hosts = hosts.end;
        let server = |host| Server {
            host,
            name: format!("s{host}"),
            node_id: format!("id-{host}"),
            cluster: cluster.to_owned(),
        };
        hosts.map(server).collect()
    }

    /// Starts these servers, and has them join each other.
    pub(crate) fn start_servers(&mut self, servers: &[Server]) {
        for server in servers {
            self.world.start_agent(server.host, server_agent(server));
        }
        for server in &servers[1..] {
            self.world.join(server.host, servers[0].host);
        }
        self.run(STEP * 2);
    }

    /// Starts a client. `recorded` is the cluster in its data directory.
    pub(crate) fn start_client(&mut self, host: NodeId, recorded: Option<&str>, retry_join: &[Server]) {
        let name = format!("c{host}");
        let tags = tags("role=node dc=fra impl=quorate");
        let policy = Some(policy(&name, &name, false));
        let cluster_id = recorded.filter(|cluster| *cluster != CONSUL).map(str::to_owned);
        self.world.start_agent(host, Agent { name, tags, policy, cluster_id });
        retry_join.iter().for_each(|server| self.world.join(host, server.host));
    }

    /// Starts a Consul client on a new host, and returns that host.
    pub(crate) fn start_consul_client(&mut self, server: &Server) -> NodeId {
        let host = self.used_hosts;
        self.used_hosts += 1;
        let agent = Agent { name: format!("c{host}"), tags: tags("role=node dc=fra"), policy: None, cluster_id: None };
        self.world.start_agent(host, agent);
        self.world.join(host, server.host);
        self.run(STEP * 2);
        host
    }

    pub(crate) fn stop(&mut self, host: NodeId, how: Stop) {
        self.world.log_line(|| format!("{how:?} of host {host}"));
        match how {
            Stop::Kill => self.world.kill(host),
            Stop::Leave => {
                self.world.leave(host);
                self.run_until(Duration::from_secs(30), |it| !it.world.is_running(host));
            }
            Stop::Silence => self.world.network.cut(&[host], &Vec::from_iter(0..HOSTS), true),
        }
    }

    /// Ends all silences of these servers, and starts those that have ended. They rejoin their members.
    pub(crate) fn bring_back(&mut self, servers: &[Server]) {
        self.world.network.heal();
        for server in servers {
            if !self.world.is_running(server.host) {
                self.world.start_agent(server.host, server_agent(server));
            }
        }
        for server in servers {
            let members = CLIENTS.chain(servers.iter().map(|other| other.host));
            members.filter(|host| *host != server.host).for_each(|host| self.world.join(server.host, host));
        }
    }

    pub(crate) fn join_by_operator(&mut self, at: NodeId, to: NodeId) -> Result<(), String> {
        let operation = self.world.join_by_operator(at, to);
        self.run_until(Duration::from_secs(30), |it| it.world.joins.contains_key(&operation));
        let outcome = self.world.joins.remove(&operation).ok_or("the join has not ended")?;
        self.world.log_line(|| format!("join of host {to} at host {at}: {outcome:?}"));
        outcome.map_err(|error| error.to_string())
    }

    /// The clusters of the living servers that the agent on this host publishes.
    pub(crate) fn clusters_seen_by(&self, host: NodeId) -> BTreeSet<String> {
        let members = self.world.swim(host).map(agent_swim::Swim::member_states).unwrap_or_default();
        let servers = members.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive);
        servers.map(|server| server.member.tags.get(CLUSTER_TAG).map_or(CONSUL, String::as_str).to_owned()).collect()
    }

    pub(crate) fn all_clients_use(&self, cluster: &str) -> bool {
        CLIENTS.into_iter().all(|client| self.clusters_seen_by(client).iter().eq([cluster]))
    }

    pub(crate) fn run(&mut self, span: Duration) {
        self.run_until(span, |_| false);
    }

    /// Returns false if the condition does not hold within the `limit`.
    pub(crate) fn run_until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now + limit;
        while !holds(self) {
            if self.world.now >= end || self.violation.is_some() {
                return false;
            }
            self.step();
        }
        true
    }

    fn step(&mut self) {
        if self.steps.is_multiple_of(RETRY_JOIN_STEPS) {
            self.retry_joins.clone().into_iter().for_each(|(at, to)| self.world.join(at, to));
        }
        self.steps += 1;
        self.world.run(STEP);
        for client in CLIENTS {
            let seen = self.clusters_seen_by(client);
            if seen.len() > 1 || !seen.is_subset(&self.permitted) {
                self.violation = Some(format!("c{client} uses {seen:?}, and may use one of {:?}", self.permitted));
            }
        }
    }
}

fn server_agent(Server { name, node_id, cluster, .. }: &Server) -> Agent {
    let mut tags = tags(&format!("role=consul dc=fra port=8300 vsn=2 build=1.8.7: id={node_id}"));
    if cluster == CONSUL {
        return Agent { name: name.clone(), tags, policy: None, cluster_id: None };
    }
    tags.insert("impl".to_owned(), "quorate".to_owned());
    tags.insert(CLUSTER_TAG.to_owned(), cluster.clone());
    if cluster.starts_with(DEV) {
        tags.insert(DEV_TAG.to_owned(), "1".to_owned());
    }
    if cluster.starts_with(EMPTY) {
        tags.insert("bootstrap".to_owned(), "1".to_owned());
    }
    Agent { name: name.clone(), tags, policy: Some(policy(name, node_id, true)), cluster_id: Some(cluster.clone()) }
}

fn policy(name: &str, node_id: &str, server: bool) -> AdmissionPolicy {
    AdmissionPolicy {
        pool: Pool::Lan,
        name: name.to_owned(),
        node_id: node_id.to_owned(),
        datacenter: "fra".to_owned(),
        server,
        allowed: Vec::new(),
    }
}

fn tags(pairs: &str) -> BTreeMap<String, String> {
    let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}
