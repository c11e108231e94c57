//! Carries a command through the routing loop, which decides where it is executed and retries it.
//!
//! The first of our agents that sees a write gives it an ID, with which every agent on its way may repeat it. No server
//! executes it without that ID: one that cannot keep the ID refuses it, and the first agent then sends the write without.

use agent_store::command::{AclCommand, Command, EncodedCommand, WriteId};
use futures_util::FutureExt;
use shared_time::Moment;

use crate::acl::identity::Permissions;
use crate::requests::consul::Server;
use crate::requests::expected::Expected;
use crate::requests::wire::{Request, Response};
use crate::requests::writes::Written;
use crate::requests::{AnsweredBy, AttemptError, Error, Options, RequestKind};
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::route::Origin;
use crate::routing::router::Router;
use crate::server::LocalServer;

impl Router {
    /// Executes a write. `sent_id` is the ID that another agent has given it.
    pub(crate) async fn write(
        &self,
        origin: Origin,
        sent_id: Option<WriteId>,
        command: EncodedCommand,
    ) -> Result<Written, Error> {
        if let Command::IfIndex(index, edit) = &*command
            && !self.is_remote()
            && self.answering_primary(AnsweredBy::of_command(edit))?.is_some()
        {
            let index = self.index_in_primary(edit, *index).boxed().await?;
            let command = Command::IfIndex(index, edit.clone()).into();
            return self.in_primary()?.write_with(origin, sent_id, command).boxed().await;
        }
        let gives_id = sent_id.is_none() && origin == Origin::Client && self.servers_take_id(&command);
        let writer = gives_id.then(|| self.write_ids().next());
        let id = writer.as_ref().map_or(sent_id, |writer| Some(writer.id));
        let result = self.write_with(origin, id, command.clone()).await;
        let Some(writer) = writer else { return result };
        match result {
            Err(error) if matches!(error.origin(), Error::WriteIdRefused) => {
                writer.retire();
                self.write_with(origin, None, command).boxed().await
            }
            result => result.map_err(as_plain_refusal),
        }
    }

    /// Whether the servers for this command take IDs, as far as gossip tells. Those of another datacenter get the
    /// command by Consul's RPC, which has none.
    fn servers_take_id(&self, command: &Command) -> bool {
        let is_for_this_datacenter = matches!(self.remote_datacenter(AnsweredBy::of_command(command)), Ok(None));
        is_for_this_datacenter && self.servers().are_all_quorate()
    }

    async fn write_with(&self, origin: Origin, id: Option<WriteId>, command: EncodedCommand) -> Result<Written, Error> {
        let mut writing = Writing { id, command, first_unknown: None, reply: None };
        let executed = self.execute(origin, &mut writing).await;
        // Every successful attempt stores its reply.
        let reply = executed.map(|()| writing.reply.expect("an attempt has succeeded"));
        match writing.first_unknown {
            Some(cause) => after_unknown_outcome(cause, reply),
            None => reply,
        }
    }
}

/// Keeps the hops of the error, which Consul's text shows.
fn as_plain_refusal(error: Error) -> Error {
    match error {
        Error::RefusedForGood(reason) => Error::Refused(reason),
        Error::Remote(inner) => Error::Remote(Box::new(as_plain_refusal(*inner))),
        other => other,
    }
}

/// Returns the reply to a write that an earlier attempt, which failed with `cause`, may have applied. Only an outcome
/// from the log speaks for all attempts; the index of any other is 0.
fn after_unknown_outcome(cause: Error, last: Result<Written, Error>) -> Result<Written, Error> {
    let cause = cause.into_unknown_outcome();
    let reason = match last {
        Ok((1.., _)) => return last,
        Ok((0, _)) => "denied".to_owned(),
        Err(error) => match error.origin() {
            Error::RefusedForGood(_) => return Err(error),
            denial if denial.is_denied() => "denied".to_owned(),
            Error::Refused(text) => format!("refused: {text}"),
            // Other errors are not quoted: Consul's agents take a text with `No cluster leader` as safe to retry.
            _ => return Err(cause),
        },
    };
    let text = if let Error::OutcomeUnknown(text) = cause.origin() { text.clone() } else { cause.to_string() };
    Err(Error::OutcomeUnknown(format!("{text}, and its retry was {reason}")))
}

struct Writing {
    id: Option<WriteId>,
    command: EncodedCommand,
    /// The failure of the first attempt that may have applied the write.
    first_unknown: Option<Error>,
    reply: Option<Written>,
}

impl Exchange for Writing {
    fn kind(&self) -> RequestKind {
        RequestKind::Write
    }

    fn is_repeatable(&self) -> bool {
        self.id.is_some()
    }

    fn note_unknown_outcome(&mut self, cause: &Error) {
        self.first_unknown.get_or_insert_with(|| cause.clone());
    }

    fn is_limited(&self) -> bool {
        !matches!(*self.command, Command::Autopilot(_) | Command::Restore(_))
    }

    /// A bootstrap is public, since it works only while nobody has a token that could permit it.
    fn is_public(&self) -> bool {
        matches!(&*self.command, Command::Acl(command) if matches!(**command, AclCommand::Bootstrap { .. }))
    }

    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::of_command(&self.command)
    }

    fn execute_here<'a>(
        &'a mut self,
        server: &'a LocalServer,
        hold_until: Moment,
        permissions: Permissions<'a>,
    ) -> Attempting<'a> {
        Box::pin(async move {
            self.reply = Some(server.authorize_and_write(self.id, &self.command, hold_until, permissions).await?);
            Ok(())
        })
    }

    fn request(&self) -> Option<Request> {
        let command = self.command.clone();
        Some(match self.id {
            Some(id) => Request::WriteOnce(id, command),
            None => Request::Write(command),
        })
    }

    fn accept(&mut self, response: Response) -> Result<(), Error> {
        self.reply = Some(Expected::take(response)?);
        Ok(())
    }

    fn execute_by_consul_rpc<'a>(&'a mut self, server: &'a Server<'_>, _: &'a Options) -> Attempting<'a> {
        Box::pin(async move {
            if self.id.is_some() {
                return Err(AttemptError::Permanent(Error::WriteIdRefused));
            }
            // The index is 0, because Consul's servers do not report the index of a write.
            self.reply = Some((0, server.write(&self.command).await?));
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::Outcome;

    use super::*;

    #[test]
    fn only_an_outcome_from_the_log_ends_the_doubt_about_a_write() {
        let check = |last: Result<Written, Error>, expected: &str| {
            let reply = after_unknown_outcome(Error::Unreachable("closed".to_owned()), last);
            assert_eq!(reply.map_or_else(|error| error.to_string(), |(index, _)| index.to_string()), expected);
        };
        let unknown = |rest: &str| format!("the outcome of the write is unknown: closed{rest}");
        check(Ok((7, Outcome::Cas(false))), "7");
        check(Err(Error::RefusedForGood("no node".to_owned())), "no node");
        check(Ok((0, Outcome::Txn(Box::new(Err(Vec::new()))))), &unknown(", and its retry was denied"));
        check(Err(Error::UNKNOWN_TOKEN.passed(0)), &unknown(", and its retry was denied"));
        check(Err(Error::Refused("full".to_owned()).passed(1)), &unknown(", and its retry was refused: full"));
        for safe_to_retry in [Error::NoLeader, Error::NoServers, Error::RateExceeded, Error::WriteIdRefused] {
            check(Err(safe_to_retry), &unknown(""));
        }
    }
}
