//! One attempt at a request: chooses its route, and follows that to this server or to another one.

use std::time::Duration;

use agent_runtime::{arrival, clock};
use futures_util::FutureExt;
use shared_time::Moment;
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use crate::acl::identity::Resolved;
use crate::requests::{AttemptError, Consistency, Error, RequestKind};
use crate::routing::exchange::{Attempting, Exchange};
use crate::routing::execute::Admitted;
use crate::routing::route::{self, Destination, Origin, Route};
use crate::routing::router::Router;
use crate::routing::server_pool::response_unless_lost;
use crate::server::LocalServer;
use crate::server::freshness::Staleness;
use crate::server::role::LocalRole;

const STALE_READ: RequestKind = RequestKind::Read(Consistency::Stale);

/// The end of an attempt.
pub(super) enum Ending {
    /// The exchange has its reply.
    Answered,
    /// Nothing was sent, and the route has to be chosen again.
    Rerouted,
    /// This server's staleness has changed, or it has begun to trail, while it held a blocking query. That is no
    /// failure of the request.
    Interrupted(AttemptError),
    Failed(AttemptError),
}

impl Admitted<'_> {
    /// Makes one attempt. Fails if the route is to give up.
    pub(super) async fn attempt(&self, exchange: &mut dyn Exchange) -> Result<Ending, Error> {
        let router = self.router;
        let staleness = self.staleness();
        let destination = self.destination(exchange, staleness);
        let route = route::route(&destination, self.kind, self.origin, &self.attempts);

        let permit = self.write_permit(&route).await?;
        let is_route_outdated = permit.is_some() && Destination::ThisDatacenter(router.role()) != destination;
        if is_route_outdated {
            return Ok(Ending::Rerouted);
        }

        let follower_read = router.begin_follower_read(&route, exchange);
        let is_confirmed = match &follower_read {
            Some((read, consistency)) => read.is_confirmed(*consistency).boxed().await,
            None => false,
        };
        let reads_replica = is_confirmed || (self.kind == STALE_READ && matches!(route, Route::Local));
        let watches_staleness = reads_replica && exchange.wait().is_some();

        if self.would_be_held_for_consul() {
            return Err(router.count_failure(self.attempts.last_error()));
        }
        if self.is_in_outage(&route) {
            let time_left = self.deadlines.hold_until.since(clock::now());
            let _ = timeout(time_left, router.servers().outage().wait()).boxed().await;
        }
        let is_sent = !is_confirmed && matches!(route, Route::ToLeader(_) | Route::ToServer(_) | Route::ToAnyServer);
        let _slot = match exchange.wait() {
            Some(wait) if is_sent => self.blocking_slot(wait).boxed().await,
            _ => None,
        };

        let result = match route {
            _ if router.may_reach_other_cluster(&route, self.kind) => Err(AttemptError::NotApplied(Error::NoLeader)),
            Route::Fail(error) => return Err(router.count_failure(error)),
            Route::Wait(_) | Route::WaitForState(_) => {
                router.until_rerouted(route, staleness, self.deadlines.hold_until).boxed().await;
                return Ok(Ending::Rerouted);
            }
            Route::Local => self.execute_here(exchange, staleness).await,
            Route::ToLeader(_) if is_confirmed => {
                exchange.confirm_state();
                self.execute_here(exchange, staleness).await.map_err(AttemptError::into_forwarded)
            }
            Route::ToLeader(id) => router.send_to_leader(&id, exchange, permit).boxed().await,
            Route::ToServer(id) => router.send_to_server(&id.to_string(), exchange).boxed().await,
            Route::ToAnyServer => self.send_to_any(exchange).await,
        };
        Ok(match result {
            Ok(()) => Ending::Answered,
            Err(failure @ AttemptError::NotApplied(_)) if watches_staleness => Ending::Interrupted(failure),
            Err(failure) => Ending::Failed(failure),
        })
    }

    /// Whether a caller's write has found all of Consul's servers unreachable. They would apply it however late it is,
    /// so it fails now, as at Consul's client.
    fn would_be_held_for_consul(&self) -> bool {
        let servers = self.router.servers();
        let unanswered = self.attempts.unanswered;
        let is_unanswered_write = self.kind == RequestKind::Write && unanswered > 0 && arrival::current().is_some();
        is_unanswered_write && self.attempts.is_retry_safe() && unanswered >= servers.count() && servers.asks_consul()
    }

    /// Whether this client's request has got no answer, and either it or another one has tried every server.
    fn is_in_outage(&self, route: &Route) -> bool {
        let servers = self.router.servers();
        let unanswered = self.attempts.unanswered;
        let is_retry = unanswered > 0 && matches!(route, Route::ToAnyServer) && self.remote.is_none();
        is_retry && (unanswered >= servers.count() || servers.outage().has_waiters())
    }

    /// Waits until a blocking query may be sent to another server, and shortens its `wait` by that time.
    async fn blocking_slot(&self, wait: &mut Duration) -> Option<SemaphorePermit<'_>> {
        let limit = match &self.remote {
            Some(remote) => remote.blocking_limit()?,
            None => self.router.servers().blocking_limit(),
        };
        limit.slot(wait, self.deadlines.wait_until.since(clock::now()), &self.router.options).await
    }

    /// Returns the staleness of this server's state for a stale read of this datacenter. Any other request does not
    /// depend on it, and gets `Current`.
    fn staleness(&self) -> Staleness {
        match self.router.local() {
            Some(server) if self.kind == STALE_READ && self.remote.is_none() => server.freshness().staleness,
            _ => Staleness::Current,
        }
    }

    fn destination(&self, exchange: &dyn Exchange, staleness: Staleness) -> Destination {
        let router = self.router;
        // The agent's own reads stay on this server: the leader would filter them by the agent's token, and leave rows
        // out.
        if !router.is_agent() && exchange.replica().is_leaders(staleness) {
            let has_other_choice = router.serves_other_agent && router.servers().count() > 1;
            let may_refuse = has_other_choice && router.routed_server().leaves_stale_reads_to_others();
            Destination::InPlaceOfOwnState { role: router.role(), may_refuse }
        } else if let Some(remote) = &self.remote {
            remote.destination()
        } else if let Some(id) = exchange.server() {
            Destination::Server { id, is_local: router.local().is_some_and(|server| server.id() == id) }
        } else {
            Destination::ThisDatacenter(router.role())
        }
    }

    /// Waits until a write of a client may begin on this route. Other requests need no permit.
    async fn write_permit(&self, route: &Route) -> Result<Option<SemaphorePermit<'_>>, Error> {
        match (route, self.router.local()) {
            (Route::Local | Route::ToLeader(_), Some(server)) if self.needs_write_permit => {
                server.write_permit(self.write_deadline()).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    fn execute_here<'a>(&'a self, exchange: &'a mut dyn Exchange, staleness: Staleness) -> Attempting<'a> {
        let router = self.router;
        let server = router.routed_server();
        let hold_until = self.deadlines.hold_until;
        if staleness.defers_to_leader() && !exchange.is_public() {
            router.execute_with_leaders_token(server, exchange, hold_until).boxed()
        } else {
            exchange.execute_here(server, hold_until, router.permissions().with(&self.resolved))
        }
    }

    fn send_to_any<'a>(&'a self, exchange: &'a mut dyn Exchange) -> Attempting<'a> {
        let router = self.router;
        match &self.remote {
            Some(remote) => remote.send(self.attempts.failures, exchange).boxed(),
            None => router.servers().send_to_any(exchange, Some(router.credentials()), &router.options).boxed(),
        }
    }
}

impl Router {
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

    /// A write gives its `permit` back once that leader is lost, even if it goes on waiting for the answer.
    pub(super) async fn send_to_leader(
        &self,
        id: &str,
        exchange: &mut dyn Exchange,
        permit: Option<SemaphorePermit<'_>>,
    ) -> Result<(), AttemptError> {
        let server = self.routed_server();
        // Gossip is preferred, because it learns of a server's new address before the Raft configuration does.
        let address = self.servers().address_of(id).or_else(|| server.configured_address(id));
        let address = address.ok_or(AttemptError::NotApplied(Error::NoLeader))?;
        let kind = exchange.kind();
        let is_repeatable = exchange.is_repeatable();
        let request = exchange.request();
        let sending =
            self.servers().send(address, Origin::Server, request, exchange, Some(self.credentials()), &self.options);
        // A paused or partitioned leader never answers; its successor does.
        let lost = async {
            if kind == STALE_READ {
                // A stale read needs no leader, so it gives up when this leader is lost, without waiting for a
                // successor.
                server.role_changed(&LocalRole::Follower { leader: Some(id.to_owned()) }).await;
            } else {
                server.leader_replaced(id).await;
            }
            drop(permit);
        };
        response_unless_lost(sending, lost, kind, is_repeatable).await
    }

    async fn send_to_server(&self, id: &str, exchange: &mut dyn Exchange) -> Result<(), AttemptError> {
        let address = self.servers().address_of(id).ok_or(AttemptError::NotApplied(Error::NoServers))?;
        let request = exchange.request();
        self.servers().send(address, Origin::Client, request, exchange, Some(self.credentials()), &self.options).await
    }
}
