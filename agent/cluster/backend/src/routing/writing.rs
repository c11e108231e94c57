//! Carries a command through the routing loop, which decides where it is executed and retries it.

use agent_store::command::{AclCommand, Command, EncodedCommand};
use shared_time::Moment;

use crate::acl::identity::Permissions;
use crate::requests::consul::Server;
use crate::requests::expected::Expected;
use crate::requests::wire::{Request, Response};
use crate::requests::writes::{Written, change};
use crate::requests::{AnsweredBy, Error, Options, RequestKind};
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::route::Origin;
use crate::routing::router::Router;
use crate::server::LocalServer;

impl Router {
    pub(crate) async fn write(&self, origin: Origin, command: EncodedCommand) -> Result<Written, Error> {
        let mut writing = Writing { command, reply: None };
        self.execute(origin, &mut writing).await?;
        // Every successful attempt stores its reply.
        Ok(writing.reply.expect("an attempt has succeeded"))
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
