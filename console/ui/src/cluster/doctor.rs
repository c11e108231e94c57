//! The last examination of the doctor, for its screen.

use shared_diagnosis::Finding;
use shared_time::WallTime;

use super::members::StatusCounts;
use crate::messages::Diagnosis;
use crate::table::table_state::TableState;

/// The figures whose change outdates an examination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSummary {
    pub is_live: bool,
    pub leader: Option<String>,
    pub members: StatusCounts,
    pub critical_checks: usize,
    /// The number of warnings and failures on the Overview.
    pub problems: usize,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Doctor {
    pub last: Option<(WallTime, Diagnosis)>,
    /// Whether an examination should start, because the screen was opened or refreshed.
    pub is_wanted: bool,
    pub is_running: bool,
    /// The summary of the cluster at the end of the last examination.
    pub examined: Option<ClusterSummary>,
    /// Whether the cluster has differed from `examined` at some time since that examination.
    pub is_outdated: bool,
    pub table: TableState<(String, String)>,
}

impl Doctor {
    pub fn findings(&self) -> &[Finding] {
        if let Some((_, Diagnosis::Made { findings, .. })) = &self.last { findings } else { &[] }
    }

    /// The lines about the checks that passed, unless the cluster has changed or is being examined again.
    pub fn well(&self) -> &[String] {
        if self.is_running || self.is_outdated {
            return &[];
        }
        if let Some((_, Diagnosis::Made { well, .. })) = &self.last { well } else { &[] }
    }

    pub fn selected(&self) -> Option<&Finding> {
        self.findings().get(self.table.selected()?)
    }
}
