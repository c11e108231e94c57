//! Blocking queries: the agent holds each request until the data changes, and the next request carries the index of
//! the last response.

use std::time::Duration;

use console_platform::clock;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use console_ui::messages::{PollError, Source};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use shared_client::blocking::Watch;
use shared_client::{Answer, Error, Request};
use tokio::sync::watch::Receiver;

use super::agent_session::{AgentSession, Rows, sleep_or_refresh};
use super::poll_timer::PollTimer;
use crate::base::request_error::{RequestError, poll_error};

/// How long the agent may hold a request.
const WAIT: Duration = Duration::from_secs(60);
const SHORT_WAIT: Duration = Duration::from_secs(2);
/// The pause after a response without an index. A request without an index does not block, so the query would otherwise
/// spin.
const NO_INDEX_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a response, as a multiple of the time it took to read it: at most a tenth of the time is spent on data
/// that change constantly.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The longest pause after a read of all keys. Such a read costs the agent so much that its shortest pause is
/// [`PAUSE_MAX`], the longest pause of other queries.
const KEY_SCAN_PAUSE_MAX: Duration = Duration::from_secs(120);

/// Reads a response. Hides the type of its rows, so that the rest of a query is compiled once.
pub(crate) type Decoder<'a> = Box<dyn FnOnce(Answer) -> BoxFuture<'a, Result<Rows<Polled>, Error>> + Send + 'a>;

#[derive(Debug)]
pub(crate) struct BlockingQuery {
    timer: PollTimer,
    watch: Watch,
    refresh: Receiver<u64>,
    pub(crate) is_offered: bool,
    /// The shortest pause between a response and the next request.
    pause_min: Duration,
    pause_max: Duration,
    refusal: Refusal,
}

/// The meaning of a response with a status of 4xx.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refusal {
    Error,
    /// Status 404 means that the data do not exist, instead of that the agent lacks the endpoint.
    Missing,
    /// The caller has another endpoint for the data, so the refusal is not reported.
    Fallback,
}

impl BlockingQuery {
    pub(crate) fn new(session: &AgentSession, source: Source) -> Self {
        let timer = PollTimer::new(session, source, Duration::ZERO);
        Self {
            timer,
            watch: Watch::new(WAIT),
            refresh: session.refresh_signal(),
            is_offered: true,
            pause_min: Duration::ZERO,
            pause_max: PAUSE_MAX,
            refusal: Refusal::Error,
        }
    }

    /// Sets the shortest pause between requests, for data that cost the agent more than the length of the response
    /// suggests.
    pub(crate) fn with_pause(self, pause_min: Duration) -> Self {
        Self { pause_min, ..self }
    }

    /// A query that the agent holds only briefly, for data of which it watches only a part. Consul: the index of config
    /// entries is that of all kinds, but only a change of the listed kind ends the wait.
    pub(crate) fn with_short_wait(self) -> Self {
        Self { watch: Watch::new(SHORT_WAIT), ..self }
    }

    /// A query that the agent may refuse. `is_offered` is then false.
    pub(crate) fn with_fallback(self) -> Self {
        Self { refusal: Refusal::Fallback, ..self }
    }

    /// A query of a path that names one object, such as a key. Status 404 is reported as empty data.
    pub(crate) fn of_optional(session: &AgentSession, source: Source) -> Self {
        Self { refusal: Refusal::Missing, ..Self::new(session, source) }
    }

    /// A query of all keys with their values. It pauses longer, because any write of a key makes the agent send them
    /// all again.
    pub(crate) fn of_key_scan(session: &AgentSession, source: Source) -> Self {
        Self { pause_min: PAUSE_MAX, pause_max: KEY_SCAN_PAUSE_MAX, ..Self::of_optional(session, source) }
    }

    /// Drops the index, so that the agent responds to the next request at once.
    pub(crate) fn reset(&mut self) {
        self.watch.reset();
    }

    pub(crate) fn has_no_index(&self) -> bool {
        self.watch.index().is_none()
    }

    /// Sends one request, reports the data if they changed, and waits until the next request is due.
    /// Cancel-safe.
    pub(crate) fn poll<'a, T: DeserializeOwned + Default + Send + 'static>(
        &'a mut self,
        session: &'a AgentSession,
        request: Request<'a>,
        to_polled: impl FnOnce(T) -> Polled + Send + 'a,
    ) -> BoxFuture<'a, Result<(), ConnectionError>> {
        self.poll_with(session, request, decoder(to_polled))
    }

    pub(crate) fn poll_with<'a>(
        &'a mut self,
        session: &'a AgentSession,
        request: Request<'a>,
        decode: Decoder<'a>,
    ) -> BoxFuture<'a, Result<(), ConnectionError>> {
        self.poll_then(session, request, decode, std::future::ready(Ok(())).boxed())
    }

    /// Also awaits `on_answer` after a successful request, before the pause.
    pub(crate) fn poll_then<'a>(
        &'a mut self,
        session: &'a AgentSession,
        request: Request<'a>,
        decode: Decoder<'a>,
        on_answer: BoxFuture<'a, Result<(), ConnectionError>>,
    ) -> BoxFuture<'a, Result<(), ConnectionError>> {
        async move {
            if !self.is_offered {
                // The agent lacks the endpoint. Only a new connection can reach another version of it, so this poll
                // never retries.
                return std::future::pending().await;
            }
            let outcome = tokio::select! {
                outcome = send(session, &mut self.watch, request, self.refusal, decode) => outcome,
                () = sleep_or_refresh(Duration::MAX, &mut self.refresh) => {
                    self.watch.reset();
                    return Ok(());
                }
            };
            let outcome = match outcome {
                Ok(reading) => {
                    on_answer.await?;
                    self.timer.set_period((reading * PAUSE_FACTOR).clamp(self.pause_min, self.pause_max));
                    Ok(())
                }
                Err(error) => {
                    self.watch.reset();
                    self.is_offered = !matches!(error, RequestError::Endpoint(PollError::NotOffered));
                    if !self.is_offered && self.refusal == Refusal::Fallback {
                        return Ok(());
                    }
                    Err(error)
                }
            };
            self.timer.finish(session, outcome).await
        }
        .boxed()
    }
}

/// The pause before a list that took this long to read is requested again.
pub(crate) fn pause_after_reading(reading: Duration) -> Duration {
    (reading * PAUSE_FACTOR).min(PAUSE_MAX)
}

/// Sends one request and reports its data. Returns how long it took to read the response.
async fn send(
    session: &AgentSession,
    watch: &mut Watch,
    request: Request<'_>,
    refusal: Refusal,
    decode: Decoder<'_>,
) -> Result<Duration, RequestError> {
    let request = request.query(session.consistency(), "").within(watch.limit());
    let request = match watch.index() {
        None => request,
        Some(index) => request.query("index", index).query("wait", watch.wait()),
    };
    let answer = request.send_any().await?;
    let begun = clock::now();
    let index = answer.index();
    let rows = match answer.status() {
        200..300 => decode(answer).await?,
        404 if refusal == Refusal::Missing => decode(answer).await?,
        400..429 | 501 if refusal == Refusal::Fallback => return Err(RequestError::Endpoint(PollError::NotOffered)),
        code => return Err(RequestError::Endpoint(poll_error(code))),
    };
    if watch.accept(index) {
        session.report_rows(rows).await?;
    }
    let reading = Duration::from_micros(clock::now().micros_since(begun));
    if watch.index().is_none() {
        tokio::time::sleep(NO_INDEX_PAUSE).await;
    }
    Ok(reading)
}

pub(crate) fn decoder<'a, T: DeserializeOwned + Default + Send + 'static>(
    to_polled: impl FnOnce(T) -> Polled + Send + 'a,
) -> Decoder<'a> {
    Box::new(move |answer: Answer| {
        async move {
            let rows: Rows<T> =
                if answer.status() == 404 { Rows::missing(&answer) } else { Rows::read(answer).await? };
            Ok(rows.map(to_polled))
        }
        .boxed()
    })
}
