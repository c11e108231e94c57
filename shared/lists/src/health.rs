//! The status of a health check, or the worst one of several checks, and the checks that Consul makes itself.

use serde::{Deserialize, Serialize};

/// The status of a check. The variants are ordered from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    Critical,
    Warning,
    /// Any other status, displayed as received. It neither passes nor takes an instance out of DNS.
    Other,
    Passing,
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
            Self::Other => "unknown",
        }
    }
}

/// Number of a service's instances by health. Every screen and page takes the state of a service from here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HealthCounts {
    pub passing: usize,
    pub warning: usize,
    pub critical: usize,
    pub other: usize,
}

impl HealthCounts {
    pub fn total(&self) -> usize {
        self.passing + self.warning + self.critical + self.other
    }

    pub fn count(&mut self, health: Health) {
        let count = match health {
            Health::Passing => &mut self.passing,
            Health::Warning => &mut self.warning,
            Health::Critical => &mut self.critical,
            Health::Other => &mut self.other,
        };
        *count += 1;
    }

    /// The instances that DNS returns by default: a warning takes none out of service.
    pub fn up(&self) -> usize {
        self.total() - self.critical
    }

    /// No instance can serve requests.
    pub fn is_down(&self) -> bool {
        self.critical > 0 && self.up() == 0
    }

    /// The health of the worst instance. `None` without instances.
    pub fn worst(&self) -> Option<Health> {
        match self {
            Self { critical: 1.., .. } => Some(Health::Critical),
            Self { warning: 1.., .. } => Some(Health::Warning),
            Self { other: 1.., .. } => Some(Health::Other),
            Self { passing: 1.., .. } => Some(Health::Passing),
            Self { .. } => None,
        }
    }

    /// The state of a service with these instances. `None` without instances.
    pub fn state(&self) -> Option<ServiceState> {
        match self {
            _ if self.is_down() => Some(ServiceState::Down),
            Self { critical: 1.., .. } | Self { warning: 1.., .. } => Some(ServiceState::Degraded),
            Self { other: 1.., .. } => Some(ServiceState::Unknown),
            Self { passing: 1.., .. } => Some(ServiceState::Passing),
            Self { .. } => None,
        }
    }
}

impl std::ops::Add for HealthCounts {
    type Output = Self;

    fn add(self, more: Self) -> Self {
        Self {
            passing: self.passing + more.passing,
            warning: self.warning + more.warning,
            critical: self.critical + more.critical,
            other: self.other + more.other,
        }
    }
}

impl FromIterator<Health> for HealthCounts {
    fn from_iter<I: IntoIterator<Item = Health>>(instances: I) -> Self {
        let mut counts = Self::default();
        instances.into_iter().for_each(|health| counts.count(health));
        counts
    }
}

/// The state of a whole service. It has failed only if it is down; with an instance left, it is degraded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceState {
    Down,
    Degraded,
    Unknown,
    Passing,
}

impl ServiceState {
    pub fn word(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Degraded => "degraded",
            Self::Unknown => "unknown",
            Self::Passing => "passing",
        }
    }
}

/// The status word of a node, an instance or a check in maintenance mode.
pub const MAINTENANCE_WORD: &str = "maint";
/// ID of the check that follows the gossip status of a node.
pub const SERF_HEALTH: &str = "serfHealth";
/// The service that the leader registers for each server.
pub const SERVER_SERVICE: &str = "consul";
/// IDs that Consul gives to maintenance checks: of a node, and the prefix for a service instance.
const NODE_MAINTENANCE: &str = "_node_maintenance";
const SERVICE_MAINTENANCE: &str = "_service_maintenance:";

/// Whether a check with this ID is a maintenance check, set by an operator.
pub fn is_maintenance(id: &str) -> bool {
    id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE)
}

/// Check ID of maintenance mode for a service instance, or for the node.
pub fn maintenance_id(service_id: Option<&str>) -> String {
    service_id.map_or(NODE_MAINTENANCE.to_owned(), |id| format!("{SERVICE_MAINTENANCE}{id}"))
}
