//! Reads this server's store, and holds blocking queries.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::{bulk, clock};
use agent_store::{Store, Topic};
use futures_util::FutureExt;
use rand::RngExt;
use shared_acl::Authorizer;
use shared_api::prepared_query::ServiceQuery;
use shared_time::{Moment, millis};
use tokio::time::timeout;

use super::too_large;
use crate::acl::identity::{Grant, Permissions};
use crate::requests::calls::Read;
use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::{AttemptError, Consistency, ETag, Error, JITTER_FRACTION, ReadOptions, Reply, SharedWatch};
use crate::server::LocalServer;
use crate::server::etags::Tagged;
use crate::server::freshness::{Freshness, Staleness};

/// The longest wait of a stale blocking query on a state that is not current. The age in the reply then tells the
/// caller to try another server.
const OUTDATED_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long a default read waits for the leader to apply what its followers may have applied. After that the read still
/// has every acknowledged write.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(1);

impl LocalServer {
    /// Executes a read, for as much of its reply as the sender may read. `hold_until` is the deadline for finding a
    /// leader, or none if the leader has just confirmed this follower's state.
    pub(crate) async fn read<R: Read>(
        &self,
        call: &R,
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
        hold_until: Option<Moment>,
        permissions: Permissions<'_>,
    ) -> Result<Reply<LazyAnswer<R>>, AttemptError> {
        let grant = |view: &Store| permissions.grant(view, call.permission()).map_err(AttemptError::Permanent);
        if let Err(error) = call.check_size(&self.store()) {
            // The token is checked first, so that an unknown one does not learn from this error how large the state is.
            grant(&self.store())?;
            return Err(too_large(error));
        }
        if options.min_index > 0 {
            // A blocking query with a refused token fails before it waits.
            grant(&self.store())?;
        }
        if let Some(hold_until) = hold_until {
            self.until_consistent(options.consistency, hold_until).await?;
            // A caller may have seen a later state at a follower, as when a blocking query has just returned there.
            let seen = self.raft.read_index();
            if options.consistency == Consistency::Default && !self.raft.has_applied(seen) {
                let _ = timeout(APPLY_WAIT_MAX, self.raft.until_applied(seen)).boxed().await;
            }
        } else if self.freshness().staleness != Staleness::Current {
            return Err(AttemptError::NotApplied(Error::NoLeader));
        }
        if options.min_index > 0 && !call.has_changed(&self.store(), options.min_index) {
            // Absence counts only if the state is still the one that the caller has seen. In any other state, the entry
            // may have been created and deleted since.
            let was_absent = {
                let store = self.store();
                call.is_absent(&store) && call.index(&store) == options.min_index
            };
            let has_changed = || {
                let store = self.store();
                call.has_changed(&store, options.min_index) && !(was_absent && call.is_absent(&store))
            };
            self.until_changed(call.topic(), &has_changed, options, shared).boxed().await?;
        }
        let view = self.store();
        let (known_leader, last_contact_ms) = if hold_until.is_some() { self.contact() } else { (true, 0) };
        let index = call.index(&view);
        // The token is checked after the wait, since it may have lost its permissions meanwhile.
        let (answer, Tagged { etag, is_filtered }) = match grant(&view)? {
            Grant::Whole => {
                (LazyAnswer::Pending { view, call: call.clone(), token: None }, self.etags.of_whole(call, index))
            }
            Grant::Part { token, selection: None } if let Some(tagged) = self.etags.recall(call, index, &token) => {
                (LazyAnswer::Pending { view, call: call.clone(), token: Some(token) }, tagged)
            }
            Grant::Part { token, selection } => {
                let reading = || self.read_part(call, &view, &token, selection.as_deref());
                let weight = call.weight(&view);
                let part = bulk::try_run(weight, reading).await.map_err(Error::from).flatten();
                let (answer, tagged) = part.map_err(AttemptError::Permanent)?;
                (LazyAnswer::Ready { answer, weight }, tagged)
            }
        };
        Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag })
    }

    /// Runs a call for a limited token. `selection` is that of the prepared query which delegates the token.
    fn read_part<R: Read>(
        &self,
        call: &R,
        view: &Store,
        token: &Arc<Authorizer>,
        selection: Option<&ServiceQuery>,
    ) -> Result<(R::Reply, Tagged), Error> {
        let (mut part, mut tagged) =
            self.etags.record(call, call.index(view), token, |filter| call.filter(view, filter))?;
        if let Some(selection) = selection {
            R::select(&mut part, selection);
            // The instances that a prepared query selects get no tag, because the tag stands for all instances that the
            // token may read.
            tagged.etag = None;
        }
        call.drop_expired(&mut part, clock::wall());
        Ok((part, tagged))
    }

    /// Returns once the reply of a blocking query has changed, or its wait is over. Fails when the staleness of this
    /// server changes, or when it begins to trail and the query is not stale, so that the query is routed again.
    async fn until_changed(
        &self,
        topic: Topic,
        has_changed: &(dyn Fn() -> bool + Sync),
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
    ) -> Result<(), AttemptError> {
        let watch = self.watch(topic);
        let is_stale = options.consistency == Consistency::Stale;
        let admitted = self.freshness().staleness;
        let check_staleness = || {
            let staleness = self.freshness().staleness;
            let is_as_fresh = staleness == admitted || (staleness == Staleness::Current && !is_stale);
            let belongs_to_leader = !is_stale && self.trails();
            if is_as_fresh && !belongs_to_leader {
                return Ok(());
            }
            shared.into_iter().for_each(|shared| shared.leave());
            Err(AttemptError::NotApplied(Error::NoLeader))
        };
        let change = async {
            loop {
                // Subscribed before the state is read, so that no change between the two is missed.
                let changed = watch.changed();
                check_staleness()?;
                let followed = shared.filter(|shared| Arc::clone(shared).follows_another());
                if has_changed() {
                    shared.into_iter().for_each(|shared| shared.on_change());
                    return Ok(());
                }
                match followed {
                    Some(shared) => poll_fn(|cx| shared.poll_released(cx)).await,
                    None => changed.await,
                }
            }
        };
        let limit = if is_stale && admitted != Staleness::Current { OUTDATED_WAIT_MAX } else { Duration::MAX };
        let wait = self.with_jitter(self.options.wait(options.wait).min(limit));
        // A blocking query whose wait is over returns the current answer.
        timeout(wait, change).await.unwrap_or_else(|_| check_staleness())
    }

    pub(crate) fn revalidate(&self, call: &impl Read, etag: ETag, permissions: Permissions<'_>) -> Option<u64> {
        let Freshness { staleness, age, .. } = self.freshness();
        if staleness.defers_to_leader() {
            return None;
        }
        let view = self.store();
        let index = call.index(&view);
        let current = match permissions.grant(&view, call.permission()).ok()? {
            Grant::Whole => self.etags.of_whole(call, index),
            Grant::Part { token, selection: None } => self.etags.recall(call, index, &token)?,
            Grant::Part { selection: Some(_), .. } => return None,
        };
        (current.etag == Some(etag)).then(|| millis(age))
    }

    fn with_jitter(&self, wait: Duration) -> Duration {
        let share: f64 = self.rng.lock().random();
        wait + (wait / JITTER_FRACTION).mul_f64(share)
    }
}
