//! PURE: the index that a client carries from one blocking query to the next.

use std::time::Duration;

/// A series of blocking queries. Send [`Watch::index`] and [`Watch::wait`], and pass the response's index to
/// [`Watch::accept`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch {
    index: u64,
    wait: Duration,
}

impl Watch {
    /// Starts a series of blocking queries. `wait` is how long the agent may hold each query, at most 10 minutes.
    pub fn new(wait: Duration) -> Self {
        Self { index: 0, wait }
    }

    /// The parameter `index`. None for 0, which does not block.
    pub fn index(&self) -> Option<u64> {
        (self.index > 0).then_some(self.index)
    }

    /// The parameter `wait`, in Go's notation.
    pub fn wait(&self) -> String {
        shared_go::duration::format(self.wait)
    }

    /// The client's time-out. The agent adds up to a sixteenth of the wait, and the network takes time too.
    pub fn limit(&self) -> Duration {
        self.wait + self.wait / 16 + Duration::from_secs(5)
    }

    /// Takes the index of a response, and returns whether the response may be new. An index that is missing or went
    /// back (a restored snapshot, another agent) restarts from 0.
    pub fn accept(&mut self, index: Option<u64>) -> bool {
        let index = index.unwrap_or(0);
        let is_new = index != self.index || index == 0;
        self.index = if index < self.index { 0 } else { index };
        is_new
    }

    /// Restarts after an error, so that the next query does not block.
    pub fn reset(&mut self) {
        self.index = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(answers: &[u64], expected_new: &[bool], expected_index: Option<u64>) {
        let mut watch = Watch::new(Duration::from_secs(60));
        let new: Vec<bool> = answers.iter().map(|index| watch.accept(Some(*index))).collect();
        assert_eq!((new.as_slice(), watch.index()), (expected_new, expected_index), "{answers:?}");
    }

    #[test]
    fn the_index_follows_the_responses_and_restarts_when_it_goes_back() {
        check(&[], &[], None);
        check(&[5, 5, 6], &[true, false, true], Some(6));
        check(&[5, 3], &[true, true], None);
        check(&[5, 3, 3], &[true, true, true], Some(3));
        check(&[5, 0], &[true, true], None);
    }

    #[test]
    fn the_limit_outlasts_the_agents_own_wait() {
        let watch = Watch::new(Duration::from_secs(160));
        assert_eq!((watch.wait().as_str(), watch.limit()), ("2m40s", Duration::from_secs(175)));
    }
}
