//! Lets a server leave out the rows that the caller's `?filter=` would drop, so that they do not travel.

use agent_filter::{Filter, Schema};
use serde::{Deserialize, Serialize};

/// A filter expression that a server may apply. The caller still applies it too: HashiCorp's servers do not get it, and
/// those of 0.7.0 ignore it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FilterHint(pub String);

impl FilterHint {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the rows that match. The token must have filtered them before, or the reply would tell whether a hidden row
    /// matches. An invalid expression keeps all rows, and the caller reports it.
    pub(super) fn apply<T>(
        &self,
        mut rows: Vec<T>,
        schema: &'static Schema,
        matches: fn(&Filter, &T) -> bool,
    ) -> Vec<T> {
        if !self.is_empty()
            && let Ok(filter) = Filter::compile(&self.0, schema)
        {
            rows.retain(|row| matches(&filter, row));
        }
        rows
    }
}
