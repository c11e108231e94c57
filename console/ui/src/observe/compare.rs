//! Takes what the compared agents report.

use std::collections::BTreeMap;

use shared_lists::rows::node::status_word;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::cluster::compare::{Reported, View};
use crate::cluster::member::serf_status;
use crate::messages::connection::{AgentId, ConnectionError};
use crate::messages::polled::AgentView;

pub(crate) fn reported(cluster: &mut Cluster, agent: AgentId, at: WallTime, view: Result<AgentView, ConnectionError>) {
    let view = view.map(|view| simplify(cluster, view));
    cluster.compare.views.insert(agent, Reported { at, view });
}

fn simplify(cluster: &Cluster, view: AgentView) -> View {
    let AgentView { identity, stats, members, leader, servers, catalog_index } = view;
    let number = |key: &str| stats.get(key).and_then(|text| text.parse().ok());
    let leader = leader.filter(|address| !address.is_empty()).map(|address| {
        let server = servers.iter().flatten().find(|server| server.address == address);
        let known = || cluster.raft.peer_at(&address).map(|peer| peer.node.clone());
        server.map(|server| server.node.clone()).or_else(known).unwrap_or(address)
    });
    let members: BTreeMap<String, String> = members
        .into_iter()
        .filter_map(|member| Some((member.name, status_word(serf_status(member.status)?).to_owned())))
        .collect();
    let voters = |servers: Vec<shared_api::operator::RaftServer>| {
        servers.into_iter().filter(|server| server.voter).map(|server| server.node).collect()
    };
    View {
        node: identity.node,
        datacenter: identity.datacenter,
        role: stats.get("state").cloned().unwrap_or_default(),
        leader,
        term: number("term"),
        commit: number("commit_index"),
        last_log: number("last_log_index"),
        catalog_index,
        members,
        voters: servers.map(voters),
    }
}
