//! `[commands.NAME]` of `console.toml`: a user's command for the selected row.

use console_ui::keymap::commands;
use console_ui::messages::user_command::UserCommand;
use console_ui::model::kind::ObjectKind;
use serde::Deserialize;

use crate::configuration::{Fault, check_key, find};

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CommandEntry {
    kinds: Vec<String>,
    run: String,
    key: Option<String>,
    help: Option<String>,
    #[serde(default)]
    token: bool,
    #[serde(default)]
    read_only: bool,
    #[serde(default)]
    wait: bool,
}

impl CommandEntry {
    /// Validates a user's command. `others` are the commands that were validated before it.
    pub(crate) fn check(self, name: String, others: &[UserCommand]) -> Result<UserCommand, Fault> {
        let is_word = !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
        if !is_word || commands::action_named(&name).is_some_and(|action| commands::name(action) == name) {
            return Err(Fault::CommandName(name));
        }
        if self.kinds.is_empty() || self.run.trim().is_empty() {
            return Err(Fault::EmptyCommand(name));
        }
        let with_rows = ObjectKind::all().filter(|kind| kind.list.is_some() && kind.original() == *kind);
        let known: Vec<_> = with_rows.map(|kind| (kind.name(), kind.id)).collect();
        let kinds = self.kinds.iter().map(|kind| find(&known, kind)).collect::<Result<Vec<_>, _>>()?;
        if let Some(key) = &self.key {
            check_key(key)?;
            let shares_kind = |other: &UserCommand| other.kinds.iter().any(|kind| kinds.contains(kind));
            if let Some(other) = others.iter().find(|other| other.key == self.key && shares_kind(other)) {
                return Err(Fault::TakenKey { key: key.clone(), by: other.name.clone() });
            }
        }
        Ok(UserCommand {
            help: self.help.unwrap_or_else(|| name.clone()),
            name,
            kinds,
            key: self.key,
            script: self.run,
            gets_token: self.token,
            is_read_only: self.read_only,
            waits: self.wait,
        })
    }
}
