//! Transfers the leadership to another voter.

use shared_cluster::election::{Election, OutageDuration, Outcome};
use shared_cluster::mark::Mark;
use shared_cluster::node_change::{NodeChange, NodeFacts};
use shared_cluster::operation::OperationKind;
use shared_cluster::server::ServerRow;
use shared_cluster::wording::consequences::marked;
use shared_i18n::t;
use shared_text::format;

use crate::messages::Screen;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView};
use crate::model::actions::progress::FOLLOW_US;
use crate::model::actions::{Definition, DialogAction, Opening, Plan, Refusal, Title};
use crate::model::dialog::Field;
use crate::model::operation::Operation;
use crate::model::rollout::version_without_transfer;
use crate::subjects::target::{facts, find_server, selected_server, server_facts};

/// Time within which even a polled agent reports a new leader.
const TRANSFER_US: u64 = 15_000_000;
/// Time for a new leader's first commit, before the transfer is reported without the time that it took.
const FIRST_COMMIT_US: u64 = 1_000_000;

pub(crate) const DEFINITION: Definition = Definition {
    offered_if: Some(|model| model.place.screen == Screen::Raft && open(model).is_ok()),
    needs_local_agent: true,
    usage: |program, _| Some(format!("{program} operator raft transfer-leader")),
    ..Definition::new(|| t!("Transfer leadership"), open)
};

#[derive(Clone, Debug, PartialEq)]
pub struct Transfer {
    /// Name of the leader.
    from: String,
    /// Raft ID of the new leader; `None` lets the current leader choose.
    pub target: Option<String>,
    /// Raft ID or name of the leader at the time of the request, and its term.
    leader_before: Option<String>,
    term_before: Option<u64>,
}

fn open(model: &Model) -> Result<Opening, Refusal> {
    if model.cluster.raft.leader_info().is_none() {
        return Err(Refusal::NoLeader);
    }
    if transfer_targets(model).next().is_none() {
        return Err(Refusal::NoOtherVoter);
    }
    let from = model.cluster.raft.leader_name().unwrap_or_default().to_owned();
    let target = selected_server(model).filter(|row| row.in_raft).map(|row| row.id.clone());
    let mut action = Transfer { from, target, leader_before: None, term_before: None };
    if action.blocked_reason(model).is_some() {
        action.target = None;
    }
    Ok(action.into())
}

impl DialogAction for Transfer {
    fn kind(&self) -> OperationKind {
        OperationKind::Transfer
    }

    fn subject(&self) -> &str {
        &self.from
    }

    fn title(&self, model: &Model) -> Title {
        let is_sent = self.leader_before.is_some();
        let rest = if is_sent { t!("from {leader}", leader = self.from) } else { current_leader(model) };
        Title { rest, ..Title::default() }
    }

    fn button(&self) -> &'static str {
        t!("Transfer")
    }

    fn fields(&self) -> Vec<Field> {
        vec![Field::Choice]
    }

    fn first_focus(&self) -> Field {
        Field::Do
    }

    fn next_choice(&mut self, model: &Model) {
        let ids: Vec<&str> = transfer_targets(model).map(|row| row.id.as_str()).collect();
        let at = self.target.as_deref().and_then(|target| ids.iter().position(|id| *id == target));
        let next = at.map_or(0, |at| at + 1);
        self.target = ids.get(next).map(|id| (*id).to_owned());
    }

    fn refresh(&mut self, model: &Model) -> bool {
        let leader = model.cluster.raft.leader_name().unwrap_or_default();
        std::mem::replace(&mut self.from, leader.to_owned()) != leader
    }

    fn blocked_reason(&self, model: &Model) -> Option<String> {
        let (change, node) = self.node_change(model);
        change.obstacle(&node).map(|obstacle| obstacle.to_string())
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        let model = view.model();
        let (change, node) = self.node_change(model);
        let mut effects = change.sentences(&node);
        if let Some(version) = version_without_transfer(model) {
            let text = t!("Consul {version} cannot transfer the leadership: that needs 1.15 or later", version);
            effects.push(marked(Mark::Warning, text));
        }
        let servers = transfer_targets(model).map(|row| (row.name(), self.target.as_ref() == Some(&row.id)));
        let fields = view.choice(t!("to"), std::iter::once((t!("newest log"), self.target.is_none())).chain(servers));
        Body { effects: view.unless_blocked(effects), fields, ..Body::default() }
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let (change, node) = self.node_change(model);
        Some(Plan::request(model, change.request(&node)))
    }

    fn begin(&mut self, model: &mut Model) {
        self.leader_before = leader(model);
        self.term_before = model.cluster.raft.term;
    }

    /// Ends the operation when a new leader is known, or when the old leader turns out to have stayed.
    fn follow(&mut self, model: &mut Model, operation: &mut Operation) {
        let now = model.cluster.now;
        let after = format::millis(now.micros_since(operation.started) / 1_000);
        let Some(leads) = leader(model) else {
            let text = "no leader: an election is running";
            if !operation.has(text) {
                operation.step(now, Mark::Candidate, text.to_owned());
            }
            if now.micros_since(operation.started) > FOLLOW_US {
                operation.end(now, Mark::Failed, t!("no leader {after} after the request", after));
            }
            return;
        };
        let name = model.cluster.raft.leader_name().unwrap_or_default().to_owned();
        let is_new_term = model.cluster.raft.term > self.term_before;
        let term = match model.cluster.raft.term {
            Some(term) if is_new_term => t!(" term {term}", term),
            _ => String::new(),
        };
        let wanted = self.target.as_deref().filter(|to| *to != leads);
        if self.leader_before.as_ref() != Some(&leads) {
            let since = model.cluster.raft.leader_info().and_then(|leader| leader.since);
            let gap = match outage_before(model, model.cluster.raft.term) {
                Some(OutageDuration::Millis(ms)) => t!(", no writes for {time}", time = format::millis(ms)),
                None if since.is_some_and(|since| now.micros_since(since) < FIRST_COMMIT_US) => return,
                Some(OutageDuration::Unknown) | None => String::new(),
            };
            return match wanted {
                None => {
                    let text = t!("{name} leads{term} now, after {after}{gap}", name, term, after, gap);
                    operation.end(now, Mark::Good, text);
                }
                Some(wanted) => {
                    let wanted = find_server(model, wanted).map_or(wanted, |row| row.name());
                    let text = t!("{name} leads{term} now, not {wanted}{gap}", name, term, wanted, gap);
                    operation.end(now, Mark::Warning, text);
                }
            };
        }
        if operation.accepted.is_some_and(|taken| now.micros_since(taken) > TRANSFER_US) {
            operation.end(now, Mark::Warning, t!("the request succeeded, but {name} still leads{term}", name, term));
        } else if now.micros_since(operation.started) > FOLLOW_US {
            operation.end(now, Mark::Warning, t!("no response, and {name} still leads", name));
        }
    }
}

impl Transfer {
    fn node_change<'m>(&'m self, model: &'m Model) -> (NodeChange, NodeFacts<'m>) {
        let Some(id) = &self.target else { return (NodeChange::TransferToAny, facts(model, &self.from)) };
        let name = find_server(model, id).map_or(id.as_str(), ServerRow::name);
        (NodeChange::Transfer, server_facts(model, name, id))
    }
}

/// The line about the present leader, such as `from srv-1, which leads term 41 for 3h12m`.
fn current_leader(model: &Model) -> String {
    let raft = &model.cluster.raft;
    let Some(name) = raft.leader_name() else { return t!("no server leads now").to_owned() };
    let term = raft.term.map_or(String::new(), |term| t!(" term {term}", term));
    let since = raft.leader_info().and_then(|leader_info| leader_info.since);
    let age = since.map(|at| format::age_whole(model.cluster.now.micros_since(at)));
    let since = age.map_or(String::new(), |age| t!(" for {age}", age));
    t!("from {name}, which leads{term}{since}", name, term, since)
}

/// Voters other than the leader, in row order.
fn transfer_targets(model: &Model) -> impl Iterator<Item = &ServerRow> {
    model.cluster.servers.iter().filter(|row| row.vote == Some(true) && model.cluster.raft.leader_id() != Some(&row.id))
}

/// Raft ID of the leader, or its name or address while the ID is unknown.
fn leader(model: &Model) -> Option<String> {
    let info = model.cluster.raft.leader_info()?;
    info.id.clone().or_else(|| info.node.clone()).or_else(|| info.address.clone())
}

/// How long no write succeeded before the leader of this term committed; `None` until it has.
fn outage_before(model: &Model, term: Option<u64>) -> Option<OutageDuration> {
    let won = |election: &&Election| Some(election.term) == term && election.outcome == Outcome::Won;
    model.cluster.raft.elections.newest().find(won)?.outage
}
