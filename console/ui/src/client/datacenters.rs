//! Asks all datacenters of a federation at once, through one agent.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use shared_api::acl::Replication;
use shared_client::{Client, Error, Settings};
use shared_cluster::diagnosis::{Acls, Datacenter};
use shared_cluster::mark::Mark;
use shared_text::format;
use tokio::time::Instant;

use super::discovery::at_host;
use super::request_error::classify;

/// The own one first, then by distance. `service` may be empty. `limit` is for each request.
pub async fn read(client: &Client, service: &str, limit: Duration) -> Result<Vec<Datacenter>, Error> {
    let names: Vec<String> = client.get("/v1/catalog/datacenters").within(limit).json().await?;
    let members =
        client.get("/v1/agent/members").query("wan", 1).within(limit).json::<Vec<Value>>().await.unwrap_or_default();
    let one = async |name: String| {
        let get = |path: &str| client.get(path).query("dc", &name).within(limit);
        let leader = async {
            let start = Instant::now();
            (get("/v1/status/leader").json::<String>().await, u64::try_from(start.elapsed().as_micros()).ok())
        };
        let instances = async {
            let path = Some(service).filter(|it| !it.is_empty()).map(|it| format!("/v1/health/service/{it}"))?;
            let all: Vec<Value> = get(&path).query("stale", "").json().await.ok()?;
            let is_passing =
                |it: &&Value| it["Checks"].as_array().into_iter().flatten().all(|it| it["Status"] == "passing");
            Some((all.iter().filter(is_passing).count(), all.len()))
        };
        let (health, replication) =
            (get("/v1/operator/autopilot/health").json::<Value>(), get("/v1/acl/replication").json());
        let ((leader, round_trip_us), health, replication, instances) =
            tokio::join!(leader, health, replication, instances);
        let servers: Vec<_> = members.iter().filter(|it| it["Tags"]["dc"] == name).collect();
        Datacenter {
            round_trip_us: round_trip_us.filter(|_| leader.is_ok()),
            error: leader.as_ref().err().map(reason).unwrap_or_default(),
            leader: leader.unwrap_or_default(),
            // An unhealthy cluster answers with an error status.
            failure_tolerance: health.ok().and_then(|health| health["FailureTolerance"].as_u64()),
            servers_alive: (!servers.is_empty()).then(|| servers.iter().filter(|it| it["Status"] == 1).count()),
            acls: replication.ok().map(acls),
            instances,
            name,
        }
    };
    Ok(join_all(names.into_iter().map(one)).await)
}

fn reason(error: &Error) -> String {
    match error {
        Error::Status { body, .. } => body.trim().replace("rpc error making call: ", ""),
        _ => classify(error).to_string(),
    }
}

fn acls(status: Replication) -> Acls {
    Acls::new(status.is_stalled(), status.source_datacenter, status.last_error_message)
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

/// The servers of a datacenter, at the port of the agent with these settings.
pub async fn servers(agent: &Settings, name: &str, limit: Duration) -> Result<Vec<Settings>, Error> {
    let client = Client::new(agent)?;
    let rows: Vec<Value> =
        client.get("/v1/catalog/service/consul").query("dc", name).query("stale", "").within(limit).json().await?;
    let hosts = rows.iter().filter_map(|row| row["TaggedAddresses"]["wan"].as_str().or(row["Address"].as_str()));
    Ok(hosts.map(|host| Settings { address: at_host(&agent.address, host), ..agent.clone() }).collect())
}
