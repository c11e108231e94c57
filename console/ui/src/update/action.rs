//! Applies key actions to the model.

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_values::secret::Hidden;

use super::{clipboard, compare, dialog, discovery, key_history, palette, reach, user_command};
use crate::messages::connection::AgentId;
use crate::messages::{Action, CopyFormat, DialogKey, Effect, Motion, Screen, Zoom};
use crate::model::actions::Refusal;
use crate::model::actions::marks::Marks;
use crate::model::export::{self, Format};
use crate::model::kind::ObjectKind;
use crate::model::kind::lists::List;
use crate::model::pane_layout::Layout;
use crate::model::place::{Overlay, StatusMessage};
use crate::model::{Model, offer};
use crate::panes::{groups, links, navigation, selection, status};
use crate::subjects::answer::kind::ANSWER;
use crate::subjects::events::kind::shown_log_mut;
use crate::subjects::events::{self, node_log};
use crate::subjects::keys::secret;
use crate::subjects::overview;
use crate::subjects::raft::recovery;
use crate::table::list::scrolled;
use crate::table::table_state::Grouping;
use crate::text::text_field::Edit;

/// The most bytes that are copied to the clipboard, since terminals limit the length of OSC 52.
const COPY_BYTES_MAX: usize = 64 << 10;

pub(super) fn apply(model: &mut Model, action: Action) -> Vec<Effect> {
    model.dirty = true;
    model.place.status_message = None;
    model.place.arrival = None;
    overview::focus::keep(model, action);
    selection::keep(model);
    if changes_problems(action) {
        model.cluster.attention.gathered_in = None;
    }
    if model.place.overlay == Overlay::Detail
        && let Some(effects) = links::key(model, action)
    {
        return effects;
    }
    if let Some(effects) = among_groups(model, action) {
        return effects;
    }
    match action {
        Action::Show(Screen::Changes) => crate::subjects::events::kind::show_changes(model),
        Action::Show(screen) => navigation::show_screen(model, screen),
        Action::ShowCompare => {
            navigation::show_screen(model, Screen::Network);
            compare::show(model);
        }
        Action::NextPane => move_focus(model, 1),
        Action::PreviousPane => move_focus(model, -1),
        Action::Move(motion) => go(model, motion),
        Action::SelectRow { kind, at } => select_row(model, ObjectKind::of(kind), at),
        Action::Open if model.place.overlay == Overlay::Columns => return change_list(model, action),
        Action::Save if model.place.overlay == Overlay::Export => return save_list(model),
        Action::Open => return navigation::open(model),
        Action::Left | Action::Right => move_sideways(model, action),
        Action::FilterOpen
        | Action::FilterChar(_)
        | Action::FilterEdit(_)
        | Action::FilterApply
        | Action::FindNext
        | Action::FindPrevious
        | Action::Wrap
        | Action::NextSort
        | Action::ReverseSort
        | Action::Columns
        | Action::Export => return change_list(model, action),
        Action::Group if focused_list(model).is_none() => {}
        Action::Group => palette::open(model, "group "),
        Action::Copy(format) => return copy(model, format),
        Action::Freeze if shown_log_mut(model).is_following() => shown_log_mut(model).freeze(),
        Action::Freeze | Action::Follow => shown_log_mut(model).follow(),
        Action::Log => return node_log::open(model),
        Action::NextLevel => return events::kind::next_level(model),
        Action::NextKind => shown_log_mut(model).show_next_kind(),
        Action::ZoomPane => model.place.zoomed = !model.place.zoomed,
        Action::NextValueFormat => model.cluster.private.keys.format = model.cluster.private.keys.format.next(),
        Action::Reveal => secret::toggle(model),
        Action::FolderHistory => key_history::open_folder_history(model),
        Action::Versions => key_history::open_selected_history(model),
        Action::NextList => return key_history::next_list(model),
        Action::PollNow if model.place.screen == Screen::Doctor => model.cluster.doctor.is_wanted = true,
        Action::PollNow if model.focused() == &ANSWER => model.cluster.private.inquiry.ask_again(),
        Action::PollNow => {
            model.cluster.private.keys.reading = None;
            return vec![Effect::PollNow(model.cluster.active)];
        }
        Action::OtherAgent => return next_agent(model),
        Action::Datacenter => palette::open(model, "datacenter "),
        Action::Compare => return compare::choose(model),
        Action::Discover { with_token: true } if reach::is_log_withheld(model) => return reach::reconsider(model),
        Action::Discover { with_token } => return discovery::begin(model, with_token),
        Action::Token => {
            model.cluster.private.keys.reading = None;
            return vec![Effect::AskToken];
        }
        Action::OpenDialog(kind) => return dialog::open(model, kind),
        Action::Mark => selection::toggle_mark(model),
        Action::MarkAll => selection::toggle_all_marks(model),
        Action::Dialog(key) => return dialog::key(model, key),
        // These actions are handled by `update`, which knows both the present and the past.
        Action::TimeTravel(_) | Action::Play(_) | Action::Back | Action::Quit => {}
        Action::Json => toggle(model, Overlay::Json),
        Action::Impact => toggle(model, Overlay::Impact),
        Action::Recovery => toggle(model, Overlay::Recovery),
        Action::DismissNotice => model.cluster.raft.lost_voters = None,
        Action::Save => return recovery::update::save(model),
        Action::ZoomTimeline(zoom) => {
            let all = model.cluster.raft.timeline.span_us(model.cluster.now);
            model.place.span.zoom(zoom == Zoom::In, all);
        }
        Action::Demo(action) => return dialog::demo(model, action),
        Action::UserCommand(at) => return user_command::start(model, at),
        Action::Palette => palette::open(model, ""),
        Action::Command(key) => palette::key(model, key),
        Action::Help => toggle(model, Overlay::Help),
        Action::Close => return vec![Effect::Quit],
        Action::Suspend => return vec![Effect::Suspend],
        Action::Redraw => return vec![Effect::Redraw],
    }
    Vec::new()
}

/// Opens the selected group, and refuses the actions that would reach a hidden row. Returns `None` for other actions,
/// and if the focused pane shows rows.
fn among_groups(model: &mut Model, action: Action) -> Option<Vec<Effect>> {
    model.focused().list?.settings(model).grouped_by()?;
    let refusal = match action {
        Action::Open => {
            show(model, Overlay::None);
            groups::open(model);
            return Some(Vec::new());
        }
        Action::Impact => Marks::OF_NODES.check(model).err()?,
        _ if model.activity.dialog.is_none() && needs_row(action) => Refusal::Grouped,
        _ => return None,
    };
    Some(status::reject(model, refusal.to_string()))
}

/// Whether an action refers to the selected row or to the columns, neither of which a pane with groups shows. The
/// dialogs decide that for themselves, since most take the rows of a group.
fn needs_row(action: Action) -> bool {
    matches!(
        action,
        Action::Json
            | Action::Copy(_)
            | Action::Log
            | Action::Compare
            | Action::Versions
            | Action::Demo(_)
            | Action::UserCommand(_)
            | Action::FindNext
            | Action::FindPrevious
            | Action::NextSort
            | Action::ReverseSort
            | Action::Columns
    )
}

/// Whether the list of problems must be gathered again right after this action. Gathering reads all members and checks,
/// so after other actions it waits for the next message or the next second.
fn changes_problems(action: Action) -> bool {
    matches!(
        action,
        Action::DismissNotice | Action::OtherAgent | Action::Discover { .. } | Action::Dialog(DialogKey::Confirm)
    )
}

/// Filters, sorts and searches the list of the focused pane, and chooses its columns.
fn change_list(model: &mut Model, action: Action) -> Vec<Effect> {
    match action {
        Action::Columns if focused_list(model).is_none() => {}
        Action::Columns | Action::Export => {
            model.place.choice = 0;
            toggle(model, if action == Action::Columns { Overlay::Columns } else { Overlay::Export });
        }
        Action::FindNext | Action::FindPrevious => {
            model.place.pinned_node = None;
            return find(model, action == Action::FindNext);
        }
        Action::NextSort | Action::ReverseSort => sort(model, action),
        Action::Wrap => {
            if let Some(list) = focused_list(model) {
                let settings = list.change(model);
                settings.wraps = !settings.wraps;
            }
        }
        Action::Open => {
            if let Some(list) = focused_list(model)
                && let Some(column) = list.choices(model).get(model.place.choice)
            {
                list.toggle(model, *column);
            }
        }
        _ => filter(model, action),
    }
    Vec::new()
}

fn show(model: &mut Model, overlay: Overlay) {
    model.place.overlay = overlay;
    model.place.overlay_top = 0;
}

fn toggle(model: &mut Model, overlay: Overlay) {
    show(model, if model.place.overlay == overlay { Overlay::None } else { overlay });
}

fn move_focus(model: &mut Model, by: isize) {
    model.place.pinned_node = None;
    // The Members screen has only one pane, so the key switches between the LAN and the WAN pool.
    if model.place.screen == Screen::Members {
        return model.cluster.members.switch_pool();
    }
    let kinds: Vec<_> = ObjectKind::on(model.place.screen).collect();
    let at = (focus_position(model) + kinds.len()).saturating_add_signed(by) % kinds.len();
    navigation::focus(model, kinds[at]);
}

fn focus_position(model: &Model) -> usize {
    ObjectKind::on(model.place.screen).position(|kind| kind == model.focused()).unwrap_or(0)
}

fn select_row(model: &mut Model, kind: &'static ObjectKind, at: usize) {
    navigation::focus(model, kind);
    model.place.pinned_node = None;
    if groups::go(model, Some(at), Motion::Stay) {
        return;
    }
    if let Some(list) = model.focused().list {
        list.select(model, at);
    }
}

/// Moves the focus to the previous or the next pane, without wrapping around at the first or last pane.
fn move_sideways(model: &mut Model, action: Action) {
    let count = ObjectKind::on(model.place.screen).count();
    let at = focus_position(model);
    let text = match action {
        Action::Left if model.place.overlay != Overlay::None => return show(model, Overlay::None),
        _ if model.place.overlay != Overlay::None => t!("j and k scroll, esc closes this"),
        Action::Left if at > 0 => return move_focus(model, -1),
        Action::Right if at + 1 < count => return move_focus(model, 1),
        _ if count == 1 => t!("this screen has one pane: numbers open the other screens"),
        Action::Left => t!("this is the first pane: l goes to the next one"),
        _ => t!("this is the last pane: h goes to the one before"),
    };
    model.place.status_message =
        Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text: text.to_owned() });
}

/// Scrolls the open overlay, or moves the selection of the focused pane.
fn go(model: &mut Model, motion: Motion) {
    if model.place.overlay == Overlay::None {
        return selection::select(model, motion);
    }
    let page = usize::from(model.body_height().max(2)) / 2;
    let choices = match model.place.overlay {
        Overlay::Columns => model.focused().list.map(|list| list.choices(model).len()),
        Overlay::Export => Some(Format::ALL.len()),
        _ => None,
    };
    let at = if choices.is_some() { model.place.choice } else { model.place.overlay_top };
    let to = scrolled(at, motion, page);
    match choices {
        Some(choices) => model.place.choice = to.min(choices.saturating_sub(1)),
        None => model.place.overlay_top = to,
    }
}

/// Undoes one level: the dialog or overlay, the open group, the groups, the filter, the marks, the zoom, the inner pane,
/// the link that was followed. Returns whether there was one.
pub(super) fn back(model: &mut Model) -> bool {
    model.place.arrival = None;
    if model.activity.dialog.is_some() {
        dialog::close(model);
    } else if navigation::shows_linked_details(model) {
        return navigation::back(model);
    } else if model.place.overlay != Overlay::None {
        show(model, Overlay::None);
    } else if !model.cluster.compare.attempts.is_empty() && offer::offer(model).is_some() {
        model.cluster.compare.attempts.clear();
    } else if let Some(grouping) = grouping(model) {
        groups::back(model, grouping);
    } else if let Some(filter) = model.filter_mut().filter(|filter| filter.open || !filter.text.is_empty()) {
        filter.open = false;
        filter.wipe();
    } else if let Some(list) = model.focused().list.filter(|list| !list.marked_ids(model).is_empty()) {
        list.clear_marks(model);
    } else if model.place.zoomed && model.layout() != Layout::Single {
        model.place.zoomed = false;
    } else {
        return navigation::back(model);
    }
    true
}

/// The grouping of the focused list, unless the user is typing a filter of its groups.
fn grouping(model: &Model) -> Option<Grouping> {
    let grouping = model.focused().list?.settings(model).grouping.clone();
    grouping.filter(|it| it.outer_filter.is_some() || !model.is_typing())
}

fn filter(model: &mut Model, action: Action) {
    // A pane that mirrors a part of another list has no filter, so move the focus to the original list.
    let original = model.focused().original();
    if model.filter().is_none() && original.list.is_some() {
        navigation::focus(model, original);
    }
    // Filtering means that the operator looks for another row, so the pinned node is released.
    model.place.pinned_node = None;
    // If the text names a time, the list goes to that time instead of being filtered by the text.
    let is_time = model.focused().list.is_some_and(|list| list.sought_time(model).is_some());
    let Some(filter) = model.filter_mut() else { return };
    match action {
        Action::FilterOpen => {
            filter.open = true;
            filter.edit(Edit::End);
        }
        Action::FilterApply => {
            filter.open = false;
            if is_time {
                filter.wipe();
            }
        }
        Action::FilterChar(c) => filter.put(c),
        Action::FilterEdit(edit) => filter.edit(edit),
        _ => {}
    }
}

/// Selects another row that matches the filter. From the first search on, the other rows are visible too.
fn find(model: &mut Model, is_forward: bool) -> Vec<Effect> {
    let mut effects = Vec::new();
    let Some(list) = focused_list(model) else { return effects };
    let mut message = t!("no filter to search for: / sets one").to_owned();
    if list.settings(model).filter.is_active() {
        list.go(model, Motion::Stay);
        list.change(model).filter.keeps_rows = true;
        effects = super::refresh_derived(model);
        let found: Vec<usize> = (0..list.len(model)).filter(|at| list.matches(model, *at)).collect();
        let at = list.position(model).1.unwrap_or(0);
        let next = if is_forward {
            found.iter().position(|found| *found > at).unwrap_or(0)
        } else {
            found.iter().rposition(|found| *found < at).unwrap_or(found.len().saturating_sub(1))
        };
        message = t!("no match").to_owned();
        if let Some(at) = found.get(next) {
            list.select(model, *at);
            message = t!("match {at} of {count}", at = next + 1, count = found.len());
        }
    }
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text: message });
    effects
}

/// The list of the focused pane. Reports if there is none.
fn focused_list(model: &mut Model) -> Option<&'static dyn List> {
    let list = model.focused().list;
    if list.is_none() {
        let text = t!("this pane has no list with columns: tab goes to the next one").to_owned();
        model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
    }
    list
}

fn sort(model: &mut Model, action: Action) {
    let Some(list) = focused_list(model) else { return };
    if action == Action::NextSort {
        return list.sort_next(model);
    }
    let settings = list.change(model);
    settings.reversed = !settings.reversed;
}

/// Writes the focused list in the selected format.
fn save_list(model: &mut Model) -> Vec<Effect> {
    let format = Format::ALL[model.place.choice.min(Format::ALL.len() - 1)];
    show(model, Overlay::None);
    match export::text(model, format) {
        Some(text) => vec![Effect::Save { name: export::file_name(model, format), text, is_public: false }],
        None => {
            let text = t!("nothing to export yet").to_owned();
            model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
            Vec::new()
        }
    }
}

fn copy(model: &mut Model, format: CopyFormat) -> Vec<Effect> {
    let text = clipboard::text(model, format);
    // A text is never cut, since a part of a command can delete other keys than the whole.
    if let Some(bytes) = text.as_ref().map(String::len).filter(|bytes| *bytes > COPY_BYTES_MAX) {
        let why = t!("not copied: {bytes} bytes, and a terminal takes only {most}", bytes, most = COPY_BYTES_MAX);
        return status::reject(model, why);
    }
    let (mark, message) = match &text {
        Some(_) if secret::hidden(model) != Hidden::Nothing => (Mark::Good, t!("copied without showing it").to_owned()),
        Some(text) if text.contains('\n') => {
            let count = text.lines().count();
            let first = text.lines().next().unwrap_or_default();
            (Mark::Good, t!("copied {count} lines: {first}", count, first))
        }
        Some(text) => (Mark::Good, t!("copied: {text}", text)),
        None => (Mark::Unknown, t!("nothing to copy from this row").to_owned()),
    };
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark, text: message });
    text.map(Effect::Copy).into_iter().collect()
}

fn next_agent(model: &mut Model) -> Vec<Effect> {
    let count = model.cluster.agents.len();
    let can_be_used = |at: &usize| model.cluster.agents[*at].can_be_used();
    let Some(next) = (1..count).map(|step| (usize::from(model.cluster.active.0) + step) % count).find(can_be_used)
    else {
        palette::open(model, "context ");
        return Vec::new();
    };
    model.cluster.active = AgentId(u8::try_from(next).unwrap_or(0));
    model.cluster.is_loading_snapshot = false;
    model.cluster.poll_errors.clear();
    model.cluster.private.keys.reading = None;
    vec![Effect::Attach(model.cluster.active)]
}
