//! The gRPC connections to servers. The subscriptions at a server share one, which closes after the last of them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_backend::views::SUBSCRIBE_VIEW;
use agent_rpc::Pool;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::tasks::Tasks;
use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Ping, PingPong, RecvStream};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::view::Error;

/// How often a server is pinged. Only a ping tells a paused or unreachable server from one whose services do not
/// change.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The HTTP/2 flow-control window. Most snapshots fit into it, and so arrive without waiting for a window update.
const WINDOW_BYTES: u32 = 1 << 20;

/// The open connections by server, and by whether TLS was required. After a reload switches TLS on, no token thus
/// travels on an older plain connection, which closes at its next ping.
#[derive(Default)]
pub(crate) struct Connections(Mutex<HashMap<(SocketAddr, bool), Weak<Connection>>>);

/// A gRPC connection to one server. The channel has no value during the handshake, and closes with the connection.
pub(super) struct Connection(watch::Receiver<Option<SendRequest<Bytes>>>);

impl Connections {
    pub(super) fn to(&self, server: SocketAddr, pool: &Pool, tasks: &Tasks) -> Arc<Connection> {
        let key = (server, pool.always_encrypts());
        let mut connections = self.0.lock();
        connections.retain(|_, it| it.upgrade().is_some_and(|it| it.0.has_changed().is_ok()));
        if let Some(open) = connections.get(&key).and_then(Weak::upgrade) {
            return open;
        }
        let (opened, requests) = watch::channel(None);
        let connection = Arc::new(Connection(requests));
        connections.insert(key, Arc::downgrade(&connection));
        let pool = pool.clone();
        // The task needs no cancellation token: it ends when the last view drops the connection, and the views end with
        // the task group.
        tasks.spawn("grpc connection", async move {
            tokio::select! {
                result = drive(server, &pool, &opened) => if let Err(error) = result {
                    tracing::warn!(name: EXPLAINED, target: "agent.client", %server, %error, "streaming connection to server failed");
                },
                () = opened.closed() => {}
            }
        });
        connection
    }
}

impl Connection {
    pub(super) async fn subscribe(&self, request: Bytes) -> Result<RecvStream, Error> {
        let requests = self.0.clone().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        let head = hyper::Request::post(format!("http://server{SUBSCRIBE_VIEW}"));
        // Building the request cannot fail, since its headers and its path are constants.
        let head = head.header("content-type", "application/grpc+msgpack").body(()).expect("a valid request");
        let (response, mut body) = requests.ok_or(Error::Closed)?.ready().await?.send_request(head, false)?;
        body.send_data(request, true)?;
        Ok(response.await?.into_body())
    }
}

async fn drive(
    server: SocketAddr,
    pool: &Pool,
    opened: &watch::Sender<Option<SendRequest<Bytes>>>,
) -> Result<(), Error> {
    let was_tls_required = pool.always_encrypts();
    let mut builder = h2::client::Builder::new();
    builder.enable_push(false).initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
    let (requests, mut connection) = builder.handshake(pool.open_grpc(server).await?).await?;
    // `ping_pong` returns `None` only at a second call.
    let pings = connection.ping_pong().expect("the first call");
    opened.send_replace(Some(requests));
    tokio::select! {
        biased;
        result = connection => Ok(result?),
        result = ping_while(pings, || was_tls_required || !pool.always_encrypts()) => result,
    }
}

/// Fails if the server falls silent.
async fn ping_while(mut pings: PingPong, is_wanted: impl Fn() -> bool) -> Result<(), Error> {
    while is_wanted() {
        timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await.map_err(|_| Error::Silent(PING_TIMEOUT))??;
        sleep(PING_INTERVAL).await;
    }
    Ok(())
}
