//! Runs with the option `strict`, in which programs must not notice a short fault, or the loss of one server.
//!
//! This file has the steps `hiccup` and `outage`. The `workload` records incidents at every agent, and `judge` decides
//! which of them these steps excuse.

pub(crate) mod draw;
mod judge;
mod workload;

use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use self::judge::Absence;
pub(crate) use self::workload::{Workload, settings};
use crate::judge::Failure;
use crate::perform::{Run, VERBS};
use crate::steps::{PRIMARY, Step, Steps};

/// The time that a write takes without faults, through a client and a follower.
const WRITE_TIME: Duration = Duration::from_millis(6);
/// The time without faults after a hiccup. It is part of that step, so that shrinking cannot make two hiccups one.
const REST: Duration = Duration::from_secs(5);
/// Long enough for gossip to fail the server, and for autopilot to remove it 30 s later.
const OUTAGE: Duration = Duration::from_secs(45);
/// The programs go on for this long after the last step: the longest suspicion takes 24 s.
const AFTERMATH: Duration = Duration::from_secs(24);
const START_POLL: Duration = Duration::from_millis(10);
const START_POLLS_MAX: usize = 500;
/// The incidents of each kind that the transcript shows.
const SHOWN_MAX: usize = 5;

impl Run {
    /// Takes the step in the words of this one, and undoes it after the given seconds.
    pub(crate) fn hiccup(&mut self, step: &Step) {
        let Some(began) = self.begin_fault(step) else { return };
        sleep(Duration::from_secs_f64(step.number()));
        self.take(&Steps::parse("heal").0[0]);
        for host in step.hosts() {
            if self.site.machines.get(host).is_some_and(|machine| machine.is_stopping) {
                self.restart(host);
                let period = began..self.programs.now();
                self.workload.record().restarts.push(Absence { host: host.to_owned(), period });
            }
        }
        sleep(REST);
    }

    /// Takes the step in the words of this one, and leaves the cluster without that server for a long time.
    pub(crate) fn outage(&mut self, step: &Step) {
        let Some(began) = self.begin_fault(step) else { return };
        sleep(OUTAGE);
        let absence = |host: &str| Absence { host: host.to_owned(), period: began..self.programs.now() };
        self.workload.record().outages.extend(step.hosts().into_iter().map(absence));
    }

    /// Begins a fault while writes are on their way, and returns the time. Does nothing with fewer than three servers,
    /// of which none can be spared.
    fn begin_fault(&mut self, step: &Step) -> Option<Duration> {
        let (verb, words) = step.words.split_first()?;
        let is_known = VERBS.iter().any(|(known, _)| known == verb);
        if !is_known || self.site.servers(PRIMARY).len() < 3 {
            return None;
        }
        self.workload.await_tick();
        sleep(rand::make_rng::<SmallRng>().random_range(Duration::ZERO..WRITE_TIME));
        let began = self.programs.now();
        self.take(&Step { verb: verb.clone(), words: words.to_vec() });
        Some(began)
    }

    /// Starts an agent, and waits until its HTTP port is open. From then on it counts as running.
    fn restart(&mut self, host: &str) {
        self.start(host);
        for _ in 0..START_POLLS_MAX {
            sleep(START_POLL);
            if self.site.machine(host).host.within(|| TcpStream::connect("127.0.0.1:8500")).is_ok() {
                return self.note(format_args!("  {host} runs"));
            }
        }
    }

    /// Ends the workload, and fails with its gravest incident that has no excuse.
    pub(crate) fn judge_strictly(&mut self) -> Result<(), Failure> {
        sleep(AFTERMATH);
        let record = self.workload.finish();
        let incidents = record.unexcused();
        for alike in incidents.chunk_by(|one, other| one.kind == other.kind) {
            self.note(format_args!("  {} times {:?}", alike.len(), alike[0].kind));
            alike.iter().take(SHOWN_MAX).for_each(|incident| self.note(format_args!("    {incident}")));
        }
        incidents.first().map_or(Ok(()), |first| Err(Failure { kind: first.kind, text: first.to_string() }))
    }
}
