//! `console impact NODE...`: prints the effect of losing nodes, for scripts. Compares a crash, which keeps the
//! number of voters, with a leave, which reduces it. Services and locks fare the same after both.

use std::fmt::Write;

use color_eyre::eyre::{Result, WrapErr, bail};
use console_client::inquiry::service_impact;
use console_client::session::headless::{Observer, Target};
use console_platform::executor::Executor;
use console_ui::model::Model;
use serde_json::{Value, json};
use shared_api::catalog::NodeServices;
use shared_client::Client;
use shared_cluster::impact;
use shared_cluster::quorum::Quorum;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_cluster::service_impact::{Disruption, LostLock, ServiceImpact, ServiceLoss, Visibility};
use shared_events::Pool;

use crate::status::{self, Report};

/// Reports the quorum now, after a crash and after a leave of all given nodes. The exit code describes the state after
/// a crash: 0 if one more voter may fail or the only one is up, 2 if none may or the state is unknown, 3 without a
/// quorum.
pub fn report(target: &Target, nodes: &[String], is_json: bool) -> Result<Report> {
    if nodes.is_empty() {
        bail!("impact needs the name of at least one node; see console impact --help");
    }
    let observer = Observer::quorum(target)?;
    for node in nodes {
        require_node(&observer, node)?;
    }
    let model = observer.model;
    let impact = Impact::of(&model.cluster.servers, nodes);
    let of_services = read_services(target, &model, nodes)?;
    let text = if is_json {
        let mut fields = impact.to_json(nodes);
        fields["ServiceImpact"] = services_to_json(&of_services);
        format!("{fields:#}\n")
    } else {
        let lines = of_services.lines(usize::MAX).into_iter().map(|(mark, text)| format!("{} {text}\n", mark.glyph()));
        impact.to_text(nodes) + &status::notes(&model) + &lines.collect::<String>()
    };
    Ok(Report { text, code: impact.code() })
}

/// Asks the given agents in turn, until one can read the catalog.
fn read_services(target: &Target, model: &Model, nodes: &[String]) -> Result<ServiceImpact> {
    let loss = |given: &String| {
        let by_raft_id = model.cluster.servers.iter().find(|row| row.id == *given);
        Disruption::NodeLoss(by_raft_id.map_or(given.as_str(), ServerRow::name).to_owned())
    };
    let losses: Vec<Disruption> = nodes.iter().map(loss).collect();
    Executor::new()?.block_on(async {
        let mut impact = ServiceImpact::unreadable("no agent is configured".to_owned());
        for agent in &target.agents {
            impact = service_impact::read(&Client::new(agent)?, &losses).await;
            if !matches!(impact.visibility, Visibility::Unreadable(_)) {
                break;
            }
        }
        Ok(impact)
    })
}

fn services_to_json(impact: &ServiceImpact) -> Value {
    let service = |loss: &ServiceLoss| {
        json!({
            "Service": loss.service,
            "Instances": loss.instances,
            "Healthy": loss.healthy,
            "HealthyAfter": loss.healthy_after,
            "LostTags": loss.lost_tags,
            "Severe": loss.is_severe(),
        })
    };
    let lock = |lock: &LostLock| json!({ "Key": lock.key, "Holder": lock.holder, "Deleted": lock.is_deleted });
    let (is_filtered, error) = match &impact.visibility {
        Visibility::Complete => (Some(false), None),
        Visibility::Filtered => (Some(true), None),
        Visibility::MayBeFiltered => (None, None),
        Visibility::Unreadable(cause) => (None, Some(cause)),
    };
    json!({
        "Severe": impact.is_severe(),
        "Services": impact.services.iter().map(service).collect::<Vec<_>>(),
        "Locks": impact.locks.iter().map(lock).collect::<Vec<_>>(),
        "Sessions": impact.sessions,
        "FilteredByACLs": is_filtered,
        "Error": error,
    })
}

/// Fails unless this is a server, a member, or a node of the catalog, which needs no agent.
fn require_node(observer: &Observer, node: &str) -> Result<()> {
    let cluster = &observer.model.cluster;
    let is_server = cluster.servers.iter().any(|row| row.node == node || row.id == node);
    if is_server || cluster.members.find(Pool::Lan, node).is_some() {
        return Ok(());
    }
    if cluster.sees_no_members() {
        bail!("the nodes are unknown: the token needs node:read");
    }
    let client = observer.http()?;
    let request = client.get(&format!("/v1/catalog/node/{node}")).query("stale", "");
    let found = observer.block_on(request.json::<Option<NodeServices<Value>>>());
    let found = found.wrap_err_with(|| format!("{node:?} is no member, and the catalog cannot be read"))?;
    // The catalog also finds a node by its ID, which the forecast would not recognise.
    match found.and_then(|found| found.node) {
        Some(found) if found.node == node => Ok(()),
        Some(found) => bail!("{node:?} is not the name of a node; did you mean {:?}?", found.node),
        None if cluster.may_hide_catalog() => bail!("{node:?} is not a node of this cluster, or ACLs hide it"),
        None => bail!("{node:?} is not a node of this cluster"),
    }
}

struct Impact {
    now: Quorum,
    crash: Quorum,
    leave: Quorum,
    /// Whether the leader is among the nodes.
    leads: bool,
    /// Whether there is a leader, which shows that the running voters reach each other.
    has_leader: bool,
    /// Whether it is unknown for some servers if they have a vote.
    is_hidden: bool,
}

impl Impact {
    fn of(servers: &[ServerRow], nodes: &[String]) -> Self {
        let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
        let (crash, leads) = impact::crashing(servers, &names);
        // All nodes are removed at once, which gives the same result as leaving one after the other.
        let stays = |row: &&ServerRow| !names.contains(&row.node.as_str()) && !names.contains(&row.id.as_str());
        let left: Vec<ServerRow> = servers.iter().filter(stays).cloned().collect();
        let is_hidden = servers.iter().any(|row| row.in_raft && row.vote.is_none());
        let has_leader = servers.iter().any(|row| row.role == ServerRole::Leader);
        Self { now: Quorum::of(servers), crash, leave: Quorum::of(&left), leads, has_leader, is_hidden }
    }

    fn code(&self) -> u8 {
        let Self { crash, is_hidden, .. } = self;
        if *is_hidden || crash.voters == 0 {
            return 2;
        }
        if crash.up + crash.unseen < crash.need() {
            return 3;
        }
        let is_safe = crash.up >= crash.need() && !crash.is_at_risk() && self.has_leader;
        if is_safe { 0 } else { 2 }
    }

    fn describe(&self, quorum: Quorum) -> String {
        match quorum.voters {
            _ if self.is_hidden => "unknown: the token needs operator:read".to_owned(),
            0 => "no voters".to_owned(),
            _ if quorum.is_met() && quorum.healthy() < quorum.need() => "unknown: some voters are unhealthy".to_owned(),
            _ if quorum.is_met() && !self.has_leader => "unknown: there is no leader now".to_owned(),
            _ if quorum.is_met() => format!("ok, can lose {}", quorum.spare()),
            _ if quorum.up + quorum.unseen >= quorum.need() => "unknown: some voters are not visible".to_owned(),
            _ => "NO QUORUM".to_owned(),
        }
    }

    fn to_text(&self, nodes: &[String]) -> String {
        let mut text = format!("impact of losing {}\n        VOTERS  NEED  UP  THEN\n", nodes.join(", "));
        for (word, quorum) in [("now", self.now), ("crash", self.crash), ("leave", self.leave)] {
            let known = |count: usize| if self.is_hidden { "?".to_owned() } else { count.to_string() };
            let voters = known(quorum.voters);
            let need = known(quorum.need());
            let up = known(quorum.up);
            let _ = writeln!(text, "{word:8}{voters:>6}{need:>6}{up:>4}  {}", self.describe(quorum));
        }
        if self.leads && self.crash.is_met() {
            text.push_str("the leader is lost: a new one is elected\n");
        }
        text
    }

    fn to_json(&self, nodes: &[String]) -> Value {
        let side = |quorum: Quorum| {
            let known = |count: usize| (!self.is_hidden).then_some(count);
            let is_decided = quorum.is_met() || quorum.up + quorum.unseen < quorum.need();
            json!({
                "Voters": known(quorum.voters),
                "VotersUp": known(quorum.up),
                "VotersUnseen": known(quorum.unseen),
                "VotersUnhealthy": known(quorum.unhealthy),
                "Need": known(quorum.need()),
                "CanLose": known(quorum.spare()),
                "Quorum": (is_decided && !self.is_hidden).then(|| quorum.is_met()),
            })
        };
        json!({
            "Nodes": nodes,
            "LosesLeader": self.leads,
            "Now": side(self.now),
            "AfterCrash": side(self.crash),
            "AfterLeave": side(self.leave),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts the exit code for a cluster. `spec` has a letter for each server: `L` leader, `f` follower, `x` down,
    /// `l` learner.
    #[track_caller]
    fn check(spec: &str, nodes: &[&str], expected: u8) {
        let row = |(at, c): (usize, char)| ServerRow {
            id: format!("id-{at}"),
            node: format!("srv-{}", at + 1),
            in_raft: true,
            vote: Some(c != 'l'),
            up: Some(c != 'x'),
            role: if c == 'L' { ServerRole::Leader } else { ServerRole::Follower },
            ..ServerRow::default()
        };
        let servers: Vec<ServerRow> = spec.chars().enumerate().map(row).collect();
        let nodes: Vec<String> = nodes.iter().map(|node| (*node).to_owned()).collect();
        assert_eq!(Impact::of(&servers, &nodes).code(), expected, "{spec}, {nodes:?}");
    }

    #[test]
    fn the_exit_code_describes_the_state_after_a_crash() {
        check("Lff", &["srv-1"], 2);
        check("Lffff", &["srv-1"], 0);
        check("Lffff", &["srv-1", "srv-2"], 2);
        check("Lffff", &["srv-1", "srv-2", "srv-3"], 3);
        check("Lfx", &["srv-2"], 3);
        check("Lfl", &["srv-3"], 2);
        check("Lfffl", &["web-1"], 0);
        check("fffff", &["srv-1"], 2);
        check("L", &["srv-1"], 3);
    }
}
