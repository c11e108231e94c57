//! The verb that prints the list of a kind for scripts.

use crate::messages::Source;
use crate::model::Model;

#[derive(Clone, Copy)]
pub struct ListVerb {
    pub name: &'static str,
    /// The help of the verb. Its first line also stands in the list of verbs and in completions.
    pub help: &'static str,
    /// Computes the verb's exit code from the rows that the filter admits, and from the exit code that `console status`
    /// would have: 0 is fine, 2 degraded, 3 without a quorum or a leader.
    pub exit_code: fn(&Model, u8) -> u8,
    /// Returns the permission that the token lacks, if that is why the list is empty although no request was refused.
    pub missing_permission: fn(&Model) -> Option<&'static str>,
    /// A remark that the verb prints on standard error, if any.
    pub remark: fn(&Model) -> Option<&'static str>,
    /// The sources of the kind that only add to its rows. The verb fails without any other.
    pub optional_sources: &'static [Source],
    /// The optional source that is required nevertheless, because the filter or the grouping names its fields.
    pub asked_source: fn(&Model) -> Option<Source>,
    /// Columns that scripts rely on, although the screen hides them at first.
    pub extra_columns: &'static [&'static str],
    pub past: Option<PastRows>,
}

/// Where a verb gets the rows about the time before the console connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastRows {
    /// Past rows come from the recording, if the agent reports none.
    Recording,
    /// The agent's buffer of events, merged with the recording. New rows can be followed.
    EventLog,
}

impl ListVerb {
    pub(crate) const fn new(name: &'static str, help: &'static str) -> Self {
        Self {
            name,
            help,
            exit_code: |_, _| 0,
            missing_permission: |_| None,
            remark: |_| None,
            optional_sources: &[],
            asked_source: |_| None,
            extra_columns: &[],
            past: None,
        }
    }
}
