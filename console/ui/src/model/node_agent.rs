//! The ways to a node's own agent, for every action and view that needs that agent: directly, and otherwise by ssh.
//!
//! This file chooses the addresses, and `console/client` tries them. An address of the member list may be anybody's, so
//! it gets the token and a login only with the operator's [consent](crate::model::consent).

use std::net::IpAddr;

use shared_api::address::{self, Parts};
use shared_events::Pool;

use crate::cluster::agent::Agent;
use crate::messages::connection::{AgentKind, Route};
use crate::messages::effect::Discover;
use crate::messages::node_agent::{NodeAgent, Purpose, Way};
use crate::model::Model;

impl NodeAgent {
    pub(crate) fn of(model: &Model, node: &str, purpose: Purpose) -> Self {
        let datacenter = model.cluster.datacenter.clone();
        let accepts_proof = model.consent() == Some(true);
        let like = model.cluster.active;
        let mut target = Self { like, node: node.to_owned(), datacenter, purpose, ways: Vec::new(), accepts_proof };
        let Some(in_use) = model.cluster.agent() else { return target };
        if let Some(own) = connected(model, node) {
            target.add(model, own.address.clone(), false);
        }
        if let Some(address) = through_agent_in_use(model, in_use, node, purpose) {
            target.add(model, address, false);
        }
        let Some(host) = host(model, node) else { return target };
        if !address::is_ssh(&in_use.address) {
            // `--send-token` is consent only for servers, and not to ssh.
            let is_allowed_by_flag = model.setup.discover == Discover::WithToken && is_server(model, node);
            target.add(model, address::at_host(&in_use.address, host), is_allowed_by_flag);
        }
        for like in ssh_forms(model, in_use) {
            target.add(model, address::at_host(&like, host), false);
        }
        target
    }

    /// The consent must cover the way's host, whatever the node, because an agent may claim any name.
    fn add(&mut self, model: &Model, address: String, is_allowed_by_flag: bool) {
        if self.ways.iter().all(|way| way.address != address) {
            let is_accepted = is_allowed_by_flag || model.covers(address::host(&address));
            self.ways.push(Way { address, is_accepted });
        }
    }
}

/// The node's agent among those that the console is connected to, preferably one without a proxy. These may be of
/// several datacenters, whose nodes may have the same names.
pub(crate) fn connected<'a>(model: &'a Model, node: &str) -> Option<&'a Agent> {
    let is_in_datacenter = |agent: &&Agent| {
        let datacenter = agent.identity.as_ref().map(|identity| &identity.datacenter);
        model.cluster.datacenter.as_ref().is_none_or(|wanted| datacenter == Some(wanted))
    };
    let own = model.cluster.agents.iter().filter(|agent| agent.is_node(node) && agent.can_be_used());
    own.filter(is_in_datacenter).min_by_key(|agent| agent.route != Route::Direct)
}

/// The node's IP address in the member list.
pub(crate) fn host<'a>(model: &'a Model, node: &str) -> Option<&'a str> {
    let host = model.cluster.members.find(Pool::Lan, node)?.state.address.as_str();
    host.parse::<IpAddr>().is_ok().then_some(host)
}

fn is_server(model: &Model, node: &str) -> bool {
    model.cluster.members.find(Pool::Lan, node).is_some_and(|member| member.is_server())
}

/// The address of the agent in use, if it is a balancer before the node, or relays reads to it.
fn through_agent_in_use(model: &Model, in_use: &Agent, node: &str, purpose: Purpose) -> Option<String> {
    // A balancer that leads to one server is assumed to lead to all, because the samples may have missed some.
    let is_like = |other: &String| other == node || (is_server(model, other) && is_server(model, node));
    let is_behind = match &in_use.route {
        Route::Balancer(nodes) => model.cluster.agent_node() == node || nodes.iter().any(is_like),
        Route::Direct | Route::Proxy => false,
    };
    // Clients have no RPC port, so no agent relays to them. Only a balancer leads to one that is named.
    let takes_name = in_use.kind == Some(AgentKind::Quorate) && (is_server(model, node) || is_behind);
    match purpose {
        Purpose::Read if takes_name => Some(address::with_node(&in_use.address, node)),
        Purpose::Read | Purpose::Change => is_behind.then(|| in_use.address.clone()),
    }
}

/// The `ssh://` addresses whose user, ports and scheme are expected to work at any host.
fn ssh_forms(model: &Model, in_use: &Agent) -> Vec<String> {
    const PLAIN: &str = "ssh://host";
    if let Some(typed) = model.remembered_ssh() {
        return vec![typed.to_owned()];
    }
    if address::is_ssh(&in_use.address) {
        return vec![in_use.address.clone()];
    }
    match (&in_use.route, address::parts(&in_use.address)) {
        // Servers often offer HTTPS to other hosts while clients keep plain HTTP on loopback.
        (Route::Direct, Parts { scheme: "https://", port: Some(port), .. }) => {
            vec![format!("{PLAIN}/https/{port}"), PLAIN.to_owned()]
        }
        (Route::Direct, Parts { scheme: "" | "http://", port: Some(port), .. }) if port != "8500" => {
            vec![format!("{PLAIN}/{port}")]
        }
        _ => vec![PLAIN.to_owned()],
    }
}
