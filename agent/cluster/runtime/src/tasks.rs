//! Groups of named tasks that end together. The agent's own async tasks are started here, end when their token is
//! cancelled, and are awaited on shutdown. Threads, `spawn_blocking` work and openraft's tasks belong to no group.
//!
//! The program exits at a panic. In tests and simulations, which unwind, a panic fails the task's group instead.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A group of tasks. Clones refer to the same group.
#[derive(Clone, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    token: CancellationToken,
    failure: Arc<Mutex<Option<String>>>,
    fatal: CancellationToken,
}

impl Tasks {
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates a group that ends with this one, or earlier on its own. Both share [`Tasks::fatal`].
    pub fn child(&self) -> Self {
        Self {
            tracker: TaskTracker::new(),
            token: self.token.child_token(),
            failure: Arc::clone(&self.failure),
            fatal: self.fatal.clone(),
        }
    }

    /// Cancelled when the group is asked to end.
    pub fn token(&self) -> CancellationToken {
        self.token.clone()
    }

    /// Cancelled when a task has panicked or called [`Tasks::fail`]. The agent then stops.
    pub fn fatal(&self) -> CancellationToken {
        self.fatal.clone()
    }

    /// The reason why [`Tasks::fatal`] was cancelled.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Stops the whole agent with this reason. Only the first reason is kept.
    pub fn fail(&self, reason: impl Into<String>) {
        self.failure.lock().get_or_insert(reason.into());
        self.fatal.cancel();
    }

    /// Starts a task. It must end soon after the token was cancelled.
    pub fn spawn<F>(&self, name: &'static str, task: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::pin(task));
    }

    /// Starts a task that is dropped when the token is cancelled.
    pub fn spawn_until_end(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(name, self.token().run_until_cancelled_owned(task.boxed()).map(drop));
    }

    /// Starts a boxed task. With one type for all tasks, tokio's part of a task is compiled once instead of for each.
    #[expect(clippy::disallowed_methods, reason = "the one place tasks are started")]
    fn spawn_boxed(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        let group = self.clone();
        self.tracker.spawn(async move {
            if let Err(panic) = std::panic::AssertUnwindSafe(task).catch_unwind().await {
                let what = panic
                    .downcast_ref::<&str>()
                    .map(ToString::to_string)
                    .or_else(|| panic.downcast_ref::<String>().cloned())
                    .unwrap_or_else(|| "unknown panic".to_owned());
                tracing::error!(target: "agent", task = name, "task panicked, stopping the agent: {what}");
                group.fail(format!("task {name} panicked: {what}"));
            }
        });
    }

    /// Ends the group and waits for its tasks. Returns false if some did not end within `limit`.
    pub async fn end(&self, limit: Duration) -> bool {
        self.token.cancel();
        self.tracker.close();
        tokio::time::timeout(limit, self.tracker.wait()).await.is_ok()
    }
}
