//! The series that Prometheus sees before their first value, as in Consul.
//! It would miss their first increase otherwise.

use agent_telemetry::{Series, Snapshot, Summary};

/// Names without `consul.`.
const COUNTERS: &str = "client.rpc client.rpc.exceeded client.rpc.failed cache.fetch_error dns.stale_queries";
const SUMMARIES: &str = "acl.ResolveToken";
const SERVER_COUNTERS: &str = "raft.apply raft.state.candidate raft.state.leader rpc.accept_conn rpc.cross-dc \
    rpc.query rpc.raft_handoff rpc.rate_limit.exceeded rpc.request rpc.request_error";
const SERVER_SUMMARIES: &str = "acl.login catalog.deregister catalog.register kvs.apply leader.reconcile \
    prepared-query.apply raft.commitTime raft.leader.lastContact rpc.consistentRead session.apply \
    session_ttl.invalidate txn.apply";

pub(super) fn add(snapshot: &mut Snapshot, is_server: bool) {
    add_missing(&mut snapshot.counters, COUNTERS);
    add_missing(&mut snapshot.samples, SUMMARIES);
    if is_server {
        add_missing(&mut snapshot.counters, SERVER_COUNTERS);
        add_missing(&mut snapshot.samples, SERVER_SUMMARIES);
    }
}

fn add_missing(recorded: &mut Vec<(Series, Summary)>, names: &str) {
    for name in names.split(' ').map(|name| format!("consul.{name}")) {
        if !recorded.iter().any(|(series, _)| series.name == name) {
            recorded.push((Series::named(&name), Summary::default()));
        }
    }
}
