//! Asks all datacenters of a federation at once, through one agent.

use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use shared_api::acl::Replication;
use shared_client::{Client, Error};
use shared_cluster::diagnosis::{Acls, Datacenter};
use shared_cluster::mark::Mark;
use shared_text::{format, t};
use tokio::time::Instant;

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
    let lacks_tokens = status.replication_type == "tokens" && status.replicated_token_index == 0;
    let is_behind =
        status.replicated_index == 0 || lacks_tokens || status.last_error.micros() > status.last_success.micros();
    let (primary, cause) = (status.source_datacenter, status.last_error_message);
    match (status.enabled, is_behind) {
        (false, _) => Acls::Primary,
        (true, false) => Acls::Replicated { primary },
        (true, true) if cause.is_empty() => {
            Acls::Stalled { primary, cause: t!("the log of its leader has the cause").to_owned() }
        }
        (true, true) => Acls::Stalled { primary, cause },
    }
}

/// One line for each datacenter.
pub fn lines(all: &[Datacenter]) -> Vec<(Mark, String)> {
    let width = all.iter().map(|it| it.name.len()).max().unwrap_or(0);
    let line = |it: &Datacenter| {
        let (mut mark, verdict) = match () {
            () if !it.error.is_empty() => (Mark::Warning, it.error.clone()),
            () if it.leader.is_empty() => (Mark::Warning, t!("no leader").to_owned()),
            () => (Mark::Good, t!("leader {address}", address = it.leader)),
        };
        let acls = it.acls.as_ref().map(|acls| match acls {
            Acls::Primary => t!("primary").to_owned(),
            Acls::Replicated { primary } => t!("replicates {primary}", primary),
            Acls::Stalled { cause, .. } => {
                mark = Mark::Warning;
                t!("replication stalled: {cause}", cause)
            }
        });
        let instances = it.instances.map(|(passing, all)| t!("{passing} of {all} instances pass", passing, all));
        let tolerance = it.failure_tolerance.map(|count| t!("tolerates {count}", count));
        let parts: Vec<_> = [instances, Some(verdict), it.round_trip_us.map(format::rtt), tolerance, acls]
            .into_iter()
            .flatten()
            .collect();
        (mark, format!("{:width$}  {}", it.name, format::clean(&parts.join(" · "))))
    };
    all.iter().map(line).collect()
}
