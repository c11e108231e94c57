//! Reads this server's store, and holds blocking queries.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::{bulk, clock};
use agent_store::{Store, Topic};
use futures_util::FutureExt;
use rand::Rng;
use shared_acl::ReadFilter;
use shared_time::{Moment, millis};
use tokio::time::timeout;

use super::too_large;
use crate::acl::identity::{Grant, Permissions};
use crate::acl::permission::Permission;
use crate::calls::Read;
use crate::server::LocalServer;
use crate::server::freshness::{Freshness, Standing};
use crate::{
    AttemptError, Consistency, Error, JITTER_FRACTION, LazyAnswer, ReadOptions, Reply, SharedWatch, WAITING_MAX, Waiter,
};

/// The longest wait of a stale query on a state that is not current. The reply tells its caller to look elsewhere.
const OUTDATED_WAIT_MAX: Duration = Duration::from_secs(5);

impl LocalServer {
    /// Executes a read, for as much of its reply as the sender may read.
    pub(crate) async fn read<R: Read>(
        &self,
        call: &R,
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
        waiter: Waiter,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> Result<Reply<LazyAnswer<R>>, AttemptError> {
        let grant = |view: &Store| permissions.grant(view, call.permission()).map_err(AttemptError::Permanent);
        if let Err(error) = call.check_size(&self.store()) {
            // An unknown token learns nothing of the state.
            grant(&self.store())?;
            return Err(too_large(error));
        }
        if options.min_index > 0 {
            // Refuses a blocking query before it waits.
            grant(&self.store())?;
        }
        self.until_consistent(options.consistency, hold_until).await?;
        if options.min_index > 0 && !call.has_changed(&self.store(), options.min_index) {
            // In any other state than the caller's, the entry may have been created or deleted since.
            let was_absent = {
                let store = self.store();
                call.is_absent(&store) && call.index(&store) == options.min_index
            };
            let has_changed = || {
                let store = self.store();
                call.has_changed(&store, options.min_index) && !(was_absent && call.is_absent(&store))
            };
            self.until_changed(call.topic(), &has_changed, options, shared, waiter).boxed().await?;
        }
        let view = self.store();
        let (known_leader, last_contact_ms) = self.contact();
        let index = call.index(&view);
        // Asked after the wait: a token may have lost its permissions meanwhile.
        let (answer, is_filtered) = match grant(&view)? {
            Grant::Whole => (LazyAnswer::Pending { view, call: call.clone() }, false),
            Grant::Part { token, selection } => {
                let weight = call.weight(&view);
                let filtered = bulk::try_run(weight, || {
                    let filter = ReadFilter::new(&token);
                    call.filter(&view, &filter).map(|part| (part, filter.is_filtered()))
                });
                let filtered = filtered.await.map_err(Error::from).flatten();
                let (mut part, is_filtered) = filtered.map_err(AttemptError::Permanent)?;
                if let Some(selection) = selection {
                    R::select(&mut part, &selection);
                }
                call.drop_expired(&mut part, clock::wall());
                (LazyAnswer::Ready { answer: part, weight }, is_filtered)
            }
        };
        Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered })
    }

    /// Returns once the reply of a blocking query has changed, or its wait is over. Fails when the standing of this
    /// server changes, so that the query is routed again.
    async fn until_changed(
        &self,
        topic: Topic,
        has_changed: &(dyn Fn() -> bool + Sync),
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
        waiter: Waiter,
    ) -> Result<(), AttemptError> {
        let watch = self.watches.watch(topic, waiter);
        let watch = watch.ok_or(AttemptError::Permanent(Error::TooManyWaiting(WAITING_MAX)))?;
        let is_stale = options.consistency == Consistency::Stale;
        let admitted = self.freshness().standing;
        let check_standing = || {
            let standing = self.freshness().standing;
            if standing == admitted || (standing == Standing::Current && !is_stale) {
                return Ok(());
            }
            shared.into_iter().for_each(|shared| shared.leave());
            Err(AttemptError::NotApplied(Error::NoLeader))
        };
        let change = async {
            loop {
                // Subscribed before the state is read, so that no change between the two is missed.
                let changed = watch.changed();
                check_standing()?;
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
        let limit = if is_stale && admitted != Standing::Current { OUTDATED_WAIT_MAX } else { Duration::MAX };
        let wait = self.with_jitter(self.options.wait(options.wait).min(limit));
        // A blocking query whose wait is over returns the current answer.
        timeout(wait, change).await.unwrap_or_else(|_| check_standing())
    }

    pub(crate) fn revalidate(&self, call: &impl Read, index: u64, permissions: Permissions<'_>) -> Option<u64> {
        let Freshness { standing, age, .. } = self.freshness();
        let is_same = !standing.defers_to_leader() && call.index(&self.store()) == index;
        (is_same && self.reads_whole(call.permission(), permissions)).then(|| millis(age))
    }

    /// Whether the token may read the whole answer, as the agent itself does.
    pub(crate) fn reads_whole(&self, permission: Permission<'_>, permissions: Permissions<'_>) -> bool {
        matches!(permissions.grant(&self.store(), permission), Ok(Grant::Whole))
    }

    fn with_jitter(&self, wait: Duration) -> Duration {
        let share: f64 = self.rng.lock().random();
        wait + (wait / JITTER_FRACTION).mul_f64(share)
    }
}
