//! Reads pages of lists, and caches each for as long as the state has the same index, so that many users of one page
//! cost one query. The store counts and filters, and returns only the rows of the page.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Call, Consistency, LazyAnswer, ReadOptions, Reply, Reuse};
use agent_runtime::bulk;
use agent_runtime::weighted_cache::{Limits, SharedCache, WeightedCache};
use agent_store::Store;
use agent_store::list::{HealthCounts, ListOf, ListPage, ListQuery, ListRows, ListedSession, session_row};
use futures_util::FutureExt;
use parking_lot::Mutex;
use shared_lists::filter::Filter;
use shared_lists::order::sort;
use shared_lists::rows::session::SessionRow;
use tokio::time::timeout;

use super::blocked::PageRead;
use super::failure::Failure;
use super::links::{ListAddress, ROWS};
use super::reader::Reader;

/// The most list pages in the cache. Each has up to [`ROWS`] rows, which share their records with the state.
const PAGES_MAX: NonZeroUsize = NonZeroUsize::new(64).expect("not 0");
/// How long an unused page stays cached. The limit exists because a page holds on to records that the state may have
/// removed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// How long a page waits for the state. A server that has no state yet would answer only once there is a leader.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The most reads for one page of a list that has blocked keys. Each returns up to 500 rows, the limit of the store.
const READS_MAX: usize = 200;

/// A page and its index. Locked while the page is made, so that others who ask for it wait instead of making it too.
type Slot = Arc<Mutex<Option<(u64, Arc<ListPage>)>>>;

pub(super) struct Cache(SharedCache<ListQuery, Slot>);

impl Default for Cache {
    fn default() -> Self {
        Self(WeightedCache::shared(Limits {
            entries: PAGES_MAX,
            weight: usize::MAX,
            idle_time: IDLE_TIME_MAX,
            eviction_counter: "quorate.cache.pages.evicted",
        }))
    }
}

impl Cache {
    fn page(&self, query: ListQuery, reply: Reply<LazyAnswer<ListQuery>>) -> Result<Arc<ListPage>, Failure> {
        let pending = match reply.answer {
            whole @ LazyAnswer::Pending { token: None, .. } => whole,
            other => return Ok(Arc::new(other.evaluate()?)),
        };
        let slot = self.0.lock().get_or_default(&query, 0);
        let mut kept = slot.lock();
        if let Some((_, page)) = kept.as_ref().filter(|(index, _)| *index == reply.index) {
            return Ok(Arc::clone(page));
        }
        let page = Arc::new(pending.evaluate()?);
        *kept = Some((reply.index, Arc::clone(&page)));
        Ok(page)
    }
}

/// Like [`Reader::list`] on an empty state: the list has only the rows that the query itself supplies, such as gossip
/// members.
pub(super) fn list_of_no_state(of: ListOf, address: &ListAddress) -> Arc<ListPage> {
    let ListAddress { filter, sort, .. } = address.clone();
    let query = ListQuery { of, filter, order: sort, skip: address.skip(), rows_max: ROWS };
    Arc::new(Store::default().list(&query))
}

/// Makes a page of sessions, which come with their IDs as text.
fn sessions_page<'a>(all: &'a [(String, ListedSession)], query: &ListQuery) -> ListPage {
    let filter = Filter::of::<SessionRow<'_>>(&query.filter);
    let row = |(id, it): &&'a (String, ListedSession)| session_row(&it.session, id, vec![""; it.locks as usize]);
    let rows = sort(all.iter().filter(|it| filter.admits(&row(it))).collect(), &query.order, row);
    let shown = rows.iter().skip(query.skip as usize).take(query.rows_max as usize).map(|(_, it)| it.clone());
    let shown = ListRows::Sessions(shown.collect());
    ListPage { total: all.len() as u32, matched: rows.len() as u32, rows: shown, ..ListPage::default() }
}

impl Reader {
    /// The page of a list that an address names.
    pub(super) async fn list(&self, of: ListOf, address: &ListAddress) -> Result<Arc<ListPage>, Failure> {
        let ListAddress { filter, sort, .. } = address.clone();
        self.rows(ListQuery { of, filter, order: sort, skip: address.skip(), rows_max: ROWS }).await
    }

    pub(super) async fn rows(&self, query: ListQuery) -> Result<Arc<ListPage>, Failure> {
        let is_arranged = !query.filter.is_empty() || !query.order.is_empty();
        if query.of == ListOf::Sessions && is_arranged && self.web.blocked.rows_of(&ListOf::Locks) {
            return self.sessions_without_keys(query).boxed().await.map(Arc::new);
        }
        if !self.web.blocked.rows_of(&query.of) {
            return self.stored_rows(query).await;
        }
        let page = match query.of {
            ListOf::Locks => self.without_blocked(query, ListRows::locks, ListRows::Locks, |row| &row.key).boxed(),
            _ => self.without_blocked(query, ListRows::keys, ListRows::Keys, |row| &row.key).boxed(),
        };
        page.await.map(Arc::new)
    }

    /// Makes a page without the rows of blocked keys. The servers do not know which those are, so this reads the list
    /// from its start to the end of the page. The counts include the blocked rows that it has not reached.
    async fn without_blocked<Row: Clone>(
        &self,
        query: ListQuery,
        rows_of: fn(&ListRows) -> &[Row],
        to_rows: fn(Vec<Row>) -> ListRows,
        key: fn(&Row) -> &String,
    ) -> Result<ListPage, Failure> {
        let skip = query.skip as usize;
        let end = skip.saturating_add(query.rows_max as usize);
        let mut shown = Vec::new();
        let mut read = 0;
        for _ in 0..READS_MAX {
            let page = self.stored_rows(ListQuery { skip: read, rows_max: u32::MAX, ..query.clone() }).await?;
            let rows = rows_of(&page.rows);
            read += rows.len() as u32;
            shown.extend(rows.iter().filter(|row| !self.web.blocked.key(key(row))).cloned());
            if shown.len() >= end || read >= page.matched {
                let hidden = read - shown.len() as u32;
                // With a filter, a smaller total would tell that the filter matches a blocked key.
                let total = if query.filter.is_empty() { page.total.saturating_sub(hidden) } else { page.total };
                let rows = to_rows(shown.into_iter().take(end).skip(skip).collect());
                return Ok(ListPage {
                    total,
                    matched: page.matched.saturating_sub(hidden),
                    rows,
                    ..ListPage::default()
                });
            }
        }
        Err(Failure::TimedOut)
    }

    /// Filters and sorts the sessions here, without the names of their keys. The servers would tell whether a filter
    /// matches a blocked key.
    async fn sessions_without_keys(&self, query: ListQuery) -> Result<ListPage, Failure> {
        let mut all: Vec<(String, ListedSession)> = Vec::new();
        for _ in 0..READS_MAX {
            let skip = all.len() as u32;
            let plain = ListQuery {
                of: ListOf::Sessions,
                filter: String::new(),
                order: String::new(),
                skip,
                rows_max: u32::MAX,
            };
            let page = self.stored_rows(plain).await?;
            all.extend(page.rows.sessions().iter().map(|it| (it.session.fields.id.to_string(), it.clone())));
            if all.len() >= page.total as usize {
                return Ok(sessions_page(&all, &query));
            }
        }
        Err(Failure::TimedOut)
    }

    async fn stored_rows(&self, query: ListQuery) -> Result<Arc<ListPage>, Failure> {
        let reply = self.read_lazy(&query).await?;
        bulk::run(reply.answer.weight(), || self.web.lists.page(query, reply)).await
    }

    /// The number of all checks by status. None if the state does not answer.
    pub(super) async fn problem_counts(&self) -> Option<HealthCounts> {
        let query =
            ListQuery { of: ListOf::Problems, filter: String::new(), order: String::new(), skip: 0, rows_max: 0 };
        self.rows(query).await.ok().map(|page| page.counts)
    }

    /// Performs a stale read, which works without a leader: from this server's state or, on a client agent, from any
    /// server's.
    pub(super) async fn read<C: PageRead>(&self, call: C) -> Result<C::Reply, Failure> {
        Ok(self.read_lazy(&call).await?.evaluate().await?.answer)
    }

    /// Reads from the leader. A dialog that calls a change harmless must not rely on a server that is cut off.
    pub(super) async fn read_current<C: PageRead>(&self, call: C) -> Result<C::Reply, Failure> {
        self.web.blocked.admit(&call)?;
        let reply = timeout(READ_TIMEOUT, self.backend.call_lazy(&call, ReadOptions::default(), Reuse::NOTHING)).await;
        Ok(reply.map_err(|_| Failure::TimedOut)??.evaluate().await?.answer)
    }

    /// Waits briefly until this server has caught up with the leader for a query, so that the page after a change shows
    /// that change.
    pub(super) async fn settle(&self, call: impl Call) {
        let backend = &self.backend;
        let settled = async {
            let index = backend.call_lazy(&call, ReadOptions::default(), Reuse::NOTHING).await?.index;
            let options =
                ReadOptions { consistency: Consistency::Stale, min_index: index.saturating_sub(1), wait: READ_TIMEOUT };
            backend.call_lazy(&call, options, Reuse::NOTHING).await
        };
        // A timeout is harmless: the live stream refreshes the page when the change arrives.
        let _ = timeout(READ_TIMEOUT, settled).await;
    }

    async fn read_lazy<C: PageRead>(&self, call: &C) -> Result<Reply<LazyAnswer<C>>, Failure> {
        self.web.blocked.admit(call)?;
        if !self.has_state() {
            return Err(Failure::NoState);
        }
        let reply = timeout(READ_TIMEOUT, self.backend.call_lazy(call, ReadOptions::STALE, Reuse::NOTHING)).await;
        Ok(reply.map_err(|_| Failure::TimedOut)??)
    }
}
