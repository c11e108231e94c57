//! The command palette: edits its text, and runs the selected command as its key would.

use shared_cluster::operation::{OperationKind, Task};
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::rows::node::status_word;

use super::{dialog, update};
use crate::keymap::commands::{self, Command, Run, STATUSES};
use crate::keymap::{self, TABLE, Valid};
use crate::messages::{Action, DialogKey, Effect, Msg, PaletteKey, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::groups::field_names;
use crate::model::place::Overlay;
use crate::panes::{groups, navigation, status};
use crate::subjects::answer::kind::question_ref;
use crate::subjects::datacenter::restore_snapshot::RestoreSnapshot;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::raft::kind::REPLICATION;
use crate::subjects::services::kind::SERVICES;
use crate::subjects::target;
use crate::text::text_field::Edit;

pub(super) fn open(model: &mut Model, text: &str) {
    model.place.palette.open();
    model.place.palette.set(text.to_owned());
    model.place.overlay = Overlay::Palette;
    model.place.overlay_top = 0;
}

/// Handles a key other than Enter.
pub(super) fn key(model: &mut Model, key: PaletteKey) {
    match key {
        PaletteKey::Char(c) => {
            model.place.palette.insert(c.encode_utf8(&mut [0; 4]));
        }
        PaletteKey::Edit(Edit::Backspace) if model.place.palette.text.is_empty() => model.place.overlay = Overlay::None,
        PaletteKey::Edit(Edit::Right) if model.place.palette.cursor.is_at_end() => complete(model),
        PaletteKey::Edit(edit) => model.place.palette.edit(edit),
        PaletteKey::Next => {
            let matches = commands::find(model, &model.place.palette.text).len();
            model.place.palette.next(matches);
        }
        PaletteKey::Previous => model.place.palette.previous(),
        PaletteKey::Complete => complete(model),
        // Enter is handled by `run`, which needs the present model.
        PaletteKey::Run => {}
    }
}

fn complete(model: &mut Model) {
    if let Some(command) = selected(model) {
        model.place.palette.set(command.completion());
    }
}

fn selected(model: &Model) -> Option<Command> {
    commands::find(model, &model.place.palette.text).into_iter().nth(model.place.palette.at)
}

/// Runs the selected command. A command that works on another screen opens that screen first.
pub(super) fn run(model: &mut Model) -> Vec<Effect> {
    let shown = model.shown_mut();
    shown.dirty = true;
    let Some(command) = selected(shown) else {
        let text = why_not(shown, shown.place.palette.text.trim());
        return status::reject(shown, text);
    };
    let works_here = match command.run {
        Run::Action(action) => is_valid_here(shown, action),
        Run::List(_) => true,
        Run::Goto | Run::Context | Run::Ask(_) => command.argument.is_some(),
    };
    if !works_here && command.argument.is_none() && command.completion().ends_with(' ') {
        // Without a selected row the command needs its argument, so the palette stays open and completes its name.
        shown.place.palette.set(command.completion());
        return Vec::new();
    }
    shown.place.palette.remember(command.completion().trim());
    shown.place.overlay = Overlay::None;
    shown.place.status_message = None;
    match (command.run, command.argument) {
        (Run::Context, argument) => vec![Effect::OpenContext(argument.unwrap_or_default())],
        (Run::List(kind), _) => navigation::follow(shown, &kind.whole_list()),
        (Run::Ask(question), argument) => {
            navigation::follow(shown, &question_ref(question, &argument.unwrap_or_default()))
        }
        (Run::Goto, argument) => goto(shown, &argument.unwrap_or_default()),
        (Run::Action(action), Some(argument)) => with_argument(model, action, &argument),
        (Run::Action(action), None) => {
            if !works_here && let Some(screen) = screen_for(shown, action) {
                shown.place.screen = screen;
                shown.place.trail.clear();
            }
            focus_kind_with(shown, action);
            update(model, Msg::Action(action))
        }
    }
}

/// Moves the focus to the pane of this screen whose rows the action applies to.
fn focus_kind_with(model: &mut Model, action: Action) {
    let has_action = |kind: &&ObjectKind| {
        TABLE.iter().any(|binding| match binding.valid {
            Valid::Change(operation, keys) => action == Action::OpenDialog(operation) && kind.has_keys(keys),
            _ => false,
        })
    };
    if let Some(kind) = std::iter::once(model.focused()).chain(ObjectKind::on(model.place.screen)).find(has_action) {
        navigation::focus(model, kind);
    }
}

fn is_valid_here(model: &Model, action: Action) -> bool {
    screen_for(model, action) == Some(model.place.screen)
}

fn screen_for(model: &Model, action: Action) -> Option<Screen> {
    commands::bindings_of(action).find_map(|binding| commands::screen_for(model, binding))
}

/// Why no command matches: a command of this name may be unavailable now.
fn why_not(model: &Model, text: &str) -> String {
    let (name, argument) = text.split_once(' ').unwrap_or((text, ""));
    let mut actions = TABLE.iter().flat_map(|binding| binding.presses.iter().map(move |press| (binding, press.2)));
    match actions.find(|(_, action)| commands::name(*action) == name) {
        Some((binding, _)) if commands::screen_for(model, binding).is_none() => {
            format!("{name} {}", keymap::reason(model, binding))
        }
        Some((_, Action::OpenDialog(kind))) => {
            let why = target::unavailable_reason(model, kind, argument.trim());
            why.unwrap_or_else(|| t!("{name} does not apply to {argument}", name, argument = format!("{argument:?}")))
        }
        Some((_, Action::Group)) => {
            let fields = field_names(model, model.focused()).join(" ");
            t!("unknown field {field}; fields: {fields}", field = argument.trim(), fields)
        }
        _ => t!("no command matches {text}", text = format!("{text:?}")),
    }
}

fn with_argument(model: &mut Model, action: Action, argument: &str) -> Vec<Effect> {
    match action {
        Action::Datacenter => vec![Effect::OpenDatacenter(argument.to_owned())],
        Action::Group => {
            groups::group(model.shown_mut(), argument);
            Vec::new()
        }
        Action::OpenDialog(OperationKind::Join) => {
            let mut effects = update(model, Msg::Action(action));
            effects.extend(dialog::paste(model.shown_mut(), argument));
            effects
        }
        Action::OpenDialog(OperationKind::Task(Task::Import)) => {
            let mut effects = update(model, Msg::Action(action));
            if model.form().is_some() {
                effects.extend(dialog::paste(model, argument));
                effects.extend(dialog::key(model, DialogKey::NextField));
            }
            effects
        }
        Action::OpenDialog(kind @ OperationKind::Task(Task::RestoreSnapshot)) => {
            let effects = update(model, Msg::Action(action));
            if model.form().is_some_and(|form| form.kind() == kind) {
                dialog::show(model, RestoreSnapshot::of(argument).into());
            }
            effects
        }
        Action::FilterOpen => {
            let mut effects = Vec::new();
            if !is_valid_here(model.shown(), action) {
                effects = update(model, Msg::Action(Action::Show(Screen::Members)));
            }
            let keys = [Action::FilterOpen, Action::FilterEdit(Edit::Clear)]
                .into_iter()
                .chain(argument.chars().map(Action::FilterChar));
            for key in keys.chain([Action::FilterApply]) {
                effects.extend(update(model, Msg::Action(key)));
            }
            effects
        }
        // Operations and demo faults act on the selected row.
        _ => {
            let shown = model.shown_mut();
            let target = match action {
                Action::OpenDialog(OperationKind::Transfer | OperationKind::RemovePeer) => {
                    let server = shown.cluster.servers.iter().find(|row| row.node == argument);
                    server.map_or(REPLICATION.whole_list(), |server| REPLICATION.object(&server.id))
                }
                _ => MEMBERS.object(argument),
            };
            ObjectKind::of(target.kind).list.inspect(|list| list.clear_marks(shown));
            let mut effects = navigation::jump(shown, &target);
            effects.extend(update(model, Msg::Action(action)));
            effects
        }
    }
}

/// Shows a node, a service, or the first member with a status.
fn goto(model: &mut Model, target: &str) -> Vec<Effect> {
    if let Some(key) = target.strip_prefix('/')
        && model.cluster.services.find(target).is_none()
    {
        return navigation::jump(model, &key_ref(key));
    }
    let status = STATUSES.into_iter().find(|status| status_word(*status) == target);
    let with_status =
        status.and_then(|status| model.cluster.members.lan().find(|member| member.state.status == status));
    let node = match with_status {
        Some(member) => Some(member.state.name.clone()),
        None if target == "leader" => model.cluster.raft.leader_name().map(str::to_owned),
        None => model.cluster.members.find(Pool::Lan, target).map(|member| member.state.name.clone()),
    };
    let object = node.map_or_else(|| SERVICES.object(target), |node| MEMBERS.object(node));
    navigation::jump(model, &object)
}
