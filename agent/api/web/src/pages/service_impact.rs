//! Reads the effect of a change on services and locks, for the dialog that asks before it.

use std::collections::{BTreeMap, BTreeSet};

use agent_backend::calls::catalog::CatalogNode;
use agent_backend::calls::health::ServiceHealth;
use agent_backend::calls::session::NodeSessions;
use agent_store::list::ListedLock;
use shared_acl::Resource;
use shared_api::health::ServiceEntry;
use shared_api::session::Session;
use shared_cluster::service_impact::{Disruption, LostLock, ServiceImpact, ServiceLoss, Visibility};

use super::lock;
use crate::failure::Failure;
use crate::reader::Reader;
use crate::request::PageRequest;

pub(super) async fn of_node(request: &PageRequest, disruption: Disruption) -> ServiceImpact {
    read_node(&request.reader, disruption).await.unwrap_or_else(|failure| unknown(request, &failure))
}

pub(super) async fn of_session(request: &PageRequest, session: Session) -> ServiceImpact {
    let visibility = visibility(&request.reader, &[Resource::Key]);
    match locks(&request.reader, &[session]).await {
        Ok(locks) => ServiceImpact { services: Vec::new(), locks, sessions: 1, visibility },
        Err(failure) => unknown(request, &failure),
    }
}

fn unknown(request: &PageRequest, failure: &Failure) -> ServiceImpact {
    ServiceImpact::unreadable(request.say(|| failure.words().1))
}

async fn read_node(reader: &Reader, disruption: Disruption) -> Result<ServiceImpact, Failure> {
    let node = disruption.node().unwrap_or_default();
    let record = reader.read_current(CatalogNode { node: node.to_owned() }).await?;
    let affected = record.iter().flat_map(|it| &it.services).filter(|it| disruption.affects(node, &it.fields.id));
    let names: BTreeSet<String> = affected.map(|it| it.fields.name.clone()).collect();
    let mut services = Vec::new();
    for service in names {
        let call = ServiceHealth { service, tag: None, passing_only: false, node_meta: Default::default() };
        let instances: Vec<ServiceEntry> = reader.read_current(call).await?.iter().map(Into::into).collect();
        services.extend(ServiceLoss::of(std::slice::from_ref(&disruption), &instances));
    }
    let mut listed = vec![Resource::Node, Resource::Service];
    let mut sessions = Vec::new();
    if disruption.can_end_sessions() {
        listed.push(Resource::Session);
        let found = reader.read_current(NodeSessions { node: node.to_owned() }).await?;
        sessions.extend(found.iter().map(|session| Session::from(&**session)));
    }
    if !sessions.is_empty() {
        listed.push(Resource::Key);
    }
    let locks = locks(reader, &sessions).await?;
    Ok(ServiceImpact { services, locks, sessions: sessions.len(), visibility: visibility(reader, &listed) })
}

async fn locks(reader: &Reader, sessions: &[Session]) -> Result<Vec<LostLock>, Failure> {
    let filter = match sessions {
        [] => return Ok(Vec::new()),
        [only] => format!("id={}", only.id),
        _ => String::new(),
    };
    let by_id: BTreeMap<&String, &Session> = sessions.iter().map(|session| (&session.id, session)).collect();
    let lost = |lock: ListedLock| Some(LostLock::new(lock.key, by_id.get(&lock.session.fields.id.to_string())?));
    Ok(lock::all(reader, filter).await?.into_iter().filter_map(lost).collect())
}

fn visibility(reader: &Reader, listed: &[Resource]) -> Visibility {
    let has_blocked_keys = listed.contains(&Resource::Key) && reader.web.blocked.any_key_below("");
    if !has_blocked_keys && listed.iter().all(|resource| reader.reads_all(*resource)) {
        Visibility::Complete
    } else {
        Visibility::MayBeFiltered
    }
}
