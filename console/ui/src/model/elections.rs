//! The log of elections with the state of its table.

use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use shared::cluster::election::{Election, ElectionKey, ElectionLog};

use super::table_state::TableState;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Elections {
    /// `Elections` dereferences to it.
    log: ElectionLog,
    pub table: TableState<ElectionKey>,
    /// Voters with a column of their own. Derived.
    pub voters: Vec<String>,
}

impl Deref for Elections {
    type Target = ElectionLog;

    fn deref(&self) -> &ElectionLog {
        &self.log
    }
}

impl DerefMut for Elections {
    fn deref_mut(&mut self) -> &mut ElectionLog {
        &mut self.log
    }
}

impl Elections {
    pub fn selected(&self) -> Option<&Election> {
        self.newest().nth(self.table.selected()?)
    }
}
