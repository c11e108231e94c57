//! A backend on an in-memory Raft node, for tests.

use std::future::Future;
use std::time::Duration;

use agent_raft::Raft;
use agent_runtime::tasks::Tasks;
use agent_store::command::{Command, KvCommand};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::acl::resolver::AccessControl;
use crate::backend::Backend;
use crate::requests::Options;
use crate::routing::server_pool::ServerPool;
use crate::server::watches::Watches;

/// The time limit of every wait in a test.
pub const PATIENCE: Duration = Duration::from_secs(10);

pub const SERVER_ID: uuid::Uuid = uuid::Uuid::from_u128(7);

pub struct Server {
    pub backend: Backend,
    pub raft: Raft,
    pub watches: Watches,
    pub tasks: Tasks,
}

impl Server {
    /// A cluster of one server.
    pub async fn alone() -> Self {
        Self::open(true, Options { session_ttl_min: Duration::ZERO, ..Options::default() }).await
    }

    /// A server that never has a leader, with a short hold time-out.
    pub async fn leaderless() -> Self {
        Self::open(false, Options { rpc_hold_timeout: Duration::from_millis(30), ..Options::default() }).await
    }

    pub async fn open(bootstrap: bool, options: Options) -> Self {
        let tasks = Tasks::new();
        let watches = Watches::new();
        let (notices, _) = mpsc::channel(1);
        let raft = agent_raft::Options {
            dir: None,
            node_id: SERVER_ID,
            node_name: "one".to_owned(),
            address: "127.0.0.1:8300".to_owned(),
            multiplier: 1,
            bootstrap,
            retention: agent_raft::Retention {
                snapshot_threshold: 16_384,
                snapshot_interval: Duration::from_secs(30),
                trailing_logs: 10_240,
            },
        };
        let raft = Raft::open(raft, &tasks, notices, watches.on_applied()).await.expect("Raft in memory opens");
        let backend = Backend::server(
            raft.clone(),
            watches.clone(),
            ServerPool::empty(&tasks),
            options,
            AccessControl::off(&tasks),
        );
        Self { backend, raft, watches, tasks }
    }

    pub async fn end(self) {
        self.raft.shutdown().await;
        assert!(self.tasks.end(PATIENCE).await, "a task did not end");
    }

    /// Returns once `count` blocking queries wait.
    pub async fn waiting(&self, count: usize) {
        let level = async {
            while self.watches.counts().waiting != count {
                tokio::task::yield_now().await;
            }
        };
        let reached = timeout(PATIENCE, level).await;
        assert!(reached.is_ok(), "{:?} instead of {count}", self.watches.counts());
    }
}

pub fn set(key: &str, value: &str) -> Command {
    Command::Kv(KvCommand::Set { key: key.to_owned(), value: value.to_owned().into(), flags: 0 })
}

/// Panics when `what` takes too long.
pub async fn soon<T>(what: impl Future<Output = T>) -> T {
    timeout(PATIENCE, what).await.unwrap_or_else(|_| panic!("not done within {PATIENCE:?}"))
}
