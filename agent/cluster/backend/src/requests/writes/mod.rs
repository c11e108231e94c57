//! The table of writes. A write becomes a [`Command`], the enum of the log. Each kind of command has the
//! permission that it needs, and its method on HashiCorp's servers with the decoding of their reply.
//!
//! Each file has one family. To add a kind of command, implement `Change` for it and name it in `change`; implement
//! [`Write`] if callers use its outcome. `agent-consul-rpc` validates the writes of HashiCorp's clients.

pub mod acl;
pub mod catalog;
pub mod check_and_set;
pub mod kv;
mod kv_history;
pub mod login;
pub mod operator;
mod outcomes;
pub mod prepared_query;
pub mod session;
pub mod txn;

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{Command, Outcome};
use shared_acl::{Authorizer, Denial};
use uuid::Uuid;

use crate::requests::consul::{Caller, MethodCall, ReplyError, Server};
use crate::requests::expected::Expected;
use crate::requests::{AttemptError, Error};

/// A write with the type of its reply, for `Backend::apply`.
pub trait Write {
    type Reply: Expected<Outcome>;

    fn into_command(self) -> Command;
}

/// The index of a command in the log, and its outcome.
pub type Written = (u64, Outcome);

/// Whether a command may be executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Allowed,
    Denied(Denial),
    /// The permissions cannot be checked, because they depend on something that does not exist.
    Refused(String),
    /// Nothing is written, and this is the outcome.
    Outcome(Outcome),
}

impl Decision {
    /// Denies every token. For the commands that only the leader proposes, for itself.
    pub(crate) fn internal() -> Self {
        Self::Denied(Denial::default())
    }
}

impl From<Result<(), Denial>> for Decision {
    fn from(decision: Result<(), Denial>) -> Self {
        decision.map_or_else(Self::Denied, |()| Self::Allowed)
    }
}

/// The permissions of a kind of command, and its form for HashiCorp's servers.
pub(crate) trait Change: Sync {
    /// Checks the token. The leader does so before it writes, whoever has forwarded the command.
    fn authorize(&self, store: &Store, token: &Authorizer) -> Decision;

    /// Removes from the outcome what the token may not read.
    fn filter(&self, outcome: Outcome, _token: &Authorizer) -> Outcome {
        outcome
    }

    /// The method of HashiCorp's servers, with its arguments.
    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error>;

    /// Decodes the reply of one of HashiCorp's servers.
    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError>;

    /// The outcome that an error text of one of HashiCorp's servers stands for, if any.
    fn outcome_for_error(&self, _text: &str) -> Option<Outcome> {
        None
    }

    /// The outcome of the command if it is known without asking one of HashiCorp's servers.
    fn known_outcome(&self) -> Option<Outcome> {
        None
    }
}

pub(crate) fn change(command: &Command) -> &dyn Change {
    match command {
        Command::Register(registration) => &**registration,
        Command::Deregister(what) => what,
        Command::Kv(command) => command,
        Command::Autopilot(command) => &**command,
        Command::Session(command) => command,
        Command::Txn(operations) => operations,
        Command::PreparedQuery(command) => command,
        Command::Restore(command) => command,
        Command::Acl(command) => &**command,
        Command::Ca(command) => command,
        Command::AssignClusterId(command) => command,
        Command::History(command) => &**command,
        Command::Coordinate(command) => &**command,
        Command::Authored(_) | Command::Once(..) | Command::IfIndex(..) => change(command.bare()),
    }
}

impl Server<'_> {
    pub(crate) async fn write(&self, command: &Command) -> Result<Outcome, AttemptError> {
        let change = change(command);
        if let Some(outcome) = change.known_outcome() {
            return Ok(outcome);
        }
        let call = change.consul_call(self.caller).map_err(AttemptError::Permanent)?;
        let reply = match command {
            Command::IfIndex(index, _) => self.call_if(*index, call).await,
            _ => self.call(call).await,
        };
        match reply {
            Ok(body) => {
                change.decode(&body).map_err(|reason| AttemptError::MaybeApplied(self.garbage(&reason).error().clone()))
            }
            Err(failure) => match failure.error().origin() {
                Error::Refused(text) => change.outcome_for_error(text).ok_or(failure),
                _ => Err(failure),
            },
        }
    }
}

/// Decodes the ID that one of HashiCorp's servers chose for a new entry.
fn created(body: &[u8]) -> Result<Outcome, ReplyError> {
    let id: String = decode(body)?;
    Uuid::try_parse(&id).map(Outcome::Created).map_err(|_| ReplyError::Id(id))
}
