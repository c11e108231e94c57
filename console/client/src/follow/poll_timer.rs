//! Decides when one endpoint is polled again: after a response, a refusal or a failure.

use std::time::Duration;

use console_ui::messages::connection::ConnectionError;
use console_ui::messages::{PollError, Source};
use rand::rngs::SmallRng;
use tokio::sync::watch::Receiver;

use super::agent_session::{AgentSession, sleep_or_refresh};
use crate::base::backoff::{self, Backoff};
use crate::base::request_error::RequestError;

/// The pause after a 403 doubles within these limits. The policies of a token can change, and an outage can cause a 403
/// too, but the agent logs each refusal as an error. A refresh ends the pause.
const FORBIDDEN_PAUSE_MIN: Duration = Duration::from_secs(30);
pub(crate) const FORBIDDEN_PAUSE_MAX: Duration = Duration::from_secs(15 * 60);

#[derive(Debug)]
pub(crate) struct PollTimer {
    source: Source,
    period: Duration,
    /// The polling period that `console.toml` sets for this endpoint, if any.
    configured: Option<Duration>,
    backoff: Backoff,
    forbidden_pause: Duration,
    rng: SmallRng,
    refresh: Receiver<u64>,
}

impl PollTimer {
    pub(crate) fn new(session: &AgentSession, source: Source, period: Duration) -> Self {
        let backoff = Backoff::default();
        let rng: SmallRng = rand::make_rng();
        let configured = session.period(source);
        Self {
            source,
            period: configured.unwrap_or(period),
            configured,
            backoff,
            forbidden_pause: Duration::ZERO,
            rng,
            refresh: session.refresh_signal(),
        }
    }

    /// Sets the pause after a successful response, unless it is configured.
    pub(crate) fn set_period(&mut self, period: Duration) {
        self.period = self.configured.unwrap_or(period);
    }

    /// Waits one period, or less when a refresh is requested.
    pub(crate) async fn sleep(&mut self) {
        sleep_or_refresh(self.period, &mut self.refresh).await;
    }

    pub(crate) fn reset_backoff(&mut self) {
        self.backoff.succeeded();
        self.forbidden_pause = Duration::ZERO;
    }

    /// Reports a refusal or failure and waits until the next poll. Fails when the connection to the agent is lost.
    pub(crate) async fn finish(
        &mut self,
        session: &AgentSession,
        outcome: Result<(), RequestError>,
    ) -> Result<(), ConnectionError> {
        let wait = match outcome {
            Ok(()) => {
                self.reset_backoff();
                self.period
            }
            Err(RequestError::Connection(reason)) if self.is_fatal(&reason) => return Err(reason),
            Err(RequestError::Connection(_)) => self.pause_after(session, PollError::Failed).await?,
            Err(RequestError::Endpoint(poll_error)) => self.pause_after(session, poll_error).await?,
        };
        sleep_or_refresh(wait, &mut self.refresh).await;
        Ok(())
    }

    /// Whether this failure means that the agent itself is lost.
    ///
    /// Only the polls of members and leader decide that. The agent lists members by itself, so a timeout there means
    /// that it hangs. For the leader it asks a server, so a timeout there can be the server's.
    pub(crate) fn is_fatal(&self, reason: &ConnectionError) -> bool {
        match self.source {
            Source::Members => true,
            Source::Leader => *reason != ConnectionError::TimedOut,
            _ => false,
        }
    }

    async fn pause_after(
        &mut self,
        session: &AgentSession,
        poll_error: PollError,
    ) -> Result<Duration, ConnectionError> {
        session.report_poll_error(self.source, poll_error).await?;
        Ok(match poll_error {
            // The agent lacks the endpoint. Only a new connection can reach another version of it, so this poll never
            // retries.
            PollError::NotOffered => std::future::pending().await,
            PollError::Forbidden => {
                self.forbidden_pause = (2 * self.forbidden_pause).clamp(FORBIDDEN_PAUSE_MIN, FORBIDDEN_PAUSE_MAX);
                self.forbidden_pause
            }
            PollError::Failed => self.backoff.failed(&mut self.rng, backoff::LONGEST_PAUSE).max(self.period),
        })
    }
}
