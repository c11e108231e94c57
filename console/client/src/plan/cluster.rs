//! The store of the console's plans: keys in transactions, and any other object by a deletion of its own.

use console_plan::Step;
use console_plan::document::{self, ObjectType, node_and_id};
use console_plan::object::{Content, Kind, State, Stored};
use console_ui::messages::key_plan::Proposal;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::{Client, Settings};

use super::keys::Keys;
use super::{Store, WriteError};
use crate::base::job_error::JobError;
use crate::base::write_error::WriteError as ObjectError;
use crate::objects;
use crate::reach::own_agent;

pub(super) struct Cluster<'a> {
    pub(super) settings: &'a Settings,
    pub(super) client: &'a Client,
    pub(super) keys: Keys<'a>,
    pub(super) proposal: &'a Proposal,
}

impl Store for Cluster<'_> {
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>> {
        read(self.client, steps).boxed()
    }

    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>> {
        async move {
            let Some((object, step)) = by_id(steps) else { return self.keys.write(steps).await };
            let own = self.own_agent(object, step).await?;
            match delete(self.client, own.as_ref(), object, step).await {
                // An object may have gone by itself, as a session does when it expires.
                Ok(()) | Err(ObjectError::Gone(_)) => Ok(State::new()),
                Err(error) => Err(WriteError::of_object(error, &self.proposal.label(&step.name))),
            }
        }
        .boxed()
    }
}

impl Cluster<'_> {
    /// The running agent that owns the instance of a step.
    async fn own_agent(&self, object: ObjectType, step: &Step) -> Result<Option<Client>, WriteError> {
        let (node, _) = node_and_id(&step.name.text);
        let address = self.proposal.agents.get(&node).filter(|_| object == ObjectType::Instance);
        let Some(address) = address else { return Ok(None) };
        match own_agent::reach(&self.settings.at(address), &node).await {
            Ok((own, _)) => Ok(Some(own)),
            Err(error) => Err(WriteError::Refused(JobError::Refused(error.text(address, &node)))),
        }
    }
}

/// Reads the objects of one transaction.
pub(super) async fn read(client: &Client, steps: &[Step]) -> Result<State, JobError> {
    let Some((object, step)) = by_id(steps) else { return Keys::new(client).read(steps).await };
    let found = objects::read(client, object, &step.name.text).await?;
    let stored = found.map(|it| Stored::new(Content::Document(object.editable(&it).into()), document::index(&it)));
    Ok(stored.map(|stored| (step.name.clone(), stored)).into_iter().collect())
}

/// The step of a transaction that concerns no keys. Such a step is alone in it.
fn by_id(steps: &[Step]) -> Option<(ObjectType, &Step)> {
    let step = steps.first()?;
    if let Kind::ById(object) = step.name.kind { Some((object, step)) } else { None }
}

async fn delete(client: &Client, own: Option<&Client>, object: ObjectType, step: &Step) -> Result<(), ObjectError> {
    let id = &step.name.text;
    if object == ObjectType::Instance {
        return objects::deregister_instance(client, own, id, Some(step.expected_index())).await.map(drop);
    }
    let mut index = step.expected_index();
    // Consul: the intentions of a destination share an index, which the deletion of one raises for the others.
    if object == ObjectType::Intention {
        let stored = objects::read(client, object, id).await?.ok_or(ObjectError::Gone(object))?;
        let content = Content::Document(object.editable(&stored).into());
        if step.before.as_ref().is_some_and(|before| before.content == content) {
            index = document::index(&stored);
        }
    }
    objects::delete(client, object, id, Some(index)).await
}
