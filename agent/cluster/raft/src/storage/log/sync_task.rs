//! The sync thread as a task, for simulations: it writes the same batches, on a disk that takes virtual time.

use std::sync::Arc;

use tokio::sync::Notify;
use tokio::time::timeout;

use super::Shared;
use super::sync::{BatchResult, Busy, COMMITTED_LINGER, SPACE_RETRY_INTERVAL, Writer, take_batch, write_batch};

/// Wakes the task, as the condition variable wakes the thread.
#[derive(Default)]
pub(super) struct Wakeup(Notify);

impl Wakeup {
    pub(super) fn notify(&self) {
        self.0.notify_one();
    }
}

/// Writes batches until the log is closed or fails. `sync_takes` simulates the duration of a batch; its arguments are
/// the disk's path and whether the batch is synced.
pub(super) async fn run<F: Future<Output = ()>>(shared: Arc<Shared>, sync_takes: fn(String, bool) -> F) {
    let _ended = shared.ended.clone().drop_guard();
    let mut writer = Writer::new(&shared);
    let mut lingered = false;
    loop {
        let batch = {
            let mut state = shared.lock();
            take_batch(&mut state, lingered).map(|batch| (batch, state.is_closing))
        };
        let has_space = shared.no_space.borrow().is_none();
        match batch {
            Some((mut batch, closing)) => {
                let busy = Busy::begin(&shared);
                sync_takes(shared.disk.place(), batch.sync).await;
                drop(busy);
                loop {
                    match write_batch(&shared, &mut writer, &mut batch) {
                        BatchResult::Done if closing => return,
                        BatchResult::Done => break,
                        BatchResult::Failed => return,
                        BatchResult::NoSpace => {
                            drop(timeout(SPACE_RETRY_INTERVAL, shared.simulated.0.notified()).await)
                        }
                    }
                }
                lingered = false;
            }
            None if has_space && shared.lock().requested_bytes > 0 => {}
            None if lingered => {
                shared.lock().is_asleep = true;
                let woken = shared.simulated.0.notified();
                if has_space {
                    woken.await;
                } else {
                    let _ = timeout(SPACE_RETRY_INTERVAL, woken).await;
                }
                lingered = false;
                shared.lock().is_asleep = false;
            }
            None => {
                lingered = timeout(COMMITTED_LINGER, shared.simulated.0.notified()).await.is_err();
                continue;
            }
        }
        writer.allocate_ahead();
    }
}
