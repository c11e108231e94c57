//! The one path of all requests to the state. It owns the datacenter, the token, the consistency and the blocking of a
//! request, routes it, and retries it while that is safe.

use std::time::Duration;

use agent_runtime::clock;
use futures_util::FutureExt;
use shared_time::Moment;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use uuid::Uuid;

use crate::routing::exchange::Exchange;
use crate::routing::federation::CrossDcCall;
use crate::routing::route::{self, Attempts, Destination, LocalRole, Origin, Replica, Route};
use crate::routing::secondary::Resolved;
use crate::routing::server_pool::{self, LATE_ANSWER_MAX};
use crate::server::LocalServer;
use crate::server::freshness::Standing;
use crate::{AttemptError, Backend, Consistency, Error, RequestKind};

/// The pause between two attempts.
pub const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The wait of a blocking query that is to return at once. 0 would mean the default.
pub(crate) const PROBE_WAIT: Duration = Duration::from_millis(1);

const STALE_READ: RequestKind = RequestKind::Read(Consistency::Stale);

impl Backend {
    /// Executes a request here or on another server, and retries until it succeeds or no retry is safe.
    pub(crate) async fn execute(&self, origin: Origin, exchange: &mut dyn Exchange) -> Result<(), Error> {
        let kind = exchange.kind();
        let is_limited = !self.is_agent() && exchange.is_limited();
        let needs_write_permit = is_limited && kind == RequestKind::Write && origin == Origin::Client;
        let mut remote = None;
        let mut resolved = Resolved::default();
        // Rarely used futures are boxed, so that a blocking query takes no memory for them.
        if let Some(datacenter) = self.remote_datacenter(exchange.answered_by())? {
            remote = Some(CrossDcCall::begin(self, datacenter, exchange.wait().is_some()).boxed().await?);
        } else {
            if self.is_secondary() && !self.is_agent() && !exchange.is_public() {
                resolved = self.resolve_at_primary().boxed().await?;
            }
            self.admit(kind, is_limited).await?;
        }
        let start = clock::now();
        let wait_until = start + exchange.wait().map_or(Duration::ZERO, |wait| self.options.wait(*wait));
        let mut hold_until = start + self.options.rpc_hold_timeout;
        let mut attempts = Attempts::default();
        let mut is_probe = remote.is_none() && self.probe_for_older_state(exchange.wait());
        // The leader would judge the agent's own reads by its token, and leave rows out.
        let replica = if self.is_agent() { Replica::OnlyOwn } else { exchange.replica() };
        loop {
            let gate = self.local.as_ref().filter(|_| kind == STALE_READ && remote.is_none());
            let standing = gate.map_or(Standing::Current, |server| server.freshness().standing);
            let destination = if replica.is_leaders(standing) {
                Destination::InPlaceOfOwnState(self.role())
            } else {
                self.destination(remote.as_deref(), exchange.server())
            };
            let route = route::route(&destination, kind, origin, &attempts);
            let permit = if needs_write_permit { self.write_permit(&route, hold_until).await? } else { None };
            let is_route_outdated = permit.is_some() && self.destination(None, None) != destination;
            let is_local_stale = gate.is_some() && matches!(route, Route::Local) && exchange.wait().is_some();
            let result = match (route, &self.local, &remote) {
                _ if is_route_outdated => None,
                (Route::Fail(error), ..) => {
                    if !self.is_server() && !matches!(error, Error::RateExceeded) {
                        metrics::counter!("consul.client.rpc.failed").increment(1);
                    }
                    return Err(error);
                }
                (Route::Wait(role), Some(server), _) => {
                    let _ = timeout(hold_until.since(clock::now()), server.role_changed(&role)).boxed().await;
                    None
                }
                (Route::WaitForState(role), Some(server), _) => {
                    until_rerouted(server, role, standing, hold_until).boxed().await;
                    None
                }
                (Route::Local, Some(server), _) if standing.defers_to_leader() && !exchange.is_public() => {
                    Some(self.execute_with_leaders_token(server, exchange, hold_until).boxed().await)
                }
                (Route::Local, Some(server), _) => {
                    Some(exchange.execute_here(server, hold_until, self.permissions().with(&resolved)).await)
                }
                (Route::ToLeader(id), Some(server), _) => {
                    Some(self.send_to_leader(server, &id, exchange).boxed().await)
                }
                (Route::ToServer(id), ..) => Some(self.send_to_server(&id.to_string(), exchange).boxed().await),
                (Route::ToAnyServer, _, Some(remote)) => Some(remote.send(attempts.failures, exchange).boxed().await),
                // A client is routed nowhere else.
                _ => Some(self.servers.send_to_any(exchange, Some(self.credentials()), &self.options).boxed().await),
            };
            drop(permit);
            match result {
                None => {}
                Some(Ok(())) if is_probe && exchange.is_unchanged() && resume_wait(exchange.wait(), wait_until) => {
                    is_probe = false;
                    exchange.discard_reply();
                    attempts = Attempts::default();
                    continue;
                }
                Some(Ok(())) => break,
                Some(Err(failure)) => {
                    pause_after(&failure).boxed().await;
                    // A change of standing has interrupted the wait, which is no reason to give up.
                    let is_interrupted = is_local_stale && matches!(failure, AttemptError::NotApplied(_));
                    if is_interrupted {
                        hold_until = clock::now() + self.options.rpc_hold_timeout;
                    } else {
                        attempts.record(failure);
                    }
                    if let Some(wait) = exchange.wait() {
                        // The next server may have an older state, whose index would never pass that of the query.
                        *wait = PROBE_WAIT;
                        is_probe = remote.is_none();
                        // The server that held the query is gone: the time for finding a leader starts again.
                        hold_until = hold_until.max(wait_until.min(clock::now() + self.options.rpc_hold_timeout));
                    }
                }
            }
            attempts.is_time_up = clock::now() >= hold_until;
        }
        if resolved.own.is_some() && exchange.wait().is_some() {
            // The primary may have deleted the token during the wait.
            self.resolve_at_primary().boxed().await?;
        }
        Ok(())
    }

    /// Shortens the first attempt of a blocking query whose index may be from a lost state. False: it was left as it is.
    fn probe_for_older_state(&self, wait: Option<&mut Duration>) -> bool {
        let Some(wait) = wait else { return false };
        let Some(limit) = self.older_state_wait().filter(|limit| *limit < self.options.wait(*wait)) else {
            return false;
        };
        *wait = limit;
        true
    }

    /// Answers from a state that is too old to decide about the token.
    async fn execute_with_leaders_token(
        &self,
        server: &LocalServer,
        exchange: &mut dyn Exchange,
        hold_until: Moment,
    ) -> Result<(), AttemptError> {
        let resolve = async || self.permissions_elsewhere(server).await.map_err(AttemptError::Permanent);
        let resolved = Resolved { own: resolve().await?, delegated: None };
        exchange.execute_here(server, hold_until, self.permissions().with(&resolved)).await?;
        // The token may have been deleted during a wait.
        resolve().await.map(drop)
    }

    fn destination(&self, remote: Option<&CrossDcCall<'_>>, server: Option<Uuid>) -> Destination {
        match (remote, server) {
            (Some(remote), _) => remote.destination(),
            (None, Some(id)) => {
                Destination::Server { id, is_local: self.local.as_ref().is_some_and(|it| it.id() == id) }
            }
            (None, None) => Destination::ThisDatacenter(self.role()),
        }
    }

    /// A server applies its rate limits; a client counts the request, and waits until it knows a server.
    async fn admit(&self, kind: RequestKind, is_limited: bool) -> Result<(), Error> {
        if !self.is_server() {
            metrics::counter!("consul.client.rpc").increment(1);
        }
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

    fn role(&self) -> LocalRole {
        match &self.local {
            Some(server) => server.role(),
            None => LocalRole::Client { servers: self.servers.count() },
        }
    }

    /// Waits until a write of a client may begin on this route.
    async fn write_permit(&self, route: &Route, until: Moment) -> Result<Option<SemaphorePermit<'_>>, Error> {
        match (route, &self.local) {
            (Route::Local | Route::ToLeader(_), Some(server)) => server.write_permit(until).await.map(Some),
            _ => Ok(None),
        }
    }

    async fn send_to_leader(
        &self,
        server: &LocalServer,
        id: &str,
        exchange: &mut dyn Exchange,
    ) -> Result<(), AttemptError> {
        let address = server.leader_address(id).ok_or(AttemptError::NotApplied(Error::NoLeader))?;
        let kind = exchange.kind();
        let request = exchange.request(self.servers.format_of(id).unwrap_or(1));
        let sending =
            self.servers.send(address, Origin::Server, request, exchange, Some(self.credentials()), &self.options);
        // A paused or partitioned leader never answers; its successor does.
        let responds = || self.servers.responds(address).boxed();
        let lost = async {
            if kind == STALE_READ {
                // It must not wait for a successor.
                server.role_changed(&LocalRole::Follower { leader: Some(id.to_owned()) }).await;
            } else {
                server.leader_replaced(id).await;
            }
        };
        server_pool::response_unless_lost(sending, lost, responds, self.servers.widen(LATE_ANSWER_MAX), kind).await
    }

    async fn send_to_server(&self, id: &str, exchange: &mut dyn Exchange) -> Result<(), AttemptError> {
        let address = self.servers.address_of(id).ok_or(AttemptError::NotApplied(Error::NoServers))?;
        let request = exchange.request(self.servers.format_of(id).unwrap_or(1));
        self.servers.send(address, Origin::Client, request, exchange, Some(self.credentials()), &self.options).await
    }
}

/// Returns once the server has another role or standing, and at `until` at the latest.
async fn until_rerouted(server: &LocalServer, role: LocalRole, standing: Standing, until: Moment) {
    let _ = server.hold(until, &|server| server.role() != role || server.freshness().standing != standing).await;
}

/// Lets a blocking query wait on after a probe. False: its time is over.
fn resume_wait(wait: Option<&mut Duration>, until: Moment) -> bool {
    let Some(wait) = wait else { return false };
    *wait = until.since(clock::now()).max(PROBE_WAIT);
    *wait > PROBE_WAIT
}

/// A permanent failure is left to the caller: its text may quote a secret of the request.
async fn pause_after(failure: &AttemptError) {
    if !matches!(failure, AttemptError::Permanent(_)) {
        tracing::debug!(target: "agent", error = %failure.error(), "request attempt failed");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
