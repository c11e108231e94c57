//! Servers that are not of the cluster, but have its datacenter's name and reach its pool. A stranger may exit.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::supervision::{SupervisedAgent, SupervisedCluster};
use crate::support::real_consul::{self, RealConsul};
use crate::support::{Agent, Cluster, eventually, own_address, scratch};

const ANSWER_WITHIN: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// The stranger starts with `-dev`, and joins at its start.
    Dev,
    /// The stranger starts with `-bootstrap` and an empty directory, and joins at its start.
    Bootstrap,
    /// The stranger first leads a cluster of its own for some terms and writes, and joins afterwards.
    WithState,
}

impl Start {
    fn flags(self, retry_join: &str) -> Vec<&str> {
        match self {
            Self::Dev => vec!["-dev", retry_join],
            Self::Bootstrap => vec!["-server", "-bootstrap", retry_join],
            Self::WithState => vec!["-server", "-bootstrap-expect=1"],
        }
    }
}

pub(super) struct Stranger {
    pub(super) agent: SupervisedAgent,
    /// Describes the join, for the log of faults.
    pub(super) join: String,
}

impl Stranger {
    /// Starts a stranger, and lets it join any agent of the cluster.
    pub(super) fn arrive(cluster: &SupervisedCluster, name: String, start: Start, rng: &mut SmallRng) -> Self {
        let member = &cluster.agents[rng.random_range(0..cluster.agents.len())];
        let retry_join = format!("-retry-join={}", member.host.address);
        let agent = SupervisedAgent::launch(name, cluster.spare_host(), &start.flags(&retry_join));
        if start != Start::WithState {
            let has_tried = || agent.has_started() || agent.log().contains(&member.host.address);
            eventually("the stranger starts, or is turned away", has_tried, |has_tried| *has_tried);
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
fn gain_state(agent: &SupervisedAgent, rng: &mut SmallRng) {
    for _ in 0..rng.random_range(1..=4) {
        agent.kill();
        agent.start();
        for key in 0..rng.random_range(1..100) {
            let write = || agent.ask(&format!("PUT /v1/kv/stranger/{key}"), "x", ANSWER_WITHIN).ok();
            eventually("the stranger writes", write, |answer| answer.as_ref().is_some_and(|it| it.status == 200));
        }
    }
}

/// The trials of strangers on real processes, since a simulation cannot run another program.
#[test]
#[ignore = "needs a real Consul"]
fn no_server_of_another_program_stops_a_cluster() {
    let spare_address = own_address();
    let join_spare = format!("-retry-join={spare_address}");
    let mut cluster = Cluster::launch_with(&[3, 3, 3], &[&join_spare]);
    cluster.wait_for_voters(0, 3);
    let dir = scratch();
    let data_dir = |name: &str| format!("-data-dir={}", dir.path().join(name).display());
    let join_server = format!("-retry-join={}", cluster.servers[0].address);
    let client = Agent::start(dir.path(), &["-node=client", &data_dir("client"), &join_server, &join_spare]);
    let join_client = format!("-retry-join={}", client.address);
    let make_progress = |value: String| {
        eventually("a write", || client.put("/v1/kv/progress", &value), |answer| answer.status == 200);
        eventually("a read", || client.get("/v1/kv/progress?consistent&raw"), |answer| answer.body == value);
    };
    make_progress("alone".to_owned());
    for (at, start) in [Start::WithState, Start::Dev, Start::Bootstrap].into_iter().enumerate() {
        let name = format!("stranger{at}");
        let own = [format!("-node={name}"), data_dir(&name), "-hcl=performance { raft_multiplier = 1 }".to_owned()];
        let flags: Vec<&str> = own.iter().map(String::as_str).chain(start.flags(&join_client)).collect();
        let stranger = RealConsul::launch_at(spare_address.clone(), &real_consul::program(), &flags);
        eventually("the stranger writes", || stranger.order("/v1/kv/stranger", "x"), |body| body.trim() == "true");
        for member in [&client, &cluster.servers[0]] {
            stranger.order(&format!("/v1/agent/join/{}", member.address), "");
            member.put(&format!("/v1/agent/join/{spare_address}"), "");
        }
        make_progress(format!("beside {name}"));
        cluster.servers[at].stop(rustix::process::Signal::KILL);
        cluster.servers[at].start_again();
        make_progress(format!("after a restart beside {name}"));
        for server in &cluster.servers {
            let configuration = server.get("/v1/operator/raft/configuration?stale").body;
            assert!(start != Start::WithState || !configuration.contains(&name), "{configuration}");
        }
        drop(stranger);
        client.put(&format!("/v1/agent/force-leave/{name}?prune"), "");
        cluster.wait_for_voters(at, 3);
    }
}
