//! PURE: the last report of a TTL check, as it is kept on disk for the next start of the agent.

use agent_store::command::CheckStatus;
use serde::{Deserialize, Serialize};
use shared_time::WallTime;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CheckReport {
    /// The check's ID.
    pub(super) id: String,
    pub(super) status: CheckStatus,
    pub(super) output: String,
    /// When the TTL ends, in microseconds since 1970: the monotonic clock does not survive a reboot.
    #[serde(rename = "good_until")]
    pub(super) expires_at: i64,
}

impl CheckReport {
    pub(super) fn is_valid(&self, now: WallTime) -> bool {
        now.micros() < self.expires_at
    }
}
