//! Hashes this server's state now and then, at indexes that the other servers choose too.
//!
//! After a pause, a server rounds its applied index up to a multiple of a power of two that covers the entries of that
//! pause. All see about the same rate of writes, and the multiples of a larger power are among those of a smaller one,
//! so they meet without a message. On an idle cluster that index is the applied one.

use std::time::Duration;

use agent_store::{Digest, Store};
use openraft::async_runtime::WatchReceiver as _;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::ReplicaCheck;
use crate::membership::changes::Reconfiguration;
use crate::storage::OpenRaft;
use crate::storage::file::blocking;
use crate::types::{Stamp, consul_index, consul_index_of};

const FIRST_PAUSE: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// The hashing rate that sets the pause after a large state: under 0.5 % of a core without instructions for SHA-256.
/// Unlike a measured time, the result is equal on all servers.
const BYTES_PER_SECOND: u64 = 256 << 10;
/// How many pauses in a row may be cut short for a server that has just started. Each full pause earns one back.
const BURST_MAX: u32 = 4;
/// Checkpoints kept for servers that lag.
const KEPT_COUNT: usize = 12;

/// The last entry in a state, as a [`Stamp`] identifies it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The entry's index as Consul counts.
    pub(super) index: u64,
    pub(super) term: u64,
    pub(super) at_micros: i64,
}

/// The digest of one state. The names of the fields are on the wire.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The number of this checkpoint since the server's start. It tells checkpoints apart when an idle server hashes
    /// the same position again.
    pub(super) number: u64,
    pub(super) position: Position,
    pub(super) digest: Digest,
}

/// Asks the state machine for its first state at or after an index.
pub(crate) struct ViewRequest {
    pub(crate) index: u64,
    reply: oneshot::Sender<(Position, Store)>,
}

impl ViewRequest {
    pub(crate) fn answer(self, Stamp { id, at }: Stamp, view: Store) {
        let position = Position { index: consul_index(id.index), term: id.leader_id.term, at_micros: at.micros() };
        // An error is ignored: it means that the request has timed out.
        let _ = self.reply.send((position, view));
    }
}

/// Makes checkpoints until Raft has stopped.
pub(super) async fn run(check: &ReplicaCheck, raft: &Reconfiguration) {
    let core = &raft.core;
    let mut state = raft.state.clone();
    let mut needs_checkpoint = check.needs_checkpoint.subscribe();
    let mut pause = FIRST_PAUSE;
    let mut burst = BURST_MAX;
    for number in 0.. {
        // A lone server has nothing to compare, but may have a quarantine to end.
        if state.wait_for(|state| state.peers.len() > 1 || check.is_quarantined()).await.is_err() {
            return;
        }
        let is_needed = async {
            sleep(PAUSE_MIN).await;
            needs_checkpoint.wait_for(|is_needed| *is_needed).await.is_ok()
        };
        let view = tokio::select! {
            biased;
            view = view_after(core, pause) => {
                burst = BURST_MAX.min(burst + 1);
                view
            }
            true = is_needed, if burst > 0 && pause > 2 * PAUSE_MIN => {
                burst -= 1;
                view_after(core, 2 * PAUSE_MIN).await
            }
        };
        let Some((position, view)) = view else { return };
        // Hashing yields the CPU now and then: all servers hash at the same moment, so a write would otherwise wait for
        // the end of a time slice on each of them.
        let Ok(digest) = blocking(move || Ok(view.digest_in_steps(&std::thread::yield_now))).await else { return };
        pause = PAUSE_MIN.max(Duration::from_secs(digest.bytes / BYTES_PER_SECOND));
        check.checkpoints.send_modify(|kept| {
            kept.retain(|old| old.position.index < position.index);
            kept.push(Checkpoint { number, position, digest });
            kept.drain(..kept.len().saturating_sub(KEPT_COUNT));
        });
    }
}

/// Sleeps for `pause`, and returns the state at the next round index, which the other servers choose too. Returns the
/// current state if the writes end before that index is reached.
async fn view_after(core: &OpenRaft, pause: Duration) -> Option<(Position, Store)> {
    let applied = || consul_index_of(core.metrics().borrow_watched().last_applied.as_ref());
    let before = applied();
    sleep(pause).await;
    // At a steady rate of writes, the round index is reached within three pauses.
    match timeout(3 * pause, view_at(core, round_index(before, applied()))).await {
        Ok(view) => view,
        Err(_) => view_at(core, 0).await,
    }
}

async fn view_at(core: &OpenRaft, index: u64) -> Option<(Position, Store)> {
    let (reply, view) = oneshot::channel();
    let request = ViewRequest { index, reply };
    let sent = core.external_state_machine_request(|machine| Box::pin(async { machine.request_view(request) }));
    sent.await.ok()?;
    view.await.ok()
}

fn round_index(before: u64, applied: u64) -> u64 {
    let entries = applied.saturating_sub(before);
    // The step is widened by half of the entries. Without that margin, a slightly busier pause would pass the index at
    // which the other servers hash.
    applied.next_multiple_of((entries + entries / 2).next_power_of_two())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn an_idle_server_hashes_its_applied_index() {
        assert_eq!([round_index(0, 0), round_index(37, 37), round_index(36, 37)], [0, 37, 37]);
    }

    #[test]
    fn five_servers_meet_often_at_any_rate_of_writes() {
        let mut rng = SmallRng::seed_from_u64(1);
        for entries_per_pause in [1, 2, 3, 7, 64, 100, 1_000, 4_096, 150_000] {
            let mut indexes_of_a_server = || {
                let mut index = rng.random_range(0..=entries_per_pause);
                let mut next = || {
                    let entries = rng.random_range(entries_per_pause * 3 / 4..=entries_per_pause * 5 / 4);
                    index = round_index(index, index + entries);
                    index
                };
                (0..200).map(|_| next()).collect::<BTreeSet<u64>>()
            };
            let common = (0..5).map(|_| indexes_of_a_server()).reduce(|a, b| &a & &b).expect("five");
            assert!(common.len() >= 60, "{entries_per_pause} entries: {} of 200", common.len());
        }
    }
}
