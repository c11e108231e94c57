//! A subscription to the health of a service: all instances first, then what differs after each blocking query.
//!
//! There is no buffer of past events, so a client that resumes gets a new snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::health::{ConnectHealth, ServiceHealth};
use agent_backend::{Backend, ReadOptions};
use agent_store::query::InstanceHealth;
use futures_util::FutureExt;
use prost::Message;
use shared_api::health::ServiceEntry;

use super::grpc::Status;
use super::protobuf::{Batch, Event, Instance, Payload, SubscribeRequest, Update};

const SERVICE_HEALTH: i32 = 1;
const CONNECT_HEALTH: i32 = 2;
/// A change of the token's permissions ends the subscription after this time, or with the next change of the service.
const WAIT: Duration = Duration::from_secs(30);
/// Below the 4 MiB that gRPC's clients take by default.
const BATCH_BYTES_MAX: usize = 3 << 20;

/// By node and ID of the instance.
type Instances = BTreeMap<(String, String), InstanceHealth>;

pub(super) struct Subscription {
    /// Has the client's token.
    backend: Backend,
    service: String,
    /// The proxies of the service are wanted.
    is_connect: bool,
    /// The client has instances from an earlier subscription.
    resumes: bool,
    /// The index and the instances that were sent last.
    sent: Option<(u64, Instances)>,
}

impl Subscription {
    pub(super) fn new(backend: &Backend, request: SubscribeRequest) -> Result<Self, Status> {
        let subject = request.subject.unwrap_or_default();
        let service = if subject.key.is_empty() { request.key } else { subject.key };
        let is_default = |name: &String| name.is_empty() || name == "default";
        if ![SERVICE_HEALTH, CONNECT_HEALTH].contains(&request.topic) {
            return Err(Status::Unimplemented("the service mesh is not supported"));
        }
        if !subject.peer_name.is_empty() || !request.peer_name.is_empty() {
            return Err(Status::Unimplemented("cluster peering is not supported"));
        }
        if ![&subject.namespace, &subject.partition, &request.namespace, &request.partition].into_iter().all(is_default)
        {
            return Err(Status::Unimplemented("namespaces and partitions are features of Consul Enterprise"));
        }
        if service.is_empty() {
            return Err(Status::InvalidArgument("Key is required"));
        }
        let backend = backend.with_sent_token(&request.token);
        let backend = if request.datacenter.is_empty() { backend } else { backend.in_datacenter(&request.datacenter) };
        Ok(Self {
            backend,
            service,
            is_connect: request.topic == CONNECT_HEALTH,
            resumes: request.index != 0,
            sent: None,
        })
    }

    /// Waits for the next events, which may be none.
    pub(super) async fn next(&mut self) -> Result<Vec<Event>, Status> {
        let min_index = self.sent.as_ref().map_or(0, |(index, _)| *index);
        let options = ReadOptions { min_index, wait: WAIT, ..ReadOptions::STALE };
        let service = self.service.clone();
        let reply = match self.is_connect {
            true => self.backend.call(ConnectHealth { service, ..ConnectHealth::default() }, options).boxed().await?,
            false => self.backend.call(ServiceHealth::of(service), options).boxed().await?,
        };
        let index = reply.index.max(1);
        let keyed = |it: InstanceHealth| ((it.node.fields.name.clone(), it.service.fields.id.clone()), it);
        let now: Instances = reply.answer.into_iter().map(keyed).collect();
        let event = |payload| Event { index, payload: Some(payload) };
        let update = |is_gone: bool, instance: &InstanceHealth| {
            let instance = Some(Instance::of(&ServiceEntry::from(instance))?);
            Ok::<_, Status>(event(Payload::ServiceHealth(Box::new(Update { op: is_gone.into(), instance }))))
        };
        let events = match self.sent.take() {
            None => {
                let reset = self.resumes.then(|| event(Payload::NewSnapshotToFollow(true)));
                let all = now.values().map(|it| update(false, it));
                reset
                    .into_iter()
                    .map(Ok)
                    .chain(all)
                    .chain([Ok(event(Payload::EndOfSnapshot(true)))])
                    .collect::<Result<_, _>>()?
            }
            Some((seen, before)) => {
                let gone = before.iter().filter(|(key, _)| !now.contains_key(*key)).map(|(_, it)| update(true, it));
                let changed = now.iter().filter(|(key, it)| before.get(*key).is_none_or(|old| !is_same(old, it)));
                let updates: Vec<Event> =
                    gone.chain(changed.map(|(_, it)| update(false, it))).collect::<Result<_, _>>()?;
                if updates.is_empty() {
                    Vec::new()
                } else {
                    // A client wakes its readers once for each index, so a change is one batch with a higher one.
                    let batch = event(Payload::Batch(Batch { events: updates }));
                    if index <= seen || batch.encoded_len() > BATCH_BYTES_MAX {
                        return Err(Status::Aborted);
                    }
                    vec![batch]
                }
            }
        };
        self.sent = Some((index, now));
        Ok(events)
    }
}

/// Rows that have not changed are shared, so this seldom compares their contents.
fn is_same(a: &InstanceHealth, b: &InstanceHealth) -> bool {
    fn same<T: PartialEq>(a: &Arc<T>, b: &Arc<T>) -> bool {
        Arc::ptr_eq(a, b) || a == b
    }
    same(&a.node, &b.node)
        && same(&a.service, &b.service)
        && a.checks.len() == b.checks.len()
        && a.checks.iter().zip(&b.checks).all(|(a, b)| same(a, b))
}
