//! The one path of all requests to the state: admits a request, and makes attempts while a retry is safe.
//!
//! Rarely used futures are boxed, here and in `attempt`, so that a blocking query takes no memory for them.

use agent_runtime::clock;
use futures_util::FutureExt;
use shared_time::Moment;
use tokio::time::timeout;

use crate::acl::identity::Resolved;
use crate::requests::{AttemptError, Error, RequestKind};
use crate::routing::attempt::Ending;
use crate::routing::deadlines::Deadlines;
use crate::routing::exchange::Exchange;
use crate::routing::federation::CrossDcCall;
use crate::routing::route::{Attempts, Origin};
use crate::routing::router::Router;

/// A request from its admission to its reply.
pub(super) struct Admitted<'a> {
    pub(super) router: &'a Router,
    pub(super) origin: Origin,
    pub(super) kind: RequestKind,
    pub(super) needs_write_permit: bool,
    /// Set if another datacenter answers.
    pub(super) remote: Option<Box<CrossDcCall<'a>>>,
    pub(super) resolved: Resolved,
    pub(super) deadlines: Deadlines,
    pub(super) attempts: Attempts,
}

impl Router {
    /// Executes a request here or on another server, and retries until it succeeds or no retry is safe.
    pub(super) async fn execute(&self, origin: Origin, exchange: &mut dyn Exchange) -> Result<(), Error> {
        let mut request = self.admit(origin, exchange).await?;
        loop {
            let ending = if request.attempts.is_repeating {
                request.repeat(exchange).boxed().await?
            } else {
                request.attempt(exchange).await?
            };
            match ending {
                Ending::Answered if request.resumes_wait(exchange) => continue,
                Ending::Answered => break,
                Ending::Rerouted => {}
                Ending::Interrupted(failure) => request.begin_again(&failure, exchange).boxed().await,
                Ending::Failed(failure) => request.record_failure(failure, exchange).boxed().await,
            }
            request.attempts.is_time_up = clock::now() >= request.deadlines.hold_until;
        }
        request.check_token_again(exchange).await
    }

    /// Finds the datacenter of a request, has the primary resolve a token that this server lacks, applies the rate
    /// limits, and starts the deadlines.
    async fn admit(&self, origin: Origin, exchange: &mut dyn Exchange) -> Result<Admitted<'_>, Error> {
        let kind = exchange.kind();
        let is_limited = !self.is_agent() && exchange.is_limited();
        if is_limited && self.serves_own_port && self.is_server() {
            self.servers().count_request()?;
        }
        let remote = match self.remote_datacenter(exchange.answered_by())? {
            Some(datacenter) => Some(CrossDcCall::begin(self, datacenter, exchange.wait().is_some()).boxed().await?),
            None => None,
        };
        let asks_primary = remote.is_none() && self.is_secondary() && !self.is_agent() && !exchange.is_public();
        let resolved = if asks_primary { self.resolve_at_primary().boxed().await? } else { Resolved::default() };
        if remote.is_none() {
            self.apply_limits(kind, is_limited).await?;
        }
        let probe_wait = || self.older_state_wait();
        let deadlines = Deadlines::new(clock::now(), &self.options, exchange.wait(), probe_wait, remote.is_some());
        Ok(Admitted {
            router: self,
            origin,
            kind,
            needs_write_permit: is_limited && kind == RequestKind::Write && origin == Origin::Client,
            remote,
            resolved,
            deadlines,
            attempts: Attempts::default(),
        })
    }

    /// A server applies its rate limits; a client counts the request, and waits until it knows a server.
    async fn apply_limits(&self, kind: RequestKind, is_limited: bool) -> Result<(), Error> {
        if !self.is_server() {
            self.servers().count_rpc();
        }
        match self.local() {
            Some(server) if is_limited => {
                server.limiter.take(kind == RequestKind::Write, clock::now, || self.is_leader())?
            }
            None if self.servers().count() == 0 => self.servers().first_known().boxed().await,
            _ => {}
        }
        Ok(())
    }
}

impl Admitted<'_> {
    /// The end of a write's time, which is as long as Consul lets it wait for the log.
    pub(super) fn write_deadline(&self) -> Moment {
        self.deadlines.start() + self.router.servers().write_time_max(&self.router.options)
    }

    /// Makes an attempt at a write that may have been applied, within the rest of its time.
    async fn repeat(&self, exchange: &mut dyn Exchange) -> Result<Ending, Error> {
        let time_left = self.write_deadline().since(clock::now());
        timeout(time_left, self.attempt(exchange)).await.unwrap_or(Err(Error::NoLeader))
    }

    /// Whether the reply only ended a probe. The blocking query then goes on waiting, without its earlier failures.
    fn resumes_wait(&mut self, exchange: &mut dyn Exchange) -> bool {
        let resumes = exchange.is_unchanged() && self.deadlines.resume(clock::now, exchange.wait());
        if resumes {
            exchange.discard_reply();
            self.attempts = Attempts::default();
        }
        resumes
    }

    /// Gives an interrupted blocking query new deadlines.
    async fn begin_again(&mut self, failure: &AttemptError, exchange: &mut dyn Exchange) {
        pause_after(failure, &self.attempts).await;
        self.deadlines.interrupt(clock::now(), &self.router.options, exchange.wait());
    }

    /// Records a failure, from which the next route follows: a retry, or the end of the request.
    async fn record_failure(&mut self, failure: AttemptError, exchange: &mut dyn Exchange) {
        let may_have_written = self.kind == RequestKind::Write && matches!(failure, AttemptError::MaybeApplied(_));
        if may_have_written && exchange.is_repeatable() {
            metrics::counter!("quorate.backend.repeated_writes").increment(1);
            exchange.note_unknown_outcome(failure.error());
            self.attempts.is_repeating = true;
            self.deadlines.hold_until = self.write_deadline();
        }
        pause_after(&failure, &self.attempts).await;
        self.deadlines.fail(clock::now(), &self.router.options, exchange.wait());
        self.attempts.record(failure);
    }

    /// Fails if the primary datacenter has deleted the token while a blocking query waited.
    async fn check_token_again(&self, exchange: &mut dyn Exchange) -> Result<(), Error> {
        if self.resolved.own.is_some() && exchange.wait().is_some() {
            self.router.resolve_at_primary().boxed().await?;
        }
        Ok(())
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
