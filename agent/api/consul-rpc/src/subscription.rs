//! A subscription to the health of a service: all instances first, then what differs after each blocking query.
//!
//! There is no buffer of past events, so a client that resumes gets a new snapshot. The subscribers of a service share its
//! state, and the encoded events of each change.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_backend::calls::Call;
use agent_backend::calls::health::{ConnectHealth, ServiceHealth};
use agent_backend::{Backend, Error, PermissionWatch, ReadOptions};
use agent_cache::{Rendering, ReplyCache, SharedRow};
use agent_store::query::InstanceHealth;
use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::Mutex;
use prost::Message;
use shared_api::health::ServiceEntry;

use super::grpc::{Status, frame, refuse_enterprise};
use super::protobuf::{Batch, Event, Instance, Payload, SubscribeRequest, Update};
use crate::Context;

const SERVICE_HEALTH: i32 = 1;
const CONNECT_HEALTH: i32 = 2;
/// A change of the token that only another datacenter knows of ends the subscription after this time at most.
const WAIT: Duration = Duration::from_secs(30);
/// Below the 4 MiB that gRPC's clients take by default.
const BATCH_BYTES_MAX: usize = 3 << 20;

/// The memory for an instance in a [`State`], with its event.
const INSTANCE_BYTES: usize = 512;

/// The instances of a service at an index.
struct State {
    index: u64,
    /// By node and ID of the instance.
    instances: BTreeMap<(String, String), InstanceHealth>,
    /// The frames of its snapshot, once a subscriber has needed them.
    snapshot: Mutex<Option<Bytes>>,
    /// The frame that leads here from the state that a subscriber came from last.
    change: Mutex<(Weak<Self>, Bytes)>,
}

impl Rendering for State {
    fn weight(&self) -> usize {
        self.instances.len() * INSTANCE_BYTES
    }
}

pub(super) struct Subscription {
    /// Has the client's token.
    backend: Backend,
    replies: Arc<ReplyCache>,
    service: String,
    /// The proxies of the service are wanted.
    is_connect: bool,
    /// The client has instances from an earlier subscription.
    resumes: bool,
    sent: Option<Arc<State>>,
}

impl Subscription {
    pub(super) fn new(context: &Context, request: SubscribeRequest) -> Result<Self, Status> {
        let subject = request.subject.unwrap_or_default();
        let service = if subject.key.is_empty() { request.key } else { subject.key };
        if ![SERVICE_HEALTH, CONNECT_HEALTH].contains(&request.topic) {
            return Err(Status::Unimplemented("the service mesh is not supported"));
        }
        if !subject.peer_name.is_empty() || !request.peer_name.is_empty() {
            return Err(Status::Unimplemented("cluster peering is not supported"));
        }
        refuse_enterprise(&[&subject.namespace, &subject.partition, &request.namespace, &request.partition])?;
        if service.is_empty() {
            return Err(Status::InvalidArgument("Key is required"));
        }
        let backend = context.backend.with_sent_token(&request.token);
        let backend = if request.datacenter.is_empty() { backend } else { backend.in_datacenter(&request.datacenter) };
        Ok(Self {
            backend,
            replies: Arc::clone(&context.replies),
            service,
            is_connect: request.topic == CONNECT_HEALTH,
            resumes: request.index != 0,
            sent: None,
        })
    }

    pub(super) async fn watch_permissions(&self) -> PermissionWatch {
        PermissionWatch::new(&self.backend).await
    }

    /// Waits for the frames of the next events, which may be none.
    pub(super) async fn next(&mut self) -> Result<Bytes, Status> {
        let service = self.service.clone();
        let now = if self.is_connect {
            self.read(ConnectHealth { service, ..ConnectHealth::default() }).boxed().await?
        } else {
            self.read(ServiceHealth::of(service)).boxed().await?
        };
        match self.sent.replace(Arc::clone(&now)) {
            Some(before) => now.change_from(&before),
            None if self.resumes => {
                Ok([frame(&now.event(Payload::NewSnapshotToFollow(true))), now.snapshot()?].concat().into())
            }
            None => now.snapshot(),
        }
    }

    async fn read<C: Call<Reply = Vec<InstanceHealth>>>(&self, call: C) -> Result<Arc<State>, Status> {
        let min_index = self.sent.as_ref().map_or(0, |sent| sent.index);
        let reply =
            self.backend.call_lazy(&call, ReadOptions { min_index, wait: WAIT, ..ReadOptions::STALE }, None).await;
        let reply = reply.map_err(|error| self.status_of(error))?;
        let index = reply.index.max(1);
        let render = |instances: Vec<InstanceHealth>, _: Option<&State>| {
            let keyed = |it: InstanceHealth| ((it.node.fields.name.clone(), it.service.fields.id.clone()), it);
            let instances = instances.into_iter().map(keyed).collect();
            Ok(State { index, instances, snapshot: Mutex::default(), change: Mutex::default() })
        };
        self.replies.render(&format!("stream {call:?}"), reply, render).await
    }

    /// A client goes on serving its instances after any status but ABORTED. It learns the cause when it subscribes again.
    fn status_of(&self, error: Error) -> Status {
        let has_instances = self.resumes || self.sent.is_some();
        let is_denied = matches!(error.origin(), Error::AclNotFound(_) | Error::PermissionDenied(_));
        if has_instances && is_denied { Status::Aborted } else { error.into() }
    }
}

impl State {
    fn event(&self, payload: Payload) -> Event {
        Event { index: self.index, payload: Some(payload) }
    }

    fn update(&self, is_gone: bool, instance: &InstanceHealth) -> Result<Event, Status> {
        let instance = Some(Instance::of(&ServiceEntry::from(instance))?);
        Ok(self.event(Payload::ServiceHealth(Box::new(Update { op: is_gone.into(), instance }))))
    }

    fn snapshot(&self) -> Result<Bytes, Status> {
        let mut snapshot = self.snapshot.lock();
        if snapshot.is_none() {
            let updates = self.instances.values().map(|it| self.update(false, it));
            let events = updates.chain([Ok(self.event(Payload::EndOfSnapshot(true)))]);
            let frames: Vec<Bytes> = events.map(|event| Ok(frame(&event?))).collect::<Result<_, Status>>()?;
            *snapshot = Some(frames.concat().into());
        }
        Ok(snapshot.clone().unwrap_or_default())
    }

    fn change_from(&self, before: &Arc<Self>) -> Result<Bytes, Status> {
        let (from, change) = &mut *self.change.lock();
        if std::ptr::eq(self, &**before) {
            return Ok(Bytes::new());
        }
        if from.as_ptr() != Arc::as_ptr(before) {
            (*change, *from) = (self.encode_change(before)?, Arc::downgrade(before));
        }
        Ok(change.clone())
    }

    fn encode_change(&self, before: &Self) -> Result<Bytes, Status> {
        let old = &before.instances;
        let new = &self.instances;
        let gone = old.iter().filter(|(key, _)| !new.contains_key(*key)).map(|(_, it)| self.update(true, it));
        let is_same = |a: &InstanceHealth, b: &InstanceHealth| a.is_shared_with(b) || a == b;
        let changed = new.iter().filter(|(key, it)| old.get(*key).is_none_or(|old| !is_same(old, it)));
        let events: Vec<Event> = gone.chain(changed.map(|(_, it)| self.update(false, it))).collect::<Result<_, _>>()?;
        if events.is_empty() {
            return Ok(Bytes::new());
        }
        // A client wakes its readers once for each index, so a change is one batch with a higher one.
        let batch = self.event(Payload::Batch(Batch { events }));
        if self.index <= before.index || batch.encoded_len() > BATCH_BYTES_MAX {
            return Err(Status::Aborted);
        }
        Ok(frame(&batch))
    }
}
