//! The budget of the agent cache: `cache.max_bytes`, or else a share of the memory that this process may use.

use agent_cache::AgentCache;
use agent_config::Config;
use shared_files::memory;

/// The default where the host does not tell its memory.
pub(super) const FALLBACK_BYTES: usize = 256 << 20;
/// The default is the memory divided by this.
const SHARE: u64 = 4;

pub(super) fn new_cache(config: &Config) -> AgentCache {
    AgentCache::new(budget(config), config.use_streaming_backend && !config.server)
}

pub(super) fn budget(config: &Config) -> usize {
    let share = || usize::try_from(memory::usable_bytes()? / SHARE).ok();
    config.limits.cache_max_bytes.or_else(share).unwrap_or(FALLBACK_BYTES)
}
