//! Carries a command through the routing loop, which decides where it is executed and retries it.

use agent_store::command::{AclCommand, Command, EncodedCommand, Outcome};
use futures_util::future::BoxFuture;
use shared_time::Moment;

use crate::Backend;
use crate::acl::identity::Permissions;
use crate::requests::consul::Server;
use crate::requests::wire::expected::Expected;
use crate::requests::wire::{Request, Response};
use crate::requests::writes::{Write, Written, change};
use crate::requests::{Error, Options};
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::route::{Origin, RequestKind};
use crate::routing::secondary::AnsweredBy;
use crate::server::LocalServer;

impl Backend {
    /// Writes, and returns the reply. Waits up to `rpc_hold_timeout` for a leader.
    pub async fn apply<W: Write>(&self, write: W) -> Result<W::Reply, Error> {
        Expected::take(self.write(write.into_command()).await?.1)
    }

    /// Like [`Self::apply`], for any command. Returns its index and outcome; [`Outcome::Refused`] becomes
    /// [`Error::Refused`].
    pub async fn write(&self, command: Command) -> Result<(u64, Outcome), Error> {
        self.write_for(Origin::Client, command.into()).await
    }

    pub(crate) fn write_for(&self, origin: Origin, command: EncodedCommand) -> BoxFuture<'_, Result<Written, Error>> {
        Box::pin(async move {
            crate::backend::observer::note(&command);
            crate::traffic::Change::note(&command);
            let mut writing = Writing { command, reply: None };
            self.execute(origin, &mut writing).await?;
            // Every successful attempt stores its reply.
            Ok(writing.reply.expect("an attempt has succeeded"))
        })
    }
}

struct Writing {
    command: EncodedCommand,
    reply: Option<Written>,
}

impl Exchange for Writing {
    fn kind(&self) -> RequestKind {
        RequestKind::Write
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
            self.reply = Some(server.authorize_and_write(&self.command, hold_until, permissions).await?);
            Ok(())
        })
    }

    fn request(&self, format: u32) -> Option<Request> {
        let has_later_fields =
            matches!(*self.command, Command::Register(_) | Command::Txn(_)) && self.command.format() > format;
        if !has_later_fields {
            return Some(Request::Write(self.command.clone()));
        }
        let mut command = Command::clone(&self.command);
        command.drop_optional_fields(format);
        Some(Request::Write(command.into()))
    }

    fn accept(&mut self, response: Response) -> Result<(), Error> {
        self.reply = Some(Expected::take(response)?);
        Ok(())
    }

    fn execute_by_consul_rpc<'a>(&'a mut self, server: &'a Server<'_>, _: &'a Options) -> Attempting<'a> {
        Box::pin(async move {
            // The index is 0, because Consul's servers do not report the index of a write.
            self.reply = Some((0, server.write(change(&self.command)).await?));
            Ok(())
        })
    }
}
