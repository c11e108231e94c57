//! A report of recent changes, and where it comes from.

use shared_api::changes::RecentChanges;

/// The changes that are new since the last report, and where they come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub origin: Origin,
    pub recent: RecentChanges,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The servers keep the changes, and report them at `/v1/changes`. The first response of a connection has all of
    /// them.
    Servers { is_first: bool },
    /// The console compares lists, so it knows no authors, and misses repetitions between two reads.
    Comparison { unobserved: Vec<Subject> },
}

/// A list that the console compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Registrations,
    KeyNames,
    KeyUpdates,
    Tokens,
    Policies,
    Roles,
}
