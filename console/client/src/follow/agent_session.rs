//! HTTP access to one agent, and the channel that carries its data to the main loop.
//! All tasks of one agent share a session.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::connection::{AgentId, ConnectionError, ConnectionState, Identity, Listing, Route};
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogPurpose, CatalogWatch, Msg, PollError, Source, StreamFrame};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_api::query;
use shared_client::{Answer, Client, Error, Request};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};

use crate::base::agent_self::parse_identity;
use crate::base::request_error::{RequestError, poll_error};
use crate::base::settings::{Periods, REQUEST_TIMEOUT};
use crate::reach::access_path::AccessPath;

/// Connections shared by all polls that have no connection of their own.
const SHARED_CONNECTIONS: usize = 2;
/// How long a task waits for space in the main loop's queue before it closes its connection.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The decoded response to a request for a list.
#[derive(Debug, Default)]
pub(crate) struct Rows<T> {
    pub(crate) data: T,
    /// Whether ACLs have hidden rows of the list. Consul reports that from 1.11 on, and only to a request with a token.
    pub(crate) is_filtered: bool,
}

impl<T: DeserializeOwned + Send + 'static> Rows<T> {
    pub(crate) async fn read(answer: Answer) -> Result<Self, Error> {
        Ok(Self { is_filtered: is_filtered(&answer), data: answer.large_json().await? })
    }
}

impl<T> Rows<T> {
    pub(crate) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Rows<U> {
        Rows { data: convert(self.data), is_filtered: self.is_filtered }
    }
}

impl<T> From<T> for Rows<T> {
    fn from(data: T) -> Self {
        Self { data, is_filtered: false }
    }
}

impl<T: Default> Rows<T> {
    /// The empty list that a response with status 404 stands for. Consul also answers 404 if ACLs hide all keys of a
    /// folder.
    pub(crate) fn missing(answer: &Answer) -> Self {
        Self { is_filtered: is_filtered(answer), data: T::default() }
    }
}

pub(crate) fn is_filtered(answer: &Answer) -> bool {
    answer.header(query::FILTERED_BY_ACLS) == Some("true")
}

#[derive(Debug)]
pub(crate) struct AgentSession {
    agent: AgentId,
    access_path: AccessPath,
    /// The nodes that have answered on this connection. If a second node answers, the connection is ended.
    nodes: watch::Sender<BTreeSet<String>>,
    messages: mpsc::Sender<Msg>,
    refresh: watch::Receiver<u64>,
    interest: watch::Receiver<CatalogWatch>,
    /// The polling periods that `console.toml` sets. Each overrides the built-in period of its endpoint.
    periods: Arc<Periods>,
    shared_connections: Semaphore,
    /// Log lines dropped because the queue was full, and not yet reported as [`StreamFrame::Lagged`].
    dropped_lines: AtomicU64,
    /// Chunks received on the event stream.
    stream_chunks: AtomicU64,
    /// The lists of which ACLs hide rows, as last reported to the main loop.
    filtered: watch::Sender<BTreeSet<Listing>>,
}

impl AgentSession {
    pub(crate) fn new(
        agent: AgentId,
        http: Client,
        messages: mpsc::Sender<Msg>,
        refresh: watch::Receiver<u64>,
        interest: watch::Receiver<CatalogWatch>,
        periods: Arc<Periods>,
    ) -> Self {
        Self {
            agent,
            access_path: AccessPath::of_one_agent(http),
            nodes: watch::Sender::default(),
            messages,
            refresh,
            interest,
            periods,
            shared_connections: Semaphore::new(SHARED_CONNECTIONS),
            dropped_lines: AtomicU64::new(0),
            stream_chunks: AtomicU64::new(0),
            filtered: watch::Sender::default(),
        }
    }

    /// Sets the access path of a new connection, and forgets which nodes have answered on the previous one.
    pub(crate) fn set_access_path(&mut self, access_path: AccessPath) {
        self.access_path = access_path;
        self.nodes.send_replace(BTreeSet::new());
    }

    pub(crate) fn http(&self) -> &Client {
        &self.access_path.client
    }

    pub(crate) fn route(&self) -> &Route {
        &self.access_path.route
    }

    /// See [`AccessPath::intermediary`].
    pub(crate) fn intermediary(&self) -> Option<&Identity> {
        self.access_path.intermediary.as_ref()
    }

    /// The nodes behind the address, if it is a balancer.
    pub(crate) fn balanced_nodes(&self) -> BTreeSet<String> {
        let nodes = self.nodes.borrow();
        match self.route() {
            Route::Balancer(known) => known.clone(),
            _ if nodes.len() > 1 => nodes.clone(),
            _ => BTreeSet::new(),
        }
    }

    /// Fails if this response of `/v1/agent/self` is from another node than the earlier ones.
    pub(crate) fn check_node(&self, response: &Value) -> Result<(), ConnectionError> {
        self.nodes.send_modify(|nodes| nodes.extend(parse_identity(response).map(|identity| identity.node)));
        if self.nodes.borrow().len() > 1 {
            return Err(ConnectionError::Other("now answers as another node".to_owned()));
        }
        Ok(())
    }

    /// Returns at once if a single agent answers at this address. Otherwise it reports the endpoint as not offered, and
    /// never returns. Polls call it if their responses do not name the node that they come from.
    pub(crate) async fn attributable(&self, source: Source) {
        if self.intermediary().is_some() {
            // An error means that the queue is full. It can be ignored here, because the other polls then end the
            // connection.
            let _ = self.report_poll_error(source, PollError::NotOffered).await;
            std::future::pending::<()>().await;
        }
    }

    /// The configured polling period of an endpoint.
    pub(crate) fn period(&self, source: Source) -> Option<Duration> {
        self.periods.get(&source).copied()
    }

    pub(crate) fn agent(&self) -> AgentId {
        self.agent
    }

    pub(crate) fn count_stream_chunk(&self) {
        self.stream_chunks.fetch_add(1, Ordering::Relaxed);
    }

    /// Grows whenever the event stream receives data.
    pub(crate) fn stream_chunks(&self) -> u64 {
        self.stream_chunks.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self, path: &str) -> Request<'_> {
        self.http().get(path)
    }

    /// `host:port` of an agent that is reached without TLS.
    pub(crate) fn plain_authority(&self) -> Option<&str> {
        self.http().base().strip_prefix("http://")?.split('/').next()
    }

    /// Waits for one of the shared connections. Dropping the permit releases it.
    pub(crate) async fn shared_connection(&self) -> Option<SemaphorePermit<'_>> {
        // Acquiring cannot fail, because the semaphore is never closed.
        self.shared_connections.acquire().await.ok()
    }

    /// Sends a request and reports the round trip up to the response head.
    pub(crate) async fn send(&self, request: Request<'_>) -> Result<Answer, Error> {
        let begun = clock::now();
        let answer = request.send_any().await?;
        let now = clock::now();
        let rtt_us = Some(now.micros_since(begun));
        // If the queue is full, this measurement is dropped, since the next one follows soon.
        let _ = self.messages.try_send(Msg::Contact { agent: self.agent, at: now, rtt_us });
        Ok(answer)
    }

    /// Decodes the response of a request that has a connection of its own.
    pub(crate) async fn fetch<T: DeserializeOwned + Send + 'static>(
        &self,
        request: Request<'_>,
    ) -> Result<T, RequestError> {
        Ok(self.send_checked(request, REQUEST_TIMEOUT).await?.json().await?)
    }

    /// Sends a request on a connection of its own, and decodes a list that can be large, or of which ACLs can hide
    /// rows.
    pub(crate) async fn fetch_rows<T: DeserializeOwned + Send + 'static>(
        &self,
        request: Request<'_>,
    ) -> Result<Rows<T>, RequestError> {
        self.fetch_rows_within(request, REQUEST_TIMEOUT).await
    }

    pub(crate) async fn fetch_rows_within<T: DeserializeOwned + Send + 'static>(
        &self,
        request: Request<'_>,
        limit: Duration,
    ) -> Result<Rows<T>, RequestError> {
        Ok(Rows::read(self.send_checked(request, limit).await?).await?)
    }

    /// Sends a request, and turns a response with an unsuccessful status into an error.
    fn send_checked<'a>(
        &'a self,
        request: Request<'a>,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Answer, RequestError>> {
        async move {
            let answer = self.send(request.within(limit)).await?;
            match answer.status() {
                200..300 => Ok(answer),
                code => Err(RequestError::Endpoint(poll_error(code))),
            }
        }
        .boxed()
    }

    /// Sends a request on one of the shared connections, and decodes the response.
    pub(crate) async fn fetch_shared<T: DeserializeOwned + Send + 'static>(
        &self,
        request: Request<'_>,
    ) -> Result<T, RequestError> {
        let _permit = self.shared_connection().await;
        self.fetch(request).await
    }

    /// Queues a message for the main loop. Fails after [`SEND_TIMEOUT`]: a connection whose data nobody reads is
    /// closed and starts again with a new snapshot.
    pub(crate) fn report(&self, msg: Msg) -> BoxFuture<'_, Result<(), ConnectionError>> {
        async move {
            match self.messages.send_timeout(msg, SEND_TIMEOUT).await {
                Ok(()) => Ok(()),
                Err(mpsc::error::SendTimeoutError::Timeout(_)) => {
                    Err(ConnectionError::Other("sent data faster than this console could process it".to_owned()))
                }
                // The main loop has ended, so this task is about to be aborted.
                Err(mpsc::error::SendTimeoutError::Closed(_)) => std::future::pending().await,
            }
        }
        .boxed()
    }

    /// Reports the state of the connection. Waits as long as necessary: this message must not be lost.
    pub(crate) async fn report_state(&self, state: ConnectionState) {
        let _ = self.messages.send(Msg::Connection { agent: self.agent, at: clock::now(), state }).await;
    }

    /// Reports that the agent is alive: it has sent something other than a known event, such as a keep-alive comment.
    pub(crate) async fn report_contact(&self) -> Result<(), ConnectionError> {
        self.report(Msg::Contact { agent: self.agent, at: clock::now(), rtt_us: None }).await
    }

    pub(crate) async fn report_frame(&self, frame: StreamFrame) -> Result<(), ConnectionError> {
        self.report(Msg::Frame { agent: self.agent, at: clock::now(), frame }).await
    }

    pub(crate) async fn report_polled(&self, polled: Polled) -> Result<(), ConnectionError> {
        self.report(Msg::Polled { agent: self.agent, at: clock::now(), polled }).await
    }

    /// Reports a list to the main loop. If ACLs have begun or ceased to hide rows of the list, that is reported first.
    pub(crate) async fn report_rows(&self, rows: Rows<Polled>) -> Result<(), ConnectionError> {
        let Rows { data: polled, is_filtered } = rows;
        if let Polled::Services(catalog) = &polled {
            // Forget the filtered lists of removed services, as the model does when it gets this response.
            self.filtered.send_modify(|lists| lists.retain(|list| !list.is_of_removed_service(catalog)));
        }
        if let Some(list) = polled.listing() {
            self.report_filtered(list, is_filtered).await?;
        }
        self.report_polled(polled).await
    }

    /// Reports whether ACLs hide rows of a list, if that has changed.
    pub(crate) async fn report_filtered(&self, list: Listing, is_filtered: bool) -> Result<(), ConnectionError> {
        if self.filtered.borrow().contains(&list) != is_filtered {
            self.report_polled(Polled::FilteredByAcls { list: list.clone(), is_filtered }).await?;
            self.filtered.send_if_modified(|lists| if is_filtered { lists.insert(list) } else { lists.remove(&list) });
        }
        Ok(())
    }

    pub(crate) async fn report_poll_error(&self, source: Source, error: PollError) -> Result<(), ConnectionError> {
        self.report(Msg::PollFailed { agent: self.agent, at: clock::now(), source, error }).await
    }

    /// Queues a log line, or drops and counts it when the queue is full.
    pub(crate) fn report_log_line(&self, line: &str) {
        let at = clock::now();
        let missed = self.dropped_lines.load(Ordering::Relaxed);
        if missed > 0 {
            let frame = StreamFrame::Lagged { missed };
            if self.messages.try_send(Msg::Frame { agent: self.agent, at, frame }).is_ok() {
                self.dropped_lines.fetch_sub(missed, Ordering::Relaxed);
            }
        }
        let polled = Polled::MonitorLine(line.to_owned());
        if self.messages.try_send(Msg::Polled { agent: self.agent, at, polled }).is_err() {
            self.dropped_lines.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Completes when the operator asks for a refresh.
    pub(crate) async fn refresh_requested(&self) {
        let mut refresh = self.refresh.clone();
        if refresh.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Discards refresh requests made before now: the next requests serve them.
    pub(crate) fn clear_refresh(&mut self) {
        self.refresh.mark_unchanged();
    }

    /// A receiver of refresh requests for one poll.
    pub(crate) fn refresh_signal(&self) -> watch::Receiver<u64> {
        self.refresh.clone()
    }

    /// The query parameter with the consistency mode of lists.
    pub(crate) fn consistency(&self) -> &'static str {
        if self.interest.borrow().is_consistent { "consistent" } else { "stale" }
    }

    /// Returns the purpose for which services and checks are followed. Never completes if they are not.
    pub(crate) async fn catalog_wanted(&self) -> CatalogPurpose {
        let purpose = self.interest.borrow().purpose;
        if matches!(purpose, CatalogPurpose::None | CatalogPurpose::ServicesOnce) {
            std::future::pending::<()>().await;
        }
        purpose
    }

    /// The part of the catalog that is on screen.
    pub(crate) fn interest(&self) -> watch::Receiver<CatalogWatch> {
        self.interest.clone()
    }
}

/// Sleeps until `wait` has passed or a refresh is requested.
pub(crate) async fn sleep_or_refresh(wait: Duration, refresh: &mut watch::Receiver<u64>) {
    tokio::select! {
        () = tokio::time::sleep(wait) => {}
        changed = refresh.changed() => if changed.is_err() {
            // The client was dropped, and this task is about to be aborted.
            std::future::pending::<()>().await;
        }
    }
}
