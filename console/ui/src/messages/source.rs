//! The endpoints that the console polls, and the ways in which a poll can fail.

use serde::{Deserialize, Serialize};

use super::KindId;
use super::polled::Polled;

#[cfg(doc)]
use super::Msg;

/// Endpoints that are polled separately, so that each can fail alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    Events,
    Identity,
    Leader,
    Peers,
    RaftConfiguration,
    Autopilot,
    Members,
    WanMembers,
    Coordinates,
    Checks,
    Services,
    /// The instances of the selected service.
    Instances,
    AllInstances,
    Stats,
    Monitor,
    AutopilotConfiguration,
    Metrics,
    Keys,
    KeyValue,
    Session,
    Registrations,
    Conditions,
    /// The endpoint that lists the objects of one kind.
    List(KindId),
}

impl Source {
    /// The endpoint of a response, as [`Msg::PollFailed`] names it when it fails.
    pub fn of(polled: &Polled) -> Option<Self> {
        Some(match polled {
            Polled::Identity(_) => Self::Identity,
            Polled::Leader(_) => Self::Leader,
            Polled::Peers(_) => Self::Peers,
            Polled::RaftConfiguration(_) => Self::RaftConfiguration,
            Polled::Autopilot(_) => Self::Autopilot,
            Polled::Members(_) => Self::Members,
            Polled::WanMembers(_) => Self::WanMembers,
            Polled::Coordinates(_) => Self::Coordinates,
            Polled::Checks(_) | Polled::CheckRows(_) | Polled::CheckDiff { .. } => Self::Checks,
            Polled::CheckChanges { .. } | Polled::ChecksOfNodes { .. } => Self::Checks,
            Polled::Services(_) => Self::Services,
            Polled::Keys { .. } => Self::Keys,
            Polled::KeyValue { .. } => Self::KeyValue,
            Polled::Session { .. } => Self::Session,
            Polled::Unregistered(_) => Self::Registrations,
            Polled::Conditions(_) => Self::Conditions,
            Polled::Instances { .. } | Polled::InstanceRows { .. } => Self::Instances,
            Polled::AllInstances(_) | Polled::InstanceDiff(_) => Self::AllInstances,
            Polled::Changes(_) => Self::List(KindId::Changes),
            Polled::Stats(_) => Self::Stats,
            Polled::MonitorLine(_) => Self::Monitor,
            Polled::AutopilotConfiguration(_) => Self::AutopilotConfiguration,
            Polled::LogSyncTimes { .. } | Polled::Metrics(_) => Self::Metrics,
            Polled::List(response) => Self::List(response.kind),
            Polled::ElectionTimeout(_) | Polled::RetryJoin(_) => Self::Identity,
            Polled::View(_)
            | Polled::AgentChecks { .. }
            | Polled::FilteredByAcls { .. }
            | Polled::PastEvents(_)
            | Polled::HealthChanges(_)
            | Polled::CheckAges(_) => {
                return None;
            }
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollError {
    /// 403: the token lacks the permission.
    Forbidden,
    /// 404 or 405: this agent version lacks the endpoint. Retried only after a reconnect.
    NotOffered,
    /// 500, or no response before the deadline. Retried in the next polling interval.
    Failed,
}
