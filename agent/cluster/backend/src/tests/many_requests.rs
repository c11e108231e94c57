//! Thousands of requests at once: at a server, through a client, and while the server refuses them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use agent_rpc::{Handler, Limits, Pool, Refusal, RefusalCode, Service};
use agent_runtime::clock;
use agent_runtime::limits::BLOCKING_QUERIES;
use agent_runtime::tasks::Tasks;
use agent_store::FORMAT;
use futures_util::FutureExt;
use shared_events::MemberStatus;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{get, value};
use crate::acl::resolver::AccessControl;
use crate::backend::Backend;
use crate::requests::{Options, ReadOptions};
use crate::routing::route::RETRY_PAUSE;
use crate::routing::server_pool::ServerPool;
use crate::routing::server_rotation::tests::member;
use crate::testing::{Server, set};

const PATIENCE: Duration = Duration::from_secs(120);

/// Starts a client whose only server announces this format of the state, and answers with `handler`.
pub(super) async fn client_of(format: u32, handler: Handler, tasks: &Tasks) -> Backend {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut server = member("one", "consul", MemberStatus::Alive);
    server.address = "127.0.0.1".to_owned();
    server.tags.insert("port".to_owned(), listener.local_addr().expect("an address").port().to_string());
    server.tags.insert("state".to_owned(), format.to_string());
    let limits = Limits { handshake: PATIENCE, connections_per_address_max: 100 };
    agent_rpc::serve(listener, vec![(Service::Backend, handler)], None, limits, Default::default(), tasks);
    let (_, members) = watch::channel(Arc::new(vec![server]));
    let servers = ServerPool::start(Pool::new(None, tasks), members, "dc1".to_owned(), String::new(), tasks);
    Backend::client(servers, Options { rpc_hold_timeout: PATIENCE, ..Options::default() }, AccessControl::off(tasks))
}

/// Starts reads of the key `a`, each of which asserts that it gets the value `new`.
fn start_reads(backend: &Backend, count: usize, min_index: u64) -> JoinSet<()> {
    let read = |backend: Backend| async move {
        let reply = backend.call(get("a"), ReadOptions { min_index, ..ReadOptions::STALE }).await.expect("read");
        assert_eq!(value(&reply), Some(&b"new"[..]));
    };
    (0..count).map(|_| read(backend.clone())).collect()
}

async fn until(is_reached: impl Fn() -> bool) {
    let reached = async {
        while !is_reached() {
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(PATIENCE, reached).await.expect("the state is reached");
}

#[tokio::test]
async fn a_server_holds_70_000_blocking_queries() {
    let server = Server::alone().await;
    let (index, _) = server.backend.write(set("a", "old")).await.expect("written");
    let reads = start_reads(&server.backend, 70_000, index);
    until(|| server.watches.counts().waiting == 70_000).await;
    server.backend.write(set("a", "new")).await.expect("written");
    timeout(PATIENCE, reads.join_all()).await.expect("all are answered");
    server.end().await;
}

#[tokio::test]
async fn blocking_queries_beyond_the_connections_of_a_client_wait_without_asking() {
    let server = Server::alone().await;
    let (index, _) = server.backend.write(set("a", "old")).await.expect("written");
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&calls);
    let serve = server.backend.handler();
    let counting: Handler = Arc::new(move |call| {
        counted.fetch_add(1, Ordering::Relaxed);
        serve(call)
    });
    let client = client_of(FORMAT, counting, &server.tasks).await;
    let reads = start_reads(&client, BLOCKING_QUERIES.max() + 1_000, index);
    until(|| server.watches.counts().waiting == BLOCKING_QUERIES.max()).await;
    let before = calls.load(Ordering::Relaxed);
    let start = clock::now();
    let options = ReadOptions { min_index: index, wait: Duration::from_millis(200), ..ReadOptions::STALE };
    let reply = timeout(PATIENCE, client.call(get("a"), options)).await.expect("its wait ends").expect("read");
    assert_eq!(value(&reply), Some(&b"old"[..]));
    assert!(clock::now().since(start) >= options.wait);
    assert!(calls.load(Ordering::Relaxed) < before + 1_000, "{calls:?} calls, {before} before");
    server.backend.write(set("a", "new")).await.expect("written");
    timeout(PATIENCE, reads.join_all()).await.expect("all are answered");
    server.end().await;
}

#[tokio::test]
async fn the_retries_of_a_client_that_no_server_answers_do_not_grow_with_its_requests() {
    const READS: usize = 500;
    let server = Server::alone().await;
    server.backend.write(set("a", "new")).await.expect("written");
    let refusals = Arc::new(AtomicUsize::new(0));
    let is_open = Arc::new(AtomicBool::new(false));
    let counted = Arc::clone(&refusals);
    let opened = Arc::clone(&is_open);
    let serve = server.backend.handler();
    let refusing: Handler = Arc::new(move |call| {
        if opened.load(Ordering::Relaxed) {
            return serve(call);
        }
        counted.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Err(Refusal::new(RefusalCode::Stopping, "closed"))).boxed()
    });
    let start = clock::now();
    let reads = start_reads(&client_of(FORMAT, refusing, &server.tasks).await, READS, 0);
    until(|| refusals.load(Ordering::Relaxed) > READS + 20).await;
    let turns_max = 1 + clock::now().since(start).div_duration_f64(RETRY_PAUSE) as usize;
    assert!(refusals.load(Ordering::Relaxed) <= READS + turns_max, "{refusals:?} in {turns_max} turns");
    is_open.store(true, Ordering::Relaxed);
    timeout(PATIENCE, reads.join_all()).await.expect("all are answered");
    server.end().await;
}
