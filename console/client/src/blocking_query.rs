//! Blocking queries: the agent holds each request until the data changes, and the next request carries the index of
//! the last response.

use std::time::Duration;

use console_platform::clock;
use console_ui::connection::ConnectionError;
use console_ui::msg::{PollError, Source};
use console_ui::polled::Polled;
use serde::de::DeserializeOwned;
use shared_client::Request;
use shared_client::blocking::Watch;
use tokio::sync::watch::Receiver;

use crate::agent_session::{AgentSession, Rows, sleep_or_refresh};
use crate::poll_timer::PollTimer;
use crate::request_error::{RequestError, poll_error};

/// How long the agent may hold a request.
const WAIT: Duration = Duration::from_secs(60);
/// Pause when the response has no index. Without one, the next response comes at once.
const NO_INDEX_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a response, as a multiple of the time it took to read it: at most a tenth of the time is spent on data
/// that change constantly.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct BlockingQuery {
    timer: PollTimer,
    watch: Watch,
    refresh: Receiver<u64>,
    is_offered: bool,
    /// The least pause after a response.
    pause_min: Duration,
    /// Status 404 means that there are no data, not that the agent lacks the endpoint.
    has_missing: bool,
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
            has_missing: false,
        }
    }

    /// For data that cost the agent more than the length of the response shows.
    pub(crate) fn with_pause(self, pause_min: Duration) -> Self {
        Self { pause_min, ..self }
    }

    /// For paths that name a thing, such as a key: status 404 is reported as empty data.
    pub(crate) fn of_optional(session: &AgentSession, source: Source) -> Self {
        Self { has_missing: true, ..Self::new(session, source) }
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
    pub(crate) async fn poll<T: DeserializeOwned + Default + Send + 'static>(
        &mut self,
        session: &AgentSession,
        request: Request<'_>,
        to_polled: impl FnOnce(T) -> Polled,
    ) -> Result<(), ConnectionError> {
        if !self.is_offered {
            // Only a new connection can reach another version of the agent.
            return std::future::pending().await;
        }
        let outcome = tokio::select! {
            outcome = send(session, &mut self.watch, request, self.has_missing, to_polled) => outcome,
            () = sleep_or_refresh(Duration::MAX, &mut self.refresh) => {
                self.watch.reset();
                return Ok(());
            }
        };
        let outcome = match outcome {
            Ok(reading) => {
                self.timer.set_period((reading * PAUSE_FACTOR).clamp(self.pause_min, PAUSE_MAX));
                Ok(())
            }
            Err(error) => {
                self.watch.reset();
                self.is_offered = !matches!(error, RequestError::Endpoint(PollError::NotOffered));
                Err(error)
            }
        };
        self.timer.finish(session, outcome).await
    }
}

/// Returns how long it took to read the response.
async fn send<T: DeserializeOwned + Default + Send + 'static>(
    session: &AgentSession,
    watch: &mut Watch,
    request: Request<'_>,
    has_missing: bool,
    to_polled: impl FnOnce(T) -> Polled,
) -> Result<Duration, RequestError> {
    let request = request.query("stale", "").within(watch.limit());
    let request = match watch.index() {
        None => request,
        Some(index) => request.query("index", index).query("wait", watch.wait()),
    };
    let answer = request.send_any().await?;
    let begun = clock::now();
    let index = answer.index();
    let rows = match answer.status() {
        200..300 => Rows::read(answer).await?,
        404 if has_missing => Rows::missing(&answer),
        code => return Err(RequestError::Endpoint(poll_error(code))),
    };
    if watch.accept(index) {
        session.report_rows(rows, to_polled).await?;
    }
    let reading = Duration::from_micros(clock::now().micros_since(begun));
    if watch.index().is_none() {
        tokio::time::sleep(NO_INDEX_PAUSE).await;
    }
    Ok(reading)
}
