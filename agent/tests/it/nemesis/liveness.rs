//! Runs trials, and demands progress while their faults last.

use std::time::Duration;

use super::client::Workload;
use super::faults::{Fault, ScheduledFault};
use super::injector::{ActiveFault, Nemesis};
use super::progress::Slowness;
use super::strangers::Start;
use super::supervision::{LIMIT, SupervisedAgent, SupervisedCluster};
use super::trials::{Step, Trial};
use super::{now, registrations};

/// How long the clients stay idle in a trial. It is longer than a leader's lease, because a cluster can hide failing
/// heartbeats until the lease ends, and while writes renew it.
const IDLE: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The wait for progress that came closest to its limit.
#[derive(Clone, Copy, Default)]
pub(super) struct LongestWait {
    pub(super) time: Duration,
    pub(super) share_of_limit: f64,
}

/// Runs trials and judges the cluster's progress. The errors of its methods are the texts of anomalies.
pub(super) struct Judge<'a> {
    cluster: &'a SupervisedCluster,
    workload: &'a Workload,
    pub(super) longest_wait: LongestWait,
}

impl<'a> Judge<'a> {
    pub(super) fn new(cluster: &'a SupervisedCluster, workload: &'a Workload) -> Self {
        Self { cluster, workload, longest_wait: LongestWait::default() }
    }

    pub(super) fn run(&mut self, nemesis: &mut Nemesis<'_>, trial: &Trial) -> Result<(), String> {
        nemesis.note(&format!("trial `{}`", trial.kind));
        let first_note = nemesis.fault_log.len();
        let mut held = Vec::new();
        let outcome = trial.steps.iter().try_for_each(|step| self.step(nemesis, step, &mut held));
        held.iter().for_each(|fault| nemesis.end(fault));
        let healed_at = self.workload.micros();
        let outcome = outcome.and_then(|()| self.wait(LIMIT, || self.lagging(healed_at)));
        outcome.map_err(|why| format!("trial `{}`: {why}\n{}", trial.kind, nemesis.fault_log[first_note..].join("\n")))
    }

    /// Waits for a request of each kind that begins from now on, and returns the time that this took.
    pub(super) fn demand_progress(&mut self, slowness: Slowness) -> Result<Duration, String> {
        let began = now();
        let since = self.workload.micros();
        let limit = slowness.progress_limit();
        self.workload.set_answer_limit(slowness.answer_limit());
        self.wait(limit, || self.stalled(since))?;
        let time = began.elapsed();
        let share_of_limit = time.div_duration_f64(limit);
        if share_of_limit > self.longest_wait.share_of_limit {
            self.longest_wait = LongestWait { time, share_of_limit };
        }
        Ok(time)
    }

    fn step(&mut self, nemesis: &mut Nemesis<'_>, step: &Step, held: &mut Vec<ActiveFault>) -> Result<(), String> {
        match step {
            Step::Hold(faults) => held.extend(faults.iter().map(|fault| nemesis.begin(*fault))),
            Step::Round(round) => nemesis.round(round),
            Step::HarmlessRound(round) => self.harmless_round(nemesis, round)?,
        }
        let slowness = Slowness::of(held.iter().map(|active| active.fault));
        let at_first = self.demand_progress(slowness)?;
        self.workload.idle(IDLE);
        let after_idling = self.demand_progress(slowness).map_err(|why| format!("after an idle time, {why}"))?;
        nemesis.note(&format!("progress within {at_first:.1?}, and within {after_idling:.1?} after an idle time"));
        let has_foreign_server = held.iter().any(|active| matches!(active.fault, Fault::Stranger(Start::WithState)));
        if has_foreign_server && self.cluster.servers().iter().any(|server| self.has_added_stranger(server)) {
            return Err("a server of another cluster is in the Raft configuration".to_owned());
        }
        Ok(())
    }

    fn harmless_round(&mut self, nemesis: &mut Nemesis<'_>, round: &[ScheduledFault]) -> Result<(), String> {
        let terms = nemesis.terms_seen();
        nemesis.round(round);
        self.demand_progress(Slowness::default())?;
        if nemesis.terms_seen() == terms { Ok(()) } else { Err("a healthy leader was deposed".to_owned()) }
    }

    /// Waits until there is no complaint. An agent that exits ends the wait.
    fn wait(&self, limit: Duration, complaint: impl Fn() -> Option<String>) -> Result<(), String> {
        let until = now() + limit;
        loop {
            let exits = self.cluster.tend();
            if !exits.is_empty() {
                return Err(exits.join("\n"));
            }
            match complaint() {
                None => return Ok(()),
                Some(complaint) if now() >= until => return Err(format!("for {limit:.0?}, {complaint}")),
                Some(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn stalled(&self, since: u64) -> Option<String> {
        let missing = self.workload.progress.missing(since);
        if !missing.is_empty() {
            return Some(format!("no progress of {missing:?}"));
        }
        let answers_from_old_state = |server: &&SupervisedAgent| {
            newest_registration(server, "max_stale=1s").is_some_and(|newest| newest <= since)
        };
        let mut stuck = self.cluster.servers().iter().filter(|server| server.has_full_disk());
        stuck.find(answers_from_old_state).map(|server| format!("{} ignores max_stale=1s", server.name))
    }

    /// Returns a complaint unless every server has caught up and there is no other voter, which the next trial relies
    /// on.
    fn lagging(&self, since: u64) -> Option<String> {
        let count = self.cluster.servers().len();
        self.cluster.servers().iter().enumerate().find_map(|(at, server)| {
            if newest_registration(server, "stale").is_none_or(|newest| newest <= since) {
                return Some(format!("{} does not catch up after the faults", server.name));
            }
            let voters = self.cluster.voters(at);
            (voters != count).then(|| format!("{} reads {voters} voters after the faults", server.name))
        })
    }

    fn has_added_stranger(&self, server: &SupervisedAgent) -> bool {
        let answer = server.ask("GET /v1/operator/raft/configuration?stale", "", ANSWER_WITHIN);
        answer.is_ok_and(|answer| answer.status == 200 && answer.body.contains(&self.cluster.spare_host().address))
    }
}

/// Reads in this consistency mode. Returns none without a successful response.
fn newest_registration(server: &SupervisedAgent, mode: &str) -> Option<u64> {
    let answer = server.ask(&format!("GET {}?{mode}", registrations::HEALTH), "", ANSWER_WITHIN).ok()?;
    (answer.status == 200).then(|| registrations::newest(&answer.json()))
}
