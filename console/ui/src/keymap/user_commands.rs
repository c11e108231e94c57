//! The commands for a row that users add in `console.toml`, and where each is offered.

use shared_api::changes::Change;
use shared_i18n::t;

use super::commands::{Argument, Command, Run};
use crate::messages::user_command::UserCommand;
use crate::messages::{Action, KindId};
use crate::model::Model;
use crate::model::pane_layout::Layout;
use crate::model::place::Overlay;
use crate::subjects::changes::kind as changes;

impl UserCommand {
    fn is_for_focus(&self, model: &Model) -> bool {
        self.kinds.contains(&model.focused().original().id) || self.selected_change(model).is_some()
    }

    /// The selected change, if the command is for changes. Their rows are in the list of events.
    pub(crate) fn selected_change<'a>(&self, model: &'a Model) -> Option<&'a Change> {
        changes::selected(model).filter(|_| self.kinds.contains(&KindId::Changes))
    }

    /// Why the command cannot run now, as the rest of a sentence that begins with its name.
    pub(crate) fn refusal(&self, model: &Model) -> Option<String> {
        if !self.is_for_focus(model) {
            let kinds: Vec<&str> = self.kinds.iter().map(|kind| kind.name()).collect();
            Some(t!("works on {last}", last = kinds.join(", ")))
        } else if model.playhead.is_some() {
            Some(t!("does not work in the past: \\ returns to the present").to_owned())
        } else if model.setup.read_only && !self.is_read_only {
            Some(t!("is off: this console is read-only").to_owned())
        } else {
            None
        }
    }
}

fn all(model: &Model) -> impl Iterator<Item = (Action, &UserCommand)> {
    model.setup.preferences.commands.iter().enumerate().map(|(at, command)| (Action::UserCommand(at), command))
}

/// The commands that run on the focused list.
pub(crate) fn offered(model: &Model) -> impl Iterator<Item = (Action, &UserCommand)> {
    all(model).filter(|(_, command)| command.refusal(model).is_none())
}

/// The command that has this key on the focused list, even if it is refused now. On a change, a command for changes
/// comes before one for all events.
pub(super) fn with_key(model: &Model, key: &str) -> Option<Action> {
    let found = all(model).filter(|(_, command)| command.key.as_deref() == Some(key) && command.is_for_focus(model));
    found.min_by_key(|(_, command)| command.selected_change(model).is_none()).map(|(action, _)| action)
}

/// Whether the operator sees the selected row. A key runs a user's command only then.
pub(super) fn is_row_visible(model: &Model) -> bool {
    model.layout() != Layout::Tiny && matches!(model.place.overlay, Overlay::None | Overlay::Detail)
}

/// The user's commands for the palette. Refused ones are listed too, so that typing the name of one does not select
/// another command.
pub(super) fn in_palette(model: &Model) -> impl Iterator<Item = Command> {
    all(model).map(|(action, command)| Command {
        name: command.name.clone(),
        run: Run::Action(action),
        takes: Argument::None,
        argument: None,
        help: command.refusal(model).unwrap_or_else(|| command.help.clone()),
        key: command.key.clone().unwrap_or_default(),
    })
}
