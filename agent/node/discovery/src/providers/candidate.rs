//! The instances, tasks or pods that a provider has listed: their addresses, or the reason to skip them.

use std::collections::BTreeMap;

/// The reason to skip a listed instance. Its text follows a count in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Skip {
    #[error("without the tag")]
    OtherTag,
    #[error("in another region or zone")]
    Elsewhere,
    #[error("not running")]
    NotRunning,
    #[error("not ready")]
    NotReady,
    #[error("off or without VMware Tools")]
    NoGuestTools,
    #[error("without an address of the requested type")]
    NoAddress,
    #[error("without the port of the annotation auto-join-port")]
    NoPort,
}

pub(super) struct Candidate(Result<Vec<String>, Skip>);

impl Candidate {
    /// An instance with these addresses, which is skipped if there are none.
    pub(super) fn at(addresses: impl IntoIterator<Item = String>) -> Self {
        let addresses: Vec<_> = addresses.into_iter().collect();
        Self(if addresses.is_empty() { Err(Skip::NoAddress) } else { Ok(addresses) })
    }

    pub(super) fn skipped(reason: Skip) -> Self {
        Self(Err(reason))
    }

    /// Skips the instance unless it meets a condition. The reason replaces an earlier one.
    pub(super) fn only_if(self, is_met: bool, otherwise: Skip) -> Self {
        if is_met { self } else { Self::skipped(otherwise) }
    }
}

/// The result of one search.
#[derive(Default)]
pub(super) struct Found {
    pub addresses: Vec<String>,
    skipped: BTreeMap<Skip, usize>,
}

impl Found {
    pub(super) fn of(candidates: Vec<Candidate>) -> Self {
        let mut found = Self::default();
        for Candidate(candidate) in candidates {
            match candidate {
                Ok(addresses) => found.addresses.extend(addresses),
                Err(reason) => *found.skipped.entry(reason).or_default() += 1,
            }
        }
        found
    }

    /// Counts the skipped instances by reason: `1 not running, 2 not ready`.
    pub(super) fn skipped(&self) -> Option<String> {
        let counts: Vec<_> = self.skipped.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
        (!counts.is_empty()).then(|| counts.join(", "))
    }
}
