//! The one path of all requests to the state. It owns the datacenter, the token, the consistency and the blocking of a
//! request, routes it, and retries it while that is safe.

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::clock;
use agent_store::command::{Command, Outcome};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_time::Moment;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use crate::calls::{Call, Read};
use crate::routing::exchange::{Exchange, Reading};
use crate::routing::route::{self, AttemptError, LocalRole, Origin, RequestKind, Route};
use crate::routing::secondary::Resolved;
use crate::routing::server_pool;
use crate::server::LocalServer;
use crate::wire::expected::Expected;
use crate::wire::{self, Request, Response, released};
use crate::writes::Write;
use crate::{Backend, Error, LazyAnswer, ReadOptions, Reply, SharedWatch, calls};

/// The pause between two attempts.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The wait of a blocking query that is to return at once. 0 would mean the default.
const PROBE_WAIT: Duration = Duration::from_millis(1);

impl Backend {
    /// Reads the state, with the token and in the datacenter of this backend.
    pub async fn call<C: Call>(&self, call: C, options: ReadOptions) -> Result<Reply<C::Reply>, Error> {
        self.call_for(Origin::Client, call, options).await
    }

    /// Like [`Self::call`], but leaves it to the caller whether the call runs. A blocking query may share its watch
    /// with identical ones.
    pub async fn call_lazy<C: Call>(
        &self,
        call: &C,
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
    ) -> Result<Reply<LazyAnswer<C>>, Error> {
        C::execute(self, Origin::Client, Reading { call, options, shared }).await
    }

    /// Writes, and returns the reply. Waits up to `rpc_hold_timeout` for a leader.
    pub async fn apply<W: Write>(&self, write: W) -> Result<W::Reply, Error> {
        Expected::take(self.write(write.into_command()).await?.1)
    }

    /// Like [`Self::apply`], for any command. Returns its index and outcome; [`Outcome::Refused`] becomes
    /// [`Error::Refused`].
    pub async fn write(&self, command: Command) -> Result<(u64, Outcome), Error> {
        self.send(Request::Write(command)).await
    }

    /// Revalidates an answer that was read with `index`. When a stale read would return the same one, returns
    /// its `last_contact_ms`. None when the answer changed, when the token may read only a part of it, or when only a
    /// read can tell.
    pub fn revalidate(&self, call: &impl Read, index: u64) -> Option<u64> {
        self.local.as_ref().filter(|_| !self.is_remote())?.revalidate(call, index, self.permissions())
    }

    /// Whether the token may read the whole answer to a call, as far as this server knows. False on a client.
    pub fn reads_whole(&self, call: &impl Read) -> bool {
        !self.is_remote()
            && self.local.as_ref().is_some_and(|server| server.reads_whole(call.permission(), self.permissions()))
    }

    pub(crate) async fn call_for<C: Call>(
        &self,
        origin: Origin,
        call: C,
        options: ReadOptions,
    ) -> Result<Reply<C::Reply>, Error> {
        Ok(C::execute(self, origin, Reading { call: &call, options, shared: None }).await?.map(LazyAnswer::evaluate))
    }

    pub(crate) async fn send<T: Expected<Response>>(&self, request: Request) -> Result<T, Error> {
        T::take(self.request(Origin::Client, request).await?)
    }

    /// Boxed for the same reason as a [`Call`].
    fn request(&self, origin: Origin, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        self.execute(origin, request).boxed()
    }

    /// Executes the request of another agent.
    pub(crate) async fn respond(self, origin: Origin, request: Request) -> Result<Response, Error> {
        let responding = match request {
            Request::Call { method, arguments, consistency, min_index, wait_ms } => {
                let unknown =
                    || Error::Refused(format!("a server runs an earlier version without {method}: upgrade it"));
                let row = calls::find(&method).ok_or_else(unknown)?;
                (row.serve)(self, origin, arguments, wire::options(consistency, min_index, wait_ms))
            }
            Request::Read { query, consistency, min_index, wait_ms } => {
                let options = wire::options(consistency, min_index, wait_ms);
                released::Reader { backend: self, origin, options }.answer(query)
            }
            request => Box::pin(async move { self.request(origin, request).await }),
        };
        responding.await
    }

    /// Executes the call of another agent.
    pub(crate) async fn serve<C: Call>(
        self,
        origin: Origin,
        arguments: Bytes,
        options: ReadOptions,
    ) -> Result<Response, Error> {
        let invalid = |error| Error::Refused(format!("decode the arguments of {}: {error}", C::METHOD));
        let call: C = payload::decode_untrusted(&arguments).map_err(invalid)?;
        drop(arguments);
        let Reply { index, answer, known_leader, last_contact_ms, is_filtered } =
            self.call_for(origin, call, options).await?;
        Ok(Response::Reply { index, answer: payload::encode(&answer), known_leader, last_contact_ms, is_filtered })
    }

    /// Executes a request here or on another server, and retries until it succeeds or no retry is safe.
    pub(crate) async fn execute<E: Exchange>(&self, origin: Origin, mut exchange: E) -> Result<E::Output, Error> {
        if let Some(datacenter) = &self.other_datacenter {
            return self.execute_far(datacenter, &mut exchange).boxed().await;
        }
        let mut resolved = Resolved::default();
        if self.is_secondary() && !self.is_agent() {
            if let Some(output) = self.execute_at_primary(&mut exchange).boxed().await? {
                return Ok(output);
            }
            if !exchange.is_public() {
                resolved = self.resolve_at_primary().boxed().await?;
            }
        }
        let (kind, is_limited) = (exchange.kind(), !self.is_agent() && exchange.is_limited());
        let takes_turns = is_limited && kind == RequestKind::Write && origin == Origin::Client;
        self.admit(kind, is_limited).await?;
        let start = clock::now();
        let mut hold_until = start + self.options.rpc_hold_timeout;
        let wait_until = start + exchange.wait().map_or(Duration::ZERO, |wait| self.options.wait(*wait));
        let mut last: Option<AttemptError> = None;
        // Every request gets one attempt, even when `rpc_hold_timeout` is 0.
        let mut is_first = true;
        let mut throttled = 0;
        loop {
            let role = self.role();
            let now = clock::now();
            let is_time_up = !std::mem::take(&mut is_first) && now >= hold_until;
            let route = route::route(&role, kind, origin, last.as_ref(), is_time_up);
            let turn = self.turn(&route, takes_turns, hold_until).await?;
            if turn.is_some() && self.role() != role {
                continue;
            }
            let attempt = match (route, &self.local) {
                (Route::Fail(error), _) => return Err(error),
                (Route::Local, Some(server)) => {
                    exchange.execute_here(server, hold_until, self.permissions().with(&resolved)).await
                }
                (Route::Wait, Some(server)) => {
                    // The next round of the loop handles a time-out.
                    let _ = timeout(hold_until.since(now), server.role_changed(&role).boxed()).await;
                    continue;
                }
                // Boxed, so that a request that waits here takes no memory for one that waits elsewhere.
                (Route::ToLeader(id), Some(server)) => {
                    let request = exchange.request(self.servers.format_of(&id).unwrap_or(1));
                    let response = self.send_to_leader(server, &id, &request).boxed().await;
                    response.and_then(|response| E::output(response).map_err(AttemptError::Permanent))
                }
                // A client agent is routed nowhere else.
                (_, _) => self.servers.send_to_any(&exchange, Some(self.credentials()), &self.options).boxed().await,
            };
            drop(turn);
            match attempt {
                Ok(output) if exchange.is_unchanged(&output) && resume_wait(exchange.wait(), wait_until) => {
                    is_first = true;
                    continue;
                }
                Ok(output) => {
                    if resolved.own.is_some() && exchange.wait().is_some() {
                        // The primary may have deleted the token during the wait.
                        self.resolve_at_primary().boxed().await?;
                    }
                    return Ok(output);
                }
                Err(AttemptError::Permanent(error)) if error.is_throttled_by_one() && self.local.is_none() => {
                    // Each server is asked once.
                    throttled += 1;
                    if throttled >= self.servers.count() {
                        return Err(error);
                    }
                }
                // The caller reports it: the text may quote a secret of the request.
                Err(AttemptError::Permanent(error)) => return Err(error),
                Err(failure) => last = Some(logged(failure)),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            if let Some(wait) = exchange.wait() {
                // The next server may have an older state, whose index would never pass that of the query.
                *wait = PROBE_WAIT;
                let remaining = wait_until.since(clock::now());
                // The server that held the blocking query is gone: the time limit for finding a leader starts again.
                hold_until = hold_until.max(clock::now() + self.options.rpc_hold_timeout.min(remaining));
            }
        }
    }

    /// A server applies its rate limits; a client waits until it knows a server.
    async fn admit(&self, kind: RequestKind, is_limited: bool) -> Result<(), Error> {
        match &self.local {
            Some(server) if is_limited => {
                server.limiter.take(kind == RequestKind::Write, clock::now, || self.is_leader())?
            }
            // Boxed, so that other requests take no memory for this.
            None if self.servers.count() == 0 => self.servers.first_known().boxed().await,
            _ => {}
        }
        Ok(())
    }

    /// Waits until a write of a client may begin on this route. Other requests need no turn.
    async fn turn(
        &self,
        route: &Route,
        takes_turns: bool,
        until: Moment,
    ) -> Result<Option<SemaphorePermit<'_>>, Error> {
        match (route, &self.local) {
            (Route::Local | Route::ToLeader(_), Some(server)) if takes_turns => {
                server.write_permit(until).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    fn role(&self) -> LocalRole {
        match &self.local {
            Some(server) => server.role(),
            None => LocalRole::Client { servers: self.servers.count() },
        }
    }

    async fn send_to_leader(
        &self,
        server: &LocalServer,
        id: &str,
        request: &Request,
    ) -> Result<Response, AttemptError> {
        // Gossip learns of a server's new address before the Raft configuration does.
        let Some(address) = self.servers.address_of(id).or_else(|| server.address_of(id)) else {
            return Err(AttemptError::NotApplied(Error::NoLeader));
        };
        let sending = self.servers.send(address, true, request, Some(self.credentials()), &self.options);
        // A paused or partitioned leader never answers; its successor does.
        let responds = || Box::pin(self.servers.responds(address, &self.options));
        server_pool::response_unless_lost(sending, server.leader_replaced(id), responds, request).await
    }
}

/// Lets a blocking query wait on after a probe. False: it was no probe, or its time is over.
fn resume_wait(wait: Option<&mut Duration>, until: Moment) -> bool {
    let Some(wait) = wait.filter(|wait| **wait == PROBE_WAIT) else { return false };
    *wait = until.since(clock::now()).max(PROBE_WAIT);
    *wait > PROBE_WAIT
}

fn logged(failure: AttemptError) -> AttemptError {
    tracing::debug!(target: "agent", error = %failure.error(), "request attempt failed");
    failure
}
