//! Makes a submission apply once: its repetition, as by a double click, waits for it and gets the same answer.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// How many submissions are remembered. The repetition of an older one meets the check of its version.
const SUBMISSIONS_MAX: usize = 1_000;

/// The address of the page that shows the result. Empty until the change has been made.
type Answer = Arc<OnceCell<String>>;

/// The latest submissions, by their digest.
#[derive(Default)]
pub(crate) struct Repeats(Mutex<VecDeque<([u8; 16], Answer)>>);

impl Repeats {
    /// Runs `apply`, unless it has succeeded for the same digest. A failure is not remembered, so it can be retried.
    pub(super) async fn once<E>(
        &self,
        digest: Option<[u8; 16]>,
        apply: impl Future<Output = Result<String, E>>,
    ) -> Result<String, E> {
        let answer = digest.map(|digest| self.answer(digest)).unwrap_or_default();
        answer.get_or_try_init(|| apply).await.cloned()
    }

    fn answer(&self, digest: [u8; 16]) -> Answer {
        let mut kept = self.0.lock();
        if let Some((_, answer)) = kept.iter().find(|(known, _)| *known == digest) {
            return Arc::clone(answer);
        }
        if kept.len() == SUBMISSIONS_MAX {
            kept.pop_front();
        }
        let answer = Answer::default();
        kept.push_back((digest, Arc::clone(&answer)));
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_repetition_gets_the_first_success_while_it_is_remembered() {
        let repeats = Repeats::default();
        let send = async |digest: usize, result: Result<&str, ()>| {
            let apply = async {
                tokio::task::yield_now().await;
                result.map(str::to_owned)
            };
            repeats.once(Some((digest as u128).to_be_bytes()), apply).await.unwrap_or_default()
        };
        let answers = futures_util::future::join_all([Err(()), Ok("a"), Ok("b")].map(|result| send(0, result))).await;
        assert_eq!(answers, ["", "a", "a"]);
        for digest in 1..=SUBMISSIONS_MAX {
            assert_eq!(send(0, Ok("b")).await, "a");
            assert_eq!(send(digest, Ok("c")).await, "c");
        }
        assert_eq!(send(0, Ok("b")).await, "b");
    }
}
