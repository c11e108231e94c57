//! PURE: exponential backoff between attempts to join a gossip pool. The first pauses are short, because the agents of
//! a new cluster start at about the same time. The pauses double up to the configured interval.

use std::time::Duration;

const FIRST_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextAttempt {
    Pause(Duration),
    GiveUp,
}

#[derive(Debug)]
pub(super) struct Backoff {
    failures: u32,
    pause_max: Duration,
    attempts: u32,
    attempts_max: u32,
}

impl Backoff {
    /// Creates the backoff; an `attempts_max` of 0 means no limit. Attempts count only once the pause has grown to
    /// `pause_max`, so that the short pauses do not use up a limit that was chosen for Consul's fixed interval.
    pub(super) fn new(pause_max: Duration, attempts_max: u32) -> Self {
        Self { failures: 0, pause_max: pause_max.max(FIRST_PAUSE), attempts: 0, attempts_max }
    }

    pub(super) fn next(&mut self) -> NextAttempt {
        let pause = shared_time::backoff(FIRST_PAUSE, self.pause_max, self.failures);
        if pause == self.pause_max {
            self.attempts = self.attempts.saturating_add(1);
            if self.attempts_max > 0 && self.attempts >= self.attempts_max {
                return NextAttempt::GiveUp;
            }
        }
        self.failures = self.failures.saturating_add(1);
        NextAttempt::Pause(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(mut backoff: Backoff, count: usize) -> Vec<NextAttempt> {
        (0..count).map(|_| backoff.next()).collect()
    }

    fn ms(ms: u64) -> NextAttempt {
        NextAttempt::Pause(Duration::from_millis(ms))
    }

    #[test]
    fn pauses_double_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_millis(300), 0);
        assert_eq!(pauses(backoff, 6), [ms(50), ms(100), ms(200), ms(300), ms(300), ms(300)]);
    }

    #[test]
    fn zero_interval_still_pauses() {
        assert_eq!(pauses(Backoff::new(Duration::ZERO, 0), 2), [ms(50), ms(50)]);
    }

    #[test]
    fn only_attempts_after_the_longest_pause_count() {
        let backoff = Backoff::new(Duration::from_millis(100), 2);
        assert_eq!(pauses(backoff, 3), [ms(50), ms(100), NextAttempt::GiveUp]);
    }
}
