//! Rebuilds derived state: server rows, impacts, problems, timeline, sort orders and selections. Runs once per
//! frame, so that a burst of messages costs one sort.

use shared_cluster::impact;
use shared_cluster::mark::Mark;
use shared_cluster::server::ServerRow;
use shared_cluster::timeline::Phase;
use shared_cluster::wording::short_name::shared_domain;
use shared_i18n::t;

use super::{compare, dialog, discovery, key_history, lookup, operation, task, tour, watch};
use crate::messages::{Effect, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::pane_layout::Layout;
use crate::model::place::Overlay;
use crate::observe::{log_entries, public_status};
use crate::panes::{navigation, selection};
use crate::subjects::doctor;
use crate::subjects::keys::secret;
use crate::subjects::overview::{attention, focus};
use crate::table::list::SelectionMode;

/// Rebuilds derived state. Returns the effects for data that is needed now.
pub fn refresh_derived(model: &mut Model) -> Vec<Effect> {
    if let Some(past) = &mut model.past {
        refresh_derived(past);
    }
    let rows = public_status::server_rows(&model.cluster);
    let roles = |rows: &[ServerRow]| rows.iter().map(|row| (row.id.clone(), row.role)).collect::<Vec<_>>();
    if roles(&rows) != roles(&model.cluster.servers) {
        // Sort and filter the members again, because that can depend on their roles in Raft.
        model.cluster.members.table.invalidate();
    }
    model.cluster.servers = rows;
    model.cluster.impacts = impact::impacts(&model.cluster.servers);
    if model.cluster.raft.unobserved_since.is_none() && !model.cluster.raft.reports.is_empty() {
        timeline(model);
    }
    watch::expire_registrations(model);
    if model.place.screen == Screen::Overview {
        model.cluster.services.count_instances(&model.cluster.checks);
    }
    let second = model.second();
    if model.cluster.attention.gathered_in.replace(second) != Some(second) {
        let members = model.cluster.members.lan().map(|member| member.state.name.as_str());
        let servers = model.cluster.servers.iter().map(|row| row.node.as_str());
        model.cluster.domain = shared_domain(members.chain(servers)).to_owned();
        model.cluster.members.find_late(model.cluster.now);
        model.cluster.network.forget_departed(&model.cluster.members, model.cluster.now);
        model.cluster.attention.rows = attention::gather(model);
    }
    model.cluster.attention.lead = focus::lead(model);
    refresh_panes(model);
    navigation::arrive(model);
    secret::follow_selection(model);
    // Update operations and dialogs only in the model of the present, to which they always refer.
    if model.playhead.is_none() {
        if model.setup.demo
            && let Some(next) = model.demo.tour.next(model)
        {
            model.demo.tour = next;
        }
        tour::select_target(model);
        operation::advance(model);
        dialog::refresh(model);
        let mut effects = discovery::effects(model);
        effects.extend(dialog::effects(model));
        effects.extend(task::advance(model));
        effects.extend(task::watch_processes(model));
        effects.extend(doctor::update::examine(model));
        effects.extend(lookup::effects(model));
        effects.extend(key_history::effects(model));
        if let Some(past) = &mut model.past {
            past.cluster.private.lookup.clone_from(&model.cluster.private.lookup);
        }
        effects.extend(compare::watch(model));
        effects.extend(watch::watch(model));
        if model.cluster.is_refused() && !std::mem::replace(&mut model.cluster.was_token_asked, true) {
            effects.push(Effect::AskToken);
        }
        return effects;
    }
    Vec::new()
}

fn refresh_panes(model: &mut Model) {
    let screen = model.place.screen;
    // Skip a kind whose rows another pane on this screen mirrors, since two panes must not both scroll one list.
    let is_mirrored = |kind| ObjectKind::on(screen).any(|it| it.mirrors == Some(kind) && it.list.is_some());
    let always = ObjectKind::all().filter(|kind| kind.pane.is_refreshed_while_hidden && !is_mirrored(kind));
    let visible = ObjectKind::on(screen).filter(|kind| !kind.pane.is_refreshed_while_hidden);
    for kind in always.chain(visible) {
        selection::refresh(model, kind, page(model, kind), selection_mode(model, kind));
    }
}

/// The selection mode of a pane. The selection is held on its row while that row is pinned for an operation, has its
/// details open, or is the awaited target of a link.
fn selection_mode(model: &Model, kind: &'static ObjectKind) -> SelectionMode {
    let is_pinned = model.place.pinned_node.is_some() && kind.lists_nodes;
    let shows_detail = model.focused() == kind && matches!(model.place.overlay, Overlay::Detail | Overlay::Json);
    let is_awaited = model.place.arrival.as_ref().is_some_and(|it| it.target.kind == kind.id && it.target.id.is_some());
    if is_pinned || shows_detail || is_awaited { SelectionMode::Held } else { (kind.pane.selection_mode)(model) }
}

/// Number of visible rows of a pane.
pub(super) fn page(model: &Model, kind: &'static ObjectKind) -> usize {
    if model.layout() == Layout::Tiny {
        return 1;
    }
    let height = if model.is_single() { model.body_height() } else { (kind.pane.height)(model) };
    usize::from(height.saturating_sub((kind.pane.overhead)(model, height)))
}

/// Records the current role of each server on the timeline. More precise records from events are kept.
fn timeline(model: &mut Model) {
    let now = model.cluster.now;
    // Record the start of the term here, because polling reports the term later than the leader's name.
    if let Some((term, since)) = model.cluster.raft.leader_info().and_then(|info| info.term.zip(info.since)) {
        model.cluster.raft.timeline.terms.entry(term).or_insert(since);
    }
    model.cluster.raft.timeline.set_servers(&model.cluster.servers);
    let mut changes = Vec::new();
    for row in &model.cluster.servers {
        if row.node != row.id && !row.node.is_empty() {
            model.cluster.raft.timeline.rename(&row.id, &row.node);
        }
        let before = model.cluster.raft.timeline.at(&row.node, now);
        let Some(phase) = Phase::of(row, &model.cluster.raft) else { continue };
        if phase == Phase::CutOff {
            let since = row.down_since.unwrap_or(now);
            model.cluster.network.overturn(&row.node, since);
            if model.cluster.raft.timeline.record_cut_off(&row.node, since, now) {
                changes.push((Mark::Warning, t!("{name} is cut off", name = row.node)));
            }
            continue;
        }
        if before == Some(Phase::CutOff) && matches!(phase, Phase::Follower | Phase::Leader) {
            changes.push((Mark::Good, t!("{name} has contact with the other servers again", name = row.node)));
        }
        model.cluster.raft.timeline.record(&row.node, now, phase);
    }
    for (mark, text) in changes {
        log_entries::raft(&mut model.cluster, now, "console", mark, text);
    }
}
