//! The three ways in which a request is executed: on this server, on another of ours, or on one of HashiCorp's.
//!
//! `Backend::execute` routes and retries; an [`Exchange`] is what it tries. There are two: a [`Reading`] of any call, and
//! the [`Request`] of a write or of an operator.

use std::borrow::Cow;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_store::command::Command;
use shared_time::Moment;

use crate::acl::identity::Permissions;
use crate::acl::permission::Permission;
use crate::calls::Call;
use crate::routing::route::{AttemptError, RequestKind};
use crate::routing::secondary::AnsweredBy;
use crate::server::LocalServer;
use crate::wire::{CALL_FORMAT, Request, Response, expected, released};
use crate::{Error, LazyAnswer, Options, ReadOptions, Reply, SharedWatch, consul};

pub(crate) trait Exchange: Send + Sync {
    type Output: Send;

    fn kind(&self) -> RequestKind;

    /// Whether `limits.request_limits` counts it. Operators and the resolution of tokens are exempt.
    fn is_limited(&self) -> bool;

    /// Whether any token may ask, also one that does not exist.
    fn is_public(&self) -> bool;

    fn answered_by(&self) -> AnsweredBy<'_>;

    /// Replaces addresses by WAN addresses.
    fn translate(_output: &mut Self::Output) {}

    /// The wait of a blocking query, which a retry shortens.
    fn wait(&mut self) -> Option<&mut Duration>;

    /// Whether the output has the very index that a blocking query has seen.
    fn is_unchanged(&self, _output: &Self::Output) -> bool {
        false
    }

    fn execute_here(
        &self,
        server: &LocalServer,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> impl Future<Output = Result<Self::Output, AttemptError>> + Send;

    /// The request for one of our servers that reads this format of the state.
    fn request(&self, format: u32) -> Cow<'_, Request>;

    /// Decodes the response to [`Self::request`].
    fn output(response: Response) -> Result<Self::Output, Error>;

    fn execute_on_consul(
        &self,
        server: &consul::Server<'_>,
        limits: &Options,
    ) -> impl Future<Output = Result<Self::Output, AttemptError>> + Send;
}

/// A call with the options of its caller.
pub struct Reading<'a, C> {
    pub(crate) call: &'a C,
    pub(crate) options: ReadOptions,
    pub(crate) shared: Option<&'a Arc<dyn SharedWatch>>,
}

impl<C: Call> Exchange for Reading<'_, C> {
    type Output = Reply<LazyAnswer<C>>;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(self.options.consistency)
    }

    fn is_limited(&self) -> bool {
        !matches!(self.call.permission(), Permission::Public | Permission::Operator)
    }

    fn is_public(&self) -> bool {
        self.call.permission() == Permission::Public
    }

    fn answered_by(&self) -> AnsweredBy<'_> {
        self.call.answered_by()
    }

    fn translate(output: &mut Self::Output) {
        if let LazyAnswer::Ready(reply) = &mut output.answer {
            C::translate(reply);
        }
    }

    fn wait(&mut self) -> Option<&mut Duration> {
        (self.options.min_index > 0).then_some(&mut self.options.wait)
    }

    fn is_unchanged(&self, output: &Self::Output) -> bool {
        output.index == self.options.min_index
    }

    fn execute_here(
        &self,
        server: &LocalServer,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> impl Future<Output = Result<Self::Output, AttemptError>> + Send {
        server.read(self, hold_until, permissions)
    }

    fn request(&self, format: u32) -> Cow<'_, Request> {
        let query = if format < CALL_FORMAT { released::query(self.call) } else { None };
        Cow::Owned(match query {
            Some(query) => Request::read(query, self.options),
            None => Request::call(C::METHOD, payload::encode(self.call), self.options),
        })
    }

    fn output(response: Response) -> Result<Self::Output, Error> {
        Ok(expected::reply::<C>(response)?.map(LazyAnswer::Ready))
    }

    async fn execute_on_consul(
        &self,
        server: &consul::Server<'_>,
        limits: &Options,
    ) -> Result<Self::Output, AttemptError> {
        // The server's own default may be another one.
        let options = ReadOptions { wait: limits.wait(self.options.wait), ..self.options };
        Ok(self.call.ask_consul(server, options).await?.map(LazyAnswer::Ready))
    }
}

impl Exchange for Request {
    type Output = Response;

    fn kind(&self) -> RequestKind {
        Self::kind(self)
    }

    fn is_limited(&self) -> bool {
        matches!(self, Self::Write(command) if !matches!(command, Command::Autopilot(_) | Command::Restore(_)))
    }

    fn is_public(&self) -> bool {
        crate::authorization::is_public(self)
    }

    fn answered_by(&self) -> AnsweredBy<'_> {
        Self::answered_by(self)
    }

    fn wait(&mut self) -> Option<&mut Duration> {
        None
    }

    fn execute_here(
        &self,
        server: &LocalServer,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> impl Future<Output = Result<Response, AttemptError>> + Send {
        server.execute(self, hold_until, permissions)
    }

    fn request(&self, format: u32) -> Cow<'_, Request> {
        match self {
            Self::Write(command @ Command::Register(_)) if command.format() > format => {
                let mut command = command.clone();
                command.drop_optional_fields();
                Cow::Owned(Self::Write(command))
            }
            _ => Cow::Borrowed(self),
        }
    }

    fn output(response: Response) -> Result<Response, Error> {
        Ok(response)
    }

    async fn execute_on_consul(&self, server: &consul::Server<'_>, _: &Options) -> Result<Response, AttemptError> {
        server.execute(self).await
    }
}
