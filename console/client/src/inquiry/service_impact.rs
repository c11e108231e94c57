//! Reads the effect of an action on services and locks. Only the affected nodes and their services are read, and keys
//! only if a session would end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use serde::Deserialize;
use shared_acl::Resource;
use shared_api::catalog::{NodeService, NodeServices};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::session::Session;
use shared_client::{Client, Error};
use shared_cluster::service_impact::{Disruption, LostLock, ServiceImpact, ServiceLoss, Visibility};

use super::reader::{Reader, read_all, within};
use crate::base::inquiry_error::InquiryError;

/// The time limit for reading the effect, for which a dialog is waiting.
const TIME_LIMIT: Duration = Duration::from_secs(15);

/// Reads the effect of these disruptions on services and locks. If a read fails, the effect is reported as unknown.
pub fn read<'a>(client: &'a Client, disruptions: &'a [Disruption]) -> BoxFuture<'a, ServiceImpact> {
    let unknown = |error: InquiryError| ServiceImpact::unreadable(error.to_string());
    within(TIME_LIMIT, try_read(client, disruptions)).unwrap_or_else(unknown).boxed()
}

async fn try_read(client: &Client, disruptions: &[Disruption]) -> Result<ServiceImpact, InquiryError> {
    // Give up at once without a leader: each read would wait for one, and delay the actions that repair the cluster.
    if client.get("/v1/status/leader").query("stale", "").json::<String>().await?.is_empty() {
        return Err(InquiryError::NoLeader);
    }
    let reader = &Reader::new(client);
    let names = read_all(disruptions.iter().map(|it| affected_services(reader, it)).collect()).await?;
    let names: BTreeSet<String> = names.into_iter().flatten().collect();
    let losses = read_all(names.iter().map(|name| loss(reader, disruptions, name)).collect()).await?;
    let sessions = read_all(disruptions.iter().map(|it| ending_sessions(reader, it)).collect()).await?;
    let sessions: BTreeMap<String, Session> = sessions.into_iter().flatten().map(|it| (it.id.clone(), it)).collect();
    let mut impact = ServiceImpact {
        services: losses.into_iter().flatten().collect(),
        sessions: sessions.len(),
        ..ServiceImpact::default()
    };
    let mut listed = Vec::new();
    if disruptions.iter().any(|it| it.node().is_some()) {
        listed.extend([Resource::Node, Resource::Service]);
    }
    if disruptions.iter().any(Disruption::can_end_sessions) {
        listed.push(Resource::Session);
    }
    if !sessions.is_empty() {
        listed.push(Resource::Key);
        impact.locks = match locks(reader, &sessions).await {
            // Consul: with `acl.enable_key_list_policy`, the agent refuses to list the keys instead of filtering them.
            // The refusal therefore counts as a filtered list.
            Err(Error::Status { code: 403, .. }) => {
                return Ok(ServiceImpact { visibility: Visibility::Filtered, ..impact });
            }
            locks => locks?,
        };
    }
    impact.visibility = reader.visibility(&listed).await;
    Ok(impact)
}

async fn affected_services(reader: &Reader<'_>, disruption: &Disruption) -> Result<Vec<String>, Error> {
    let Some(node) = disruption.node() else { return Ok(Vec::new()) };
    let found: Option<NodeServices<Vec<NodeService>>> =
        reader.get(&format!("/v1/catalog/node-services/{node}")).await?;
    let services = found.and_then(|found| found.services).unwrap_or_default();
    Ok(services.into_iter().filter(|it| disruption.affects(node, &it.id)).map(|it| it.service).collect())
}

async fn loss(reader: &Reader<'_>, disruptions: &[Disruption], service: &str) -> Result<Option<ServiceLoss>, Error> {
    let instances: Vec<ServiceEntry> = reader.get(&format!("/v1/health/service/{service}")).await?;
    Ok(ServiceLoss::of(disruptions, &instances))
}

async fn ending_sessions(reader: &Reader<'_>, disruption: &Disruption) -> Result<Vec<Session>, Error> {
    if let Disruption::SessionEnd(id) = disruption {
        return reader.get(&format!("/v1/session/info/{id}")).await.map_err(without_session_id);
    }
    if !disruption.can_end_sessions() {
        return Ok(Vec::new());
    }
    let Some(node) = disruption.node() else { return Ok(Vec::new()) };
    let mut sessions: Vec<Session> = reader.get(&format!("/v1/session/node/{node}")).await?;
    let needs_checks = disruption.instance().is_some() && !sessions.is_empty();
    let checks: Vec<HealthCheck> =
        if needs_checks { reader.get(&format!("/v1/health/node/{node}")).await? } else { Vec::new() };
    sessions.retain(|session| disruption.ends(session, &checks));
    Ok(sessions)
}

/// Removes the session ID from an error, because the error's text becomes part of the impact, which may be recorded.
fn without_session_id(mut error: Error) -> Error {
    if let Error::Request { url, .. } | Error::Decode { url, .. } = &mut error {
        url.truncate(url.rfind('/').unwrap_or(0));
    }
    error
}

/// A key without its value.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HeldKey {
    key: String,
    session: Option<String>,
}

/// The locks that these sessions hold. All keys are read, because Consul cannot list the keys of a session.
async fn locks(reader: &Reader<'_>, sessions: &BTreeMap<String, Session>) -> Result<Vec<LostLock>, Error> {
    let keys: Vec<HeldKey> = reader.send(reader.client.get("/v1/kv/").query("recurse", "")).await?;
    Ok(keys.into_iter().filter_map(|it| Some(LostLock::new(it.key, sessions.get(&it.session?)?))).collect())
}
