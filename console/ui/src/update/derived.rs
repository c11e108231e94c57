//! Rebuilds derived state: server rows, impacts, problems, timeline, sort orders and selections. Runs once per
//! frame, so that a burst of messages costs one sort.

use shared::cluster::impact;
use shared::cluster::server::{self, ActiveAgent, LanMember, ServerRole, ServerRow};
use shared::event::MemberStatus;

use super::{catalog, compare, dialog, discovery, operation, panes};
use crate::connection::AgentKind;
use crate::model::attention;
use crate::model::list::SelectionMode;
use crate::model::panes::{Layout, Pane};
use crate::model::timeline::Phase;
use crate::model::{Model, Overlay, screens};
use crate::msg::{Effect, Screen};

/// Panes that are refreshed even while hidden, since other screens show their counts or rows. All others are sorted
/// only while they are visible.
const ALWAYS: [Pane; 6] = [Pane::Servers, Pane::Attention, Pane::Checks, Pane::Members, Pane::Elections, Pane::Events];

/// Rebuilds derived state. Returns the effects for data that is needed now.
pub fn refresh_derived(model: &mut Model) -> Vec<Effect> {
    if let Some(past) = &mut model.past {
        refresh_derived(past);
    }
    let live = model.is_live();
    let id = model.identity().map(|identity| identity.node_id.clone()).unwrap_or_default();
    let active = ActiveAgent { id: &id, live, leader_contact: model.raft.leader_contact.latest() };
    let members = model.members.lan().map(|member| LanMember { state: &member.state, since: member.since });
    let rows = server::rows(&model.raft, &model.raft.elections, members, active);
    let roles = |rows: &[ServerRow]| rows.iter().map(|row| (row.id.clone(), row.role)).collect::<Vec<_>>();
    if roles(&rows) != roles(&model.servers) {
        // Members can be sorted and filtered by role.
        model.members.table.invalidate();
    }
    model.servers = rows;
    model.impacts = impact::impacts(&model.servers);
    model.members.find_late(model.now);
    model.attention.rows = attention::gather(model);
    if live && model.is_outside_raft() {
        // An agent outside Raft cannot observe the others.
        model.raft.timeline.record_unknown(model.now);
    } else if live {
        timeline(model);
    }
    let on_screen = (screens::row(model.screen).panes)(model.layout());
    for pane in ALWAYS.iter().chain(on_screen.iter().filter(|pane| !ALWAYS.contains(pane))) {
        let (page, mode) = (page(model, *pane), selection_mode(model, *pane));
        panes::refresh(model, *pane, page, mode);
    }
    // Operations and dialogs always refer to the present.
    if model.moment.is_none() {
        if model.setup.demo
            && let Some(next) = model.tour.next(model)
        {
            model.tour = next;
        }
        operation::advance(model);
        dialog::refresh(model);
        let mut effects = discovery::connect(model);
        effects.extend(compare::watch(model));
        effects.extend(catalog::watch(model));
        if model.is_refused() && !std::mem::replace(&mut model.was_token_asked, true) {
            effects.push(Effect::AskToken);
        }
        return effects;
    }
    Vec::new()
}

/// Protects the selection of a row that is shown elsewhere or about to be changed.
fn selection_mode(model: &Model, pane: Pane) -> SelectionMode {
    let focus = model.pane();
    let is_same = focus == pane || (focus, pane) == (Pane::Replication, Pane::Servers);
    match pane {
        _ if model.pinned_node.is_some() && pane.lists_nodes() => SelectionMode::Held,
        _ if is_same && model.overlay == Overlay::Detail => SelectionMode::Held,
        Pane::Services if focus == Pane::Instances => SelectionMode::Held,
        Pane::Instances if is_same => SelectionMode::Pinned,
        _ => SelectionMode::Free,
    }
}

/// Number of visible rows of a pane.
fn page(model: &Model, pane: Pane) -> usize {
    if model.layout() == Layout::Tiny {
        return 1;
    }
    // Servers and Replication share one list, so use the pane on screen.
    let pane = if pane == Pane::Servers && model.screen == Screen::Raft { Pane::Replication } else { pane };
    let handler = panes::handler(pane);
    let height = if model.is_single() { model.body_height() } else { (handler.height)(model) };
    usize::from(height.saturating_sub((handler.overhead)(model, height)))
}

/// Records the current role of each server on the timeline. More precise records from events are kept.
fn timeline(model: &mut Model) {
    let now = model.now;
    let (has_leader, newer) = (model.raft.has_leader(), model.raft.newer_leader());
    // Polling reports the term after the leader's name. Events report both together.
    let is_polled = model.agent().is_some_and(|agent| agent.kind == Some(AgentKind::HashiCorp));
    let (since, term) = model.raft.leader_info().map_or((None, None), |info| (info.since, info.term));
    if let (true, Some(term), Some(since)) = (is_polled, term, since) {
        model.raft.timeline.terms.entry(term).or_insert(since);
    }
    for row in &model.servers {
        if row.node != row.id && !row.node.is_empty() {
            model.raft.timeline.rename(&row.id, &row.node);
        }
        let reported_leader = row.progress.reported_leader.as_deref();
        let phase = match row.role {
            // If the active agent is partitioned, trust what the other servers report themselves.
            _ if newer.as_ref().is_some_and(|newer| newer.id == row.id) => Phase::Leader,
            _ if newer.as_ref().is_some_and(|newer| reported_leader == Some(&newer.id)) => Phase::Follower,
            // A server may respond until the moment it leaves or fails.
            _ if matches!(row.status, Some(MemberStatus::Left | MemberStatus::Failed)) => Phase::Down,
            ServerRole::Follower | ServerRole::Learner if !has_leader => Phase::NoLeader,
            ServerRole::Leader => Phase::Leader,
            ServerRole::Unconfirmed => Phase::NoLeader,
            // Its last report said that it leads itself.
            ServerRole::Follower if reported_leader == Some(&row.id) => Phase::NoLeader,
            ServerRole::Follower | ServerRole::Learner => Phase::Follower,
            ServerRole::Candidate => Phase::Candidate,
            ServerRole::Silent => Phase::Down,
            ServerRole::Down if row.status != Some(MemberStatus::Leaving) => Phase::Down,
            // It runs, but the leader does not replicate to it.
            ServerRole::NotInRaft => Phase::NoLeader,
            ServerRole::Unknown if row.in_raft && row.up == Some(true) && !has_leader => Phase::NoLeader,
            _ => continue,
        };
        model.raft.timeline.record(&row.node, now, phase);
    }
}
