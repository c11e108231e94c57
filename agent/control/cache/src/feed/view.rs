//! The subscriptions of one view. Each begins with a snapshot, so nothing is carried over from another server, another
//! history or other permissions.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::views::{MessageError, ViewRequest, ViewUpdate};
use agent_rpc::DialError;
use bytes::BytesMut;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use h2::RecvStream;
use hyper::HeaderMap;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Feed;
use super::connection::Connection;
use super::machine::{Input, ViewEnd};
use crate::{Answer, Cached, Row};

const OPEN_VIEWS: &str = "quorate.views.open";
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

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

    fn to_end(&self) -> ViewEnd {
        match self {
            Self::Denied(_) | Self::RateLimit(_) | Self::Message(_) => ViewEnd::Final,
            Self::Declined(_) => ViewEnd::Declined,
            Self::Unavailable(_) => ViewEnd::Outdated,
            Self::Dial(_) | Self::Http2(_) | Self::Closed | Self::Silent(_) => ViewEnd::Lost,
        }
    }
}

/// A view, from its first subscription until no server takes it.
pub(super) struct View {
    /// The connection of the last subscription, which is kept open for the next one.
    connection: Option<Arc<Connection>>,
    pub(super) arrivals: watch::Receiver<()>,
}

/// The response to a subscription.
struct Updates {
    body: RecvStream,
    received: BytesMut,
}

impl View {
    pub(super) fn new(feed: &Feed) -> Self {
        metrics::gauge!(OPEN_VIEWS).increment(1.0);
        Self { connection: None, arrivals: feed.backend.server_arrivals() }
    }

    /// Returns the answers of a subscription, and then its end. Each answer must be published before the next is awaited.
    pub(super) fn subscribe<'a>(&mut self, feed: &'a Feed, server: SocketAddr) -> BoxStream<'a, Input> {
        let Feed { query, backend, .. } = feed;
        let connection = backend.admit_call().map(|pool| query.cache.connections.to(server, pool, backend.tasks()));
        self.connection = connection.as_ref().ok().cloned();
        let answers = async move {
            let opening = timeout(SNAPSHOT_TIMEOUT, Updates::open(feed, connection?));
            let (snapshot, updates) = opening.await.map_err(|_| Error::Silent(SNAPSHOT_TIMEOUT))??;
            metrics::counter!("quorate.views.snapshots").increment(1);
            let changes = stream::try_unfold(updates, move |updates| updates.next_answer(feed).map_ok(Some));
            Ok::<_, Error>(stream::once(ready(Ok(snapshot))).chain(changes))
        };
        let to_input = move |answer: Result<Cached<Answer>, Error>| match answer {
            Ok(answer) => Input::Answer(answer),
            Err(error) => {
                tracing::debug!(target: "agent.client", %server, %error, "subscription ended");
                Input::ViewEnded(error.to_end())
            }
        };
        answers.boxed().try_flatten_stream().map(to_input).boxed()
    }
}

impl Drop for View {
    fn drop(&mut self) {
        metrics::gauge!(OPEN_VIEWS).decrement(1.0);
    }
}

impl Updates {
    /// Subscribes, and returns the snapshot.
    async fn open(feed: &Feed, connection: Arc<Connection>) -> Result<(Cached<Answer>, Self), Error> {
        let query = feed.source.health_query().ok_or(Error::Closed)?;
        let datacenter = feed.backend.datacenter().to_owned();
        let request = ViewRequest { query, token: feed.token.to_string(), datacenter }.to_frame();
        Self { body: connection.subscribe(request).await?, received: BytesMut::new() }.next_answer(feed).await
    }

    /// Applies the next update to the rows that the feed has last published from this subscription.
    async fn next_answer(mut self, feed: &Feed) -> Result<(Cached<Answer>, Self), Error> {
        let update = loop {
            if let Some(update) = ViewUpdate::take(&mut self.received)? {
                break update;
            }
            let Some(data) = self.body.data().await.transpose()? else {
                return Err(self.body.trailers().await?.as_ref().map_or(Error::Closed, Error::from_trailers));
            };
            self.body.flow_control().release_capacity(data.len())?;
            self.received.extend_from_slice(&data);
        };
        let key = feed.query.cache.row_key;
        let before = feed.states.borrow().streamed().map(|it| Arc::clone(&it.answer.rows)).unwrap_or_default();
        let reply = update.apply(&before, |instance| Row::new(key, &agent_codec::encode(&instance)))?;
        Ok((Cached { reply: reply.map(|rows| Answer::new(key, rows, true)), age: None, is_streamed: true }, self))
    }
}
