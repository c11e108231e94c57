//! The plan of keys that is being applied, and the record of a single write.

use std::sync::Arc;

use console_plan::journal::Journal;
use console_plan::object::{Content, Name, Stored};
use console_plan::{Plan, Step};

use super::Draft;
use crate::messages::Effect;
use crate::messages::key_plan::{Intent, Proposal, Record};

impl Record {
    /// The record of a single write. Its response has no index, so an undo first settles it like a transaction in
    /// doubt.
    pub(crate) fn of_write(draft: &Draft) -> Self {
        let value = |text: &String| Content::Value { bytes: text.clone().into(), flags: draft.flags };
        let before = (draft.index != 0).then(|| Stored::new(value(&draft.original), draft.index));
        let step = Step {
            name: Name::key(&draft.key),
            before,
            after: Some(value(&draft.text)),
            group: 0,
            conditions: Vec::new(),
        };
        let mut journal = Journal::new(Arc::new(Plan { steps: vec![step] }));
        journal.doubt(1);
        Self { subject: draft.key.clone(), journal, ..Self::default() }
    }
}

/// A plan that the client is applying, with its progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Application {
    pub(crate) subject: String,
    /// The intent of the plan. A plan that finishes an interrupted one has the intent of that earlier plan.
    pub(crate) intent: Intent,
    pub(crate) proposal: Arc<Proposal>,
    pub(crate) done: usize,
    pub(crate) exit: Option<Exit>,
}

impl Application {
    pub(crate) fn new(subject: String, intent: Intent, proposal: Arc<Proposal>) -> Self {
        Self { subject, intent, proposal, done: 0, exit: None }
    }
}

/// The operator wants to quit or open another cluster, either of which would cut the plan off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    Asked(Box<Effect>),
    /// The operator has confirmed this exit, which happens once the plan has stopped.
    Confirmed(Box<Effect>),
}
