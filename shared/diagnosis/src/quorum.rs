//! Rules about the leader and the voters.

use std::collections::{BTreeMap, BTreeSet};

use shared_cluster::election::{Election, Outcome};
use shared_cluster::quorum::{Quorum, Verdict};
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_events::consul_server::ConsulServer;
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Critical, Warning};
use super::losses::Loss;
use super::{AgentFacts, Facts, Finding, joined, names};

pub(super) const CLUSTER: &str = "cluster";
const HOUR_US: u64 = 3_600_000_000;
/// Elections count as frequent from this many lost leaders within an hour.
pub(super) const LOSSES_MIN: usize = 3;
/// Elections also count as frequent from this many within an hour, transfers included. A rolling restart needs one or
/// two transfers.
pub(super) const ELECTIONS_MIN: usize = 6;

/// Whether no server has a Raft configuration yet. `/v1/status` tells this without a token, which nobody has at that
/// time.
fn is_unformed(facts: &Facts<'_>) -> bool {
    let is_empty = |agent: &AgentFacts| agent.has_no_leader() && agent.raft.peers == Some(0);
    let is_observed = facts.raft.peers_known && facts.raft.peers.is_empty() && !facts.servers.is_empty();
    let has_formed = facts.raft.has_leader() || facts.followers().next().is_some() || !facts.raft.peers.is_empty();
    !has_formed && (is_observed || facts.survey.agents.first().is_some_and(is_empty))
}

pub(super) fn bootstrap_waiting(facts: &Facts<'_>) -> Vec<Finding> {
    if !is_unformed(facts) {
        return Vec::new();
    }
    let here: Vec<&ServerRow> = facts.servers.iter().filter(|row| row.up == Some(true)).collect();
    let own = facts.survey.agents.first().and_then(|agent| agent.config.bootstrap_expect);
    let expected: BTreeSet<usize> = here.iter().filter_map(|row| row.expects).chain(own).filter(|n| *n > 0).collect();
    let program = facts.program();
    let present = names(here.iter().map(|row| row.name()));
    let join = t!(
        "start the missing servers and join them: `{program} join ADDRESS`, or `retry_join`; open port 8301 for TCP and UDP",
        program
    );
    let (evidence, fix) = match expected.last() {
        _ if expected.len() > 1 => {
            let each = here.iter().filter_map(|row| Some(format!("{} {}", row.name(), row.expects?)));
            let each = each.collect::<Vec<_>>().join(", ");
            let fix = t!("give all servers the same `bootstrap_expect`, and restart them");
            (t!("the servers differ in bootstrap_expect: {each}", each), fix.to_owned())
        }
        Some(count) if here.is_empty() => (t!("no leader has been elected yet: it takes {count} servers", count), join),
        Some(count) if here.len() < *count => (format!("{}: {present}", wording::forming(*count, here.len())), join),
        Some(_) => (
            t!("all expected servers are here, and have not formed a cluster: {present}", present),
            t!("open port 8300 between the servers, and compare their TLS settings").to_owned(),
        ),
        None if here.is_empty() && own.is_none() => (t!("no leader has been elected yet").to_owned(), join),
        None if facts.members.len() == 1 => {
            (t!("{present} has joined no other agent, and has no bootstrap_expect", present), join)
        }
        None => (
            t!("no server has bootstrap_expect, so none starts an election").to_owned(),
            t!("join a running cluster, or set `bootstrap_expect` to the number of servers and restart them")
                .to_owned(),
        ),
    };
    vec![Finding::new(Critical, CLUSTER, evidence, fix).listed("forming")]
}

pub(super) fn no_leader(facts: &Facts<'_>) -> Vec<Finding> {
    let start = Loss::Recovery.after(t!(
        "start the missing servers, or open port 8300 between them; if they are lost, `o` in the console shows the recovery"
    ));
    let missing =
        || names(facts.servers.iter().filter(|row| row.in_raft && row.up == Some(false)).map(ServerRow::name));
    let is_unled = facts.survey.agents.iter().any(AgentFacts::has_no_leader) && facts.followers().next().is_none();
    let finding = match facts.verdict {
        _ if is_unformed(facts) => return Vec::new(),
        Verdict::NoQuorum { quorum, since } => {
            let evidence = t!(
                "no quorum: {down} of {voters} voters are down, and it takes {need} that run; missing: {missing}",
                down = quorum.down(),
                voters = quorum.voters,
                need = quorum.need(),
                missing = missing()
            );
            Finding::new(Critical, CLUSTER, evidence, start).since(since).listed("quorum")
        }
        Verdict::NoLeader { quorum, since } if !quorum.is_met() => {
            Finding::new(Critical, CLUSTER, t!("no agent in reach has a leader"), start).since(since).listed("leader")
        }
        Verdict::NoLeader { since, .. } => Finding::new(
            Critical,
            CLUSTER,
            t!("enough voters run, and have elected no leader"),
            t!("open port 8300 between the servers; `console get elections` has the refused votes"),
        )
        .since(since)
        .listed("leader"),
        Verdict::Waiting | Verdict::Unclear(_) | Verdict::NotInRaft if is_unled && !facts.raft.has_leader() => {
            Finding::new(Critical, CLUSTER, t!("no agent in reach has a leader"), start)
        }
        _ => match facts.raft.leader_info().filter(|leader| leader.confirmed == Some(false)) {
            Some(leader) => {
                let name = leader.name().unwrap_or("?");
                Finding::new(Critical, name, t!("not confirmed by a quorum"), start)
                    .since(leader.since)
                    .listed("leader")
            }
            None => return Vec::new(),
        },
    };
    vec![finding]
}

pub(super) fn two_leaders(facts: &Facts<'_>) -> Vec<Finding> {
    let mut sides: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (agent, leader) in facts.followers() {
        sides.entry(leader).or_default().push(&agent.node);
    }
    if sides.len() < 2 {
        return Vec::new();
    }
    let side = |(leader, agents): (&str, Vec<&str>)| {
        Some(t!("{leader} leads {agents}", leader = facts.server_at(leader), agents = names(agents)))
    };
    let fix = Loss::Cluster.after(t!(
        "these are separate clusters: save a snapshot of each, then stop the servers of one, remove `bootstrap`, move the contents of their data directories aside and start them"
    ));
    vec![Finding::new(Critical, CLUSTER, joined(sides.into_iter().map(side)), fix)]
}

pub(super) fn no_failure_tolerance(facts: &Facts<'_>) -> Vec<Finding> {
    let add = t!("run three or five servers");
    match facts.verdict {
        // Voters whose state is unknown may be healthy, so they are counted as healthy here.
        Verdict::NoSpare(quorum) if quorum.healthy() + quorum.unseen <= quorum.need() => {
            let is_lacking =
                |row: &&ServerRow| row.vote == Some(true) && (row.up != Some(true) || row.is_up_and_unhealthy());
            let lacking = names(facts.servers.iter().filter(is_lacking).map(ServerRow::name));
            let healthy = quorum.healthy();
            let voters = quorum.voters;
            let need = quorum.need();
            let evidence = t!(
                "{healthy} of {voters} voters are healthy, {need} are needed: the next failure stops all writes",
                healthy,
                voters,
                need
            );
            let fix = if lacking.is_empty() {
                add.to_owned()
            } else {
                t!("bring back {lacking}, and restart no other server until then", lacking)
            };
            vec![Finding::new(Warning, CLUSTER, evidence, fix)]
        }
        Verdict::Ok(Quorum { voters: 1, .. }) => {
            vec![Finding::new(Advice, CLUSTER, t!("there is one server: its failure stops all writes"), add)]
        }
        _ => Vec::new(),
    }
}

pub(super) fn even_voters(facts: &Facts<'_>) -> Vec<Finding> {
    let voters = Quorum::of(facts.servers).voters;
    if voters == 0 || voters % 2 == 1 {
        return Vec::new();
    }
    let evidence = t!("{voters} voters tolerate no more failures than {fewer}", voters, fewer = voters - 1);
    let finding = Finding::new(Advice, CLUSTER, evidence, t!("add a server, or remove one"));
    // Two voters get no row in "Needs attention", since the verdict line already says that they can lose none.
    vec![if voters > 2 { finding.listed("voters") } else { finding }]
}

pub(super) fn bootstrap_flag(facts: &Facts<'_>) -> Vec<Finding> {
    let servers = facts.servers.iter().filter_map(|row| ConsulServer::from_member(facts.member(&row.node)?));
    let flagged = servers.filter(|server| server.is_alive() && server.tags.is_bootstrap);
    let flagged: Vec<&str> = flagged.map(|server| server.member.name.as_str()).collect();
    let evidence = match flagged.len() {
        1 if facts.servers.len() > 1 => {
            t!("it runs with `bootstrap`: with an empty data directory it would form a second cluster")
        }
        2.. => t!("each runs with `bootstrap`, and so forms a cluster of its own"),
        _ => return Vec::new(),
    };
    let fix = t!("replace `bootstrap` by `bootstrap_expect` with the number of servers");
    vec![Finding::new(Warning, &names(flagged), evidence, fix).listed("config")]
}

pub(super) fn frequent_elections(facts: &Facts<'_>) -> Vec<Finding> {
    let is_recent = |it: &&Election| it.outcome == Outcome::Won && facts.now.micros_since(it.at) < HOUR_US;
    // The election of term 1 replaces no leader, so it does not count.
    let won: Vec<&Election> = facts.elections.newest().filter(is_recent).filter(|it| it.term > 1).collect();
    let losses = won.iter().filter(|election| !election.is_transfer()).count();
    if losses < LOSSES_MIN && won.len() < ELECTIONS_MIN {
        return Vec::new();
    }
    let Some(last) = won.first() else { return Vec::new() };
    let slow = names(facts.raft.reports.iter().filter(|report| report.is_disk_slow).map(|report| report.node.as_str()));
    let has_ended = |election: &&&Election| ["is gone", "died", "left"].iter().any(|it| election.cause.contains(it));
    let (cause, fix) = if !slow.is_empty() {
        (t!("the slow disk of {slow}", slow), t!("give the Raft log a faster disk, or one of its own"))
    } else if losses < LOSSES_MIN {
        (t!("transfers of the leadership").to_owned(), t!("find out who transfers it, or restarts the leader"))
    } else if won.iter().filter(has_ended).count() * 2 >= losses {
        (
            t!("the leader's process ends").to_owned(),
            t!("look for restarts and the OOM killer in the servers' journals"),
        )
    } else {
        let fix = t!("check the servers for packet loss and a busy CPU; else raise `performance.raft_multiplier`");
        (t!("heartbeats arrive too late").to_owned(), fix)
    };
    let count = won.len();
    let age = format::age_whole(facts.now.micros_since(last.at));
    let evidence =
        t!("{count} elections within an hour, the last one {age} ago; likely cause: {cause}", count, age, cause);
    vec![Finding::new(Warning, CLUSTER, evidence, fix).listed("leader")]
}

/// Reports Raft timeouts that have widened. This is only advice: a cluster whose servers are far apart is meant to run
/// so.
pub(super) fn timing_widened(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(timing) = facts.raft.widened_timing() else { return Vec::new() };
    let causes = wording::timing_causes(timing);
    let time = format::millis(timing.election_ms);
    let evidence = t!("Raft's election timeout has widened to {time}: {causes}", time, causes);
    let fix = t!("check that link or disk: writes and failover are slower until it is quick again");
    vec![Finding::new(Advice, CLUSTER, evidence, fix)]
}
