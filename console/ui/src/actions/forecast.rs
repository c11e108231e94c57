//! The forecast of a change: the services, locks, tokens or keys that it will affect.
//!
//! The client reads it while a dialog or the impact overlay is open. No recording has it, since it may hold values.

use std::sync::Arc;

use shared_api::acl::Policy;
use shared_cluster::dependents::{AclObject, Dependents};
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::{Disruption, ServiceImpact};
use shared_text::t;
use shared_time::WallTime;

use crate::job::KeyDeletion;
use crate::model::Model;

/// The names that are listed for each kind of effect. The others are counted.
const NAMED_MAX: usize = 12;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Disrupt(Vec<Disruption>),
    Access(Vec<AclObject>),
    /// Replaces the policy with this ID.
    Policy(String),
    /// Keys, and folders with a `/` at their end.
    DeleteKeys(Vec<String>),
}

impl Change {
    pub(crate) fn loss_of(nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::Disrupt(nodes.into_iter().map(|node| Disruption::NodeLoss(node.into())).collect())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forecast {
    Services(ServiceImpact),
    Dependents(Dependents),
    Policy {
        current: Box<Policy>,
        dependents: Dependents,
    },
    Keys(Arc<KeyDeletion>),
    /// The target itself could not be read, for this reason.
    Failed(String),
}

impl Forecast {
    /// A severe or partly unknown effect needs typed words.
    pub(crate) fn is_severe(&self) -> bool {
        match self {
            Self::Services(impact) => impact.is_severe(),
            Self::Dependents(dependents) | Self::Policy { dependents, .. } => dependents.is_severe(),
            Self::Keys(deletion) => deletion.count > 1 || !deletion.locked.is_empty() || deletion.keys.is_none(),
            Self::Failed(_) => true,
        }
    }
}

/// The forecast that the open overlay needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub(crate) change: Change,
    /// The last result, which stands while the next one is read.
    pub(crate) result: Option<Forecast>,
    /// `None` while the client reads.
    pub(crate) answered_at: Option<WallTime>,
}

impl Model {
    pub(crate) fn forecast_of(&self, change: &Change) -> Option<&Forecast> {
        self.cluster.forecast.as_ref().filter(|reading| reading.change == *change)?.result.as_ref()
    }
}

/// The effects of a change in sentences, worst first.
pub(crate) fn lines(model: &Model, change: &Change) -> Vec<(Mark, String)> {
    match model.forecast_of(change) {
        None => vec![(Mark::Unknown, t!("reading what this affects ...").to_owned())],
        Some(Forecast::Services(impact)) => impact.lines(NAMED_MAX),
        Some(Forecast::Dependents(dependents) | Forecast::Policy { dependents, .. }) => dependents.lines(NAMED_MAX),
        Some(Forecast::Keys(deletion)) => deletion.lines(),
        Some(Forecast::Failed(why)) => vec![(Mark::Failed, why.clone())],
    }
}
