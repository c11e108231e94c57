//! The DNS settings that a reload replaces, and the decisions that follow from them.

use std::net::SocketAddr;
use std::time::Duration;

use agent_backend::Backend;

use super::answer::AnswerConfig;
use super::recursor::Recursors;

/// Consul counts an answer from an older state than this in the metric `consul.dns.stale_queries`.
const STALE_AGE: Duration = Duration::from_secs(5);

/// Settings that a reload replaces. Each query uses one version of them throughout.
#[derive(Clone)]
pub(super) struct LiveSettings {
    pub(super) answers: AnswerConfig,
    pub(super) allow_stale: bool,
    pub(super) use_cache: bool,
    pub(super) cache_max_age: Duration,
    pub(super) max_stale: Duration,
    pub(super) recursors: Recursors,
    /// False for the self-test, whose queries are neither logged nor counted.
    pub(super) is_for_client: bool,
}

impl LiveSettings {
    pub(super) fn new(settings: &agent_config::Dns, recursors: Vec<SocketAddr>) -> Self {
        Self {
            answers: answer_config(settings),
            allow_stale: settings.allow_stale || settings.use_cache,
            use_cache: settings.use_cache,
            cache_max_age: settings.cache_max_age,
            max_stale: settings.max_stale,
            recursors: Recursors {
                addrs: recursors,
                timeout: settings.recursor_timeout,
                is_random: settings.has_random_recursors,
            },
            is_for_client: true,
        }
    }

    /// Whether a stale answer is allowed from a state of this age. Counts an old one, and logs one that is too old.
    pub(super) fn allows_age(&self, last_contact_ms: u64) -> bool {
        let age = Duration::from_millis(last_contact_ms);
        let is_allowed = age <= self.max_stale;
        if self.is_for_client && !is_allowed {
            tracing::warn!(target: "agent.dns", "Query results too stale, re-requesting");
        }
        if self.is_for_client && is_allowed && age > STALE_AGE {
            metrics::counter!("consul.dns.stale_queries").increment(1);
        }
        is_allowed
    }

    /// Whether a lookup goes through the agent cache. A server skips the cache for its own datacenter, since it holds
    /// that state itself.
    pub(super) fn uses_cache(&self, backend: &Backend) -> bool {
        self.use_cache && (!backend.is_server() || backend.is_remote())
    }

    pub(super) fn has_recursors(&self) -> bool {
        !self.recursors.addrs.is_empty()
    }
}

pub(super) fn seconds(ttl: Duration) -> u32 {
    u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX)
}

fn answer_config(settings: &agent_config::Dns) -> AnswerConfig {
    AnswerConfig {
        node_ttl: seconds(settings.node_ttl),
        service_ttl: settings.service_ttl.iter().map(|(name, ttl)| (name.clone(), seconds(*ttl))).collect(),
        only_passing: settings.only_passing,
        udp_answer_limit: settings.udp_answer_limit,
        a_record_limit: settings.a_record_limit,
        enable_truncate: settings.enable_truncate,
        compress: !settings.disable_compression,
        node_meta_txt: settings.enable_additional_node_meta_txt,
        soa_refresh: settings.soa.refresh,
        soa_retry: settings.soa.retry,
        soa_expire: settings.soa.expire,
        soa_min_ttl: settings.soa.min_ttl,
    }
}
