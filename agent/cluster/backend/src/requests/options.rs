//! The time limits of requests.

use std::time::Duration;

use crate::requests::RateLimit;

/// Consul adds a random part of a wait, up to this fraction of it, so that equal queries do not return together.
pub const JITTER_FRACTION: u32 = 16;
/// Time for the network, added to the time for which a server may hold a request.
/// A call on a new connection with TLS takes four round trips, each of up to 600 ms.
pub(crate) const NETWORK_TIME_MAX: Duration = Duration::from_secs(3);

/// Consul gives an append to the log this long. A write with an unknown outcome is repeated for as long.
pub(crate) const WRITE_TIME_MAX: Duration = Duration::from_secs(30);

/// Limits on the calls to servers, which a reload replaces.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallLimits {
    /// Replaces the time limit of reads and writes that do not block (`limits.rpc_client_timeout`).
    pub timeout: Option<Duration>,
    /// The refreshes of one entry of the agent cache (`cache.entry_fetch_rate`).
    pub cache_refresh: RateLimit,
}

/// Time limits from the configuration.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How long a request waits for a leader (`performance.rpc_hold_timeout`).
    pub rpc_hold_timeout: Duration,
    /// How long a blocking query waits that names no time (`default_query_time`).
    pub default_query_time: Duration,
    /// The longest time that a blocking query may name (`max_query_time`).
    pub max_query_time: Duration,
    /// The shortest TTL of a session (`session_ttl_min`).
    pub session_ttl_min: Duration,
}

impl Default for Options {
    /// Consul's defaults.
    fn default() -> Self {
        Self {
            rpc_hold_timeout: Duration::from_secs(7),
            default_query_time: Duration::from_secs(300),
            max_query_time: Duration::from_secs(600),
            session_ttl_min: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// How long a blocking query waits that asks for `requested`. Consul: the maximum does not limit the default.
    pub fn wait(&self, requested: Duration) -> Duration {
        if requested.is_zero() { self.default_query_time } else { requested.min(self.max_query_time) }
    }

    /// Like [`Self::wait`], for the events of this agent. Consul: the maximum is their default too.
    pub fn wait_on_agent(&self, requested: Duration) -> Duration {
        if requested.is_zero() { self.max_query_time } else { self.wait(requested) }
    }
}
