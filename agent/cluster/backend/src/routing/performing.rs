//! Carries an operation through the routing loop, which decides where it is executed and retries it.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_time::Moment;
use uuid::Uuid;

use crate::acl::identity::Permissions;
use crate::requests::consul::Server;
use crate::requests::operations::Operation;
use crate::requests::wire::{Request, Response};
use crate::requests::{AnsweredBy, Error, Options, RequestKind, expected};
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::route::{Origin, Replica};
use crate::routing::router::Router;
use crate::server::LocalServer;

impl Router {
    pub(crate) async fn perform<O: Operation>(&self, origin: Origin, operation: O) -> Result<O::Reply, Error> {
        let mut performing = Performing { operation, reply: None };
        self.execute_boxed(origin, &mut performing).await?;
        // Every successful attempt stores its reply.
        Ok(performing.reply.expect("an attempt has succeeded"))
    }

    /// Boxes the routing loop, so that it is not compiled again in each package that performs operations.
    fn execute_boxed<'a>(&'a self, origin: Origin, exchange: &'a mut dyn Exchange) -> BoxFuture<'a, Result<(), Error>> {
        self.execute(origin, exchange).boxed()
    }
}

pub(crate) struct Performing<O: Operation> {
    pub(crate) operation: O,
    pub(crate) reply: Option<O::Reply>,
}

impl<O: Operation> Exchange for Performing<O> {
    fn kind(&self) -> RequestKind {
        self.operation.kind()
    }

    fn is_limited(&self) -> bool {
        false
    }

    fn is_public(&self) -> bool {
        O::IS_PUBLIC
    }

    fn is_slow(&self) -> bool {
        O::IS_SLOW || self.kind() == RequestKind::Write
    }

    fn is_scan(&self) -> bool {
        O::IS_SCAN
    }

    fn answered_by(&self) -> AnsweredBy<'_> {
        O::ANSWERED_BY
    }

    fn server(&self) -> Option<Uuid> {
        self.operation.server()
    }

    fn replica(&self) -> Replica {
        if O::NEEDS_STATE { Replica::Own } else { Replica::OnlyOwn }
    }

    fn wait(&mut self) -> Option<&mut Duration> {
        self.operation.wait()
    }

    fn execute_here<'a>(
        &'a mut self,
        server: &'a LocalServer,
        hold_until: Moment,
        permissions: Permissions<'a>,
    ) -> Attempting<'a> {
        Box::pin(async move {
            self.reply = Some(server.authorize_and_perform(&self.operation, hold_until, permissions).await?);
            Ok(())
        })
    }

    fn request(&self) -> Option<Request> {
        O::ENCODING.map(|encoding| (encoding.request)(&self.operation))
    }

    fn accept(&mut self, response: Response) -> Result<(), Error> {
        let encoding = O::ENCODING.ok_or_else(expected::mismatch)?;
        self.reply = Some((encoding.reply)(response)?);
        Ok(())
    }

    fn execute_by_consul_rpc<'a>(&'a mut self, server: &'a Server<'_>, _: &'a Options) -> Attempting<'a> {
        Box::pin(async move {
            self.reply = Some(self.operation.ask_consul(server).await?);
            Ok(())
        })
    }
}
