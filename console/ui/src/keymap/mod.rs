//! Keys and commands. The main loop looks up the action of a key here.
//!
//! Footer, help and the command palette print the same [`TABLE`], so they list exactly the keys that work.

pub mod commands;
pub mod key_name;
mod operations;
mod table;
pub mod unbound;
pub mod user_commands;

use std::borrow::Cow;

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};

use crate::messages::{Action, CopyFormat, DialogKey, Motion, PaletteKey, Screen};
use crate::model::dialog::Form;
use crate::model::kind::ObjectKind;
use crate::model::kind::key_set::KeySet;
use crate::model::pane_layout::Layout;
use crate::model::place::Overlay;
use crate::model::screens::{self, ScreenRow};
use crate::model::{Model, Preferences, offer};
use crate::subjects::actions;
use crate::subjects::raft::recovery;
use crate::text::text_field::Edit;

pub use table::{Binding, Group, TABLE, Valid};
pub use unbound::{reason, unbound};

const NONE: KeyModifiers = KeyModifiers::NONE;
const ALT: KeyModifiers = KeyModifiers::ALT;
const CONTROL: KeyModifiers = KeyModifiers::CONTROL;

/// The part of the screen that a key acts on. Help and footer list the keys in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The key acts on the pane in focus, or on the present state of the screen, such as a lost quorum.
    Focus,
    General,
    OtherPane,
}

impl Binding {
    pub fn scope(&self, model: &Model) -> Scope {
        match self.valid {
            Valid::On(keys) | Valid::Reading(keys) | Valid::Change(_, keys) => {
                if model.focused().has_keys(keys) {
                    Scope::Focus
                } else if ObjectKind::on(model.place.screen).any(|kind| kind.has_keys(keys)) {
                    Scope::OtherPane
                } else {
                    Scope::General
                }
            }
            Valid::Following
            | Valid::Timeline
            | Valid::Recovery
            | Valid::Saving
            | Valid::Notice
            | Valid::Past
            | Valid::Demo => Scope::Focus,
            Valid::Always
            | Valid::Without(_)
            | Valid::SeveralAgents
            | Valid::Present
            | Valid::Moving
            | Valid::Backup => Scope::General,
        }
    }

    /// Whether this is a generic action for any object, and the kind in focus has an action of its own on the same key.
    pub fn is_overridden(&self, model: &Model) -> bool {
        let is_own =
            |other: &Self| matches!(other.valid, Valid::Change(_, keys) if model.focused().actions.contains(&keys));
        matches!(self.valid, Valid::Change(_, KeySet::Objects))
            && TABLE.iter().any(|other| other.keys == self.keys && is_own(other))
    }

    /// Whether the footer lists the key: it works and applies to the selected row.
    pub fn is_offered(&self, model: &Model) -> bool {
        let applies = match self.valid {
            Valid::Change(kind, _) => actions::definition(kind).is_offered(model),
            Valid::Reading(_) => self.scope(model) != Scope::OtherPane,
            Valid::Backup => model.place.screen != Screen::Backup,
            _ => true,
        };
        self.is_valid(model) && applies
    }

    /// The keys as printed, without those that the configuration gives another meaning.
    pub fn printed_keys(&self, model: &Model) -> Cow<'static, str> {
        let Preferences { keys, commands, .. } = &model.setup.preferences;
        let names = || self.presses.iter().map(|(code, modifiers, _)| key_name::name(*code, *modifiers));
        let is_replaced =
            |name: &String| keys.iter().any(|(key, _)| key == name) || user_commands::with_key(model, name).is_some();
        let has_own_keys = !keys.is_empty() || !commands.is_empty();
        if has_own_keys && names().any(|name| is_replaced(&name)) {
            return names().filter(|name| !is_replaced(name)).collect::<Vec<_>>().join(" ").into();
        }
        self.keys.into()
    }

    pub fn is_valid(&self, model: &Model) -> bool {
        self.is_valid_on(model, screens::row(model.place.screen))
    }

    /// Whether the key would work on this screen.
    pub fn is_valid_on(&self, model: &Model, screen: &ScreenRow) -> bool {
        let has = |keys| screen.has(keys);
        let is_open = || model.place.overlay == Overlay::Recovery;
        match self.valid {
            Valid::Always => true,
            Valid::On(keys) => has(keys),
            Valid::Without(keys) => !has(keys),
            Valid::SeveralAgents => {
                model.playhead.is_none()
                    && (model.cluster.has_other_agent() || !model.setup.preferences.contexts.is_empty())
            }
            Valid::Present => model.playhead.is_none(),
            Valid::Past => model.playhead.is_some(),
            Valid::Moving => model.playhead.is_none() && !has(KeySet::EventLog),
            Valid::Following => model.playhead.is_none() && has(KeySet::EventLog),
            Valid::Recovery => model.layout() != Layout::Tiny && (recovery::state::is_due(model) || is_open()),
            Valid::Notice => model.playhead.is_none() && model.cluster.raft.lost_voters.is_some(),
            Valid::Timeline => has(KeySet::Timeline) && !model.is_single(),
            Valid::Backup => model.cluster.private.keys.browser.backup.is_some(),
            Valid::Saving => model.playhead.is_none() && is_open(),
            Valid::Demo => {
                model.playhead.is_none() && model.setup.demo && model.layout() != Layout::Tiny && has(KeySet::Nodes)
            }
            Valid::Reading(keys) => model.playhead.is_none() && model.layout() != Layout::Tiny && has(keys),
            Valid::Change(_, keys) => {
                model.playhead.is_none() && !model.setup.read_only && model.layout() != Layout::Tiny && has(keys)
            }
        }
    }
}

/// Action of a key in the current state, if it has one.
pub fn action(model: &Model, key: KeyEvent) -> Option<Action> {
    let model = model.shown();
    if key.kind == KeyEventKind::Release {
        return None;
    }
    let modifiers = modifiers(key);
    // Enter and Escape close a result, even if its dialog has closed itself just before, so that they do not act on the
    // list behind it.
    if model.activity.success.is_some() && matches!(key.code, KeyCode::Enter | KeyCode::Esc) {
        return Some(Action::Back);
    }
    if model.is_typing() {
        let action = match model.place.overlay {
            _ if (key.code, modifiers) == (KeyCode::Char('Y'), NONE)
                && model.form().is_some_and(Form::is_copied_by_letter) =>
            {
                Some(Action::Copy(CopyFormat::Command))
            }
            _ if model.activity.dialog.is_some() => dialog_key(key.code, modifiers),
            Overlay::Palette => palette_key(key.code, modifiers),
            _ => filter_key(key.code, modifiers),
        };
        // Keys are ignored if the terminal is too small to display their effect.
        let is_visible = model.layout() != Layout::Tiny;
        return action.filter(|action| is_visible || matches!(action, Action::Back | Action::Close | Action::Suspend));
    }
    match (model.place.overlay, key.code, modifiers) {
        (Overlay::None, KeyCode::Char('t' | 'x'), CONTROL) if offer::offer(model).is_some() => {
            return dialog_key(key.code, modifiers);
        }
        (Overlay::Columns, KeyCode::Char(' '), NONE) => return Some(Action::Open),
        (Overlay::Export, KeyCode::Char(' ') | KeyCode::Enter, NONE) => return Some(Action::Save),
        _ => {}
    }
    let name = key_name::name(key.code, modifiers);
    if let Some(action) = user_commands::with_key(model, &name) {
        return user_commands::is_row_visible(model).then_some(action);
    }
    if let Some((_, action)) = model.setup.preferences.keys.iter().find(|(key, _)| *key == name) {
        return action.filter(|action| works(model, *action));
    }
    let action_of = |binding: &Binding| {
        let (_, _, action) = binding.presses.iter().find(|(code, with, _)| *code == key.code && *with == modifiers)?;
        binding.is_valid(model).then_some(*action)
    };
    // The panes of one screen may give a key different meanings.
    let is_of_focus =
        |binding: &&Binding| matches!(binding.valid, Valid::Change(_, keys) if model.focused().has_keys(keys));
    TABLE.iter().filter(is_of_focus).chain(TABLE.iter()).find_map(action_of)
}

/// Whether a key of the table could do this now.
fn works(model: &Model, action: Action) -> bool {
    let has_action = |binding: &&Binding| binding.presses.iter().any(|(_, _, it)| *it == action);
    TABLE.iter().filter(has_action).any(|binding| binding.is_valid(model))
}

/// The modifiers that matter: a shifted letter already arrives as a capital.
fn modifiers(key: KeyEvent) -> KeyModifiers {
    let has_alt_gr = cfg!(windows) && key.modifiers.contains(CONTROL | ALT);
    match key.code {
        // Windows reports AltGr, which types `@` or `[` on many keyboards, as Control and Alt.
        KeyCode::Char(c) if has_alt_gr && !c.is_ascii_alphanumeric() => NONE,
        KeyCode::Char(_) => key.modifiers - KeyModifiers::SHIFT,
        _ => key.modifiers,
    }
}

/// Keys in an open dialog.
fn dialog_key(code: KeyCode, modifiers: KeyModifiers) -> Option<Action> {
    match (code, modifiers) {
        (KeyCode::Char('c'), CONTROL) => Some(Action::Close),
        (KeyCode::Char('z'), CONTROL) => Some(Action::Suspend),
        (KeyCode::Char('t'), CONTROL) => Some(Action::Dialog(DialogKey::Accept)),
        (KeyCode::Char('x'), CONTROL) => Some(Action::Dialog(DialogKey::Refuse)),
        (KeyCode::Char(c), NONE) => Some(Action::Dialog(DialogKey::Char(c))),
        (KeyCode::Enter, NONE) => Some(Action::Dialog(DialogKey::Confirm)),
        (KeyCode::Esc, NONE) => Some(Action::Back),
        (KeyCode::Tab | KeyCode::Down, NONE) => Some(Action::Dialog(DialogKey::NextField)),
        (KeyCode::BackTab, _) | (KeyCode::Up, NONE) => Some(Action::Dialog(DialogKey::PreviousField)),
        (KeyCode::PageDown, NONE) => Some(Action::Move(Motion::PageDown)),
        (KeyCode::PageUp, NONE) => Some(Action::Move(Motion::PageUp)),
        _ => edit_key(code, modifiers).map(|edit| Action::Dialog(DialogKey::Edit(edit))),
    }
}

/// Keys in the open command palette.
fn palette_key(code: KeyCode, modifiers: KeyModifiers) -> Option<Action> {
    let key = match (code, modifiers) {
        (KeyCode::Char('c'), CONTROL) => return Some(Action::Close),
        (KeyCode::Char('z'), CONTROL) => return Some(Action::Suspend),
        (KeyCode::Esc, NONE) => return Some(Action::Back),
        (KeyCode::Char('w'), CONTROL) => PaletteKey::Edit(Edit::Clear),
        (KeyCode::Char('n' | 'j'), CONTROL) | (KeyCode::Down, NONE) => PaletteKey::Next,
        (KeyCode::Char('p' | 'k'), CONTROL) | (KeyCode::Up, NONE) => PaletteKey::Previous,
        (KeyCode::Char(c), NONE) => PaletteKey::Char(c),
        (KeyCode::Tab, NONE) => PaletteKey::Complete,
        (KeyCode::Enter, NONE) => PaletteKey::Run,
        _ => PaletteKey::Edit(edit_key(code, modifiers)?),
    };
    Some(Action::Command(key))
}

/// Keys in an open filter line.
fn filter_key(code: KeyCode, modifiers: KeyModifiers) -> Option<Action> {
    match (code, modifiers) {
        (KeyCode::Char('c'), CONTROL) => Some(Action::Close),
        (KeyCode::Char('z'), CONTROL) => Some(Action::Suspend),
        (KeyCode::Char(c), NONE) => Some(Action::FilterChar(c)),
        (KeyCode::Enter, NONE) => Some(Action::FilterApply),
        (KeyCode::Esc, NONE) => Some(Action::Back),
        (KeyCode::Down, NONE) => Some(Action::Move(Motion::Down)),
        (KeyCode::Up, NONE) => Some(Action::Move(Motion::Up)),
        (KeyCode::PageDown, NONE) => Some(Action::Move(Motion::PageDown)),
        (KeyCode::PageUp, NONE) => Some(Action::Move(Motion::PageUp)),
        _ => edit_key(code, modifiers).map(Action::FilterEdit),
    }
}

/// The editing keys of all text fields, as in a shell.
fn edit_key(code: KeyCode, modifiers: KeyModifiers) -> Option<Edit> {
    Some(match (code, modifiers) {
        (KeyCode::Left, NONE) | (KeyCode::Char('b'), CONTROL) => Edit::Left,
        (KeyCode::Right, NONE) | (KeyCode::Char('f'), CONTROL) => Edit::Right,
        (KeyCode::Left, CONTROL | ALT) | (KeyCode::Char('b'), ALT) => Edit::WordLeft,
        (KeyCode::Right, CONTROL | ALT) | (KeyCode::Char('f'), ALT) => Edit::WordRight,
        (KeyCode::Home, NONE) | (KeyCode::Char('a'), CONTROL) => Edit::Start,
        (KeyCode::End, NONE) | (KeyCode::Char('e'), CONTROL) => Edit::End,
        // Many terminals send Ctrl-H for Backspace.
        (KeyCode::Backspace, _) | (KeyCode::Char('h'), CONTROL) => Edit::Backspace,
        (KeyCode::Delete, NONE) | (KeyCode::Char('d'), CONTROL) => Edit::Delete,
        (KeyCode::Char('w'), CONTROL) => Edit::DeleteWordLeft,
        (KeyCode::Delete, CONTROL) | (KeyCode::Char('d'), ALT) => Edit::DeleteWordRight,
        (KeyCode::Char('k'), CONTROL) => Edit::DeleteToEnd,
        (KeyCode::Char('u'), CONTROL) => Edit::Clear,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Setup;
    use crate::model::place::Place;
    use crate::model::screens::SCREENS;

    fn model(screen: Screen) -> Model {
        let setup = Setup { addresses: vec!["127.0.0.1:8500".into()], ..Setup::default() };
        Model { place: Place { screen, ..Place::default() }, width: 120, height: 36, ..Model::new(setup) }
    }

    fn press(model: &Model, code: KeyCode) -> Option<Action> {
        action(model, KeyEvent::new(code, NONE))
    }

    #[test]
    fn each_key_has_one_action_per_pane() {
        for kind in ObjectKind::all() {
            let mut model = model(kind.screen);
            model.cluster.agents.push(model.cluster.agents[0].clone());
            let is_of_other_pane =
                |binding: &Binding| matches!(binding.valid, Valid::Change(_, keys) if !kind.actions.contains(&keys));
            let valid = TABLE.iter().filter(|binding| binding.is_valid(&model) && !is_of_other_pane(binding));
            let mut seen = Vec::new();
            for (code, with, _) in valid.flat_map(|binding| binding.presses) {
                assert!(!seen.contains(&(*code, *with)), "{code:?} twice on {kind:?}");
                seen.push((*code, *with));
            }
        }
    }

    #[test]
    fn every_key_has_help_and_every_screen_a_key() {
        assert!(TABLE.iter().all(|binding| !binding.help.is_empty() && !binding.keys.is_empty()));
        for row in SCREENS {
            let pressed = press(&model(Screen::Overview), KeyCode::Char(row.key));
            assert_eq!(pressed, Some(Action::Show(row.screen)));
        }
    }

    #[test]
    fn keys_without_effect_have_no_action() {
        assert_eq!(press(&model(Screen::Raft), KeyCode::Char('t')), None);
        assert_eq!(press(&model(Screen::Overview), KeyCode::Char('a')), None);
        assert_eq!(press(&model(Screen::Events), KeyCode::Char('l')), Some(Action::NextLevel));
    }

    #[test]
    fn letters_are_text_in_an_open_filter() {
        let mut model = model(Screen::Members);
        model.filter_mut().expect("a filter").open = true;
        assert_eq!(press(&model, KeyCode::Char('q')), Some(Action::FilterChar('q')));
        let close = action(&model, KeyEvent::new(KeyCode::Char('c'), CONTROL));
        assert_eq!(close, Some(Action::Close));
    }

    #[test]
    fn capitals_match_with_and_without_shift() {
        let key = KeyEvent::new(KeyCode::Char('G'), KeyModifiers::SHIFT);
        assert_eq!(action(&model(Screen::Members), key), Some(Action::Move(Motion::End)));
    }
}
