//! Reads the effect of an action on services and locks. A few nodes and services are read one by one, and many with
//! the whole catalog. Keys are read only if a session would end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use serde::Deserialize;
use shared_acl::Resource;
use shared_api::catalog::{NodeInfo, NodeService, NodeServices};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::session::Session;
use shared_client::{Client, Error};
use shared_cluster::service_impact::{Disruption, LostLock, ServiceImpact, ServiceLoss, Visibility};

use super::reader::{Reader, read_all, within};
use crate::base::inquiry_error::InquiryError;

/// The time limit for reading the effect, for which a dialog is waiting.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// The most nodes, and the most services, that get a request each. A zone may have thousands.
const SINGLE_READS_MAX: usize = 32;

/// Reads the effect of these disruptions on services and locks. If a read fails, the effect is reported as unknown.
pub fn read<'a>(client: &'a Client, disruptions: &'a [Disruption]) -> BoxFuture<'a, ServiceImpact> {
    Exposure::read(client, disruptions).map(|exposure| exposure.impact(disruptions)).boxed()
}

/// The services, sessions and keys that some disruptions may affect. The effect of any part of them follows from it.
pub struct Exposure {
    /// The instances of each service.
    services: Vec<Vec<ServiceEntry>>,
    /// The sessions that end, by their ID.
    sessions: BTreeMap<String, Ending>,
    visibility: Visibility,
}

struct Ending {
    session: Session,
    /// The checks of the session's node, if an instance is deregistered there.
    checks: Vec<HealthCheck>,
    keys: Vec<String>,
}

impl Exposure {
    pub fn read<'a>(client: &'a Client, disruptions: &'a [Disruption]) -> BoxFuture<'a, Self> {
        let unknown = |error: InquiryError| Self::unreadable(error.to_string());
        within(TIME_LIMIT, try_read(client, disruptions)).unwrap_or_else(unknown).boxed()
    }

    pub fn unreadable(cause: String) -> Self {
        Self { services: Vec::new(), sessions: BTreeMap::new(), visibility: Visibility::Unreadable(cause) }
    }

    pub fn is_readable(&self) -> bool {
        !matches!(self.visibility, Visibility::Unreadable(_))
    }

    /// The effect of all or some of the disruptions that were read.
    pub fn impact(&self, disruptions: &[Disruption]) -> ServiceImpact {
        let mut by_node: BTreeMap<String, Vec<&Disruption>> = BTreeMap::new();
        for disruption in disruptions {
            by_node.entry(disruption.node().unwrap_or_default().to_ascii_lowercase()).or_default().push(disruption);
        }
        // Each service is compared only with the disruptions of its own nodes.
        let loss = |instances: &Vec<ServiceEntry>| {
            let nodes: BTreeSet<String> = instances.iter().map(|it| it.node.node.to_ascii_lowercase()).collect();
            let own = nodes.iter().filter_map(|node| by_node.get(node)).flatten();
            ServiceLoss::of(&own.map(|it| (*it).clone()).collect::<Vec<_>>(), instances)
        };
        let ends = |ending: &&Ending| disruptions.iter().any(|it| it.ends(&ending.session, &ending.checks));
        let ending: Vec<&Ending> = self.sessions.values().filter(ends).collect();
        let locks = ending.iter().flat_map(|it| it.keys.iter().map(|key| LostLock::new(key.clone(), &it.session)));
        let mut locks: Vec<LostLock> = locks.collect();
        locks.sort_by(|one, other| one.key.cmp(&other.key));
        ServiceImpact {
            services: self.services.iter().filter_map(loss).collect(),
            locks,
            sessions: ending.len(),
            visibility: self.visibility.clone(),
        }
    }
}

async fn try_read(client: &Client, disruptions: &[Disruption]) -> Result<Exposure, InquiryError> {
    // Give up at once without a leader: each read would wait for one, and delay the actions that repair the cluster.
    if client.get("/v1/status/leader").query("stale", "").json::<String>().await?.is_empty() {
        return Err(InquiryError::NoLeader);
    }
    let reader = &Reader::new(client);
    let services = services(reader, disruptions).await?;
    let mut sessions = sessions(reader, disruptions).await?;
    let mut listed = Vec::new();
    if disruptions.iter().any(|it| it.node().is_some()) {
        listed.extend([Resource::Node, Resource::Service]);
    }
    if disruptions.iter().any(Disruption::can_end_sessions) {
        listed.push(Resource::Session);
    }
    if !sessions.is_empty() {
        listed.push(Resource::Key);
        match add_keys(reader, &mut sessions).await {
            // Consul: with `acl.enable_key_list_policy`, the agent refuses to list the keys instead of filtering them.
            // The refusal therefore counts as a filtered list.
            Err(Error::Status { code: 403, .. }) => {
                return Ok(Exposure { services, sessions, visibility: Visibility::Filtered });
            }
            result => result?,
        }
    }
    Ok(Exposure { services, sessions, visibility: reader.visibility(&listed).await })
}

/// The instances of each service that may be affected.
async fn services(reader: &Reader<'_>, disruptions: &[Disruption]) -> Result<Vec<Vec<ServiceEntry>>, Error> {
    if disruptions.iter().filter_map(Disruption::node).count() <= SINGLE_READS_MAX {
        let names = read_all(disruptions.iter().map(|it| affected_services(reader, it)).collect()).await?;
        let names: BTreeSet<String> = names.into_iter().flatten().collect();
        if names.len() <= SINGLE_READS_MAX {
            return read_all(names.iter().map(|name| instances(reader, name)).collect()).await;
        }
    }
    let nodes: Option<Vec<NodeInfo>> = reader.get("/v1/internal/ui/nodes").await?;
    Ok(by_service(nodes.unwrap_or_default()))
}

/// Groups the instances of a dump as `/v1/health/service` does, which ignores the case of a service's name.
fn by_service(nodes: Vec<NodeInfo>) -> Vec<Vec<ServiceEntry>> {
    let mut by_name: BTreeMap<String, Vec<ServiceEntry>> = BTreeMap::new();
    for NodeInfo { node, services, checks } in nodes {
        let mut by_instance: BTreeMap<String, Vec<HealthCheck>> = BTreeMap::new();
        for check in checks {
            by_instance.entry(check.service_id.clone()).or_default().push(check);
        }
        let of_node = by_instance.remove("").unwrap_or_default();
        for service in services {
            let mut checks = by_instance.remove(&service.id).unwrap_or_default();
            checks.extend_from_slice(&of_node);
            let instances = by_name.entry(service.service.to_ascii_lowercase()).or_default();
            instances.push(ServiceEntry { node: node.clone(), service, checks: Some(checks) });
        }
    }
    by_name.into_values().collect()
}

async fn sessions(reader: &Reader<'_>, disruptions: &[Disruption]) -> Result<BTreeMap<String, Ending>, Error> {
    let are_node_losses = disruptions.iter().all(|it| matches!(it, Disruption::NodeLoss(_)));
    let ending: Vec<Ending> = if are_node_losses && disruptions.len() > SINGLE_READS_MAX {
        Ending::among(reader.get("/v1/session/list").await?, disruptions, &[])
    } else {
        let reads = disruptions.iter().map(|it| ending_sessions(reader, it)).collect();
        read_all(reads).await?.into_iter().flatten().collect()
    };
    Ok(ending.into_iter().map(|it| (it.session.id.clone(), it)).collect())
}

impl Ending {
    fn among(sessions: Vec<Session>, disruptions: &[Disruption], checks: &[HealthCheck]) -> Vec<Self> {
        let ending = sessions.into_iter().filter(|session| disruptions.iter().any(|it| it.ends(session, checks)));
        ending.map(|session| Self { session, checks: checks.to_vec(), keys: Vec::new() }).collect()
    }
}

async fn affected_services(reader: &Reader<'_>, disruption: &Disruption) -> Result<Vec<String>, Error> {
    let Some(node) = disruption.node() else { return Ok(Vec::new()) };
    let found: Option<NodeServices<Vec<NodeService>>> =
        reader.get(&format!("/v1/catalog/node-services/{node}")).await?;
    let services = found.and_then(|found| found.services).unwrap_or_default();
    Ok(services.into_iter().filter(|it| disruption.affects(node, &it.id)).map(|it| it.service).collect())
}

async fn instances(reader: &Reader<'_>, service: &str) -> Result<Vec<ServiceEntry>, Error> {
    reader.get(&format!("/v1/health/service/{service}")).await
}

async fn ending_sessions(reader: &Reader<'_>, disruption: &Disruption) -> Result<Vec<Ending>, Error> {
    let disruptions = std::slice::from_ref(disruption);
    if let Disruption::SessionEnd(id) = disruption {
        let sessions = reader.get(&format!("/v1/session/info/{id}")).await.map_err(without_session_id)?;
        return Ok(Ending::among(sessions, disruptions, &[]));
    }
    if !disruption.can_end_sessions() {
        return Ok(Vec::new());
    }
    let Some(node) = disruption.node() else { return Ok(Vec::new()) };
    let sessions: Vec<Session> = reader.get(&format!("/v1/session/node/{node}")).await?;
    let needs_checks = disruption.instance().is_some() && !sessions.is_empty();
    let checks: Vec<HealthCheck> =
        if needs_checks { reader.get(&format!("/v1/health/node/{node}")).await? } else { Vec::new() };
    Ok(Ending::among(sessions, disruptions, &checks))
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

/// Gives each session the keys that it holds. All keys are read, because Consul cannot list the keys of a session.
async fn add_keys(reader: &Reader<'_>, sessions: &mut BTreeMap<String, Ending>) -> Result<(), Error> {
    let keys: Vec<HeldKey> = reader.send(reader.client.get("/v1/kv/").query("recurse", "")).await?;
    for HeldKey { key, session } in keys {
        if let Some(holder) = session.and_then(|id| sessions.get_mut(&id)) {
            holder.keys.push(key);
        }
    }
    Ok(())
}
