//! The last two lines: the result of the last action or a note about this screen, and the keys.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_api::address;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::{t, translate};
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::keys::application::Application;
use crate::cluster::member::Member;
use crate::keymap::{Binding, Group, Scope, TABLE, commands, user_commands};
use crate::messages::connection::AgentKind;
use crate::messages::effect::Discover;
use crate::messages::{Action, DemoFault, FaultKind, Screen};
use crate::model::kind::{Open, groups};
use crate::model::place::Overlay;
use crate::model::scene::Scene;
use crate::model::{Model, Recording, discovery};
use crate::observe::public_status;
use crate::panes::filter_line;
use crate::subjects::actions;
use crate::subjects::keys::restore;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, piece};

/// How long the status line shows the response to a key, or the result of an operation.
const REMARK_US: u64 = 15_000_000;
const ENDED_US: u64 = 30_000_000;

/// A member that refutes at least this many suspicions within `FLAPPING_US` is reported as slow.
const FLAPS: usize = 3;
const FLAPPING_US: u64 = 600_000_000;

pub(super) fn status(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let kind = model.focused();
    if model.place.overlay == Overlay::None && !kind.pane.has_filter_line && model.filter().is_some_and(|it| it.open) {
        return filter_line::draw(scene, area, buf, kind, &[]);
    }
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let pieces = match last_action(scene) {
        Some((mark, text)) => {
            vec![piece(theme.glyph(mark), theme.mark(mark)), piece(format!(" {text}"), theme.part(Part::Text))]
        }
        None => vec![piece(note(scene), theme.part(Part::Text))],
    };
    line(buf, area, &pieces, scene.ellipsis());
}

/// Draws the next step of the guided demo. It has a line of its own, because responses to keys would replace it in the
/// status line.
pub(super) fn tour(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Some(text) = scene.model.tour_text() else { return };
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    line(buf, area, &[piece(text, scene.theme.part(Part::Strong))], scene.ellipsis());
}

/// The response to the last key, or the progress of the last operation.
fn last_action(scene: Scene<'_>) -> Option<(Mark, String)> {
    let model = scene.model;
    let is_fresh = |at: WallTime, us: u64| model.cluster.now.micros_since(at) < us;
    if let Some(remark) = model.place.status_message.as_ref().filter(|remark| is_fresh(remark.at, REMARK_US)) {
        return Some((remark.mark, remark.text.clone()));
    }
    if let Some(run) = model.activity.task.as_ref().filter(|run| !run.has_ended() && model.activity.dialog.is_none()) {
        let title = (actions::definition(OperationKind::Task(run.task)).name)();
        let name = commands::name(Action::OpenDialog(OperationKind::Task(run.task)));
        let progress = model.cluster.private.keys.application.as_ref().map(Application::progress);
        let last = progress.as_deref().or(run.steps.last().map(|step| step.text.as_str())).unwrap_or_default();
        return Some((Mark::Candidate, t!("{title} is running, :{name} shows it: {last}", title, name, last)));
    }
    if let Some(last) = model
        .activity
        .task
        .as_ref()
        .filter(|run| !matches!(run.task, Task::ExplainToken | Task::Datacenters))
        .and_then(|run| run.steps.last())
        .filter(|last| is_fresh(last.at, ENDED_US))
        && model.operations.newest().is_none_or(|operation| operation.started < last.at)
    {
        return Some((last.mark, last.text.clone()));
    }
    let operation = model.operations.newest().filter(|it| it.finished.is_none_or(|at| is_fresh(at, ENDED_US)))?;
    let last = operation.last()?;
    let age = match operation.finished {
        None => format!(", {}", format::age_whole(model.cluster.now.micros_since(operation.started))),
        Some(_) => String::new(),
    };
    Some((last.mark, format!("{}: {}{age}", operation.title(), last.translated())))
}

/// A note about the data on this screen.
fn note(scene: Scene<'_>) -> String {
    let model = scene.model;
    let hashicorp = model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::HashiCorp);
    let faults: Vec<String> = model.demo.faults.iter().filter_map(hidden_fault).collect();
    if !faults.is_empty() {
        return t!("In this demo: {faults}", faults = faults.join(t!(", ")));
    }
    if model.cluster.is_live() && model.cluster.is_outside_raft() {
        return t!("The leader adds this server again within a minute; L (leave) removes it for good.").to_owned();
    }
    if let Some(note) = reach(model) {
        return note;
    }
    match model.place.screen {
        Screen::KeyHistory => restore::view::history_note(model),
        Screen::Backup => restore::view::backup_note(model),
        Screen::Members => slow_member(scene).unwrap_or_default(),
        Screen::Raft if hashicorp => match discovery::unconnected(model).as_slice() {
            [] => t!("HashiCorp's agents do not report elections from before the console was started.").to_owned(),
            servers => {
                let names: Vec<&str> = servers.iter().map(|server| server.node.as_str()).collect();
                t!("The votes of {names} are unknown: d connects to them.", names = names.join(", "))
            }
        },
        _ => String::new(),
    }
}

/// Describes a fault that the status of the member does not show.
fn hidden_fault(DemoFault { node, kind }: &DemoFault) -> Option<String> {
    match kind {
        FaultKind::Killed => None,
        FaultKind::Paused => Some(t!("{node} is paused (H)", node)),
        FaultKind::Isolated => Some(t!("{node} is isolated (C)", node)),
    }
}

/// A note for the status line about what the console cannot see, because servers are unreachable or lack the token,
/// with the key that helps.
fn reach(model: &Model) -> Option<String> {
    let is_on_servers = matches!(model.place.screen, Screen::Overview | Screen::Raft);
    let is_blind = !model.cluster.is_live() && model.cluster.has_data();
    if model.playhead.is_some() && !model.cluster.raft.is_view_partial() {
        return None;
    }
    if let Some(note) = standby(model) {
        return Some(note.to_owned());
    }
    match discovery::needing_token(model) {
        Some(names) if is_on_servers || is_blind => {
            Some(t!("Without a token, the state and the votes of {names} are unknown: D sends this console's.", names))
        }
        _ if is_blind && !model.cluster.has_other_agent() && !discovery::unconnected(model).is_empty() => {
            Some(t!("d connects to the other servers, D with this console's token.").to_owned())
        }
        _ if is_blind || !model.cluster.raft.is_view_partial() => None,
        _ if model.cluster.raft.has_leader() => Some(t!(
            "Members and catalog are as {here} sees them: a uses another agent.",
            here = model.cluster.agent_node()
        )),
        _ => Some(
            t!("The other servers are unreachable and may be running: recovery (o) could split the cluster.")
                .to_owned(),
        ),
    }
}

/// A note about the loss of the agent in use. While that agent works, the Overview warns what its failure would hide.
/// After the failure, every screen says which data still update.
fn standby(model: &Model) -> Option<&'static str> {
    let needs_token = model.cluster.has_access_control() && model.setup.discover != Discover::WithToken;
    if public_status::is_only_source(&model.cluster) {
        return Some(t!("Agent lost: only quorum and leader update. D sends other servers the token."));
    }
    let is_calm = model.cluster.is_live() && !model.cluster.raft.is_view_partial();
    if model.place.screen != Screen::Overview || !is_calm || !public_status::lacks_standby(&model.cluster) {
        return None;
    }
    if !model.cluster.discovery.public_status.answering.as_ref()?.is_empty() {
        needs_token.then(|| t!("If this agent fails, only the quorum stays live: D sends the others the token."))
    } else if address::is_ssh(&model.cluster.agent()?.address) {
        Some(t!("If this agent fails, no other server is reachable: D logs in to them."))
    } else {
        Some(t!("If this agent fails, no other server is reachable: give more with --addr."))
    }
}

/// Reports a member that is alive, but answers probes too late again and again.
fn slow_member(scene: Scene<'_>) -> Option<String> {
    let model = scene.model;
    let is_slow = |member: &&Member| member.refutations(model.cluster.now, FLAPPING_US) >= FLAPS;
    let member = model.cluster.members.lan().find(is_slow)?;
    let name = &member.state.name;
    let count = member.refutations(model.cluster.now, FLAPPING_US);
    let port = member.state.port;
    Some(t!(
        "{name} refuted {count} suspicions in 10 min: it is alive but slow; check its CPU and UDP port {port}",
        name,
        count,
        port
    ))
}

/// A key and its word.
type Hint<'a> = (&'a str, &'a str);

/// The importance of a key in the footer. In a narrow terminal, keys of the last variant are dropped first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Always,
    Essential,
    /// The key acts on the pane in focus.
    Focus,
    Other,
    /// The key works alike on every screen.
    Common,
}

fn rank(model: &Model, binding: &Binding) -> Rank {
    match binding.footer {
        Some("help" | "quit") => Rank::Always,
        Some("detail" | "filter" | "leave" | "recovery") => Rank::Essential,
        _ if binding.group == Group::Demo => Rank::Essential,
        Some("sort" | "zoom") => Rank::Common,
        Some("step") if model.playhead.is_none() => Rank::Common,
        _ if binding.scope(model) == Scope::Focus => Rank::Focus,
        _ => Rank::Other,
    }
}

/// The keys of the open dialog, overlay or filter.
fn modal_keys(scene: Scene<'_>) -> Option<Vec<Hint<'static>>> {
    let model = scene.model;
    let up = if scene.theme.is_ascii() { "up" } else { "↑" };
    Some(match model.place.overlay {
        _ if model.activity.dialog.is_some() => {
            vec![("tab", t!("next")), ("enter", t!("select")), ("esc", t!("cancel"))]
        }
        Overlay::Palette => {
            vec![("enter", t!("run")), ("tab", t!("complete")), (up, t!("history")), ("esc", t!("close"))]
        }
        Overlay::Columns | Overlay::Export => vec![("j k", t!("move")), ("enter", t!("select")), ("esc", t!("close"))],
        Overlay::None if model.is_typing() => vec![("enter", t!("apply")), ("esc", t!("clear")), ("C-u", t!("erase"))],
        Overlay::None => return None,
        _ => vec![("j k", t!("scroll")), ("esc", t!("close"))],
    })
}

/// The keys of the screen that fit into this width.
fn screen_keys(model: &Model, width: u16) -> Vec<Hint<'_>> {
    let is_printed = |binding: &&Binding| binding.printed_keys(model) == binding.keys;
    let mut offered: Vec<_> = TABLE.iter().filter(|binding| binding.is_offered(model)).filter(is_printed).collect();
    offered.sort_by_key(|binding| match (binding.scope(model), binding.group) {
        // The keys that move come first, because they include `enter`, which opens the selected row.
        (_, Group::Move) => 0,
        (Scope::Focus, Group::View) => 1,
        (Scope::Focus, Group::Demo) => 2,
        (Scope::Focus, _) => 3,
        (Scope::OtherPane, _) => 4,
        (Scope::General, Group::View) => 5,
        (Scope::General, _) => 6,
    });
    let word = |word| match word {
        "detail" if groups::shown(model, model.focused()).is_some() => t!("rows"),
        "detail" if let Open::List(kind) = model.focused().open => (kind.words)(),
        "live" if model.setup.recording == Recording::Replay => t!("end"),
        word => translate(word),
    };
    let mut keys: Vec<(Rank, Hint<'_>)> = Vec::new();
    for (_, command) in user_commands::offered(model) {
        keys.extend(command.key.as_deref().map(|key| (Rank::Focus, (key, command.name.as_str()))));
    }
    for binding in offered {
        keys.extend(binding.footer.map(|footer| (rank(model, binding), (first_key(binding.keys), word(footer)))));
    }
    let columns = |(_, (key, word)): &(Rank, Hint<'_>)| text_width::of(key) + text_width::of(word) + 3;
    while keys.iter().map(columns).sum::<usize>() > usize::from(width) + 2
        && let Some(least) = (0..keys.len()).max_by_key(|at| keys[*at].0)
    {
        keys.remove(least);
    }
    keys.into_iter().map(|(_, hint)| hint).collect()
}

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let keys: Vec<Hint<'_>> = modal_keys(scene).unwrap_or_else(|| screen_keys(scene.model, area.width));
    let mut pieces: Vec<Piece<'_>> = Vec::new();
    for (at, (key, word)) in keys.into_iter().enumerate() {
        let gap = if at == 0 { "" } else { "  " };
        pieces.push(piece(format!("{gap}{key}"), theme.part(Part::Key)));
        pieces.push(piece(format!(" {word}"), theme.part(Part::Faint)));
    }
    line(buf, area, &pieces, "");
}

/// Returns the first of several keys. The help lists all.
fn first_key(keys: &'static str) -> &'static str {
    match keys {
        "space f" => "space",
        "enter esc" => "enter",
        "s S" => "s",
        "[ ]" => "[ ]",
        keys => keys,
    }
}
