//! The series that are exported before they have a value, as in Consul, so that Prometheus sees their first increase.

use agent_telemetry::{Series, Snapshot, Summary};

/// The names of counters, without the prefix `consul.`.
const COUNTERS: &str = "client.rpc client.rpc.exceeded client.rpc.failed cache.fetch_error cache.hit cache.miss_new \
    dns.stale_queries";
/// Counters with the label `node`.
const NODE_COUNTERS: &str = "client.api.catalog_datacenters client.api.catalog_deregister \
    client.api.catalog_node_service_list client.api.catalog_node_services client.api.catalog_nodes \
    client.api.catalog_register client.api.catalog_service_nodes client.api.catalog_services";
const SUMMARIES: &str = "acl.ResolveToken";
const SERVER_COUNTERS: &str = "raft.apply raft.state.candidate raft.state.leader rpc.accept_conn rpc.cross-dc \
    rpc.query rpc.raft_handoff rpc.rate_limit.exceeded rpc.request rpc.request_error";
const SERVER_SUMMARIES: &str = "acl.login catalog.deregister catalog.register kvs.apply leader.reconcile \
    prepared-query.apply raft.commitTime raft.leader.lastContact rpc.consistentRead session.apply \
    session_ttl.invalidate txn.apply";

pub(super) fn add(snapshot: &mut Snapshot, node_name: &str, is_server: bool) {
    add_missing(&mut snapshot.counters, NODE_COUNTERS, Some(node_name));
    add_missing(&mut snapshot.counters, COUNTERS, None);
    add_missing(&mut snapshot.samples, SUMMARIES, None);
    if is_server {
        add_missing(&mut snapshot.counters, SERVER_COUNTERS, None);
        add_missing(&mut snapshot.samples, SERVER_SUMMARIES, None);
    }
}

fn add_missing(recorded: &mut Vec<(Series, Summary)>, names: &str, node_label: Option<&str>) {
    for name in names.split(' ').map(|name| format!("consul.{name}")) {
        if !recorded.iter().any(|(series, _)| series.name == name) {
            let labels = node_label.into_iter().map(|node| ("node".to_owned(), node.to_owned())).collect();
            recorded.push((Series { name, labels }, Summary::default()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_cache_and_catalog_exist_before_the_first_request() {
        let mut snapshot = Snapshot::default();
        add(&mut snapshot, "one", false);
        let mut register = Series::named("consul.client.api.catalog_register");
        register.labels.insert("node".to_owned(), "one".to_owned());
        for expected in [register, Series::named("consul.cache.hit")] {
            assert!(snapshot.counters.iter().any(|(series, _)| *series == expected), "{expected:?}");
        }
    }
}
