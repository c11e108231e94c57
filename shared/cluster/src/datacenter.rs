//! The state of a datacenter in a federation, for the lists of datacenters and for the doctor.

use serde::{Serialize, Serializer};
use shared_i18n::t;
use shared_lists::health::HealthCounts;
use shared_text::format;

use crate::mark::Mark;

/// A datacenter, as the agent in use reaches it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Datacenter {
    pub name: String,
    /// The Raft address of the datacenter's leader; empty without one.
    pub leader: String,
    /// Why the datacenter did not answer; empty if it did.
    pub error: String,
    /// The error of a request in the reverse direction, from this datacenter's servers to the datacenter of the agent
    /// in use; empty after a success. Only the doctor tries that direction.
    #[serde(skip)]
    pub reverse_error: Option<String>,
    pub round_trip_us: Option<u64>,
    /// How many more of the datacenter's servers may fail.
    pub failure_tolerance: Option<u64>,
    /// The number of the datacenter's live servers in the WAN pool. Only a server can tell it.
    pub servers_alive: Option<usize>,
    pub acls: Option<Acls>,
    /// The instances of the service that was asked for.
    #[serde(serialize_with = "passing_and_all")]
    pub instances: Option<HealthCounts>,
}

fn passing_and_all<S: Serializer>(instances: &Option<HealthCounts>, serializer: S) -> Result<S::Ok, S::Error> {
    instances.map(|counts| (counts.passing, counts.total())).serialize(serializer)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Acls {
    Primary,
    /// The datacenter copies the primary's ACLs. `lag` counts entries of the primary's log, and is known only with
    /// `acl:read` there.
    Replicated {
        primary: String,
        lag: Option<u64>,
    },
    Stalled {
        primary: String,
        cause: String,
    },
}

impl Acls {
    /// The state of the ACL replication. `primary` is empty in the primary datacenter itself.
    pub fn new(is_stalled: bool, primary: String, cause: String, lag: Option<u64>) -> Self {
        if primary.is_empty() {
            Self::Primary
        } else if !is_stalled {
            Self::Replicated { primary, lag }
        } else if cause.is_empty() {
            Self::Stalled { primary, cause: t!("the log of its leader has the cause").to_owned() }
        } else {
            Self::Stalled { primary, cause }
        }
    }
}

impl Datacenter {
    /// Whether requests work in exactly one direction.
    pub fn is_one_way(&self) -> bool {
        self.reverse_error.as_ref().is_some_and(|reverse| reverse.is_empty() != self.error.is_empty())
    }

    /// All that is known about the datacenter, in one line, with the mark of its worst part.
    pub fn summary(&self) -> (Mark, String) {
        let (mut mark, verdict) = if !self.error.is_empty() {
            (Mark::Warning, self.error.clone())
        } else if self.leader.is_empty() {
            (Mark::Warning, t!("no leader").to_owned())
        } else {
            (Mark::Good, t!("leader {address}", address = self.leader))
        };
        let acls = self.acls.as_ref().map(|acls| match acls {
            Acls::Primary => t!("primary").to_owned(),
            Acls::Replicated { primary, lag: None } => t!("replicates {primary}", primary),
            Acls::Replicated { primary, lag: Some(lag) } => t!("replicates {primary}, lag {lag}", primary, lag),
            Acls::Stalled { cause, .. } => {
                mark = Mark::Warning;
                t!("replication stalled: {cause}", cause)
            }
        });
        let of_service = self.instances.filter(|it| it.total() > 0).map_or(Mark::Good, Mark::from);
        if mark == Mark::Good || of_service == Mark::Failed {
            mark = of_service;
        }
        let instances =
            self.instances.map(|it| t!("{passing} of {all} instances pass", passing = it.passing, all = it.total()));
        let tolerance = self.failure_tolerance.map(|count| t!("tolerates {count}", count));
        let parts = [instances, Some(verdict), self.round_trip_us.map(format::rtt), tolerance, acls];
        (mark, parts.into_iter().flatten().collect::<Vec<_>>().join(" · "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datacenter_is_marked_for_failing_instances_but_not_for_a_service_that_it_lacks() {
        let mark = |passing, critical| {
            let instances = Some(HealthCounts { passing, critical, ..HealthCounts::default() });
            Datacenter { leader: "10.0.0.1:8300".to_owned(), instances, ..Datacenter::default() }.summary().0
        };
        assert_eq!(mark(0, 0), Mark::Good);
        assert_eq!(mark(2, 0), Mark::Good);
        assert_eq!(mark(1, 1), Mark::Warning);
        assert_eq!(mark(0, 2), Mark::Failed);
    }
}
