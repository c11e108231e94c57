//! Blocking queries that a view answers.

use std::time::Duration;

use agent_backend::{Backend, Call, JITTER_FRACTION, PROBE_WAIT, ReadOptions, Reply};
use agent_runtime::clock;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::time::timeout;

use crate::feed::state::State;
use crate::readers::States;
use crate::{Answer, Query};

/// The outcome of a blocking query on a view.
pub enum Viewed {
    Answer(Reply<Answer>),
    /// The query goes to the servers, with the rest of its wait.
    AskServers {
        wait: Duration,
    },
}

impl Query {
    /// Answers a blocking query from a view. A view has no errors: where it cannot answer, the caller asks the servers.
    pub async fn block_on_view(&self, backend: &Backend, call: &impl Call, options: ReadOptions) -> Viewed {
        let wait = backend.options().wait(options.wait);
        let subscribe = |_| {
            let states = self.subscribe(backend, call, wait);
            if states.is_none() {
                metrics::counter!("quorate.views.over_limit").increment(1);
            }
            states
        };
        let Some(mut states) = self.view_query(backend, call).and_then(subscribe) else {
            return Viewed::AskServers { wait: options.wait };
        };
        let until = clock::now() + wait;
        let jitter = (wait / JITTER_FRACTION).mul_f64(rand::make_rng::<SmallRng>().random());
        if timeout(wait + jitter, until_view_passes(&mut states, backend, options.min_index)).await == Ok(None) {
            return Viewed::AskServers { wait: until.since(clock::now()).max(PROBE_WAIT) };
        }
        let last = states.borrow().streamed().cloned();
        match last {
            // The view's server may be a follower that lags behind the index that the caller has from the leader. The
            // servers are asked in that case.
            Some(reply) if reply.known_leader && reply.index >= options.min_index => Viewed::Answer(reply),
            _ => Viewed::AskServers { wait: PROBE_WAIT },
        }
    }
}

/// Waits until a view has passed `min_index`. None if the view is closed, or may never reach that index.
async fn until_view_passes(states: &mut States, backend: &Backend, min_index: u64) -> Option<()> {
    let first = index_of_view(states).await?;
    if first < min_index && backend.older_state_wait().is_some() {
        return None;
    }
    let unchanged = first..=min_index;
    while unchanged.contains(&index_of_view(states).await?) {
        states.changed().await.ok()?;
    }
    Some(())
}

async fn index_of_view(states: &mut States) -> Option<u64> {
    let state = states.wait_for(|state| !matches!(state, State::Starting | State::Moving)).await.ok()?;
    state.streamed().map(|reply| reply.index)
}
