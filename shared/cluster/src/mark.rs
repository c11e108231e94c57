//! Severity or state of a row. Each front end has a theme that maps a mark to a colour.

use serde::{Deserialize, Serialize};
use shared_api::conditions::Severity;
use shared_events::{MemberStatus, Role};
use shared_lists::health::{HealthCounts, ServiceState};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Mark {
    /// Good, alive, passing.
    Good,
    Leader,
    /// Candidate, election.
    Candidate,
    /// Suspect, leaving.
    Suspect,
    Warning,
    /// Failed, critical, no quorum.
    Failed,
    /// Left, learner: neither a problem nor part of the quorum.
    Quiet,
    /// Not observable from here.
    Unknown,
}

impl Mark {
    pub fn glyph(self) -> &'static str {
        match self {
            Self::Good => "●",
            Self::Leader => "★",
            Self::Candidate => "◆",
            Self::Suspect => "◐",
            Self::Warning => "▲",
            Self::Failed => "✖",
            Self::Quiet => "○",
            Self::Unknown => "?",
        }
    }
}

impl From<Severity> for Mark {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Critical => Self::Failed,
            Severity::Warning => Self::Warning,
            Severity::Advice => Self::Quiet,
        }
    }
}

impl From<MemberStatus> for Mark {
    fn from(status: MemberStatus) -> Self {
        match status {
            MemberStatus::Alive => Self::Good,
            MemberStatus::Suspect | MemberStatus::Leaving => Self::Suspect,
            MemberStatus::Left => Self::Quiet,
            MemberStatus::Failed => Self::Failed,
        }
    }
}

/// The mark of a service with these instances.
impl From<HealthCounts> for Mark {
    fn from(counts: HealthCounts) -> Self {
        match counts.state() {
            Some(ServiceState::Down) => Self::Failed,
            Some(ServiceState::Degraded) => Self::Warning,
            Some(ServiceState::Passing) => Self::Good,
            Some(ServiceState::Unknown) => Self::Unknown,
            // A service without instances disappears from the catalog soon.
            None => Self::Quiet,
        }
    }
}

impl From<Role> for Mark {
    fn from(role: Role) -> Self {
        match role {
            Role::Leader => Self::Leader,
            Role::Follower => Self::Good,
            Role::Candidate => Self::Candidate,
            Role::Learner => Self::Quiet,
            Role::Shutdown => Self::Failed,
        }
    }
}
