//! The fast path of a consistent read (Raft thesis, 6.4): the leader asks the nearest quorum of voters for their terms.
//!
//! openraft's own path takes a heartbeat through the core of every follower. `node` falls back on that if this path
//! fails.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_rpc::Priority;
use agent_runtime::clock;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use shared_time::Moment;
use tokio::sync::Mutex;

use crate::membership::changes::Reconfiguration;
use crate::transport::message::{Message, Response};
use crate::transport::request;
use crate::types::ServerId;

/// The longest time for which a silent follower delays a round of term requests, in addition to two round trips.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(25);
/// How long only the nearest followers are asked for their terms before all voters are asked again. Also the pause
/// after a failed round.
const CHOICE_TTL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct ReadIndex {
    rounds_begun: AtomicU64,
    /// The last round. It is locked during a round, so that all reads that arrive meanwhile share the next one.
    last: Mutex<Round>,
}

#[derive(Default)]
struct Round {
    number: u64,
    /// The term that a quorum confirmed. `None` if the round failed.
    term: Option<u64>,
    /// The followers that answered first.
    nearest: Vec<ServerId>,
    /// Until this time, rounds ask only the nearest followers. After it, a round asks all voters again.
    choice_until: Moment,
}

impl ReadIndex {
    /// Whether this server led after the call began, and has applied what was committed until then. False means that
    /// this is unknown.
    pub(crate) async fn confirm(&self, raft: &Reconfiguration) -> bool {
        // The lease is not relied on: `LeaseRead` is used only to make openraft wait until the commit index is applied.
        let applied = raft.core.ensure_linearizable(ReadPolicy::LeaseRead);
        let (applied, quorum_term) = tokio::join!(applied, self.quorum_term(raft));
        applied.is_ok_and(|entry| quorum_term == Some(entry.committed_leader_id().term))
    }

    /// The term that a quorum confirms in a round that begins after this call. `None` if the round fails.
    async fn quorum_term(&self, raft: &Reconfiguration) -> Option<u64> {
        let begun_earlier = self.rounds_begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        let now = clock::now();
        let keeps_choice = now < last.choice_until;
        let is_paused = keeps_choice && last.term.is_none();
        if last.number > begun_earlier || is_paused {
            return last.term;
        }
        let number = self.rounds_begun.fetch_add(1, Ordering::SeqCst) + 1;
        let mut quorum = Quorum::of_leader(raft)?;
        let mut choice_until = now + CHOICE_TTL;
        if keeps_choice {
            quorum.followers.retain(|id| last.nearest.contains(id));
            choice_until = last.choice_until;
        }
        *last = match quorum.ask(raft).await {
            Some(nearest) => Round { number, term: Some(quorum.term), nearest, choice_until },
            None => {
                metrics::counter!("quorate.raft.read_fallbacks").increment(1);
                Round { number, term: None, nearest: Vec::new(), choice_until: now + CHOICE_TTL }
            }
        };
        last.term
    }
}

struct Quorum {
    term: u64,
    followers: Vec<ServerId>,
    /// The number of followers that make a majority together with the leader.
    needed: usize,
}

impl Quorum {
    /// The voters that this leader may ask. `None` in a joint configuration, and unless this server leads as a voter.
    fn of_leader(raft: &Reconfiguration) -> Option<Self> {
        let metrics = raft.core.metrics();
        let metrics = metrics.borrow_watched();
        let [voters] = metrics.membership_config.membership().get_joint_config().as_slice() else { return None };
        let is_voting_leader = metrics.state.is_leader() && voters.contains(&metrics.id);
        is_voting_leader.then(|| Self {
            term: metrics.current_term,
            followers: voters.iter().copied().filter(|id| *id != metrics.id).collect(),
            needed: voters.len() / 2,
        })
    }

    /// Asks the followers for their terms. Returns the first ones that confirm the leader's term, if they are enough.
    async fn ask(&self, raft: &Reconfiguration) -> Option<Vec<ServerId>> {
        let limit = ANSWER_TIMEOUT + 2 * raft.timing.current().round_trip;
        let ask = |id: ServerId| async move {
            let address = raft.peers.address_of(id)?;
            let answer = request::send(&raft.pool, Priority::Urgent, (id, address), Message::Term, limit).await;
            matches!(answer, Ok(Response::Term(term)) if term == self.term).then_some(id)
        };
        let mut answers: FuturesUnordered<_> = self.followers.iter().copied().map(ask).collect();
        let mut confirmed = Vec::new();
        while confirmed.len() < self.needed {
            confirmed.extend(answers.next().await?);
        }
        Some(confirmed)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_rpc::{Handler, payload};
    use tokio::time::{sleep, timeout};

    use super::*;
    use crate::transport::message::Request;
    use crate::transport::snapshot_transfer_tests::{LONG, lone_leader, nobody, port, server};

    #[tokio::test]
    async fn a_follower_in_a_later_term_confirms_nothing_even_during_the_lease() {
        let dir = tempfile::tempdir().unwrap();
        let leader = lone_leader(&dir.path().join("one")).await;
        let later_term = Arc::new(AtomicU64::new(0));
        let claimed = Arc::clone(&later_term);
        let claim = move |inner: Handler| -> Handler {
            Arc::new(move |call| {
                let request: Request = payload::decode(&call.payload).unwrap();
                match (request.message, claimed.load(Ordering::SeqCst)) {
                    (Message::Term, term @ 1..) => Box::pin(async move { Ok(payload::encode(&Response::Term(term))) }),
                    _ => inner(call),
                }
            })
        };
        let follower = server(port().await, &dir.path().join("two"), 8, nobody(), claim, |_| ()).await;
        follower.raft.reconfiguration().disable_elections();
        let raft = leader.raft.reconfiguration();
        raft.add_learner(follower.raft.id(), "two", &follower.address).await.unwrap();
        crate::tests::until(&follower.raft, "the log", |state| state.applied > 0).await;
        raft.promote(follower.raft.id()).await.unwrap();
        let read_index = ReadIndex::default();
        let confirmed = async {
            while !read_index.confirm(raft).await {
                sleep(ANSWER_TIMEOUT).await;
            }
        };
        timeout(LONG, confirmed).await.unwrap();
        later_term.store(99, Ordering::SeqCst);
        assert!(!read_index.confirm(raft).await);
        follower.end().await;
        leader.end().await;
    }
}
