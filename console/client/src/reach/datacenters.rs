//! Asks all datacenters of a federation at once, through one agent.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture, join_all};
use serde_json::Value;
use shared_api::acl::Replication;
use shared_api::address::at_host;
use shared_api::agent::AgentMember;
use shared_api::wan_address::wan_tag;
use shared_client::{Client, Error, Settings};
use shared_cluster::datacenter::{Acls, Datacenter};
use shared_cluster::mark::Mark;
use shared_lists::health::Health;
use shared_text::format;
use tokio::time::Instant;

use crate::base::member_status::ALIVE;
use crate::base::request_error::classify;

/// The timeout of each request, which is far above the round trip to another continent.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(3);
/// The most servers of another datacenter that are asked whether they can reach the local one.
const ASKED_MAX: usize = 3;

/// Reads the state of each datacenter: the local one first, then the others by distance. `service` names a service
/// whose instances are counted, and may be empty. `limit` is the timeout of each request.
pub fn read<'a>(
    client: &'a Client,
    service: &'a str,
    limit: Duration,
) -> BoxFuture<'a, Result<Vec<Datacenter>, Error>> {
    async move {
        let names: Vec<String> = client.get("/v1/catalog/datacenters").within(limit).json().await?;
        let members = client
            .get("/v1/agent/members")
            .query("wan", 1)
            .within(limit)
            .json::<Vec<Value>>()
            .await
            .unwrap_or_default();
        let one = async |name: String| {
            let get = |path: &str| client.get(path).query("dc", &name).within(limit);
            let leader = async {
                let start = Instant::now();
                (get("/v1/status/leader").json::<String>().await, u64::try_from(start.elapsed().as_micros()).ok())
            };
            let instances = async {
                let path = Some(service).filter(|it| !it.is_empty()).map(|it| format!("/v1/health/service/{it}"))?;
                let all: Vec<Value> = get(&path).query("stale", "").json().await.ok()?;
                let health = |check: &Value| Health::parse(check["Status"].as_str().unwrap_or_default());
                let worst = |instance: &Value| instance["Checks"].as_array()?.iter().map(health).min();
                Some(all.iter().map(|instance| worst(instance).unwrap_or(Health::Passing)).collect())
            };
            let acls = async {
                let status: Replication = get("/v1/acl/replication").json().await.ok()?;
                let lag = lag(client, &status, limit).await;
                Some(Acls::new(status.is_stalled(), status.source_datacenter, status.last_error_message, lag))
            };
            let health = get("/v1/operator/autopilot/health").json::<Value>();
            let ((leader, round_trip_us), health, acls, instances) = tokio::join!(leader, health, acls, instances);
            let servers: Vec<_> = members.iter().filter(|it| it["Tags"]["dc"] == name).collect();
            Datacenter {
                round_trip_us: if leader.is_ok() { round_trip_us } else { None },
                error: leader.as_ref().err().map(reason).unwrap_or_default(),
                leader: leader.unwrap_or_default(),
                // The tolerance stays unknown for an unhealthy cluster, which answers with an error status.
                failure_tolerance: health.ok().and_then(|health| health["FailureTolerance"].as_u64()),
                servers_alive: (!servers.is_empty()).then(|| servers.iter().filter(|it| it["Status"] == ALIVE).count()),
                reverse_error: None,
                acls,
                instances,
                name,
            }
        };
        Ok(join_all(names.into_iter().map(one)).await)
    }
    .boxed()
}

fn reason(error: &Error) -> String {
    match error {
        Error::Status { body, .. } => body.trim().replace("rpc error making call: ", ""),
        _ => classify(error).to_string(),
    }
}

async fn lag(client: &Client, status: &Replication, limit: Duration) -> Option<u64> {
    if status.is_stalled() {
        return None;
    }
    let get = |path| client.get(path).query("dc", &status.source_datacenter).query("stale", "").within(limit);
    // Only the index of the list of tokens is needed. Filtering by a role that no token has keeps the response short.
    let tokens = get("/v1/acl/tokens").query("role", "ffffffff-ffff-ffff-ffff-ffffffffffff");
    let (policies, roles, tokens) =
        tokio::try_join!(get("/v1/acl/policies").send(), get("/v1/acl/roles").send(), tokens.send()).ok()?;
    Some(status.lag(policies.index()?, roles.index()?, tokens.index()?))
}

/// Asks these servers of the datacenter `name` for the leader of `local_datacenter`, without a token. Returns the
/// error, which is empty if one of them got an answer; or `None` if the HTTP port of each is out of reach.
pub fn reverse_error<'a>(
    servers: &'a [Settings],
    name: &'a str,
    local_datacenter: &'a str,
    limit: Duration,
) -> LocalBoxFuture<'a, Option<String>> {
    async move {
        let ask = async |server: &Settings| {
            let client = Client::new(&server.anonymous()).ok()?;
            let names = client.get("/v1/catalog/datacenters").within(limit).json::<Vec<String>>();
            let leader = client.get("/v1/status/leader").query("dc", local_datacenter).within(limit).json::<String>();
            let (names, leader) = tokio::join!(names, leader);
            // Check the datacenter of the responder, because an unrelated agent may listen at that address and port.
            (names.ok()?.first()? == name).then(|| leader.as_ref().err().map(reason).unwrap_or_default())
        };
        join_all(servers.iter().take(ASKED_MAX).map(ask)).await.into_iter().flatten().min()
    }
    .boxed_local()
}

/// One line for each datacenter.
pub fn lines(all: &[Datacenter]) -> Vec<(Mark, String)> {
    let width = all.iter().map(|it| it.name.len()).max().unwrap_or(0);
    let line = |it: &Datacenter| {
        let (mark, summary) = it.summary();
        (mark, format!("{:width$}  {}", format::clean(&it.name), format::clean(&summary)))
    };
    all.iter().map(line).collect()
}

/// Whether an agent of this datacenter answers at one of these addresses.
pub fn is_any_in_reach<'a>(servers: &'a [Settings], name: &'a str, limit: Duration) -> LocalBoxFuture<'a, bool> {
    async move {
        let is_in_reach = async |server: &Settings| {
            let Ok(client) = Client::new(&server.anonymous()) else { return false };
            let names = client.get("/v1/catalog/datacenters").within(limit).json::<Vec<String>>().await;
            names.is_ok_and(|names| names.first().is_some_and(|own| own == name))
        };
        join_all(servers.iter().map(is_in_reach)).await.contains(&true)
    }
    .boxed_local()
}

/// The servers of a datacenter, at the port of the agent with these settings.
pub fn servers<'a>(
    agent: &'a Settings,
    name: &'a str,
    limit: Duration,
) -> LocalBoxFuture<'a, Result<Vec<Settings>, Error>> {
    async move {
        let client = Client::new(agent)?;
        let at = |host: &str| agent.at(at_host(&agent.address, host));
        // Prefer the WAN member list, which needs no answer from the other datacenter. Only servers have that list.
        let members = client.get("/v1/agent/members").query("wan", 1).within(limit).json::<Vec<AgentMember>>().await;
        let is_there = |it: &&AgentMember| it.status == ALIVE && it.tags.get("dc").is_some_and(|dc| dc == name);
        let listed: Vec<_> = members.iter().flatten().filter(is_there).map(|it| at(&it.addr)).collect();
        if !listed.is_empty() {
            return Ok(listed);
        }
        let rows: Vec<Value> =
            client.get("/v1/catalog/service/consul").query("dc", name).query("stale", "").within(limit).json().await?;
        Ok(rows.iter().filter_map(wan_address).map(at).collect())
    }
    .boxed_local()
}

/// The address at which other datacenters reach the node of a row of the catalog.
fn wan_address(row: &Value) -> Option<&str> {
    let own = row["Address"].as_str()?;
    let tagged = |tag: &str| row["TaggedAddresses"][tag].as_str();
    Some(wan_tag(own, tagged).and_then(tagged).unwrap_or(own))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_server_of_another_datacenter_is_reached_at_its_wan_address() {
        for (tagged, expected) in [
            (json!(null), "10.0.0.1"),
            (json!({"wan": ""}), "10.0.0.1"),
            (json!({"wan": "192.0.2.1"}), "192.0.2.1"),
            (json!({"wan": "10.0.0.1", "wan_ipv4": "192.0.2.1"}), "192.0.2.1"),
            (json!({"wan": "10.0.0.1", "wan_ipv6": "2001:db8::1"}), "2001:db8::1"),
        ] {
            let row = json!({"Address": "10.0.0.1", "TaggedAddresses": tagged});
            assert_eq!(wan_address(&row), Some(expected));
        }
    }
}
