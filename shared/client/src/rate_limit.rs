//! The one rule for requests that an agent or a proxy refuses for their rate: wait, and send them again.

use std::time::Duration;

use shared_time::backoff;

use super::{Answer, Error};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The pause before a refused request is sent again, after this many earlier refusals. `None` for any other answer.
pub(super) async fn pause(answer: &mut Answer, refusals: u32) -> Result<Option<Duration>, Error> {
    if !matches!(answer.status(), 429 | 503) {
        return Ok(None);
    }
    let own = backoff(FIRST_PAUSE, PAUSE_MAX, refusals);
    let asked = answer.header("retry-after").and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
    if let Some(asked) = asked.filter(|_| answer.status() == 429) {
        return Ok(Some(asked.max(own)));
    }
    answer.peeked = answer.chunk().await?;
    let text = String::from_utf8_lossy(answer.peeked.as_deref().unwrap_or_default());
    // Consul: 429 also reports an unhealthy server or service, always with a body. The refusal of 1.8 has none.
    let is_bare = text.is_empty() && answer.status() == 429;
    let names_limit = text.contains("rate limit exceeded") && !text.starts_with(['{', '[']);
    Ok((is_bare || names_limit).then_some(own))
}
