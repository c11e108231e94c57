//! Counts the changes of instances and checks on the nodes that have changed last.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use shared_api::top::Rate;
use shared_diagnosis::Record;
use tokio::time::{Instant, sleep};

use super::catalog::Node;
use super::{Churn, PAUSE, churn_of, read_if_found};
use crate::survey::AgentApi;

const NODES_MAX: usize = 4;
const PERIOD: Duration = Duration::from_millis(170);
/// The most bytes that are read while following one node, so a node with many instances is read fewer times.
const BYTES_MAX: usize = 4 << 20;

/// The index of each instance and check, by its service and its ID.
type Versions = BTreeMap<(String, String), u64>;

pub(super) async fn follow(api: &AgentApi<'_>, nodes: &[Node]) -> Vec<Churn> {
    let mut newest: Vec<&Node> = nodes.iter().collect();
    newest.sort_by_cached_key(|node| (node.name != api.node, Reverse(records(node).map(|(.., index)| index).max())));
    join_all(newest.iter().take(NODES_MAX).map(|node| follow_node(api, &node.name))).await.concat()
}

fn records(node: &Node) -> impl Iterator<Item = (&String, &String, u64)> {
    let instances = node.instances().map(|it| (&it.service, &it.id, it.modify_index));
    instances.chain(node.checks().map(|it| (&it.service_name, &it.id, it.modify_index)))
}

async fn follow_node(api: &AgentApi<'_>, node: &str) -> Vec<Churn> {
    let until = api.run.end.min(Instant::now() + PAUSE);
    let mut changes: BTreeMap<(String, String), u32> = BTreeMap::new();
    let mut last: Option<Versions> = None;
    let mut bytes = 0;
    while Instant::now() < until
        && bytes < BYTES_MAX
        && let Some((versions, size)) = read(api, node).await
    {
        let before = last.as_ref().unwrap_or(&versions);
        // Count only indexes that have grown, because another server may answer with an older version.
        let written = versions.iter().filter(|(key, index)| before.get(key) < Some(index)).map(|(key, _)| key);
        for key in written.chain(before.keys().filter(|key| !versions.contains_key(key))) {
            *changes.entry(key.clone()).or_default() += 1;
        }
        last = Some(versions);
        bytes += size;
        sleep(PERIOD).await;
    }
    // The count of a service is that of its instance or check that changes most often.
    let mut by_service: BTreeMap<String, u32> = BTreeMap::new();
    for ((service, id), count) in changes {
        let most = by_service.entry(if service.is_empty() { id } else { service }).or_default();
        *most = count.max(*most);
    }
    let rate = |count| Rate { requests_per_second: f64::from(count) / PAUSE.as_secs_f64(), bytes_per_second: 0.0 };
    by_service
        .into_iter()
        .map(|(name, count)| churn_of(Record::Instance, format!("{node}/{name}"), rate(count)))
        .collect()
}

/// Reads the versions of a node's instances and checks. Also returns the size of the response in bytes.
async fn read(api: &AgentApi<'_>, node: &str) -> Option<(Versions, usize)> {
    let (_, body) = read_if_found(api, api.read(&format!("/v1/internal/ui/node/{node}"))).await?;
    let node: Node = serde_json::from_slice(&body).ok()?;
    let versions = records(&node).map(|(service, id, index)| ((service.clone(), id.clone()), index)).collect();
    Some((versions, body.len()))
}
