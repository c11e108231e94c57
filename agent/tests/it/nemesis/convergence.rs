//! The end of a run: removes all faults, waits until writes succeed and all replicas are equal, and adds a final read
//! of each key to the history.

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_simulator::Disk;
use rustix::process::Signal;

use super::client::{Workload, read};
use super::history::{Action, History, Operation, Outcome};
use super::now;
use super::registrations::HEALTH;
use super::request::RequestError;
use super::supervision::{LIMIT, SupervisedAgent, SupervisedCluster};
use crate::support::Answer;

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// State that must be equal on all servers.
const REPLICATED: [&str; 4] =
    ["/v1/kv/?recurse", "/v1/catalog/nodes?", "/v1/health/service/consul?", "/v1/health/service/web?"];

/// Removes all faults and starts all agents.
pub(super) fn heal(cluster: &SupervisedCluster) {
    cluster.lan.heal();
    for agent in &cluster.agents {
        agent.host.machine().set_clock_error(0);
        agent.change_disk(|disk| *disk = Disk::default());
        agent.start();
        agent.signal(Signal::CONT);
    }
}

/// Repeats `ask` until `good` accepts the result. Returns an error text after [`LIMIT`].
fn reached<T>(
    what: &str,
    mut ask: impl FnMut() -> T,
    good: impl Fn(&T) -> bool,
    tell: impl Fn(&T) -> String,
) -> Result<T, String> {
    let until = now() + LIMIT;
    loop {
        let seen = ask();
        if good(&seen) {
            return Ok(seen);
        }
        if now() >= until {
            return Err(format!("{what}: not within {LIMIT:?} after the faults: {}", tell(&seen)));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Checks that writes succeed again; without them a run would prove nothing.
pub(super) fn check_writes(workload: &Workload, cluster: &SupervisedCluster, wrong: &mut Vec<String>) {
    let before = workload.acknowledged.load(Ordering::Relaxed);
    let mut unasked = Vec::new();
    let written = || {
        unasked.extend(cluster.tend());
        workload.acknowledged.load(Ordering::Relaxed) - before
    };
    let reached = reached("writes", written, |count| *count > 10, u64::to_string);
    wrong.extend(unasked.into_iter().chain(reached.err()));
}

/// Waits until all servers are voters and have equal state, then reads all keys. Called after the clients have stopped.
pub(super) fn settle(cluster: &SupervisedCluster, workload: &Workload, history: &mut History, wrong: &mut Vec<String>) {
    // Transfer the leadership, because a new leader does not know of earlier removals and adds those servers again at
    // once.
    let mut unasked = Vec::new();
    let transfer = || {
        // Keep restarting stopped agents, because a server whose disk had failed may stop only now.
        unasked.extend(cluster.tend());
        cluster.agents[0].ask("POST /v1/operator/raft/transfer-leader", "", ANSWER_WITHIN)
    };
    let is_done = |answer: &Result<Answer, RequestError>| answer.as_ref().is_ok_and(|answer| answer.status == 200);
    wrong.extend(reached("a transfer", transfer, is_done, |answer| format!("{answer:?}")).err());
    let count = cluster.servers().len();
    let voters = || {
        unasked.extend(cluster.tend());
        cluster.voters(count)
    };
    let all_vote = reached("all servers vote", voters, |voters| *voters == count, |_| views(cluster));
    wrong.extend(all_vote.err());
    let equal = || {
        unasked.extend(cluster.tend());
        let began = workload.began.elapsed();
        let consistent = state(&cluster.agents[count], "consistent");
        let ended = workload.began.elapsed();
        let replicas: Vec<_> = cluster.servers().iter().map(|server| state(server, "stale")).collect();
        let differing: Vec<String> = (replicas.iter().zip(cluster.servers()))
            .filter(|(replica, _)| replica.is_none() || **replica != consistent)
            .map(|(replica, server)| told(&server.name, replica.as_ref(), consistent.as_ref()))
            .collect();
        (differing, consistent.unwrap_or_default(), began, ended)
    };
    let are_equal = reached("replicas equal", equal, |seen| seen.0.is_empty(), |seen| seen.0.join("; "));
    wrong.append(&mut unasked);
    let (_, state, began, ended) = match are_equal {
        Ok(seen) => seen,
        Err(why) => return wrong.push(why),
    };
    wrong.extend(stream_differs(cluster));
    let pairs: serde_json::Value = serde_json::from_str(&state[0]).unwrap_or_default();
    let micros = |at: Duration| u64::try_from(at.as_micros()).expect("a run ends");
    for (key, operations) in history {
        let pair = pairs.as_array().into_iter().flatten().find(|pair| pair["Key"] == **key);
        let outcome = Outcome::Found(pair.and_then(read).map(|(value, _)| value));
        let client = super::client::CLIENTS + super::client::IMPATIENT_CLIENTS;
        let agent = count;
        let action = Action::Read;
        operations.push(Operation { client, agent, action, outcome, began: micros(began), ended: micros(ended) });
    }
}

/// Waits until the client's view of the health equals the leader's state. Returns an error text otherwise.
fn stream_differs(cluster: &SupervisedCluster) -> Option<String> {
    let read = |how: &str| {
        let answer = cluster.client().ask(&format!("GET {HEALTH}?{how}"), "", ANSWER_WITHIN).ok();
        answer.filter(|answer| answer.status == 200).map(|answer| answer.body)
    };
    let both = || (read("index=1"), read("consistent"));
    reached("the stream is current", both, |(view, state)| view.is_some() && view == state, |both| format!("{both:?}"))
        .err()
}

/// Returns what each agent knows of the others, for the analysis of a failure.
fn views(cluster: &SupervisedCluster) -> String {
    let view = |agent: &SupervisedAgent| {
        let body = |path: &str| {
            let answer = agent.ask(&format!("GET {path}"), "", ANSWER_WITHIN);
            answer.map_or_else(|error| format!("{error:?}"), |answer| answer.body)
        };
        let raft = body("/v1/operator/raft/configuration?stale");
        format!("\n{}: {raft}\n    {}", agent.name, body("/v1/agent/members"))
    };
    cluster.agents.iter().map(view).collect()
}

/// Reads the replicated state. Returns none if the agent does not answer.
fn state(agent: &SupervisedAgent, how: &str) -> Option<Vec<String>> {
    let part = |path: &&str| {
        let line = format!("GET {path}&{how}").replace("?&", "?");
        let answer = agent.ask(&line, "", ANSWER_WITHIN).ok();
        answer.filter(|answer| answer.status == 200).map(|answer| answer.body)
    };
    REPLICATED.iter().map(part).collect()
}

fn told(name: &str, replica: Option<&Vec<String>>, expected: Option<&Vec<String>>) -> String {
    let (Some(replica), Some(expected)) = (replica, expected) else { return format!("{name} or the client is silent") };
    let differs = REPLICATED.iter().zip(replica.iter().zip(expected)).find(|(_, (a, b))| a != b);
    differs.map_or_else(
        || name.to_owned(),
        |(path, (a, b))| {
            let same = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
            let near = |text: &str| text.chars().skip(same.saturating_sub(80)).take(240).collect::<String>();
            format!("{name}, {path}: `{}`, and the leader `{}`", near(a), near(b))
        },
    )
}
