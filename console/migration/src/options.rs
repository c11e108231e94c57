//! The operator's input: the direction, and the commands that act on the hosts.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Error;

/// The default time limit of one step. It is short because most steps are part of an outage.
const STEP_LIMIT_DEFAULT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub to: Program,
    pub commands: BTreeMap<Command, String>,
    pub journal: Option<PathBuf>,
    pub step_limit: Option<Duration>,
    /// The operator states that the new servers of an unfinished migration never formed a cluster.
    pub undoes: bool,
    pub skips_rehearsal: bool,
    /// Configuration files and directories of the servers, for the rehearsal.
    pub server_configs: Vec<String>,
    pub dns_address: Option<SocketAddr>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Program {
    #[default]
    Quorate,
    Consul,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Command {
    Trial,
    Stop,
    Copy,
    Start,
    UndoStart,
    UndoStop,
}

impl Command {
    const REQUIRED: [Self; 5] = [Self::Stop, Self::Copy, Self::Start, Self::UndoStart, Self::UndoStop];

    pub(crate) fn flag(self) -> &'static str {
        match self {
            Self::Trial => "--trial",
            Self::Stop => "--stop",
            Self::Copy => "--copy",
            Self::Start => "--start",
            Self::UndoStart => "--undo-start",
            Self::UndoStop => "--undo-stop",
        }
    }
}

impl Options {
    pub fn validate(&self) -> Result<(), Error> {
        let missing = Command::REQUIRED.into_iter().filter(|command| self.template(*command).is_empty());
        let missing: Vec<&str> = missing.map(Command::flag).collect();
        if missing.is_empty() { Ok(()) } else { Err(Error::MissingCommands(missing.join(", "))) }
    }

    pub(crate) fn has_trial(&self) -> bool {
        !self.template(Command::Trial).is_empty()
    }

    pub fn rehearses(&self) -> bool {
        self.to == Program::Quorate && !self.skips_rehearsal
    }

    pub(crate) fn template(&self, command: Command) -> &str {
        self.commands.get(&command).map_or("", |template| template.trim())
    }

    pub(crate) fn step_limit(&self) -> Duration {
        self.step_limit.unwrap_or(STEP_LIMIT_DEFAULT)
    }
}

impl fmt::Display for Program {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Quorate => "Quorate",
            Self::Consul => "Consul",
        })
    }
}
