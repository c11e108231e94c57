//! Tells an overdue answer that waits for a slow link from one that the server has not begun.
//!
//! Consul's RPC has no notice for a call that expires. But an answer that was ready in time can only wait behind the
//! answers to requests from before its time limit. A call is *passed over* when only later requests get answers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::connection::STALL_MAX;
use super::liveness::Observer;

const PERIOD: Duration = Duration::from_secs(1);

/// The periods of the last [`STALL_MAX`] in which bytes of answers have arrived on a connection.
#[derive(Default)]
pub(super) struct AnswerOrder {
    periods: Mutex<VecDeque<Period>>,
}

struct Period {
    end: Instant,
    /// The time of the oldest request that got bytes of its answer.
    oldest_sent_at: Instant,
}

impl AnswerOrder {
    /// Follows the answer to a request that has just been sent.
    pub(super) fn expect(self: &Arc<Self>) -> Arc<ExpectedAnswer> {
        Arc::new(ExpectedAnswer { order: Arc::clone(self), sent_at: Instant::now(), has_begun: AtomicBool::new(false) })
    }

    fn record(&self, sent_at: Instant) {
        let now = Instant::now();
        let mut periods = self.periods.lock();
        if let Some(period) = periods.back_mut().filter(|period| now < period.end) {
            period.oldest_sent_at = period.oldest_sent_at.min(sent_at);
        } else {
            periods.retain(|period| now < period.end + STALL_MAX);
            periods.push_back(Period { end: now + PERIOD, oldest_sent_at: sent_at });
        }
    }

    /// The time of the oldest request that has got bytes of its answer in the last `span`.
    fn oldest_answered(&self, span: Duration) -> Option<Instant> {
        let now = Instant::now();
        self.periods.lock().iter().filter(|period| now < period.end + span).map(|period| period.oldest_sent_at).min()
    }
}

pub(super) struct ExpectedAnswer {
    order: Arc<AnswerOrder>,
    sent_at: Instant,
    has_begun: AtomicBool,
}

impl ExpectedAnswer {
    /// Returns once the call, whose time limit is `within`, is passed over. An answer that has begun never is, since its
    /// rest may wait behind any other.
    pub(super) async fn passed_over(&self, within: Duration) {
        let due = self.sent_at + within;
        sleep(within).await;
        while self.has_begun.load(Ordering::Relaxed) || self.order.oldest_answered(within.min(STALL_MAX)) <= Some(due) {
            sleep(PERIOD).await;
        }
    }
}

impl Observer for ExpectedAnswer {
    fn heard(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
        self.order.record(self.sent_at);
    }
}
