//! Keeps one view current. Each subscription begins with a snapshot, so nothing is carried over from another server,
//! another history or other permissions.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::{MessageError, ViewUpdate};
use agent_rpc::DialError;
use bytes::{Bytes, BytesMut};
use h2::RecvStream;
use hyper::HeaderMap;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::{sleep, timeout};

use super::Feed;
use super::connection::Connection;
use crate::Row;
use crate::readers::State;
use crate::view_reads::streamed;

const OPEN_VIEWS: &str = "quorate.views.open";
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);
/// The range from which a subscription's lifetime is drawn. After that time it moves to the first server of the
/// rotation, so that a restarted server gets its share of subscriptions again.
const LIFETIME_MS: Range<u64> = 600_000..1_200_000;
/// The pause between two subscriptions. It is random, since all clients of a server lose that server together.
const PAUSE_MS: Range<u64> = 20..200;

/// Why a subscription has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Http2(#[from] h2::Error),
    #[error("the connection is closed")]
    Closed,
    #[error("no response within {0:?}")]
    Silent(Duration),
    /// The server's state is not current.
    #[error("{0}")]
    Unavailable(String),
    /// The server has declined the subscription. Another server may take it, or this one later.
    #[error("{0}")]
    Declined(String),
    /// The server has refused the token. No other server is asked, since one that lags would still accept a deleted
    /// token.
    #[error("{0}")]
    Denied(String),
    #[error(transparent)]
    RateLimit(#[from] agent_backend::Error),
    #[error(transparent)]
    Message(#[from] MessageError),
}

impl Error {
    fn from_trailers(trailers: &HeaderMap) -> Self {
        let value = |name: &str| trailers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let text = value("grpc-message").to_owned();
        match value("grpc-status") {
            "7" => Self::Denied(text),
            "14" => Self::Unavailable(text),
            _ => Self::Declined(text),
        }
    }
}

pub(super) struct Subscriber<'a> {
    feed: &'a Feed,
    request: Bytes,
    /// The rows of the last update, to which the next one refers.
    rows: Arc<[Arc<Row>]>,
    /// The connection of the last subscription, which is kept open for the next one.
    connection: Option<Arc<Connection>>,
}

impl<'a> Subscriber<'a> {
    pub(super) fn new(feed: &'a Feed, request: Bytes) -> Self {
        metrics::gauge!(OPEN_VIEWS).increment(1.0);
        Self { feed, request, rows: Arc::default(), connection: None }
    }

    /// Subscribes again and again, and returns when no server takes the subscription.
    pub(super) async fn run(mut self) {
        let mut rng: SmallRng = rand::make_rng();
        let mut tried = Vec::new();
        while let Some(server) = self.feed.backend.view_servers().into_iter().find(|it| !tried.contains(it)) {
            let lifetime = Duration::from_millis(rng.random_range(LIFETIME_MS));
            let ended = timeout(lifetime, self.follow(server)).await;
            let had_snapshot = streamed(&self.feed.states.borrow()).is_some();
            if had_snapshot {
                self.feed.publish(State::Moving);
                self.rows = Arc::default();
            }
            if let Ok(Err(error)) = ended {
                tracing::debug!(target: "agent.client", %server, %error, "subscription ended");
                match error {
                    Error::Denied(_) | Error::RateLimit(_) | Error::Message(_) => return,
                    Error::Declined(_) => {}
                    Error::Unavailable(_) => self.feed.backend.leave_outdated_server(server).await,
                    _ => self.feed.backend.demote_server(server),
                }
            }
            tried.push(server);
            if had_snapshot {
                tried.clear();
                sleep(Duration::from_millis(rng.random_range(PAUSE_MS))).await;
            }
        }
    }

    async fn follow(&mut self, server: SocketAddr) -> Result<(), Error> {
        let connection =
            self.feed.query.cache.connections.to(server, self.feed.backend.admit_call()?, self.feed.backend.tasks());
        self.connection = Some(Arc::clone(&connection));
        let mut received = BytesMut::new();
        let snapshot = async {
            let mut body = connection.subscribe(self.request.clone()).await?;
            self.apply_next(&mut body, &mut received).await.map(|()| body)
        };
        let mut body = timeout(SNAPSHOT_TIMEOUT, snapshot).await.map_err(|_| Error::Silent(SNAPSHOT_TIMEOUT))??;
        metrics::counter!("quorate.views.snapshots").increment(1);
        loop {
            self.apply_next(&mut body, &mut received).await?;
        }
    }

    async fn apply_next(&mut self, body: &mut RecvStream, received: &mut BytesMut) -> Result<(), Error> {
        let update = loop {
            if let Some(update) = ViewUpdate::take(received)? {
                break update;
            }
            let Some(data) = body.data().await.transpose()? else {
                return Err(body.trailers().await?.as_ref().map_or(Error::Closed, Error::from_trailers));
            };
            body.flow_control().release_capacity(data.len())?;
            received.extend_from_slice(&data);
        };
        let key = self.feed.query.cache.row_key;
        let reply = update.apply(&self.rows, |instance| Row::new(key, &agent_codec::encode(&instance)))?;
        self.rows = self.feed.publish_streamed(reply);
        Ok(())
    }
}

impl Drop for Subscriber<'_> {
    fn drop(&mut self) {
        metrics::gauge!(OPEN_VIEWS).decrement(1.0);
    }
}
