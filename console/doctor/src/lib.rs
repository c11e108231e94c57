//! The doctor: observes the cluster as the screen does, surveys its agents, and returns the findings of the rules.

mod history;
pub mod survey;

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use color_eyre::eyre::{Result, eyre};
use console_client::session::headless::{Observer, Target};
use console_platform::clock;
use console_ui::messages::Msg;
use console_ui::messages::Source;
use console_ui::model::{Model, Setup};
use console_ui::subjects::checks::kind::CHECKS;
use console_ui::subjects::members::kind::MEMBERS;
use console_ui::subjects::overview::attention;
use console_ui::update::update;
use shared_api::conditions::Kind;
use shared_cluster::member::{is_server, is_up};
use shared_cluster::server::ServerRole;
use shared_diagnosis::{AgentFacts, FINDINGS_MAX, Finding, diagnose, merge_effects, passed_checks};
use shared_events::consul_server::is_quorate;
use shared_i18n::t;
use shared_lists::health::SERF_HEALTH;
use shared_time::WallTime;

use crate::survey::{CONDITIONS, Depth, Omissions, Surveyed};

/// The time limit for observing the cluster in the first pass, which uses whatever has arrived by then.
const FIRST_PASS_LIMIT: Duration = Duration::from_millis(2_500);
/// The earliest start of the second pass, counted from the start of the doctor. Autopilot renews its figures every two
/// seconds.
const SECOND_PASS_DELAY: Duration = Duration::from_millis(2_200);

pub struct Examination {
    /// The findings, worst first, including those about what could not be checked.
    pub findings: Vec<Finding>,
    /// A few lines about what was checked and found well.
    pub well: Vec<String>,
    /// The number of agents that answered.
    pub agents: usize,
    /// Whether ACLs have refused a request of the doctor, or hidden rows from it.
    pub is_token_weak: bool,
    pub model: Model,
}

pub fn examine(target: &Target, recordings: &[PathBuf]) -> Result<Examination> {
    let second_pass_at = clock::after(SECOND_PASS_DELAY);
    let (observer, first) = thread::scope(|scope| {
        let survey = scope.spawn(|| survey::take(target, Depth::Whole));
        let mut observer = observe(target);
        let surveyed = finish(survey, observer.as_mut().ok());
        (observer, surveyed)
    });
    let mut first = first?;
    let mut unobserved = Model::new(Setup::default());
    update(&mut unobserved, Msg::Tick { now: clock::now() });
    let in_use = first.survey.agents.first();
    let is_at_limit = in_use.is_some_and(|agent| agent.log.shows(Kind::ConnectionLimit));
    let is_cut_off = in_use.is_some_and(AgentFacts::is_forwarding_stuck);
    let mut observer = match observer {
        Ok(observer) => Some(observer),
        Err(_) if is_at_limit || is_cut_off => {
            // An agent that is cut off from the servers calls every token unknown, so the token is not blamed.
            let of_token = t!("the agent cannot check the token without the servers");
            let why = if is_at_limit { t!("the agent takes no further connection") } else { of_token };
            first.omissions.add("members and servers", why, "", t!("fix the findings first"));
            None
        }
        Err(error) if first.survey.agents.iter().any(|agent| agent.named_leader().is_some()) => return Err(error),
        // Report the failure as an omission, not an error: no agent names a leader, and without one no token may be
        // known yet.
        Err(error) => {
            first.omissions.add_serious("members and servers", format!("{error:#}"), t!("fix the findings first"));
            None
        }
    };
    let model = observer.as_mut().map_or(&mut unobserved, |observer| &mut observer.model);
    history::add(model, &mut first, recordings);
    first.group_lines();
    add_omissions(model, &mut first.omissions);
    let mut findings = findings_of(model, &mut first);
    if findings.iter().any(|finding| finding.id.is_transient()) {
        let mut second = second_pass(target, observer.as_mut(), second_pass_at)?;
        second.survey.services.clone_from(&first.survey.services);
        second.survey.recent.clone_from(&first.survey.recent);
        second.survey.conditions = second.survey.conditions.take().or_else(|| first.survey.conditions.clone());
        let model = observer.as_ref().map_or(&unobserved, |observer| &observer.model);
        findings = confirmed(findings, findings_of(model, &mut second));
        first.omissions.merge(second.omissions);
    }
    if findings.chunk_by(|a, b| a.id == b.id).any(|of_rule| of_rule.len() >= FINDINGS_MAX) {
        let why = t!("a rule lists at most {count} findings", count = FINDINGS_MAX);
        first.omissions.add("further findings", why, "", t!("run it again when these are fixed"));
    }
    let model = observer.map_or(unobserved, |observer| observer.model);
    weigh_conditions(&model, &mut first);
    let facts = attention::facts(&model, &first.survey);
    let mut findings = merge_effects(&facts, findings);
    let well = passed_checks(&facts, &findings);
    let is_token_weak = first.omissions.is_token_weak;
    findings.extend(first.omissions.into_findings());
    findings.sort_by_key(|finding| finding.severity);
    Ok(Examination { findings, well, agents: first.survey.agents.len(), is_token_weak, model })
}

fn observe(target: &Target) -> Result<Observer> {
    let deadline = clock::after(FIRST_PASS_LIMIT);
    let mut observer = Observer::within(target, FIRST_PASS_LIMIT)?;
    observer.follow_until(deadline, |observer| {
        let is_unknown = observer.model.cluster.servers.iter().any(|row| row.role == ServerRole::Unknown);
        observer.has_seen(Source::Checks) && observer.has_seen(Source::Registrations) && !is_unknown
    });
    Ok(observer)
}

fn second_pass(target: &Target, observer: Option<&mut Observer>, earliest: WallTime) -> Result<Surveyed> {
    let pause = Duration::from_micros(earliest.micros_since(clock::now()));
    thread::scope(|scope| {
        let survey = scope.spawn(|| {
            thread::sleep(pause);
            survey::take(target, Depth::Transient)
        });
        finish(survey, observer)
    })
}

/// Waits for a survey, and keeps the model current meanwhile.
fn finish(
    survey: thread::ScopedJoinHandle<'_, Result<Surveyed>>,
    mut observer: Option<&mut Observer>,
) -> Result<Surveyed> {
    while let Some(observer) = observer.as_mut()
        && !survey.is_finished()
    {
        observer.follow_until(clock::after(Duration::from_millis(20)), |_| false);
    }
    survey.join().map_err(|_| eyre!("an internal task failed"))?
}

fn findings_of(model: &Model, Surveyed { survey, .. }: &mut Surveyed) -> Vec<Finding> {
    // The rules compare the catalog with members and checks, so it is of no use unless both are known.
    if !model.cluster.checks.known || !model.cluster.members.known {
        survey.catalog = None;
    }
    for node in survey.catalog.iter_mut().flatten() {
        node.serf_health = model.cluster.checks.find(&node.name, SERF_HEALTH).map(|check| check.health);
    }
    survey.checks = model.cluster.checks.known.then(|| model.cluster.checks.rows().len());
    diagnose(&attention::facts(model, survey))
}

/// Keeps the lasting findings of the first pass, and only those transient findings that both passes have.
fn confirmed(first: Vec<Finding>, second: Vec<Finding>) -> Vec<Finding> {
    let newer = |old: Finding| {
        if old.id.is_transient() {
            second.iter().find(|new| (new.id, &new.subject) == (old.id, &old.subject)).cloned()
        } else {
            Some(old)
        }
    };
    first.into_iter().filter_map(newer).collect()
}

/// Adjusts the omissions by the conditions that the servers have collected. These stand in for agents that are out of
/// reach; if they are missing, nothing shows that the agents are well.
fn weigh_conditions(model: &Model, Surveyed { survey, omissions, .. }: &mut Surveyed) {
    let reporting = || model.cluster.members.lan().map(|it| &it.state).filter(|state| is_quorate(&state.tags));
    let is_missing = match &survey.conditions {
        Some(all) if all.collector.is_empty() => reporting().any(|state| is_server(state) && is_up(state.status)),
        Some(_) => {
            omissions.remove_agents(&reporting().map(|state| state.name.as_str()).collect());
            false
        }
        None => survey
            .agents
            .first()
            .is_some_and(|here| here.log.has_conditions || reporting().any(|state| state.name == here.node)),
    };
    if is_missing {
        omissions.add_serious(CONDITIONS, t!("without them, most problems of agents stay unseen"), t!("run it again"));
    }
}

/// Adds the omissions for what the model lacks, such as members and checks that ACLs hide.
fn add_omissions(model: &Model, omissions: &mut Omissions) {
    let other_token = t!("give a token with read permissions for agents, nodes, services and operators");
    if !model.cluster.has_data() {
        return;
    }
    let is_filtered = model.is_filtered_by_acls(&MEMBERS) || model.is_filtered_by_acls(&CHECKS);
    omissions.is_token_weak |= is_filtered;
    if model.cluster.sees_no_members() {
        omissions.add_serious("members and catalog", t!("the token lacks node:read"), other_token);
    } else if is_filtered {
        omissions.add("some members or checks", t!("ACLs hide them"), "", other_token);
    } else if !model.cluster.checks.known {
        omissions.add("checks and catalog", t!("no answer"), "", t!("run it again with a leader"));
    }
    let unseen = model.cluster.servers.iter().filter(|row| row.in_raft && row.up.is_none());
    if !model.cluster.are_votes_known() {
        omissions.add_serious(
            "quorum and replication",
            t!("the votes are unknown; reading them needs operator:read"),
            other_token,
        );
    } else {
        for row in unseen {
            omissions.add("quorum and replication", t!("nothing is known of"), row.name(), t!("add `--addr` for each"));
        }
    }
    if model.cluster.raft.is_view_partial() {
        let fix = t!("ask an agent that has contact with the leader");
        omissions.add("members and catalog", t!("no contact with the leader at"), model.cluster.agent_node(), fix);
    }
}

#[cfg(test)]
mod tests {
    use shared_api::conditions::Severity;
    use shared_diagnosis::Rule::{ClockSkew, ServiceNotSynced};

    use super::*;

    #[test]
    fn unread_conditions_are_a_warning_at_an_agent_that_keeps_them() {
        for (has_conditions, expected) in [(true, Some(Severity::Warning)), (false, None)] {
            let mut surveyed = Surveyed::default();
            surveyed.survey.agents.push(AgentFacts::default());
            surveyed.survey.agents[0].log.has_conditions = has_conditions;
            weigh_conditions(&Model::new(Setup::default()), &mut surveyed);
            assert_eq!(surveyed.omissions.into_findings().next().map(|omission| omission.severity), expected);
        }
    }

    #[test]
    fn a_transient_finding_counts_only_if_both_passes_have_it() {
        let finding =
            |id, subject, evidence: &str| Finding { id, ..Finding::new(Severity::Warning, subject, evidence, "") };
        let first = vec![
            finding(ServiceNotSynced, "a", "old"),
            finding(ServiceNotSynced, "b", "old"),
            finding(ClockSkew, "a", "old"),
        ];
        let second = vec![finding(ServiceNotSynced, "b", "new"), finding(ServiceNotSynced, "c", "new")];
        assert_eq!(confirmed(first, second), [finding(ServiceNotSynced, "b", "new"), finding(ClockSkew, "a", "old")]);
    }
}
