//! Lets the applier of plans write policies, roles, binding rules and prepared queries, beside keys.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use console_client::base::job_error::JobError;
use console_client::base::write_error;
use console_client::objects;
use console_client::plan::keys::Keys;
use console_client::plan::{Store, WriteError};
use console_plan::Step;
use console_plan::document::{Fields, ObjectType};
use console_plan::journal::Journal;
use console_plan::object::{Kind, Name, State, Stored};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_client::Client;

use crate::current::{self, Current};
use crate::document::InvalidField;
use crate::scope::label;

#[derive(Debug)]
pub struct Objects<'a> {
    client: &'a Client,
    keys: Keys<'a>,
    /// Has the body of each object that the plan writes.
    bodies: BTreeMap<Name, Fields>,
    altered: Mutex<Vec<Name>>,
    /// The number of steps in the last write.
    last_count: AtomicUsize,
}

impl Store for Objects<'_> {
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>> {
        async move {
            match single_object(steps) {
                Some((object, step)) => Ok(state_of(step, self.find(object, step).await?)),
                None => self.keys.read(steps).await,
            }
        }
        .boxed()
    }

    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>> {
        self.last_count.store(steps.len(), Ordering::Relaxed);
        async move {
            let Some((object, step)) = single_object(steps) else { return self.keys.write(steps).await };
            let response =
                self.send(object, step).await.map_err(|error| WriteError::of_object(error, &label(&step.name)))?;
            let stored = response.map(|fields| current::to_stored(step.name.kind, &fields)).transpose();
            let written = state_of(step, stored.map_err(|cause| WriteError::Unknown(unreadable(&cause)))?);
            if !step.is_reached(&written) {
                self.altered.lock().unwrap_or_else(PoisonError::into_inner).push(step.name.clone());
            }
            Ok(written)
        }
        .boxed()
    }
}

impl<'a> Objects<'a> {
    pub(crate) fn new(client: &'a Client, bodies: BTreeMap<Name, Fields>) -> Self {
        Self { client, keys: Keys::new(client), bodies, altered: Mutex::default(), last_count: AtomicUsize::default() }
    }

    /// After a failure, the steps that the cluster has refused although nobody has changed their objects.
    ///
    /// `None` after a conflict or an outage, which a retry may get past.
    pub async fn refused_steps<'j>(&self, journal: &'j Journal) -> Option<&'j [Step]> {
        if !journal.in_doubt().is_empty() {
            return None;
        }
        let steps = journal.rest().get(..self.last_count.load(Ordering::Relaxed))?;
        let current = self.read(steps).await.ok()?;
        steps.iter().all(|step| step.is_expected(&current)).then_some(steps)
    }

    /// The objects that the cluster has stored differently from how they were sent, for example without a field of a
    /// later version.
    pub fn into_altered(self) -> Vec<Name> {
        self.altered.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes or deletes the object of a step, and returns it as it is stored afterwards.
    async fn send(&self, object: ObjectType, step: &Step) -> Result<Option<Value>, write_error::WriteError> {
        if step.after.is_none() {
            let id = step.before.as_ref().map_or("", |stored| &stored.id);
            return objects::delete(self.client, object, id, Some(step.expected_index())).await.map(|()| None);
        }
        let body = &self.bodies[&step.name];
        // A replacement is checked against the stored index. A creation needs no such check, because the servers refuse
        // a second object with the same name.
        let response = match &step.before {
            Some(stored) => objects::replace(self.client, object, &stored.id, stored.index, body).await?,
            None => objects::create(self.client, object, body).await?,
        };
        if object != ObjectType::Query {
            return Ok(Some(response.into()));
        }
        // Consul: the response to the write of a query has at most its ID, so the object is read back.
        let id = step.before.as_ref().map_or(console_plan::document::text_of(&response, "ID"), |stored| &stored.id);
        Ok(objects::read(self.client, object, id).await?.map(Value::Object))
    }

    async fn find(&self, object: ObjectType, step: &Step) -> Result<Option<Stored>, JobError> {
        let kind = step.name.kind;
        if let Some(stored) = &step.before {
            let found = objects::read(self.client, object, &stored.id).await?;
            return found.map(|it| current::to_stored(kind, &it.into())).transpose().map_err(|it| unreadable(&it));
        }
        let mut all = Current::default();
        all.add(kind, &current::list_with_rules(self.client, object).await?.objects).map_err(|it| unreadable(&it))?;
        // Find a binding rule by its content, because its name depends on the other rules.
        if kind == Kind::BindingRule {
            return Ok(all.state.into_values().find(|stored| Some(&stored.content) == step.after.as_ref()));
        }
        Ok(all.state.remove(&step.name))
    }
}

/// The step and its object type, if the transaction is about one object that is no key. Only keys can share a
/// transaction.
fn single_object(steps: &[Step]) -> Option<(ObjectType, &Step)> {
    let step = steps.first()?;
    Some((step.name.kind.object_type()?, step))
}

fn state_of(step: &Step, stored: Option<Stored>) -> State {
    stored.map(|stored| (step.name.clone(), stored)).into_iter().collect()
}

fn unreadable(cause: &InvalidField) -> JobError {
    JobError::Refused(format!("invalid response: {cause}"))
}
