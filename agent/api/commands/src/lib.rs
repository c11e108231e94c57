//! Consul's commands, with its names, flags, texts and exit codes.
//!
//! The agent's `cli` finds a command in [`COMMANDS`], runs it and prints its [`Output`]. Commands talk to an agent over
//! HTTP ([`shared_client`]).

mod acl;
mod agent;
mod argument;
mod autopilot;
mod catalog;
mod child;
mod connect;
mod connection;
mod data;
mod event;
mod exec;
mod format;
mod keyring;
mod kv;
mod lock;
mod login;
mod maint;
mod members;
mod monitor;
mod offline;
mod operator;
#[cfg(test)]
mod reference_tests;
mod requests;
mod rtt;
mod secure;
mod service_user;
mod services;
mod session;
mod snapshot;
mod snapshot_contents;
mod stdout;
mod table;
#[cfg(test)]
mod tests;
mod tls;
mod troubleshoot;
mod usage;
mod watch;

use std::path::Path;
use std::pin::Pin;

pub use connection::is_connection_flag;
pub use data::DataOwner;
pub use lock::SUPERVISE;
pub use offline::{CONSUL_PROGRAM, version_text};
use shared_client::{Client, Request};
use shared_go::flags::{self, Flag, Parsed};
pub use stdout::{print, print_error};

/// A command, or a group of commands such as `kv`.
#[derive(Clone, Copy)]
pub enum Entry {
    Command(&'static Command),
    Group(&'static Group),
}

/// The description of a command.
pub struct Command {
    /// The command's name, preceded by the names of its groups: `kv get`.
    pub path: &'static str,
    /// One line for the list of commands.
    pub synopsis: &'static str,
    /// The arguments shown in the command's usage line.
    pub arguments: &'static str,
    /// The command's help text, indented by two spaces.
    pub description: &'static str,
    pub flags: &'static [Flag],
    pub target: Target,
    pub run: for<'a> fn(&'a Call) -> Run<'a>,
}

/// Commands with a common first word.
pub struct Group {
    pub path: &'static str,
    pub synopsis: &'static str,
    /// The arguments shown in the group's usage line, after the subcommand.
    pub arguments: &'static str,
    pub description: &'static str,
    /// Sorted by name.
    pub commands: &'static [Entry],
}

/// The receiver of a command's requests. It determines the connection flags.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The command sends no requests.
    Offline,
    /// The agent itself answers the command.
    Agent,
    /// The servers, through the agent. Adds `-datacenter` and `-stale`.
    Servers,
}

pub type Run<'a> = Pin<Box<dyn Future<Output = Output> + 'a>>;

/// The work of a command on the Raft data of a stopped server.
#[derive(Clone, Copy)]
pub enum RaftWork<'a> {
    Unpack { archive: &'a Path },
    UndoUnpack,
    SetAside,
}

/// The caller provides this, so that the commands are not rebuilt with Raft and the backend.
pub type DoRaftWork = fn(data_dir: &Path, owner: &DataOwner, work: RaftWork<'_>) -> Output;

/// All commands, sorted by name.
// This is a static because a constant would be compiled, with all commands, in each package that uses it.
pub static COMMANDS: &[Entry] = &[
    Entry::Group(&acl::GROUP),
    Entry::Command(&offline::AGENT),
    Entry::Group(&catalog::GROUP),
    Entry::Group(&connect::GROUP),
    Entry::Group(&data::GROUP),
    Entry::Command(&event::EVENT),
    Entry::Command(&exec::EXEC),
    Entry::Command(&members::FORCE_LEAVE),
    Entry::Command(&agent::INFO),
    Entry::Command(&members::JOIN),
    Entry::Command(&offline::KEYGEN),
    Entry::Command(&keyring::KEYRING),
    Entry::Group(&kv::GROUP),
    Entry::Command(&agent::LEAVE),
    Entry::Command(&lock::LOCK),
    Entry::Command(&login::LOGIN),
    Entry::Command(&login::LOGOUT),
    Entry::Command(&maint::MAINT),
    Entry::Command(&members::MEMBERS),
    Entry::Command(&monitor::MONITOR),
    Entry::Group(&operator::GROUP),
    Entry::Command(&agent::RELOAD),
    Entry::Command(&rtt::RTT),
    Entry::Group(&secure::GROUP),
    Entry::Group(&services::GROUP),
    Entry::Group(&snapshot::GROUP),
    Entry::Group(&tls::GROUP),
    Entry::Group(&troubleshoot::GROUP),
    Entry::Command(&offline::VALIDATE),
    Entry::Command(&offline::VERSION_COMMAND),
    Entry::Command(&watch::WATCH),
];

impl Entry {
    /// Returns the last word of the entry's path: `get` for `kv get`.
    pub fn name(&self) -> &'static str {
        let (Self::Command(Command { path, .. }) | Self::Group(Group { path, .. })) = self;
        path.rsplit(' ').next().unwrap_or(path)
    }

    pub fn synopsis(&self) -> &'static str {
        match self {
            Self::Command(command) => command.synopsis,
            Self::Group(group) => group.synopsis,
        }
    }

    pub fn help(&self, program: &str) -> String {
        match self {
            Self::Command(command) => command.help(program),
            Self::Group(group) => group.help(program),
        }
    }
}

impl Command {
    fn tables(&self) -> Vec<&'static [Flag]> {
        let mut tables = connection::flags(self.target);
        tables.push(self.flags);
        tables
    }

    pub fn help(&self, program: &str) -> String {
        let line = format!("Usage: {program} {} {}", self.path, self.arguments);
        let mut parts = vec![line.trim_end().to_owned(), self.description.replace("{program}", program)];
        parts.push(flags::options("Command Options", &[self.flags]));
        parts.push(flags::options("HTTP API Options", &connection::flags(self.target)));
        let parts: Vec<&str> = parts.iter().map(|part| part.trim_end()).filter(|part| !part.is_empty()).collect();
        parts.join("\n\n") + "\n"
    }

    /// Parses the flags and runs the command.
    pub async fn run(&'static self, program: &str, arguments: &[String], raft_work: DoRaftWork) -> Output {
        let flags = match flags::parse(&self.tables(), arguments) {
            Ok(flags) => flags,
            Err(flags::Error::Help) => return Output::success(self.help(program)),
            Err(error) => return Output::failure(format!("{error}\n{}", flags::usage(&self.tables()))),
        };
        let call = Call { program: program.to_owned(), command: self, flags, raft_work };
        (self.run)(&call).await
    }
}

impl Group {
    pub fn help(&self, program: &str) -> String {
        let usage = format!("Usage: {program} {} <subcommand> {}", self.path, self.arguments);
        let about = self.description.replace("{program}", program);
        format!("{usage}\n\n{about}\n\nSubcommands:\n{}", list(self.commands))
    }
}

/// Lists names and synopses, one per line.
pub fn list(entries: &[Entry]) -> String {
    let width = entries.iter().map(|entry| entry.name().len()).max().unwrap_or(0);
    entries.iter().map(|entry| format!("    {:width$}    {}\n", entry.name(), entry.synopsis())).collect()
}

/// A command with its parsed flags and arguments.
pub struct Call {
    program: String,
    command: &'static Command,
    flags: Parsed,
    raft_work: DoRaftWork,
}

impl Call {
    fn help(&self) -> String {
        self.command.help(&self.program)
    }

    /// The optional argument after the flags. More than one is an error with Consul's text.
    fn at_most_one(&self) -> Result<Option<&str>, Output> {
        match self.flags.rest() {
            [] => Ok(None),
            [one] => Ok(Some(one)),
            more => Err(Output::failure(format!("Too many arguments (expected 1, got {})", more.len()))),
        }
    }

    /// Refuses any argument after the flags.
    fn no_arguments(&self) -> Result<(), Output> {
        match self.flags.rest().len() {
            0 => Ok(()),
            count => Err(Output::failure(format!("Too many arguments (expected 0, got {count})"))),
        }
    }

    /// The value of a flag that must be given.
    fn required(&self, flag: &str) -> Result<&str, Output> {
        match self.flags.text(flag) {
            "" => Err(Output::failure(format!("Missing required '-{flag}' flag"))),
            text => Ok(text),
        }
    }

    /// The client for the agent that flags and environment select.
    fn client(&self) -> Result<Client, Output> {
        self.client_or("Error connecting to Consul agent")
    }

    fn client_or(&self, context: &str) -> Result<Client, Output> {
        let client = connection::settings(&self.flags).and_then(|settings| Client::new(&settings));
        client.map_err(|error| Output::failure(format!("{context}: {error}")))
    }

    /// Adds the parameters of `-datacenter` and `-stale` to a read request.
    fn scoped<'a>(&self, request: Request<'a>) -> Request<'a> {
        connection::scoped(request, &self.flags)
    }

    /// Adds the parameter of `-datacenter` to a write request.
    fn scoped_to_datacenter<'a>(&self, request: Request<'a>) -> Request<'a> {
        connection::with_datacenter(request, &self.flags)
    }
}

/// The output of a command and its exit code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub stdout: Vec<u8>,
    pub stderr: String,
    pub code: u8,
}

impl Output {
    /// Exit code 0 and a text on standard output.
    pub fn success(text: impl Into<Vec<u8>>) -> Self {
        Self { stdout: text.into(), ..Self::default() }
    }

    /// Exit code 0 and a text on standard error.
    pub fn notice(text: impl Into<String>) -> Self {
        Self { stderr: text.into(), ..Self::default() }
    }

    /// Exit code 1 and a text on standard error.
    pub fn failure(text: impl Into<String>) -> Self {
        Self { stderr: text.into(), code: 1, ..Self::default() }
    }

    /// Exit code 1 and the error on standard error. The texts of Consul's commands include their causes.
    fn from_error(error: impl std::error::Error) -> Self {
        Self::failure(error.to_string())
    }

    /// Commands return `Err` to stop early. Both variants hold their output.
    fn from_result(result: Result<Self, Self>) -> Self {
        match result {
            Ok(output) | Err(output) => output,
        }
    }
}

/// Turns a request error into the output `context: error`.
fn failure(context: &str) -> impl Fn(shared_client::Error) -> Output {
    move |error| Output::failure(format!("{context}: {error}"))
}
