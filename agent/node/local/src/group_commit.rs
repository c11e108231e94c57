//! Group commit of registrations: requests that arrive while the disk is busy are written and synced together.
//!
//! The first caller starts a thread that drains the queue; the others wait for its answers. A request is answered once
//! it is on disk.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use agent_runtime::limits::REGISTRATIONS;
use agent_store::command::Secret;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::record::{self, LINE_BYTES_MAX, RecordRef};
use super::registry::{InitialStatus, RegistrationError, Registry};
use super::state::Source;

/// Requests written with one sync.
const BATCH_MAX: usize = 256;

/// A request to register or deregister.
#[derive(Debug)]
pub enum Change {
    /// Replaces the service with this ID. Its other checks stay unless `replace_existing_checks` is set.
    RegisterService { service: Box<ServiceDefinition>, replace_existing_checks: bool },
    /// Replaces the check with this ID.
    RegisterCheck(Box<Check>),
    /// Deregisters a service together with its checks. `token` is the token of the request.
    DeregisterService { id: String, token: Secret },
    /// Deregisters a check. `token` is the token of the request.
    DeregisterCheck { id: String, token: Secret },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Register,
    Deregister,
    /// A change that is committed alone, because it depends on the result of the changes before it.
    Alone,
}

impl Change {
    /// Returns the kind by which changes are grouped. Successive changes of one kind, except `Alone`, are written to
    /// the journal together.
    fn kind(&self) -> Kind {
        match self {
            Self::RegisterService { replace_existing_checks: true, .. } => Kind::Alone,
            Self::RegisterService { .. } | Self::RegisterCheck(_) => Kind::Register,
            Self::DeregisterService { .. } | Self::DeregisterCheck { .. } => Kind::Deregister,
        }
    }
}

/// The result of a change. For a removal, the flag says whether there was anything to remove.
pub(super) type Outcome = Result<bool, RegistrationError>;

#[derive(Debug, Default)]
pub(super) struct CommitQueue(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    requests: VecDeque<(Change, oneshot::Sender<Outcome>)>,
    is_draining: bool,
}

impl CommitQueue {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.0.lock()
    }

    /// Queues a change and returns the receiver of its outcome. If the flag is true, no thread drains the queue yet and
    /// the caller must start [`Self::drain`].
    pub(super) fn push(&self, change: Change) -> Result<(oneshot::Receiver<Outcome>, bool), RegistrationError> {
        let (answer, outcome) = oneshot::channel();
        let mut queue = self.lock();
        if queue.requests.len() >= REGISTRATIONS.max() {
            REGISTRATIONS.reached();
            metrics::counter!("quorate.local.changes_refused").increment(1);
            return Err(RegistrationError::QueueFull);
        }
        queue.requests.push_back((change, answer));
        Ok((outcome, !std::mem::replace(&mut queue.is_draining, true)))
    }

    /// Commits batches until the queue is empty.
    pub(super) fn drain(&self, commit: impl Fn(Vec<Change>) -> Vec<Outcome>) {
        loop {
            let (changes, answers) = self.next_batch();
            if changes.is_empty() {
                return;
            }
            for (outcome, answer) in commit(changes).into_iter().zip(answers) {
                // A failure to answer is ignored, because the client may have disconnected.
                let _ = answer.send(outcome);
            }
        }
    }

    /// Takes the next batch from the queue. An empty batch ends the draining, so that the next request starts a new
    /// thread.
    fn next_batch(&self) -> (Vec<Change>, Vec<oneshot::Sender<Outcome>>) {
        let mut queue = self.lock();
        queue.is_draining = !queue.requests.is_empty();
        let count = queue.requests.len().min(BATCH_MAX);
        queue.requests.drain(..count).unzip()
    }
}

impl Registry {
    /// Commits changes in order, with as few syncs as possible. Returns one outcome for each.
    pub(super) fn commit(&mut self, changes: Vec<Change>) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(changes.len());
        let mut changes = changes.into_iter().peekable();
        while let Some(first) = changes.next() {
            let kind = first.kind();
            let mut group = vec![first];
            while let Some(next) = changes.next_if(|next| kind != Kind::Alone && next.kind() == kind) {
                group.push(next);
            }
            outcomes.extend(self.commit_group(group));
        }
        outcomes
    }

    /// Writes to the journal first, then to the registry.
    fn commit_group(&mut self, group: Vec<Change>) -> Vec<Outcome> {
        let mut lines = Vec::new();
        let mut new_services = BTreeSet::new();
        let mut validated = Vec::with_capacity(group.len());
        for change in group {
            validated.push(self.validate(&change, &mut new_services, &mut lines).map(|()| change));
        }
        let persisted = self.persist(&lines).map_err(Arc::new);
        let outcomes = validated.into_iter().map(|valid| valid.and_then(|change| self.apply(change, &persisted)));
        outcomes.collect()
    }

    /// Refuses an invalid change, or appends its journal line to `lines`. `new_services` has the IDs of the services
    /// that the earlier changes of this group register.
    fn validate(
        &self,
        change: &Change,
        new_services: &mut BTreeSet<String>,
        lines: &mut Vec<u8>,
    ) -> Result<(), RegistrationError> {
        let (id, record) = match change {
            Change::RegisterService { service, replace_existing_checks } => {
                self.authorize_scripts(&service.checks)?;
                let gone_checks = if *replace_existing_checks { self.replaced_checks(service) } else { Vec::new() };
                let services = vec![(&**service).into()];
                let checks = service.checks.iter().collect();
                (&service.fields.id, RecordRef { gone_checks, services, checks, ..RecordRef::default() })
            }
            Change::RegisterCheck(check) => {
                let check: &Check = check;
                self.authorize_scripts(std::slice::from_ref(check))?;
                let service = &check.service_id;
                if !service.is_empty() && !self.has_service(service) && !new_services.contains(service) {
                    return Err(RegistrationError::UnknownServiceOfCheck(service.clone()));
                }
                (&check.id, RecordRef { checks: vec![check], ..RecordRef::default() })
            }
            Change::DeregisterService { id, .. } if self.has_service(id) => {
                let gone_services = vec![id.clone()];
                let gone_checks = self.check_ids_of(id);
                (id, RecordRef { gone_services, gone_checks, ..RecordRef::default() })
            }
            Change::DeregisterCheck { id, .. } if self.has_check(id) => {
                (id, RecordRef { gone_checks: vec![id.clone()], ..RecordRef::default() })
            }
            Change::DeregisterService { .. } | Change::DeregisterCheck { .. } => return Ok(()),
        };
        if self.is_persistent() {
            append_line(id, &record, lines)?;
        }
        if let Change::RegisterService { service, .. } = change {
            new_services.insert(service.fields.id.clone());
        }
        Ok(())
    }

    /// A registration that was not persisted is refused. A removal takes effect anyway: the error is logged, and at
    /// worst the registration returns after a restart.
    fn apply(&mut self, change: Change, persisted: &Result<(), Arc<io::Error>>) -> Outcome {
        let require_persisted =
            |id: &str| persisted.clone().map_err(|problem| RegistrationError::NotPersisted(id.to_owned(), problem));
        match change {
            Change::RegisterService { service, replace_existing_checks } => {
                require_persisted(&service.fields.id)?;
                if replace_existing_checks {
                    for id in self.replaced_checks(&service) {
                        self.remove_check(&id, Some(&service.token));
                    }
                }
                self.report_replacement(&service.fields);
                self.put_service(*service, Source::Request);
                Ok(true)
            }
            Change::RegisterCheck(check) => {
                require_persisted(&check.id)?;
                self.put_check(*check, Source::Request, InitialStatus::Inherited);
                Ok(true)
            }
            Change::DeregisterService { id, token } => {
                self.note_removal_persisted(persisted);
                Ok(self.remove_service(&id, Some(&token)))
            }
            Change::DeregisterCheck { id, token } => {
                self.note_removal_persisted(persisted);
                Ok(self.remove_check(&id, Some(&token)))
            }
        }
    }

    /// The IDs of present checks that a service's new definition does not contain.
    fn replaced_checks(&self, service: &ServiceDefinition) -> Vec<String> {
        let mut ids = self.check_ids_of(&service.fields.id);
        ids.retain(|id| service.checks.iter().all(|check| check.id != *id));
        ids
    }
}

fn append_line(id: &str, record: &RecordRef<'_>, lines: &mut Vec<u8>) -> Result<(), RegistrationError> {
    let start = lines.len();
    record::append_line(record, lines);
    let length = lines.len() - start;
    if length <= LINE_BYTES_MAX {
        return Ok(());
    }
    lines.truncate(start);
    let why = format!("its {length} bytes are more than {LINE_BYTES_MAX}");
    let problem = io::Error::new(io::ErrorKind::InvalidInput, why);
    Err(RegistrationError::NotPersisted(id.to_owned(), Arc::new(problem)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change() -> Change {
        Change::DeregisterCheck { id: "c".to_owned(), token: Secret::default() }
    }

    #[test]
    fn a_full_queue_refuses_and_is_drained_in_batches_by_the_first_caller() {
        let queue = CommitQueue::default();
        let drains: Vec<_> = (0..REGISTRATIONS.max()).map(|_| queue.push(change()).expect("room").1).collect();
        assert_eq!(drains.iter().filter(|drains| **drains).count(), 1, "the first");
        assert!(drains[0] && matches!(queue.push(change()), Err(RegistrationError::QueueFull)));
        let batches: Vec<_> =
            std::iter::repeat_with(|| queue.next_batch().0.len()).take_while(|len| *len > 0).collect();
        assert_eq!(batches, vec![BATCH_MAX; REGISTRATIONS.max() / BATCH_MAX]);
        assert!(queue.push(change()).expect("room").1, "nobody drains it any more");
    }
}
