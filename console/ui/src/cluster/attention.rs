//! The problems that the Overview lists, and what comes first on it.

use shared_diagnosis::attention::Concern;

use crate::table::table_state::TableState;

/// The identity of a problem: category, subject, member and an ordinal, since a service can fail on several nodes and
/// in several checks.
pub type ConcernKey = (String, String, Option<String>, usize);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Attention {
    pub rows: Vec<Concern>,
    /// The second in which the rows were gathered; `None` if they are outdated. They are cached because gathering reads
    /// all members and checks.
    pub gathered_in: Option<i64>,
    pub lead: Lead,
    pub table: TableState<ConcernKey>,
}

impl Attention {
    pub fn selected(&self) -> Option<&Concern> {
        self.rows.get(self.table.selected()?)
    }
}

/// The subject that comes first on the Overview.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lead {
    /// The servers come first, because Raft is not healthy or its state is unknown.
    #[default]
    Raft,
    /// Raft is healthy, and there are problems, which have the focus.
    Problems,
    /// Raft is healthy, and the list of problems is empty or has only advice.
    Nothing,
}
