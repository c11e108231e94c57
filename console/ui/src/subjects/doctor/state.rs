//! The last examination of the doctor, for its screen.

use shared_cluster::diagnosis::Finding;
use shared_time::WallTime;

use crate::model::table_state::TableState;

#[derive(Clone, Debug, PartialEq)]
pub enum Diagnosis {
    Made {
        /// Worst first.
        findings: Vec<Finding>,
        /// The lines about what was checked and found well.
        well: Vec<String>,
    },
    /// No agent has answered; with the reason.
    Failed(String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Doctor {
    pub last: Option<(WallTime, Diagnosis)>,
    /// The screen was opened, or refreshed.
    pub is_wanted: bool,
    pub is_running: bool,
    pub table: TableState<(String, String)>,
}

impl Doctor {
    pub fn findings(&self) -> &[Finding] {
        if let Some((_, Diagnosis::Made { findings, .. })) = &self.last { findings } else { &[] }
    }

    pub fn well(&self) -> &[String] {
        if let Some((_, Diagnosis::Made { well, .. })) = &self.last { well } else { &[] }
    }

    pub fn selected(&self) -> Option<&Finding> {
        self.findings().get(self.table.selected()?)
    }

    /// Height of the list, which leaves at least half of the body to the selected finding.
    pub fn list_height(&self, body: u16) -> u16 {
        // Borders, header and filter.
        let wanted = u16::try_from(self.findings().len() + 4).unwrap_or(u16::MAX);
        wanted.min(body * 2 / 5).max(5)
    }
}
