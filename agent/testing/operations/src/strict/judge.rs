//! Decides which incidents of a `strict` run are failures. Pure.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use crate::judge::Kind;

/// Something that a program has noticed.
pub(super) struct Incident {
    pub kind: Kind,
    /// The agent that got the request, or that has the lost session or service.
    pub host: String,
    /// The time from the request to its end.
    pub period: Range<Duration>,
    pub text: String,
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, from {:.3?} to {:.3?}: {}", self.host, self.period.start, self.period.end, self.text)
    }
}

pub(super) struct Absence {
    pub host: String,
    pub period: Range<Duration>,
}

#[derive(Default)]
pub(super) struct Record {
    pub incidents: Vec<Incident>,
    /// The times from the signal that ends an agent until its HTTP port is open again.
    pub restarts: Vec<Absence>,
    pub outages: Vec<Absence>,
}

impl Record {
    /// Returns the failures, the gravest kind first.
    pub(super) fn unexcused(&self) -> Vec<&Incident> {
        let mut failures = Vec::from_iter(self.incidents.iter().filter(|incident| !self.excuses(incident)));
        failures.sort_by_key(|incident| (incident.kind, incident.period.start));
        failures
    }

    fn excuses(&self, incident: &Incident) -> bool {
        let is_own = |absence: &Absence| absence.host == incident.host;
        let has_begun = |absence: &Absence| absence.period.start <= incident.period.end;
        let overlaps = |absence: &Absence| has_begun(absence) && incident.period.start <= absence.period.end;
        let is_of_lost_server = self.outages.iter().any(|outage| is_own(outage) && has_begun(outage));
        match incident.kind {
            _ if is_of_lost_server => true,
            Kind::FailedRequest => self.restarts.iter().any(|restart| is_own(restart) && overlaps(restart)),
            // A hiccup may take the quorum, or the agent's own network, for longer than the limit.
            Kind::SlowWrite => !self.outages.iter().any(overlaps),
            _ => false,
        }
    }
}

#[test]
fn a_restart_excuses_only_its_own_requests_and_an_outage_only_the_lost_server() {
    let period = |seconds: Range<u64>| Duration::from_secs(seconds.start)..Duration::from_secs(seconds.end);
    let absence = |host: &str, seconds| vec![Absence { host: host.to_owned(), period: period(seconds) }];
    let record = Record { incidents: Vec::new(), restarts: absence("c1", 10..13), outages: absence("s1", 50..95) };
    let cases = [
        (Kind::FailedRequest, "c1", 9..11, true),
        (Kind::FailedRequest, "c1", 8..9, false),
        (Kind::FailedRequest, "c1", 14..15, false),
        (Kind::FailedRequest, "c2", 11..12, false),
        (Kind::LostSession, "c1", 11..12, false),
        (Kind::LostService, "c1", 11..12, false),
        (Kind::WrongResult, "c1", 11..12, false),
        (Kind::SlowWrite, "c2", 10..14, true),
        (Kind::SlowWrite, "c2", 49..53, false),
        (Kind::FailedRequest, "s2", 50..51, false),
        (Kind::LostSession, "s1", 100..101, true),
        (Kind::LostSession, "s1", 40..41, false),
    ];
    for (kind, host, seconds, expected) in cases {
        let incident = Incident { kind, host: host.to_owned(), period: period(seconds), text: String::new() };
        assert_eq!(record.excuses(&incident), expected, "{kind:?} at {incident}");
    }
}
