//! `console impact`: prints the effect of losing nodes, for scripts. The nodes are named, or chosen by a filter, or are
//! each group of a field in turn. Compares a crash, which keeps the number of voters, with a leave, which reduces it.
//! Services and locks fare the same after both.

mod selection;

use std::fmt::Write;

use color_eyre::eyre::Result;
use console_client::inquiry::service_impact::Exposure;
use console_client::session::headless::Target;
use console_config::options::Options;
use console_platform::executor::Executor;
use console_ui::model::Model;
use serde_json::{Value, json};
use shared_client::Client;
use shared_cluster::impact::Crash;
use shared_cluster::mark::Mark;
use shared_cluster::quorum::Quorum;
use shared_cluster::server::ServerRow;
use shared_cluster::service_impact::{Disruption, LostLock, ServiceImpact, ServiceLoss, Visibility};
use shared_cluster::wording::first_names;
use shared_lists::shown;

use self::selection::{NodeSet, Selection};
use crate::status::{self, Report};

/// The most nodes that a heading names. JSON has all.
const NAMED_MAX: usize = 10;

/// Reports the quorum now, after a crash and after a leave of the nodes. The exit code describes the state after a
/// crash, of the worst group if there are several: 0 if one more voter may fail or the only one is up, 2 if none may or
/// the state is unknown, 3 without a quorum.
pub fn report(target: &Target, options: &Options) -> Result<Report> {
    let (observer, Selection { sets, is_whole }) = Selection::of(target, options)?;
    let model = observer.model;
    let all: Vec<Disruption> = sets.iter().flat_map(|set| losses(&model, set)).collect();
    let exposure = read_exposure(target, &all)?;
    let outcome = |set| Outcome {
        set,
        quorum: Impact::of(&model.cluster.servers, &set.nodes),
        services: exposure.impact(&losses(&model, set)),
    };
    let outcomes: Vec<Outcome<'_>> = sets.iter().map(outcome).collect();
    let notes = status::notes(&model);
    let text = match (&options.group, options.json) {
        (None, true) => outcomes.iter().map(|it| format!("{:#}\n", it.to_json())).collect(),
        (None, false) => outcomes.iter().map(|it| it.to_text(&notes)).collect(),
        (Some(_), true) => format!("{:#}\n", outcomes.iter().map(Outcome::to_json).collect::<Value>()),
        (Some(field), false) => outcomes.iter().map(|it| it.to_section(field)).collect::<Vec<_>>().join("\n") + &notes,
    };
    let code = outcomes.iter().map(|it| it.quorum.code()).fold(if is_whole { 0 } else { 2 }, u8::max);
    Ok(Report { text, code })
}

fn losses(model: &Model, set: &NodeSet) -> Vec<Disruption> {
    let loss = |given: &String| {
        let by_raft_id = model.cluster.servers.iter().find(|row| row.id == *given);
        Disruption::NodeLoss(by_raft_id.map_or(given.as_str(), ServerRow::name).to_owned())
    };
    set.nodes.iter().map(loss).collect()
}

/// Asks the given agents in turn, until one can read the catalog.
fn read_exposure(target: &Target, losses: &[Disruption]) -> Result<Exposure> {
    Executor::new()?.block_on(async {
        let mut exposure = Exposure::unreadable("no agent is configured".to_owned());
        for agent in &target.agents {
            exposure = Exposure::read(&Client::new(agent)?, losses).await;
            if exposure.is_readable() {
                break;
            }
        }
        Ok(exposure)
    })
}

/// The effect of losing one set of nodes.
struct Outcome<'a> {
    set: &'a NodeSet,
    quorum: Impact,
    services: ServiceImpact,
}

impl Outcome<'_> {
    fn to_json(&self) -> Value {
        let mut fields = self.quorum.to_json(&self.set.nodes);
        fields["ServiceImpact"] = services_to_json(&self.services);
        if let Some(group) = &self.set.group {
            fields["Group"] = group.as_str().into();
        }
        fields
    }

    fn to_text(&self, notes: &str) -> String {
        let services: String = self.services.lines(usize::MAX).into_iter().map(|line| marked("", line)).collect();
        format!("impact of losing {}\n{}{notes}{services}", self.nodes(), self.quorum.to_text())
    }

    /// The short form for one of several groups.
    fn to_section(&self, field: &str) -> String {
        let group = shown::name(self.set.group.as_deref().unwrap_or_default());
        let effects = std::iter::once(self.quorum.crash.describe()).chain(self.services.lines(usize::MAX));
        let effects: String = effects.map(|line| marked("  ", line)).collect();
        format!("{field} {group}: {}\n{effects}", self.nodes())
    }

    fn nodes(&self) -> String {
        let names: Vec<_> = self.set.nodes.iter().map(|node| shown::name(node)).collect();
        first_names(names.iter().map(|name| &**name), NAMED_MAX)
    }
}

fn marked(indent: &str, (mark, text): (Mark, String)) -> String {
    format!("{indent}{} {text}\n", mark.glyph())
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

/// The effect on the quorum.
struct Impact {
    now: Quorum,
    crash: Crash,
    leave: Quorum,
}

impl Impact {
    fn of(servers: &[ServerRow], nodes: &[String]) -> Self {
        let names: Vec<&str> = nodes.iter().map(String::as_str).collect();
        // All nodes are removed at once, which gives the same result as leaving one after the other.
        let stays = |row: &&ServerRow| !names.contains(&row.node.as_str()) && !names.contains(&row.id.as_str());
        let left: Vec<ServerRow> = servers.iter().filter(stays).cloned().collect();
        Self { now: Quorum::of(servers), crash: Crash::of(servers, &names), leave: Quorum::of(&left) }
    }

    fn code(&self) -> u8 {
        let Crash { after, is_hidden, has_leader, .. } = self.crash;
        if is_hidden || after.voters == 0 {
            return 2;
        }
        if after.up + after.unseen < after.need() {
            return 3;
        }
        let is_safe = after.up >= after.need() && !after.is_at_risk() && has_leader;
        if is_safe { 0 } else { 2 }
    }

    fn describe(&self, quorum: Quorum) -> String {
        match quorum.voters {
            _ if self.crash.is_hidden => "unknown: the token needs operator:read".to_owned(),
            0 => "no voters".to_owned(),
            _ if quorum.is_met() && quorum.healthy() < quorum.need() => "unknown: some voters are unhealthy".to_owned(),
            _ if quorum.is_met() && !self.crash.has_leader => "unknown: there is no leader now".to_owned(),
            _ if quorum.is_met() => format!("ok, can lose {}", quorum.spare()),
            _ if quorum.up + quorum.unseen >= quorum.need() => "unknown: some voters are not visible".to_owned(),
            _ => "NO QUORUM".to_owned(),
        }
    }

    fn to_text(&self) -> String {
        let mut text = "        VOTERS  NEED  UP  THEN\n".to_owned();
        for (word, quorum) in [("now", self.now), ("crash", self.crash.after), ("leave", self.leave)] {
            let known = |count: usize| if self.crash.is_hidden { "?".to_owned() } else { count.to_string() };
            let voters = known(quorum.voters);
            let need = known(quorum.need());
            let up = known(quorum.up);
            let _ = writeln!(text, "{word:8}{voters:>6}{need:>6}{up:>4}  {}", self.describe(quorum));
        }
        if self.crash.leads && self.crash.after.is_met() {
            text.push_str("the leader is lost: a new one is elected\n");
        }
        text
    }

    fn to_json(&self, nodes: &[String]) -> Value {
        let side = |quorum: Quorum| {
            let known = |count: usize| (!self.crash.is_hidden).then_some(count);
            let is_decided = quorum.is_met() || quorum.up + quorum.unseen < quorum.need();
            json!({
                "Voters": known(quorum.voters),
                "VotersUp": known(quorum.up),
                "VotersUnseen": known(quorum.unseen),
                "VotersUnhealthy": known(quorum.unhealthy),
                "Need": known(quorum.need()),
                "CanLose": known(quorum.spare()),
                "Quorum": (is_decided && !self.crash.is_hidden).then(|| quorum.is_met()),
            })
        };
        json!({
            "Nodes": nodes,
            "LosesLeader": self.crash.leads,
            "Now": side(self.now),
            "AfterCrash": side(self.crash.after),
            "AfterLeave": side(self.leave),
        })
    }
}

#[cfg(test)]
mod tests {
    use shared_cluster::server::ServerRole;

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
