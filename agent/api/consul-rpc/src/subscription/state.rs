//! The instances of a service at one index, and the frames that bring a subscriber from an earlier state to this one.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};

use agent_backend::Reply;
use agent_backend::views::{Edit, ViewUpdate};
use agent_store::query::InstanceHealth;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use shared_acl::{Access, Authorizer, Resource};
use shared_api::health::ServiceEntry;

use crate::grpc::{Status, frame};
use crate::protobuf::{Batch, Event, Instance, Payload, Update};

/// The size limit of a batch of events, below the 4 MiB that gRPC clients accept by default.
const BATCH_BYTES_MAX: usize = 3 << 20;
/// How many encoded transitions a state keeps. During a burst of changes, subscribers come from several earlier states.
const TRANSITIONS_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    /// The protobuf events of Consul's subscriptions.
    Consul,
    /// A [`ViewUpdate`].
    View,
}

pub(super) struct State {
    reply: Reply<Vec<InstanceHealth>>,
    /// The service names that a token must be able to read: the requested one and those of the instances. They can
    /// differ, since ACLs are case-sensitive and proxies have names of their own.
    service_names: Vec<String>,
    /// The encoded transitions from earlier states to this one, latest first.
    transitions: Mutex<VecDeque<Transition>>,
}

struct Transition {
    /// The state from which this transition starts; dangling if the transition is a snapshot.
    from: Weak<State>,
    encoding: Encoding,
    /// The encoded change; `None` if the subscriber needs a new snapshot instead.
    frames: Option<Bytes>,
}

impl State {
    pub(super) fn new(service: &str, reply: Reply<Vec<InstanceHealth>>) -> Self {
        let mut service_names = vec![service.to_owned()];
        for name in reply.answer.iter().map(|it| &it.service.fields.name) {
            if name != service && service_names.last() != Some(name) {
                service_names.push(name.clone());
            }
        }
        Self { reply, service_names, transitions: Mutex::default() }
    }

    pub(super) fn index(&self) -> u64 {
        self.reply.index.max(1)
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.reply.is_outdated()
    }

    pub(super) fn is_in_touch(&self) -> bool {
        self.reply.is_in_touch()
    }

    pub(super) fn differs_from<T>(&self, reply: &Reply<T>) -> bool {
        let has_same_contact = contact(&self.reply) == contact(reply);
        self.reply.index != reply.index || !has_same_contact
    }

    pub(super) fn is_readable_by(&self, token: &Authorizer) -> bool {
        let reads_services = self.service_names.iter().all(|name| token.allows(Resource::Service, name, Access::Read));
        let reads_node = |it: &InstanceHealth| token.allows(Resource::Node, &it.node.fields.name, Access::Read);
        reads_services && (token.reads_all(Resource::Node) || self.reply.answer.iter().all(reads_node))
    }

    /// Returns the frames for a subscriber that has the state `before`, or a snapshot if it has none. Each transition
    /// is encoded only once.
    pub(super) fn frames_after(&self, before: Option<&Arc<Self>>, encoding: Encoding) -> Result<Bytes, Status> {
        let from = before.map(Arc::downgrade).unwrap_or_default();
        let mut transitions = self.transitions.lock();
        if let Some(known) = transitions.iter().find(|it| it.encoding == encoding && it.from.ptr_eq(&from)) {
            return known.frames.clone().ok_or(Status::Aborted);
        }
        let frames = match (encoding, before) {
            (Encoding::View, _) => Some(self.view_update(before.map_or(&[], |it| &it.reply.answer)).to_frame()),
            (Encoding::Consul, Some(before)) => self.batch(before)?,
            (Encoding::Consul, None) => Some(self.snapshot()?),
        };
        transitions.truncate(TRANSITIONS_MAX - 1);
        transitions.push_front(Transition { from, encoding, frames: frames.clone() });
        frames.ok_or(Status::Aborted)
    }

    pub(super) fn event(&self, payload: Payload) -> Event {
        Event { index: self.index(), payload: Some(payload) }
    }

    fn view_update(&self, before: &[InstanceHealth]) -> ViewUpdate {
        let Reply { index, known_leader, last_contact_ms, is_filtered, ref answer, .. } = self.reply;
        ViewUpdate { index, known_leader, last_contact_ms, is_filtered, edits: diff(before, answer).edits }
    }

    fn update(&self, is_gone: bool, instance: &InstanceHealth) -> Result<Event, Status> {
        let instance = Some(Instance::of(&ServiceEntry::from(instance))?);
        Ok(self.event(Payload::ServiceHealth(Box::new(Update { op: is_gone.into(), instance }))))
    }

    fn snapshot(&self) -> Result<Bytes, Status> {
        let mut frames = Vec::new();
        for instance in &self.reply.answer {
            frames.extend_from_slice(&frame(&self.update(false, instance)?));
        }
        frames.extend_from_slice(&frame(&self.event(Payload::EndOfSnapshot(true))));
        Ok(frames.into())
    }

    /// Encodes the change since `before` as one batch with a higher index, because a Consul client wakes its readers
    /// once for each index. Returns `None` if no such batch is possible.
    fn batch(&self, before: &Self) -> Result<Option<Bytes>, Status> {
        let Diff { edits, gone } = diff(&before.reply.answer, &self.reply.answer);
        let mut events = Vec::new();
        for instance in gone {
            events.push(self.update(true, instance)?);
        }
        for edit in &edits {
            if let Edit::Insert(instance) = edit {
                events.push(self.update(false, instance)?);
            }
        }
        if events.is_empty() {
            return Ok(Some(Bytes::new()));
        }
        let batch = self.event(Payload::Batch(Batch { events }));
        let is_valid = self.index() > before.index() && batch.encoded_len() <= BATCH_BYTES_MAX;
        Ok(is_valid.then(|| frame(&batch)))
    }
}

/// Returns whether the reply knows a leader, and the whole seconds since the last contact with the leader (`None` if
/// the reply is outdated). A change of these values is sent to subscribers.
fn contact<T>(reply: &Reply<T>) -> (bool, Option<u64>) {
    (reply.known_leader, (!reply.is_outdated()).then_some(reply.last_contact_ms / 1_000))
}

struct Diff<'a> {
    edits: Vec<Edit>,
    gone: Vec<&'a InstanceHealth>,
}

/// Whether two instances are the same records of the store, which is quicker to tell than their equality.
fn shares_records(one: &InstanceHealth, other: &InstanceHealth) -> bool {
    Arc::ptr_eq(&one.service, &other.service)
        && Arc::ptr_eq(&one.node, &other.node)
        && one.checks.iter().map(Arc::as_ptr).eq(other.checks.iter().map(Arc::as_ptr))
}

fn diff<'a>(old: &'a [InstanceHealth], new: &'a [InstanceHealth]) -> Diff<'a> {
    let key = |it: &'a InstanceHealth| (&it.node.fields.name, &it.service.fields.id);
    let mut positions: HashMap<_, usize> = old.iter().map(key).zip(0..).collect();
    let mut edits = Vec::new();
    for instance in new {
        let is_same = |at: &usize| shares_records(&old[*at], instance) || old[*at] == *instance;
        match (positions.remove(&key(instance)).filter(is_same), edits.last_mut()) {
            (Some(at), Some(Edit::Keep(_, end))) if *end == at => *end += 1,
            (Some(at), _) => edits.push(Edit::Keep(at, at + 1)),
            (None, _) => edits.push(Edit::Insert(instance.clone())),
        }
    }
    Diff { edits, gone: old.iter().filter(|it| positions.contains_key(&key(it))).collect() }
}

#[cfg(test)]
mod tests {
    use agent_store::query::Service;
    use bytes::BytesMut;

    use super::*;

    /// Creates a state with one instance for each pair of ID and port.
    fn state(instances: impl Iterator<Item = (u16, u16)>) -> Arc<State> {
        let instance = |(id, port): (u16, u16)| {
            let mut service = Service::default();
            service.fields.id = id.to_string();
            service.fields.port = port;
            InstanceHealth { node: Arc::default(), service: Arc::new(service), checks: Vec::new() }
        };
        Arc::new(State::new("", Reply::without_index(instances.map(instance).collect())))
    }

    /// Asserts that the update from `before` decodes and yields `after`. Returns the update's size.
    #[track_caller]
    fn check(before: Option<&Arc<State>>, after: &State) -> usize {
        let frame = after.frames_after(before, Encoding::View).unwrap();
        assert!(ViewUpdate::take(&mut BytesMut::from(&frame[..frame.len() - 1])).unwrap().is_none());
        let update = ViewUpdate::take(&mut BytesMut::from(&*frame)).unwrap().unwrap();
        assert_eq!(
            update.apply(before.map_or(&[], |it| &it.reply.answer), |it| it).unwrap().answer,
            after.reply.answer
        );
        frame.len()
    }

    #[test]
    fn an_update_leads_from_any_state_to_any_other() {
        // Each of four instances is absent, or has one of two ports.
        let numbered =
            |number: u16| state([1, 3, 9, 27].into_iter().map(|id| (id, number / id % 3)).filter(|it| it.1 > 0));
        let states: Vec<_> = (0..81).map(numbered).collect();
        for after in &states {
            for before in states.iter().map(Some).chain([None]) {
                check(before, after);
            }
        }
    }

    #[test]
    fn a_snapshot_is_compressed_and_a_change_has_one_instance() {
        let before = state((0..1_000).map(|id| (id, 80)));
        assert!(check(None, &before) < 20_000);
        assert!(check(Some(&before), &state((0..1_000).map(|id| (id, if id == 500 { 81 } else { 80 })))) < 500);
    }

    #[test]
    fn an_invalid_update_is_refused() {
        for frame in [&b"\0\xff\0\0\0"[..], b"\0\0\0\0\x01x", b"\x01\0\0\0\x01x"] {
            assert!(ViewUpdate::take(&mut BytesMut::from(frame)).is_err(), "{frame:?}");
        }
        let one = state([(1, 80)].into_iter());
        for edits in [vec![Edit::Keep(0, 2)], vec![Edit::Keep(1, 0)], vec![Edit::Keep(0, 1), Edit::Keep(0, 1)]] {
            assert!(ViewUpdate { edits, ..ViewUpdate::default() }.apply(&one.reply.answer, |it| it).is_err());
        }
    }
}
