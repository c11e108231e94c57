//! Servers that are not of the cluster, but have its datacenter's name and reach its pool. A stranger may exit.

use std::path::PathBuf;
use std::time::Duration;

use rand::Rng;
use rand::rngs::SmallRng;

use super::cluster::{Agent, Cluster, LIMIT, program_under_test};
use crate::support::{real_consul, within};

const ANSWER_WITHIN: Duration = Duration::from_secs(15);
const CONFIG: &str = "-hcl=disable_update_check = true performance { raft_multiplier = 1 }";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    /// The stranger runs the same program as the cluster.
    Same,
    Consul,
    EarlierRelease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The stranger starts with `-dev`, and joins at its start.
    Dev,
    /// The stranger starts with `-bootstrap` and an empty directory, and joins at its start.
    Bootstrap,
    /// The stranger first leads a cluster of its own for some terms and writes, and joins afterwards.
    WithState,
}

pub(super) fn earlier_release() -> Option<PathBuf> {
    std::env::var_os("NEMESIS_RELEASE").map(PathBuf::from)
}

pub(super) struct Stranger {
    pub(super) agent: Agent,
    /// Describes the join, for the log of faults.
    pub(super) join: String,
}

impl Stranger {
    /// Starts a stranger, and lets it join any agent of the cluster.
    pub(super) fn arrive(cluster: &Cluster, name: String, program: Program, start: Start, rng: &mut SmallRng) -> Self {
        let program = match program {
            Program::Same => program_under_test(),
            Program::Consul => real_consul::program(),
            Program::EarlierRelease => earlier_release().expect("NEMESIS_RELEASE is the path of an earlier agent"),
        };
        let member = &cluster.agents[rng.random_range(0..cluster.agents.len())];
        let data_dir = format!("-data-dir={}", cluster.dir.path().join(&name).display());
        let retry_join = format!("-retry-join={}", member.host.address);
        let flags: &[&str] = match start {
            Start::Dev => &[CONFIG, "-dev", &retry_join],
            Start::Bootstrap => &[CONFIG, "-server", "-bootstrap", &data_dir, &retry_join],
            Start::WithState => &[CONFIG, "-server", "-bootstrap-expect=1", &data_dir],
        };
        let agent = cluster.stranger(name, program, flags);
        if start != Start::WithState {
            agent.start();
            let has_tried = || agent.has_started() || agent.log().contains(&member.host.address);
            within(LIMIT, "the stranger starts, or is turned away", has_tried, |has_tried| *has_tried);
            return Self { join: format!("{} joins {}", agent.name, member.name), agent };
        }
        gain_state(&agent, rng);
        let (from, to) = if rng.random() { (&agent, member) } else { (member, &agent) };
        let answer = from.ask(&format!("PUT /v1/agent/join/{}", to.host.address), "", ANSWER_WITHIN);
        let answer = answer.map(|answer| (answer.status, answer.body));
        Self { join: format!("{} joins {}: {answer:?}", from.name, to.name), agent }
    }
}

/// Gives a stranger terms and writes of its own by restarting it several times, since each start begins a term.
fn gain_state(agent: &Agent, rng: &mut SmallRng) {
    for _ in 0..rng.random_range(1..=4) {
        agent.kill();
        agent.start();
        for key in 0..rng.random_range(1..100) {
            let write = || agent.ask(&format!("PUT /v1/kv/stranger/{key}"), "x", ANSWER_WITHIN).ok();
            within(LIMIT, "the stranger writes", write, |answer| answer.as_ref().is_some_and(|it| it.status == 200));
        }
    }
}
