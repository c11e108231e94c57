//! Executes calls, writes and operations.

use agent_store::command::{Command, EncodedCommand, Outcome, WriteId};
use futures_util::future::BoxFuture;

use super::change_observer;
use crate::backend::Backend;
use crate::requests::calls::Read;
use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::expected::Expected;
use crate::requests::operations::Operation;
use crate::requests::writes::{Write, Written};
use crate::requests::{ETag, Error, ReadOptions, Reply, Reuse};
use crate::routing::call_table::Call;
use crate::routing::route::{Origin, Replica};
use crate::traffic;

impl Backend {
    /// Reads the state, with the token and in the datacenter of this backend.
    pub async fn call<C: Call>(&self, call: C, options: ReadOptions) -> Result<Reply<C::Reply>, Error> {
        self.router.call(call, options).await
    }

    /// Like [`Self::call`], but returns the answer unevaluated, so that the caller can skip computing or decoding it.
    pub fn call_lazy<'a, C: Call>(
        &'a self,
        call: &'a C,
        options: ReadOptions,
        reuse: Reuse<'a>,
    ) -> BoxFuture<'a, Result<Reply<LazyAnswer<C>>, Error>> {
        self.router.call_lazy(call, options, reuse, Replica::Recent)
    }

    /// Like [`Self::call_lazy`], but a server answers a stale read from its own state, however far that state lags
    /// behind the leader's.
    pub fn call_own_replica<'a, C: Call>(
        &'a self,
        call: &'a C,
        options: ReadOptions,
        reuse: Reuse<'a>,
    ) -> BoxFuture<'a, Result<Reply<LazyAnswer<C>>, Error>> {
        self.router.call_lazy(call, options, reuse, Replica::Own)
    }

    /// Checks on a server whether the cached answer with this `etag` is still valid. If a stale read would return the
    /// same answer, returns that read's `last_contact_ms`. None if the answer has changed, or if only a read can tell.
    pub fn revalidate(&self, call: &impl Read, etag: ETag) -> Option<u64> {
        if self.is_remote() {
            return None;
        }
        self.local_server()?.revalidate(call, etag, self.router.permissions())
    }

    /// Writes, and returns the reply. Waits up to `rpc_hold_timeout` for a leader.
    pub async fn apply<W: Write>(&self, write: W) -> Result<W::Reply, Error> {
        Expected::take(self.write(write.into_command()).await?.1)
    }

    /// Like [`Self::apply`], for any command. Returns its index and outcome; [`Outcome::Refused`] becomes
    /// [`Error::Refused`].
    pub async fn write(&self, command: Command) -> Result<(u64, Outcome), Error> {
        self.write_for(Origin::Client, None, command.into()).await
    }

    pub(super) fn write_for(
        &self,
        origin: Origin,
        sent_id: Option<WriteId>,
        command: EncodedCommand,
    ) -> BoxFuture<'_, Result<Written, Error>> {
        Box::pin(async move {
            change_observer::note(&command);
            traffic::Change::note(&command);
            self.router.write(origin, sent_id, command).await
        })
    }

    /// Executes an operation on the server that it is routed to, with the token and in the datacenter of this backend.
    pub async fn perform<O: Operation>(&self, operation: O) -> Result<O::Reply, Error> {
        self.router.perform(Origin::Client, operation).await
    }
}
