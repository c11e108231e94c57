//! The one path of all requests to the state. The loop here handles the datacenter, the token, the consistency and the
//! blocking of a request, routes it, and retries it while that is safe.

use agent_runtime::clock;
use futures_util::FutureExt;
use shared_time::Moment;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use crate::acl::identity::Resolved;
use crate::requests::{AttemptError, Consistency, Error, RequestKind};
use crate::routing::deadlines::Deadlines;
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::federation::CrossDcCall;
use crate::routing::follower_reads::FollowerRead;
use crate::routing::route::{self, Attempts, Destination, Origin, Route};
use crate::routing::router::Router;
use crate::routing::server_pool::{self, LATE_ANSWER_MAX};
use crate::server::LocalServer;
use crate::server::freshness::Staleness;
use crate::server::role::LocalRole;

const STALE_READ: RequestKind = RequestKind::Read(Consistency::Stale);

impl Router {
    /// Executes a request here or on another server, and retries until it succeeds or no retry is safe.
    pub(crate) async fn execute(&self, origin: Origin, exchange: &mut dyn Exchange) -> Result<(), Error> {
        let kind = exchange.kind();
        let is_limited = !self.is_agent() && exchange.is_limited();
        let needs_write_permit = is_limited && kind == RequestKind::Write && origin == Origin::Client;
        // Rarely used futures are boxed, so that a blocking query takes no memory for them.
        let remote = match self.remote_datacenter(exchange.answered_by())? {
            Some(datacenter) => Some(CrossDcCall::begin(self, datacenter, exchange.wait().is_some()).boxed().await?),
            None => None,
        };
        let asks_primary = remote.is_none() && self.is_secondary() && !self.is_agent() && !exchange.is_public();
        let resolved = if asks_primary { self.resolve_at_primary().boxed().await? } else { Resolved::default() };
        if remote.is_none() {
            self.admit(kind, is_limited).await?;
        }
        let probe_wait = || self.older_state_wait();
        let mut deadlines = Deadlines::new(clock::now(), &self.options, exchange.wait(), probe_wait, remote.is_some());
        let mut attempts = Attempts::default();
        loop {
            let staleness = self.staleness(kind, remote.as_deref());
            let destination = self.destination(exchange, remote.as_deref(), staleness);
            let route = route::route(&destination, kind, origin, &attempts);
            let permit = if needs_write_permit { self.write_permit(&route, deadlines.hold_until).await? } else { None };
            let is_route_outdated = permit.is_some() && Destination::ThisDatacenter(self.role()) != destination;
            let at_follower = self.begin_follower_read(&route, exchange);
            let is_confirmed = match &at_follower {
                Some((read, consistency)) => read.is_confirmed(*consistency).boxed().await,
                None => false,
            };
            let reads_replica = is_confirmed || (kind == STALE_READ && matches!(route, Route::Local));
            let watches_staleness = reads_replica && exchange.wait().is_some();
            let result = match route {
                _ if is_route_outdated => None,
                _ if self.may_reach_other_cluster(&route, kind) => Some(Err(AttemptError::NotApplied(Error::NoLeader))),
                Route::Fail(error) => return Err(self.count_failure(error)),
                Route::Wait(_) | Route::WaitForState(_) => {
                    self.until_rerouted(route, staleness, deadlines.hold_until).boxed().await;
                    None
                }
                Route::Local => Some(self.execute_here(exchange, staleness, &resolved, deadlines.hold_until).await),
                Route::ToLeader(_) if is_confirmed => {
                    exchange.confirm_state();
                    let result = self.execute_here(exchange, staleness, &resolved, deadlines.hold_until).await;
                    Some(result.map_err(AttemptError::into_forwarded))
                }
                Route::ToLeader(id) => Some(self.send_to_leader(&id, exchange).boxed().await),
                Route::ToServer(id) => Some(self.send_to_server(&id.to_string(), exchange).boxed().await),
                Route::ToAnyServer => Some(self.send_to_any(remote.as_deref(), &attempts, exchange).await),
            };
            drop((permit, at_follower));
            match result {
                None => {}
                Some(Ok(())) if exchange.is_unchanged() && deadlines.resume(clock::now, exchange.wait()) => {
                    exchange.discard_reply();
                    attempts = Attempts::default();
                    continue;
                }
                Some(Ok(())) => break,
                Some(Err(failure)) => {
                    pause_after(&failure, &attempts).boxed().await;
                    if watches_staleness && matches!(failure, AttemptError::NotApplied(_)) {
                        deadlines.interrupt(clock::now(), &self.options, exchange.wait());
                    } else {
                        deadlines.fail(clock::now(), &self.options, exchange.wait());
                        attempts.record(failure);
                    }
                }
            }
            attempts.is_time_up = clock::now() >= deadlines.hold_until;
        }
        if resolved.own.is_some() && exchange.wait().is_some() {
            // The primary may have deleted the token during the wait.
            self.resolve_at_primary().boxed().await?;
        }
        Ok(())
    }

    /// Begins a read that this follower may answer in place of the leader. The agent's own reads are forwarded, since
    /// only the leader applies the agent's token to them.
    fn begin_follower_read(
        &self,
        route: &Route,
        exchange: &mut dyn Exchange,
    ) -> Option<(FollowerRead<'_>, Consistency)> {
        let is_for_leader = matches!(route, Route::ToLeader(_)) && !self.is_agent();
        let consistency = exchange.consistency_for_follower().filter(|_| is_for_leader)?;
        Some((self.follower_reads().begin(exchange.wait().is_some()), consistency))
    }

    /// Returns the staleness of this server's state for a stale read of this datacenter. Any other request does not
    /// depend on it, and gets `Current`.
    fn staleness(&self, kind: RequestKind, remote: Option<&CrossDcCall<'_>>) -> Staleness {
        match self.local() {
            Some(server) if kind == STALE_READ && remote.is_none() => server.freshness().staleness,
            _ => Staleness::Current,
        }
    }

    /// Whether this route might execute a request in another cluster than that of its sender. The request may have
    /// arrived before this server had a cluster. Until it has one, it answers only stale reads, from what it has.
    fn may_reach_other_cluster(&self, route: &Route, kind: RequestKind) -> bool {
        let Some(senders) = self.senders_cluster else { return false };
        let is_own =
            |may_lack_cluster| self.servers().connections().cluster_id().map_or(may_lack_cluster, |id| id == senders);
        match route {
            Route::Local => !is_own(kind == STALE_READ && !self.is_leader()),
            Route::ToLeader(_) => !is_own(false),
            _ => false,
        }
    }

    fn routed_server(&self) -> &LocalServer {
        self.local().expect("`route` gives a client no route that needs a server")
    }

    fn count_failure(&self, error: Error) -> Error {
        if !self.is_server() && !matches!(error, Error::RateExceeded) {
            metrics::counter!("consul.client.rpc.failed").increment(1);
        }
        error
    }

    /// Waits while `route` says to wait: until this server's role changes or, for `WaitForState`, its staleness.
    /// Returns at `until` at the latest.
    async fn until_rerouted(&self, route: Route, staleness: Staleness, until: Moment) {
        let server = self.routed_server();
        if let Route::WaitForState(role) = &route {
            let has_changed =
                |server: &LocalServer| server.role() != *role || server.freshness().staleness != staleness;
            let _ = server.hold(until, &has_changed).await;
        } else if let Route::Wait(role) = &route {
            let _ = timeout(until.since(clock::now()), server.role_changed(role)).await;
        }
    }

    fn execute_here<'a>(
        &'a self,
        exchange: &'a mut dyn Exchange,
        staleness: Staleness,
        resolved: &'a Resolved,
        hold_until: Moment,
    ) -> Attempting<'a> {
        let server = self.routed_server();
        if staleness.defers_to_leader() && !exchange.is_public() {
            self.execute_with_leaders_token(server, exchange, hold_until).boxed()
        } else {
            exchange.execute_here(server, hold_until, self.permissions().with(resolved))
        }
    }

    /// Answers from this server's state, but has the leader resolve the token, since the state is too old to decide
    /// about it.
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

    fn destination(
        &self,
        exchange: &dyn Exchange,
        remote: Option<&CrossDcCall<'_>>,
        staleness: Staleness,
    ) -> Destination {
        // The agent's own reads stay on this server: the leader would filter them by the agent's token, and leave rows
        // out.
        if !self.is_agent() && exchange.replica().is_leaders(staleness) {
            let has_other_servers = self.servers().count() > 1;
            let may_refuse =
                self.serves_other_agent && has_other_servers && self.routed_server().leaves_stale_reads_to_others();
            Destination::InPlaceOfOwnState { role: self.role(), may_refuse }
        } else if let Some(remote) = remote {
            remote.destination()
        } else if let Some(id) = exchange.server() {
            Destination::Server { id, is_local: self.local().is_some_and(|server| server.id() == id) }
        } else {
            Destination::ThisDatacenter(self.role())
        }
    }

    /// A server applies its rate limits; a client counts the request, and waits until it knows a server.
    async fn admit(&self, kind: RequestKind, is_limited: bool) -> Result<(), Error> {
        if !self.is_server() {
            self.servers().count_rpc();
        }
        match self.local() {
            Some(server) if is_limited => {
                server.limiter.take(kind == RequestKind::Write, clock::now, || self.is_leader())?
            }
            // The future is boxed, so that other requests take no memory for it.
            None if self.servers().count() == 0 => self.servers().first_known().boxed().await,
            _ => {}
        }
        Ok(())
    }

    fn role(&self) -> LocalRole {
        match self.local() {
            Some(server) => server.role(),
            None => LocalRole::Client { servers: self.servers().count() },
        }
    }

    /// Waits until a write of a client may begin on this route.
    async fn write_permit(&self, route: &Route, until: Moment) -> Result<Option<SemaphorePermit<'_>>, Error> {
        match (route, self.local()) {
            (Route::Local | Route::ToLeader(_), Some(server)) => server.write_permit(until).await.map(Some),
            _ => Ok(None),
        }
    }

    fn send_to_any<'a>(
        &'a self,
        remote: Option<&'a CrossDcCall<'_>>,
        attempts: &Attempts,
        exchange: &'a mut dyn Exchange,
    ) -> Attempting<'a> {
        match remote {
            Some(remote) => remote.send(attempts.failures, exchange).boxed(),
            None => self.servers().send_to_any(exchange, Some(self.credentials()), &self.options).boxed(),
        }
    }

    pub(super) async fn send_to_leader(&self, id: &str, exchange: &mut dyn Exchange) -> Result<(), AttemptError> {
        let server = self.routed_server();
        // Gossip is preferred, because it learns of a server's new address before the Raft configuration does.
        let address = self.servers().address_of(id).or_else(|| server.configured_address(id));
        let address = address.ok_or(AttemptError::NotApplied(Error::NoLeader))?;
        let kind = exchange.kind();
        let request = exchange.request(self.servers().format_of(id).unwrap_or(1));
        let sending =
            self.servers().send(address, Origin::Server, request, exchange, Some(self.credentials()), &self.options);
        // A paused or partitioned leader never answers; its successor does.
        let responds = || self.servers().responds(address).boxed();
        let lost = async {
            if kind == STALE_READ {
                // A stale read needs no leader, so it gives up when this leader is lost, without waiting for a
                // successor.
                server.role_changed(&LocalRole::Follower { leader: Some(id.to_owned()) }).await;
            } else {
                server.leader_replaced(id).await;
            }
        };
        server_pool::response_unless_lost(sending, lost, responds, self.servers().widen(LATE_ANSWER_MAX), kind).await
    }

    async fn send_to_server(&self, id: &str, exchange: &mut dyn Exchange) -> Result<(), AttemptError> {
        let address = self.servers().address_of(id).ok_or(AttemptError::NotApplied(Error::NoServers))?;
        let request = exchange.request(self.servers().format_of(id).unwrap_or(1));
        self.servers().send(address, Origin::Client, request, exchange, Some(self.credentials()), &self.options).await
    }
}

/// Logs a failed attempt, and pauses before the next one. A permanent failure is not logged here, because its text may
/// quote a secret of the request.
async fn pause_after(failure: &AttemptError, attempts: &Attempts) {
    if !matches!(failure, AttemptError::Permanent(_)) {
        tracing::debug!(target: "agent", error = %failure.error(), "request attempt failed");
        tokio::time::sleep(attempts.pause_after(failure)).await;
    }
}
