//! A command that a user has added in `console.toml`, and its call for one row.

use std::collections::BTreeMap;

use super::KindId;
use super::connection::AgentId;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserCommand {
    pub name: String,
    pub help: String,
    pub kinds: Vec<KindId>,
    /// The key that runs the command. On the rows of the command's kinds, it replaces the console's own meaning of that
    /// key.
    pub key: Option<String>,
    /// The script for the shell. Values of the row are never put into its text; they are passed as environment
    /// variables.
    pub script: String,
    pub gets_token: bool,
    /// Whether the command's author declares that it changes nothing, so that a read-only console runs it.
    pub is_read_only: bool,
    /// Whether the command's output stays on screen until a key is pressed. The output of a failure always stays.
    pub waits: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invocation {
    pub command: UserCommand,
    /// The values of the row, by their variable names without the common prefix.
    pub variables: BTreeMap<String, String>,
    /// The command gets the address of this agent, and on request its token.
    pub agent: AgentId,
}
