//! A single server in this process, without sockets or files. The fuzz targets include this file.

use std::time::Duration;

use agent_backend::{AccessControl, Backend, Options, ServerPool, Watches};
use agent_raft::{Options as RaftOptions, Raft};
use agent_runtime::tasks::Tasks;
use tokio::sync::mpsc;

pub(crate) async fn server(tasks: &Tasks) -> Backend {
    let watches = Watches::new();
    let options = RaftOptions {
        dir: None,
        node_id: uuid::Uuid::from_u128(1),
        node_name: "one".to_owned(),
        address: "127.0.0.1:8300".to_owned(),
        multiplier: 1,
        bootstrap: true,
        retention: agent_raft::Retention {
            snapshot_threshold: 16_384,
            snapshot_interval: Duration::from_secs(30),
            trailing_logs: 10_240,
        },
    };
    let (notices, _) = mpsc::channel(16);
    let raft = Raft::open(options, tasks, notices, watches.on_applied()).await.expect("raft");
    let access = AccessControl::off(tasks);
    let backend = Backend::server(raft, watches, ServerPool::empty(tasks), Options::default(), access);
    let local = backend.local_server().expect("a server");
    agent_login::install(local);
    agent_backend::server::session_timers::SessionTimers::default().install(local);
    backend
}
