//! The commands of the palette: every action of the key table, every screen, and `goto`.
//!
//! Names and texts come from the tables, so that a new key or screen is a command without further code.

use shared_cluster::change_request::quoted;
use shared_cluster::inquiry::Question;
use shared_cluster::operation::{OperationKind, Task};
use shared_events::MemberStatus;
use shared_i18n::{t, translate};
use shared_lists::rows::node::status_word;

use super::operations::without_keys;
use super::{Binding, Group, Scope, TABLE, Valid, key_name};
use crate::messages::field::Field;
use crate::messages::lookup::Lookup;
use crate::messages::{Action, CopyFormat, Screen, TimeStep, Zoom};
use crate::model::Model;
use crate::model::kind::{ObjectKind, groups};
use crate::model::screens::{self, SCREENS, ScreenRow};
use crate::subjects::{actions, target};

/// The most completions of an argument that are offered at a time.
const ARGUMENTS_MAX: usize = 50;

/// The command names of those actions whose Rust names would mislead. All other names are derived from the variant.
const NAMES: &[(Action, &str)] = &[
    (Action::FilterOpen, "filter"),
    (Action::NextSort, "sort"),
    (Action::ReverseSort, "reverse-sort"),
    (Action::NextLevel, "level"),
    (Action::NextKind, "kinds"),
    (Action::ZoomPane, "zoom"),
    (Action::PollNow, "refresh"),
    (Action::ShowCompare, "compare"),
    (Action::Compare, "compare-node"),
    (Action::Discover { with_token: false }, "discover"),
    (Action::Discover { with_token: true }, "discover-with-token"),
    (Action::OpenDialog(OperationKind::Maintain), "maintenance"),
    (Action::Copy(CopyFormat::Row), "copy"),
    (Action::Copy(CopyFormat::Command), "copy-command"),
    (Action::TimeTravel(TimeStep::Present), "live"),
    (Action::TimeTravel(TimeStep::Freeze), "freeze-picture"),
    (Action::ZoomTimeline(Zoom::In), "zoom-in"),
    (Action::ZoomTimeline(Zoom::Out), "zoom-out"),
];

/// Alternative names of commands, which users know from k9s, vim and Consul.
const ALIASES: &[(&str, &str)] = &[
    ("q", "quit"),
    ("q!", "close"),
    ("qa", "close"),
    ("exit", "close"),
    ("h", "help"),
    ("home", "overview"),
    ("pulses", "overview"),
    ("no", "members"),
    ("nodes", "members"),
    ("peers", "raft"),
    ("po", "services"),
    ("pods", "services"),
    ("svc", "services"),
    ("ev", "events"),
    ("instances", "all-instances"),
    ("grep", "search"),
    ("dig", "dns"),
    ("logs", "events"),
    ("ctx", "context"),
    ("dc", "datacenter"),
    ("reload", "refresh"),
    ("login", "token"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Run {
    Action(Action),
    /// Selects a node, a service, a key, or the first member with a status.
    Goto,
    Ask(Question),
    /// Gives a list the focus.
    List(&'static ObjectKind),
    /// Opens a cluster of the configuration.
    Context,
}

/// Kind of argument that a command accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Argument {
    None,
    Node,
    /// A node, a service, a status or `leader`.
    Target,
    Address,
    Filter,
    /// A field of the focused list.
    Field,
    Context,
    Datacenter,
    /// Free text of this form.
    Text(&'static str),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    pub name: String,
    pub run: Run,
    pub takes: Argument,
    /// The argument, once it is typed or completed.
    pub argument: Option<String>,
    pub help: String,
    /// The name of a key that runs the same action; empty if there is none.
    pub key: String,
}

impl Command {
    /// The command's name with its argument, or with a placeholder for the argument that it takes.
    pub fn usage(&self) -> String {
        let takes = match (&self.argument, self.takes) {
            (Some(argument), _) => return format!("{} {argument}", self.name),
            (None, Argument::None) => return self.name.clone(),
            (None, Argument::Text(form)) => return format!("{} {form}", self.name),
            (None, Argument::Node) => t!("node"),
            (None, Argument::Target) => t!("node, service, status"),
            (None, Argument::Address) => t!("addresses"),
            (None, Argument::Filter) => t!("text"),
            (None, Argument::Field) => t!("field"),
            (None, Argument::Context | Argument::Datacenter) => t!("name"),
        };
        format!("{} <{takes}>", self.name)
    }

    /// The text that `tab` completes to.
    pub fn completion(&self) -> String {
        match &self.argument {
            Some(argument) => format!("{} {argument}", self.name),
            None if self.takes == Argument::None => self.name.clone(),
            None => format!("{} ", self.name),
        }
    }

    /// The shell command that does or shows the same as this command. There is none while another datacenter is shown,
    /// because it would name no datacenter.
    pub fn shell(&self, model: &Model) -> Option<String> {
        if model.cluster.agent().is_some_and(|agent| agent.is_remote()) {
            return None;
        }
        let program = model.cluster.program();
        let command = match self.run {
            Run::Action(Action::OpenDialog(kind)) => {
                return (actions::definition(kind).usage)(program, self.argument.as_deref());
            }
            Run::Action(Action::Discover { with_token: false }) => return Some("console discover".to_owned()),
            Run::Action(Action::Discover { with_token: true }) => {
                return Some("console discover --send-token".to_owned());
            }
            Run::Action(Action::Datacenter) => {
                return Some(format!("console --datacenter {}", quoted(self.argument.as_deref().unwrap_or("NAME"))));
            }
            Run::Action(Action::Group) => {
                let field = quoted(self.argument.as_deref().unwrap_or("FIELD"));
                return Some(format!("console get {} --group {field}", model.focused().original().verb?.name));
            }
            Run::Action(Action::Versions) => return Some("agent kv history KEY".to_owned()),
            Run::Action(Action::FolderHistory) => return Some("agent kv history -recurse FOLDER".to_owned()),
            Run::Action(Action::Impact) => return Some("console impact NODE".to_owned()),
            Run::Action(Action::Show(Screen::Overview)) => return Some("console status".to_owned()),
            Run::Action(Action::Show(Screen::Members)) => "members".to_owned(),
            Run::Action(Action::Show(Screen::Raft)) => "operator raft list-peers".to_owned(),
            Run::Action(Action::Show(Screen::Services)) => "catalog services".to_owned(),
            Run::Action(Action::Show(Screen::Events)) => "monitor".to_owned(),
            Run::Action(Action::Show(Screen::Network)) => "rtt NODE".to_owned(),
            Run::Action(Action::ShowCompare | Action::Show(Screen::Doctor)) => {
                return Some("console doctor".to_owned());
            }
            Run::Action(Action::Show(screen @ (Screen::Metrics | Screen::Access))) => {
                let verbs: Vec<&str> = ObjectKind::on(screen).filter_map(|kind| Some(kind.verb?.name)).collect();
                return Some(format!("console get {}", verbs.join(", ")));
            }
            Run::Action(Action::Show(Screen::Keys)) => "kv get -keys -separator=/".to_owned(),
            Run::Ask(question) => {
                let arguments = self.argument.as_deref().unwrap_or(question.example()).split_whitespace();
                let words: Vec<_> = std::iter::once(question.name()).chain(arguments).map(quoted).collect();
                return Some(format!("console {}", words.join(" ")));
            }
            Run::List(kind) => return Some(format!("console get {}", kind.verb?.name)),
            _ => return None,
        };
        Some(format!("{program} {command}"))
    }
}

/// The name of an action: `OpenDialog(ForceLeave)` is `force-leave`. Recordings hold the same words.
pub fn name(action: Action) -> String {
    if let Action::Show(screen) = action {
        return screens::row(screen).title.to_lowercase().replace(' ', "-");
    }
    if let Some((_, name)) = NAMES.iter().find(|(named, _)| *named == action) {
        return (*name).to_owned();
    }
    let words = format!("{action:?}");
    let inner = words.trim_end_matches(')').rsplit('(').next().unwrap_or_default();
    separated(inner)
}

/// The action with this name, or with this alias.
pub fn action_named(name: &str) -> Option<Action> {
    let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, of)| of);
    TABLE
        .iter()
        .flat_map(|binding| binding.presses)
        .map(|(_, _, action)| *action)
        .find(|action| self::name(*action) == name)
}

/// Converts a Rust name to the form of a command: `ForceLeave` becomes `force-leave`.
fn separated(words: &str) -> String {
    let mut name = String::new();
    for c in words.chars() {
        if c.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.extend(c.to_lowercase());
    }
    name
}

/// All commands that work now, here or on another screen.
pub fn all(model: &Model) -> Vec<Command> {
    let mut commands: Vec<Command> = SCREENS.iter().map(show).collect();
    commands.push(Command {
        name: "goto".to_owned(),
        run: Run::Goto,
        takes: Argument::Target,
        argument: None,
        help: t!("select a node, a service, a key or the first failed member").to_owned(),
        key: String::new(),
    });
    if !model.setup.preferences.contexts.is_empty() {
        commands.push(Command {
            name: "context".to_owned(),
            run: Run::Context,
            takes: Argument::Context,
            argument: None,
            help: t!("open another context from console.toml").to_owned(),
            key: String::new(),
        });
    }
    commands.extend(ObjectKind::all().filter(|kind| kind.request.is_some()).map(list));
    if model.playhead.is_none() {
        commands.extend(Question::ALL.into_iter().map(ask));
    }
    commands.extend(without_keys(model));
    // List the keys that move the selection last, so that they come first among the matches only if no other command
    // matches equally well.
    let (moving, other): (Vec<&Binding>, Vec<&Binding>) =
        TABLE.iter().partition(|binding| binding.group == Group::Move);
    let bindings = other.into_iter().chain(moving);
    for binding in bindings.filter(|binding| screen_for(model, binding).is_some()) {
        for command in of_binding(binding) {
            if !commands.iter().any(|known| known.name == command.name) {
                commands.push(command);
            }
        }
    }
    for (key, action) in &model.setup.preferences.keys {
        for command in &mut commands {
            if command.key == *key {
                command.key.clear();
            }
            if action.is_some_and(|action| command.run == Run::Action(action)) {
                command.key.clone_from(key);
            }
        }
    }
    commands.extend(super::user_commands::in_palette(model));
    commands
}

fn ask(question: Question) -> Command {
    Command {
        name: question.name().to_owned(),
        run: Run::Ask(question),
        takes: if question.usage().is_empty() { Argument::None } else { Argument::Text(question.usage()) },
        argument: None,
        help: question.help().to_owned(),
        key: String::new(),
    }
}

fn list(kind: &'static ObjectKind) -> Command {
    Command {
        name: kind.name().to_owned(),
        run: Run::List(kind),
        takes: Argument::None,
        argument: None,
        help: t!("list: {objects}", objects = (kind.words)()),
        key: String::new(),
    }
}

fn show(row: &ScreenRow) -> Command {
    let panes: Vec<&str> = ObjectKind::on(row.screen).map(|kind| (kind.words)()).collect();
    Command {
        name: name(Action::Show(row.screen)),
        run: Run::Action(Action::Show(row.screen)),
        takes: Argument::None,
        argument: None,
        help: t!("screen: {panes}", panes = panes.join(t!(", "))),
        key: row.key.to_string(),
    }
}

/// One command for each action of a row of the key table. The row's help text lists its actions in the same order.
fn of_binding(binding: &Binding) -> Vec<Command> {
    let help = translate(binding.help);
    let mut commands: Vec<Command> = Vec::new();
    for (code, modifiers, action) in binding.presses {
        let name = name(*action);
        if !commands.iter().any(|known| known.name == name) {
            let run = Run::Action(*action);
            let takes = takes(*action);
            let key = key_name::name(*code, *modifiers);
            commands.push(Command { name, run, takes, argument: None, help: help.to_owned(), key });
        }
    }
    let parts: Vec<&str> = help.split(t!(", ")).collect();
    if parts.len() == commands.len() {
        commands.iter_mut().zip(parts).for_each(|(command, part)| part.clone_into(&mut command.help));
    }
    commands
}

pub(super) fn takes(action: Action) -> Argument {
    match action {
        Action::OpenDialog(OperationKind::Join) => Argument::Address,
        Action::OpenDialog(OperationKind::Task(Task::Import | Task::RestoreSnapshot)) => Argument::Text("FILE"),
        Action::OpenDialog(
            OperationKind::Task(_)
            | OperationKind::WriteKey
            | OperationKind::CreateKey
            | OperationKind::DeleteKey
            | OperationKind::EnableHistory,
        ) => Argument::None,
        Action::OpenDialog(_) | Action::Demo(_) => Argument::Node,
        Action::FilterOpen => Argument::Filter,
        Action::Group => Argument::Field,
        Action::Datacenter => Argument::Datacenter,
        _ => Argument::None,
    }
}

/// The screen on which a key works: the current one if possible.
pub fn screen_for(model: &Model, binding: &Binding) -> Option<Screen> {
    let current = screens::row(model.place.screen);
    let mut rows = std::iter::once(current).chain(SCREENS);
    rows.find(|row| binding.is_valid_on(model, row)).map(|row| row.screen)
}

/// The commands that match a text, best first.
pub fn find(model: &Model, text: &str) -> Vec<Command> {
    let commands = all(model);
    let text = text.trim_start();
    if let Some((head, argument)) = text.split_once(char::is_whitespace)
        && let Some(command) = commands.iter().find(|command| is_named(command, head))
        && command.takes != Argument::None
    {
        let found = with_arguments(model, command, argument.trim());
        if !found.is_empty() {
            return found;
        }
    }
    let text = text.trim_end();
    let goto = commands.iter().find(|command| command.run == Run::Goto && !text.is_empty());
    let places = goto.map(|goto| with_arguments(model, goto, text)).unwrap_or_default();
    // An exact name comes before the commands that only mention it.
    let is_exact = |place: &Command| place.argument.as_ref().is_some_and(|name| name.eq_ignore_ascii_case(text));
    let places = places.into_iter().map(|place| (if is_exact(&place) { 3 } else { 6 }, place));
    let mut found: Vec<(u8, Command)> =
        commands.into_iter().filter_map(|command| Some((rank(&command, text)?, command))).chain(places).collect();
    // Among equal matches, the commands of the pane in focus lead. The others keep the order of the tables.
    found.sort_by_cached_key(|(rank, command)| (*rank, !is_offered_here(model, command)));
    // Show an unlisted command only if it is the best match, because Enter would then run it.
    let is_shown = |(at, (_, command)): &(usize, (u8, Command))| *at == 0 || is_listed(model, command);
    found.into_iter().enumerate().filter(is_shown).map(|(_, (_, command))| command).collect()
}

/// Whether the palette offers a command. It leaves out the keys that move the selection, the palette itself, and
/// duplicates of other commands.
fn is_listed(model: &Model, command: &Command) -> bool {
    let Run::Action(action) = command.run else { return true };
    let is_unlisted = |binding: &Binding| {
        // There are two commands to freeze, for the event log and for the other screens. Only the one that works here
        // is listed.
        let is_other_freeze = matches!(binding.valid, Valid::Moving | Valid::Following) && !binding.is_valid(model);
        binding.group == Group::Move || is_other_freeze || binding.is_overridden(model)
    };
    !matches!(action, Action::Palette | Action::Close) && !bindings_of(action).any(is_unlisted)
}

/// Whether a listed command applies to the pane in focus and its selected row.
fn is_offered_here(model: &Model, command: &Command) -> bool {
    let Run::Action(action) = command.run else { return false };
    let is_offered = |binding: &Binding| binding.scope(model) == Scope::Focus && binding.is_offered(model);
    bindings_of(action).any(is_offered) && is_listed(model, command)
}

pub(crate) fn bindings_of(action: Action) -> impl Iterator<Item = &'static Binding> {
    TABLE.iter().filter(move |binding| binding.presses.iter().any(|(_, _, it)| *it == action))
}

/// Whether the text of the palette has reached the name of a datacenter.
pub fn asks_for_datacenter(text: &str) -> bool {
    text.trim_start().split_once(' ').is_some_and(|(head, _)| action_named(head) == Some(Action::Datacenter))
}

fn is_named(command: &Command, name: &str) -> bool {
    command.name.eq_ignore_ascii_case(name)
        || ALIASES.iter().any(|(alias, of)| alias.eq_ignore_ascii_case(name) && *of == command.name)
}

/// How well a command matches; 0 is best.
fn rank(command: &Command, text: &str) -> Option<u8> {
    let lower = text.to_lowercase();
    let words = || lower.split_whitespace();
    let all = format!("{} {}", command.name, command.help).to_lowercase();
    let matches = [
        is_named(command, text),
        command.key == text && !text.is_empty(),
        command.name.starts_with(&lower),
        command.name.split('-').any(|part| part.starts_with(&lower)),
        words().all(|word| all.split([' ', '-']).any(|part| part.starts_with(word))),
        words().all(|word| all.contains(word)),
    ];
    (0..).zip(matches).find_map(|(rank, is_match)| is_match.then_some(rank))
}

/// The command with each argument that it accepts and that contains the text.
fn with_arguments(model: &Model, command: &Command, text: &str) -> Vec<Command> {
    let with = |argument: String| Command { argument: Some(argument), ..command.clone() };
    let lower = text.to_lowercase();
    let candidates: Box<dyn Iterator<Item = String>> = match command.takes {
        // A command without an argument, or with free text, has no completions.
        Argument::None | Argument::Address | Argument::Filter | Argument::Text(_) if text.is_empty() => {
            return vec![command.clone()];
        }
        Argument::None | Argument::Address | Argument::Filter | Argument::Text(_) => {
            return vec![with(text.to_owned())];
        }
        Argument::Datacenter => {
            // Accept a typed name while the list of datacenters is missing, because a datacenter that does not answer
            // delays that list.
            let all = match &model.cluster.private.lookup {
                Some((Lookup::Datacenters, Some(all))) if !all.is_empty() => all,
                _ => return vec![if text.is_empty() { command.clone() } else { with(text.to_owned()) }],
            };
            let mut found: Vec<_> = all.iter().filter(|it| it.label.contains(&lower)).collect();
            found.sort_by_key(|it| it.label != lower);
            let row = |it: &Field| Command { help: it.value.clone(), ..with(it.label.clone()) };
            return found.into_iter().map(row).collect();
        }
        Argument::Field => Box::new(fields(model, text).into_iter()),
        Argument::Node => Box::new(nodes(model, command.run)),
        Argument::Target => Box::new(targets(model)),
        Argument::Context => Box::new(model.setup.preferences.contexts.iter().cloned()),
    };
    let mut found: Vec<String> =
        candidates.filter(|name| name.to_lowercase().contains(&lower)).take(ARGUMENTS_MAX).collect();
    found.sort_by_key(|name| (!name.eq_ignore_ascii_case(text), !name.to_lowercase().starts_with(&lower)));
    found.into_iter().map(with).collect()
}

/// The fields of the focused list. A typed key of metadata that no row has yet is one too, as before a rollout.
fn fields(model: &Model, typed: &str) -> Vec<String> {
    let kind = model.focused();
    let mut names = groups::field_names(model, kind);
    let is_field = kind.list.is_some_and(|list| list.fields(model).selector(typed).is_some());
    if is_field && !names.iter().any(|name| name.to_lowercase().starts_with(&typed.to_lowercase())) {
        names.push(typed.to_owned());
    }
    names
}

/// Nodes to which an operation applies.
fn nodes(model: &Model, run: Run) -> impl Iterator<Item = String> {
    let applies = move |name: &str| match run {
        Run::Action(Action::OpenDialog(kind @ (OperationKind::Transfer | OperationKind::RemovePeer))) => {
            let is_leader = model.cluster.raft.leader_name() == Some(name);
            let mut servers = model.cluster.servers.iter();
            servers.any(|row| row.node == name && row.in_raft && !(is_leader && kind == OperationKind::Transfer))
        }
        Run::Action(Action::OpenDialog(kind)) => target::unavailable_reason(model, kind, name).is_none(),
        _ => true,
    };
    model.cluster.members.lan().map(|member| member.state.name.clone()).filter(move |name| applies(name))
}

/// Statuses other than alive.
pub const STATUSES: [MemberStatus; 4] =
    [MemberStatus::Failed, MemberStatus::Suspect, MemberStatus::Leaving, MemberStatus::Left];

fn targets(model: &Model) -> impl Iterator<Item = String> {
    let has = |status: &MemberStatus| model.cluster.members.lan().any(|member| member.state.status == *status);
    let statuses = STATUSES.into_iter().filter(has).map(|status| status_word(status).to_owned());
    let leader = model.cluster.raft.leader_name().map(|_| "leader".to_owned());
    let nodes = model.cluster.members.lan().map(|member| member.state.name.clone());
    let keys = model
        .cluster
        .private
        .lookup
        .iter()
        .filter(|(lookup, _)| *lookup == Lookup::Keys)
        .flat_map(|(_, found)| found.iter().flatten());
    // Keys are completed with a leading slash, which tells them from a node or service of the same name.
    let keys = keys.map(|key| format!("/{}", key.value));
    statuses.chain(leader).chain(nodes).chain(model.cluster.services.names().map(str::to_owned)).chain(keys)
}
