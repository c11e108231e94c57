//! The limits on the reads and writes that a server takes from all clients together (`limits.request_limits`).

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_runtime::conditions::{self, EXPLAINED, REFUSAL_TIME};
use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_time::Moment;

use crate::requests::{RateLimit, Throttled, TokenBucket};

/// Consul: after a pause, the requests of this many seconds may come at once.
const BURST_SECONDS: f64 = 10.0;

/// The limits on a server's reads and writes, in requests per second. A rate of None is no limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RequestLimits {
    /// False: requests beyond the limits are only counted.
    pub is_enforced: bool,
    pub read_rate: Option<f64>,
    pub write_rate: Option<f64>,
}

/// Applies the request limits of a server. Clones share the limits.
#[derive(Clone, Default)]
pub(crate) struct Limiter(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// Whether there are limits, so that a server without any need not take the lock.
    is_on: AtomicBool,
    /// The limits, with the token buckets of reads and of writes.
    limits: Mutex<Option<(RequestLimits, [TokenBucket; 2])>>,
}

impl Limiter {
    pub(crate) fn set(&self, limits: Option<RequestLimits>, now: Moment) {
        let bucket = |per_second: Option<f64>| {
            let burst = (per_second.unwrap_or(0.0) * BURST_SECONDS).ceil() as usize;
            TokenBucket::new(RateLimit { per_second, burst }, now)
        };
        *self.0.limits.lock() = limits.map(|limits| (limits, [limits.read_rate, limits.write_rate].map(bucket)));
        self.0.is_on.store(limits.is_some(), Ordering::Relaxed);
    }

    /// Counts a request, and refuses it if it is one too many.
    pub(crate) fn take(
        &self,
        is_write: bool,
        now: impl FnOnce() -> Moment,
        is_leader: impl FnOnce() -> bool,
    ) -> Result<(), Throttled> {
        if !self.0.is_on.load(Ordering::Relaxed) {
            return Ok(());
        }
        let exceeded =
            self.0.limits.lock().as_mut().and_then(|(limits, buckets)| {
                (!buckets[usize::from(is_write)].take(now())).then_some(limits.is_enforced)
            });
        let Some(is_enforced) = exceeded else { return Ok(()) };
        let kind = if is_write { "global/write" } else { "global/read" };
        let mode = if is_enforced { "enforcing" } else { "permissive" };
        metrics::counter!("consul.rpc.rate_limit.exceeded", "limit_type" => kind, "mode" => mode).increment(1);
        tracing::warn!(name: EXPLAINED, target: "agent.server.rpc", limit_type = kind, mode, "RPC exceeded allowed rate limit");
        if !is_enforced {
            return Ok(());
        }
        let requests = if is_write { "writes" } else { "reads" };
        conditions::hold(Kind::RateLimit, "limits.request_limits", REFUSAL_TIME, || {
            format!("this server refuses {requests} beyond its limit")
        });
        Err(if is_write && is_leader() { Throttled::Later } else { Throttled::Elsewhere })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_have_a_limit_each_that_only_enforcement_applies() {
        let limiter = Limiter::default();
        let now = Moment::from_micros(0);
        let taken = |is_write| (0..100).filter(|_| limiter.take(is_write, || now, || true).is_ok()).count();
        let limits = RequestLimits { is_enforced: true, read_rate: Some(2.0), write_rate: Some(0.05) };
        limiter.set(Some(limits), now);
        assert_eq!([taken(false), taken(true)], [20, 1]);
        let refusal = |is_write, is_leader| limiter.take(is_write, || now, || is_leader).expect_err("one too many");
        assert_eq!([refusal(true, true), refusal(true, false)], [Throttled::Later, Throttled::Elsewhere]);
        assert_eq!(Throttled::parse(&refusal(false, true).to_string()), Some(Throttled::Elsewhere));
        for limits in [Some(RequestLimits { is_enforced: false, ..limits }), None] {
            limiter.set(limits, now);
            assert_eq!([taken(false), taken(true)], [100, 100]);
        }
    }
}
