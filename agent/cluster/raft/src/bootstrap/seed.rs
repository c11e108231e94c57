//! The state with which a new cluster begins: `bootstrap_snapshot`.
//!
//! It stays in memory until the cluster forms. The proposer then makes it the first Raft snapshot, which the other
//! servers get from their leader as usual. So no log has an earlier entry, and no server ever replays an empty state.

use std::io;
use std::sync::Arc;

use agent_store::Store;
use tokio::sync::OnceCell;

use crate::storage::file::blocking;

/// The initial state from `bootstrap_snapshot`, for a server without Raft state.
pub struct Seed {
    /// The restored state. Its [`Store::restore_index`] becomes the index of the first snapshot.
    pub store: Store,
    pub takeover: Takeover,
}

/// The takeover of the data directory by a server that starts from `bootstrap_snapshot`. This work must be durable
/// before the server votes or stores state. Clones share it.
#[derive(Clone)]
pub struct Takeover {
    work: Arc<dyn Fn() -> io::Result<()> + Send + Sync>,
    done: Arc<OnceCell<()>>,
}

impl Takeover {
    /// Wraps `work`, which may block. It is run again, but never concurrently, if it failed or its caller was
    /// cancelled.
    pub fn new(work: impl Fn() -> io::Result<()> + Send + 'static) -> Self {
        let work = parking_lot::Mutex::new(work);
        Self { work: Arc::new(move || work.lock()()), done: Arc::default() }
    }

    pub(crate) async fn complete(&self) -> io::Result<()> {
        let run = || {
            let work = Arc::clone(&self.work);
            blocking(move || work())
        };
        self.done.get_or_try_init(run).await.copied()
    }
}
