//! A change, and its forecast: the services, locks, tokens or keys that it will affect.
//!
//! A forecast is never recorded, since it may hold values.

use std::sync::Arc;

use console_plan::document::{Fields, ObjectType};
use shared_cluster::dependents::{AclObject, Dependents};
use shared_cluster::node_change::NodeChange;
use shared_cluster::service_impact::{Disruption, ServiceImpact};
use shared_time::WallTime;

use super::key_plan::{PlanRequest, Proposal};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Disrupt(Vec<Disruption>),
    Access(Vec<AclObject>),
    /// Replaces the object with this ID.
    Object(ObjectType, String),
    /// Restores the snapshot in this file.
    RestoreSnapshot(String),
    Keys(PlanRequest),
}

impl Change {
    /// The disruption of a change of this node, if it has one.
    pub(crate) fn of_node(change: &NodeChange, node: &str) -> Option<Self> {
        change.disruption(node).map(|disruption| Self::Disrupt(vec![disruption]))
    }

    pub(crate) fn loss_of(nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::Disrupt(nodes.into_iter().map(|node| Disruption::NodeLoss(node.into())).collect())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forecast {
    Services(ServiceImpact),
    Dependents(Dependents),
    Object {
        current: Box<Version>,
        /// The dependents of the object; `None` for a type on which nothing depends.
        dependents: Option<Dependents>,
    },
    Snapshot(Box<SnapshotPreview>),
    /// The plan, or why there is none.
    Keys(Result<Arc<Proposal>, String>),
    /// The target itself could not be read, for this reason.
    Failed(String),
}

impl Forecast {
    /// Whether the effect is severe or partly unknown, so that it must be confirmed by typed words.
    pub(crate) fn is_severe(&self) -> bool {
        match self {
            Self::Services(impact) => impact.is_severe(),
            Self::Dependents(dependents) => dependents.is_severe(),
            Self::Object { dependents, .. } => dependents.as_ref().is_some_and(Dependents::is_severe),
            Self::Keys(proposal) => proposal.as_ref().is_ok_and(|proposal| proposal.is_grave()),
            Self::Snapshot(_) | Self::Failed(_) => true,
        }
    }
}

/// The editable fields of an object with their secrets hidden, and its `ModifyIndex`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub fields: Fields,
    pub index: u64,
}

/// The contents of a verified snapshot, compared with the datacenter that it would replace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotPreview {
    pub index: u64,
    /// The ID of the snapshot. Together with the index, it detects that the file has been replaced since the preview.
    pub id: String,
    pub time: Option<WallTime>,
    /// The datacenter that the snapshot comes from. It is empty if no node in the snapshot names one.
    pub datacenter: String,
    pub counts: Vec<Count>,
    pub token: TokenFate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count {
    pub objects: &'static str,
    pub saved: u64,
    /// The number of such objects in the cluster now, or `None` if it cannot be read.
    pub present: Option<u64>,
}

/// The effect of a restore on the token in use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum TokenFate {
    /// The cluster has no ACLs.
    #[default]
    Unused,
    /// The snapshot has the token, with these policies and roles.
    Kept(Vec<String>),
    Lost,
    /// The token could not be read, for this reason.
    Unknown(String),
}
