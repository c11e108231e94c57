//! The status of a health check, or the worst one of several checks, and the checks that Consul makes itself.

use serde::{Deserialize, Serialize};

/// Ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    Critical,
    Warning,
    Passing,
    /// An unknown status, displayed as received.
    Other,
}

impl Health {
    pub fn parse(text: &str) -> Self {
        match text {
            "critical" => Self::Critical,
            "warning" => Self::Warning,
            "passing" => Self::Passing,
            _ => Self::Other,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Passing => "passing",
            Self::Other => "?",
        }
    }
}

/// ID of the check that follows the gossip status of a node.
pub const SERF_HEALTH: &str = "serfHealth";
/// The service that the leader registers for each server.
pub const SERVER_SERVICE: &str = "consul";
/// IDs that Consul gives to maintenance checks: of a node, and the prefix for a service instance.
const NODE_MAINTENANCE: &str = "_node_maintenance";
const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
/// Status changes within the displayed history, ten minutes, that make a check flap.
const FLAPS_MIN: usize = 3;

/// Whether a check with this ID is a maintenance check, set by an operator.
pub fn is_maintenance(id: &str) -> bool {
    id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE)
}

/// Check ID of maintenance mode for a service instance, or for the node.
pub fn maintenance_id(service_id: Option<&str>) -> String {
    service_id.map_or(NODE_MAINTENANCE.to_owned(), |id| format!("{SERVICE_MAINTENANCE}{id}"))
}

/// Whether this number of status changes in ten minutes is reported as flapping.
pub fn is_flapping(changes: usize) -> bool {
    changes >= FLAPS_MIN
}
