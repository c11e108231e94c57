//! Carries a call through the routing loop, which decides where it is executed and retries it.

use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::bulk;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use shared_time::Moment;

use crate::acl::identity::Permissions;
use crate::requests::calls::Read;
use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::consul::Server;
use crate::requests::permission::Permission;
use crate::requests::rows::KnownRows;
use crate::requests::wire::{Request, Response, replies};
use crate::requests::{AnsweredBy, Consistency, ETag, Error, Options, ReadOptions, Reply, RequestKind, Reuse};
use crate::routing::call_table::Call;
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::route::{Origin, Replica};
use crate::routing::router::Router;
use crate::server::LocalServer;

impl Router {
    pub(crate) async fn call<C: Call>(&self, call: C, options: ReadOptions) -> Result<Reply<C::Reply>, Error> {
        C::execute(self, Origin::Client, Reading::new(&call, options)).await?.evaluate().await
    }

    pub(crate) fn call_lazy<'a, C: Call>(
        &'a self,
        call: &'a C,
        options: ReadOptions,
        reuse: Reuse<'a>,
        replica: Replica,
    ) -> BoxFuture<'a, Result<Reply<LazyAnswer<C>>, Error>> {
        C::execute(self, Origin::Client, Reading { reuse, replica, ..Reading::new(call, options) })
    }

    /// Executes the call of another agent.
    pub(super) async fn serve<C: Call>(
        self,
        origin: Origin,
        arguments: Bytes,
        options: ReadOptions,
        requested: RequestedReuse,
    ) -> Result<Response, Error> {
        let invalid = |error| Error::Refused(format!("decode the arguments of {}: {error}", C::METHOD));
        let call: C = payload::decode_untrusted(&arguments).map_err(invalid)?;
        drop(arguments);
        let reading = Reading { reuse: Reuse::of_cache(&requested.known), ..Reading::new(&call, options) };
        let Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag } =
            C::execute(&self, origin, reading).await?;
        let is_known = etag.is_some_and(|etag| requested.known.contains(&etag));
        let answer = if is_known { Bytes::new() } else { requested.encode(answer).await? };
        Ok(Response::Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag })
    }
}

/// The [`Reuse`] of another agent's call.
pub(crate) struct RequestedReuse {
    pub(crate) known: Vec<ETag>,
    pub(crate) rows: Option<Box<KnownRows>>,
}

impl RequestedReuse {
    /// Encodes an answer without the rows that the other agent has.
    async fn encode<C: Call>(&self, answer: LazyAnswer<C>) -> Result<Bytes, Error> {
        let whole = answer.encode().await?;
        let Some(rows) = &self.rows else { return Ok(whole) };
        Ok(bulk::run_now(whole.len(), || rows.leave_out(whole)))
    }
}

/// A call with the options of its caller.
pub struct Reading<'a, C: Read> {
    call: &'a C,
    options: ReadOptions,
    reuse: Reuse<'a>,
    replica: Replica,
    is_state_confirmed: bool,
    reply: Option<Reply<LazyAnswer<C>>>,
}

impl<'a, C: Call> Reading<'a, C> {
    pub(crate) fn new(call: &'a C, options: ReadOptions) -> Self {
        Self { call, options, reuse: Reuse::NOTHING, replica: Replica::Recent, is_state_confirmed: false, reply: None }
    }

    pub(super) async fn run(mut self, router: &Router, origin: Origin) -> Result<Reply<LazyAnswer<C>>, Error> {
        router.execute(origin, &mut self).await?;
        let mut reply = self.into_reply();
        if let LazyAnswer::Ready { answer, .. } = &mut reply.answer
            && router.translates(router.datacenter())
        {
            C::translate(answer);
        }
        Ok(reply)
    }

    pub(crate) fn into_reply(self) -> Reply<LazyAnswer<C>> {
        // Every successful attempt stores its reply.
        self.reply.expect("an attempt has succeeded")
    }
}

impl<C: Call> Exchange for Reading<'_, C> {
    fn kind(&self) -> RequestKind {
        RequestKind::Read(self.options.consistency)
    }

    fn is_limited(&self) -> bool {
        !matches!(self.call.permission(), Permission::Public | Permission::Operator)
    }

    fn is_public(&self) -> bool {
        self.call.permission() == Permission::Public
    }

    fn is_scan(&self) -> bool {
        C::IS_SCAN
    }

    fn answered_by(&self) -> AnsweredBy<'_> {
        self.call.answered_by()
    }

    fn replica(&self) -> Replica {
        self.replica
    }

    fn consistency_for_follower(&self) -> Option<Consistency> {
        Some(self.options.consistency).filter(|consistency| *consistency != Consistency::Stale)
    }

    fn confirm_state(&mut self) {
        self.is_state_confirmed = true;
    }

    fn state_age(&self) -> Duration {
        Duration::from_millis(self.reply.as_ref().map_or(0, |reply| reply.last_contact_ms))
    }

    fn wait(&mut self) -> Option<&mut Duration> {
        (self.options.min_index > 0).then_some(&mut self.options.wait)
    }

    fn is_unchanged(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| reply.index == self.options.min_index)
    }

    fn discard_reply(&mut self) {
        self.reply = None;
    }

    fn execute_here<'a>(
        &'a mut self,
        server: &'a LocalServer,
        hold_until: Moment,
        permissions: Permissions<'a>,
    ) -> Attempting<'a> {
        let is_confirmed = std::mem::take(&mut self.is_state_confirmed);
        let hold_until = (!is_confirmed).then_some(hold_until);
        Box::pin(async move {
            let reading = server.read(self.call, self.options, self.reuse.watch, hold_until, permissions);
            self.reply = Some(reading.await?);
            Ok(())
        })
    }

    fn request(&self) -> Option<Request> {
        Some(Request::conditional_call(C::METHOD, payload::encode(self.call), self.options, self.reuse))
    }

    fn accept(&mut self, response: Response) -> Result<(), Error> {
        self.reply = Some(replies::of_call::<C>(response)?);
        Ok(())
    }

    fn execute_by_consul_rpc<'a>(&'a mut self, server: &'a Server<'_>, limits: &'a Options) -> Attempting<'a> {
        // The wait is always stated, because the server's default may differ from this agent's.
        let options = ReadOptions { wait: limits.wait(self.options.wait), ..self.options };
        Box::pin(async move {
            let reply = self.call.ask_consul(server, options).await?;
            self.reply = Some(reply.map(|answer| LazyAnswer::Ready { answer, weight: 0 }));
            Ok(())
        })
    }
}
