//! The tokens of a query: the *readers*, which rely on it with `?cached` or `use_cache`, and the subscriptions.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::ExecutedQuery;
use agent_runtime::clock;
use shared_acl::Authorizer;
use shared_api::coordinate::CoordinateEntry;
use shared_time::Moment;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::feed::state::{Standing, State};
use crate::{Answer, Cached, instances};

/// A reader is forgotten when it has not read for three days, as in Consul.
pub(crate) const IDLE_TIME_MAX: Duration = Duration::from_secs(72 * 3_600);
/// The approximate memory of a reader without its token and result.
const READER_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct Readers {
    pub(crate) by_token: HashMap<Arc<str>, Reader>,
    pub(crate) subscriptions: HashMap<Arc<str>, Subscription>,
    /// The memory of each subscription.
    pub(crate) subscription_bytes: usize,
    bytes: usize,
}

pub(crate) struct Reader {
    /// The permissions of the token. None if only the remote datacenter of the query knows it.
    authorizer: Option<Arc<Authorizer>>,
    /// The last result, unless a subscription has a current one.
    pub(crate) last: Option<LastResult>,
    pub(crate) read_at: Moment,
}

#[derive(Clone)]
pub(crate) struct LastResult {
    pub(crate) value: Value,
    /// The last moment at which the value was known to be current.
    pub(crate) current_at: Moment,
    /// Whether the token has read the value with other permissions. It may lack rows, and so only stands in.
    pub(crate) is_inherited: bool,
    /// Has one permit, so that at most one late request of this reader goes on in the background.
    pub(crate) late_request: Arc<Semaphore>,
}

#[derive(Clone)]
pub(crate) enum Value {
    Rows(Cached<Answer>),
    /// A result, and its memory.
    Execution(Arc<Execution>, usize),
    Datacenters(Arc<[String]>),
    Coordinates(Arc<[CoordinateEntry]>),
}

/// The result of a prepared query. Failures are results too, so that a deleted query stops being served.
pub enum Execution {
    Done(ExecutedQuery),
    NotFound,
    Rejected(String),
}

pub(crate) struct Subscription {
    pub(crate) states: watch::Sender<State>,
    /// The end of the last blocking query that has used this subscription.
    pub(crate) wanted_until: Moment,
    pub(crate) _slot: OwnedSemaphorePermit,
}

pub(crate) type States = watch::Receiver<State>;

impl Value {
    pub(crate) fn of_execution(execution: Execution) -> Self {
        let found = if let Execution::Done(executed) = &execution { &executed.instances[..] } else { &[] };
        let bytes = size_of::<Execution>() + instances::weight(found);
        Self::Execution(Arc::new(execution), bytes)
    }
}

impl Reader {
    pub(crate) fn has_permissions(&self, authorizer: Option<&Arc<Authorizer>>) -> bool {
        self.authorizer.as_ref().map(Arc::as_ptr) == authorizer.map(Arc::as_ptr)
    }

    fn rows(&self) -> Option<&Cached<Answer>> {
        if let Value::Rows(cached) = &self.last.as_ref()?.value { Some(cached) } else { None }
    }

    /// The memory of a reader. The entry counts the rows.
    fn weight(&self, token: &str) -> usize {
        let result = match self.last.as_ref().map(|last| &last.value) {
            None | Some(Value::Rows(_)) => 0,
            Some(Value::Execution(_, bytes)) => *bytes,
            Some(Value::Datacenters(names)) => names.iter().map(|name| size_of::<String>() + name.len()).sum(),
            Some(Value::Coordinates(entries)) => entries.iter().map(|it| size_of_val(it) + it.node.len()).sum(),
        };
        READER_BYTES + token.len() + result
    }
}

impl Readers {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_token.is_empty()
    }

    pub(crate) fn weight(&self) -> usize {
        self.bytes + self.subscription_bytes * self.subscriptions.len()
    }

    pub(crate) fn assert_invariants(&self) {
        let bytes: usize = self.by_token.iter().map(|(token, reader)| reader.weight(token)).sum();
        assert_eq!(self.bytes, bytes, "the weight of the readers differs from its sum");
    }

    pub(crate) fn have_results(&self) -> bool {
        self.by_token.values().any(|reader| reader.last.is_some())
    }

    /// Whether a result names instances, datacenters or coordinates. The entry knows that of rows.
    pub(crate) fn have_content(&self) -> bool {
        self.by_token.values().filter_map(|reader| reader.last.as_ref()).any(|last| match &last.value {
            Value::Rows(_) => false,
            Value::Execution(execution, _) => matches!(&**execution, Execution::Done(it) if !it.instances.is_empty()),
            Value::Datacenters(_) | Value::Coordinates(_) => true,
        })
    }

    pub(crate) fn answer_ids(&self) -> impl Iterator<Item = u64> {
        let id = |cached: &Cached<Answer>| cached.reply.answer.id;
        let current = self.subscriptions.values().filter_map(move |it| it.states.borrow().current().map(id));
        self.by_token.values().filter_map(Reader::rows).map(id).chain(current)
    }

    /// Makes a token a reader with these permissions. Rows that it has read with others stay if `may_show` allows all of
    /// them. A view that a blocking query has started stays too, since its server follows the token's permissions.
    pub(crate) fn admit(
        &mut self,
        token: &Arc<str>,
        authorizer: Option<&Arc<Authorizer>>,
        may_show: impl FnOnce(&Answer) -> bool,
    ) {
        let is_down = self.subscriptions.get(token).is_some_and(|it| matches!(*it.states.borrow(), State::Down(_)));
        let before = if is_down || self.by_token.contains_key(token) { self.take(token) } else { None };
        let kept = before.filter(|reader| reader.rows().is_some_and(|it| may_show(&it.reply.answer)));
        let last = kept.and_then(|reader| reader.last).map(|last| LastResult { is_inherited: true, ..last });
        let reader = Reader { authorizer: authorizer.cloned(), last, read_at: clock::now() };
        self.bytes += reader.weight(token);
        self.by_token.insert(Arc::clone(token), reader);
    }

    /// Counts a read.
    pub(crate) fn visit(&mut self, token: &str, token_ttl: Option<Duration>) -> Standing {
        let now = clock::now();
        let Some(reader) = self.by_token.get_mut(token) else { return Standing::Unknown(None) };
        reader.read_at = now;
        let own = self.subscriptions.get(token);
        let standing = Standing::of(own.map(|it| it.states.borrow()).as_deref(), reader.last.as_ref());
        let Standing::Unknown(Some(last)) = &standing else { return standing };
        let other = self.subscriptions.values().next();
        other.and_then(|it| it.states.borrow().confirm(last, token_ttl, now)).map_or(standing, Standing::Current)
    }

    /// Replaces the last result of a reader, unless that is newer than `current_at`.
    pub(crate) fn put(&mut self, token: &str, value: Option<Value>, current_at: Moment) {
        let Some(reader) = self.by_token.get_mut(token) else { return };
        if reader.last.as_ref().is_none_or(|last| last.current_at <= current_at) {
            self.bytes -= reader.weight(token);
            let late_request = || Arc::new(Semaphore::new(1));
            reader.last =
                value.map(|value| LastResult { value, current_at, is_inherited: false, late_request: late_request() });
            self.bytes += reader.weight(token);
        }
    }

    /// Changes the state of a subscription. An answer that ceases to be current becomes its reader's last result.
    pub(crate) fn publish(&mut self, token: &str, next: State) {
        let Some(subscription) = self.subscriptions.get(token) else { return };
        let is_current = next.current().is_some();
        match subscription.states.send_replace(next) {
            _ if is_current => self.put(token, None, clock::now()),
            State::Current(last, _) => self.put(token, Some(Value::Rows(last)), clock::now()),
            _ => {}
        }
    }

    /// Removes the subscription of a feed that has ended, and a reader for which it has found nothing.
    pub(crate) fn end_feed(&mut self, token: &str) {
        self.unsubscribe(token);
        if self.by_token.get(token).is_some_and(|reader| reader.last.is_none()) {
            self.remove(token);
        }
    }

    fn unsubscribe(&mut self, token: &str) {
        if self.subscriptions.get(token).is_some_and(|it| it.states.borrow().current().is_some()) {
            self.publish(token, State::Down(None));
        }
        self.subscriptions.remove(token);
        self.subscriptions.shrink_to(2 * self.subscriptions.len());
    }

    pub(crate) fn remove(&mut self, token: &str) {
        self.take(token);
    }

    /// Removes a token's subscription and its reader, and returns that with its last result.
    fn take(&mut self, token: &str) -> Option<Reader> {
        self.unsubscribe(token);
        let reader = self.by_token.remove(token)?;
        self.bytes -= reader.weight(token);
        self.by_token.shrink_to(2 * self.by_token.len());
        Some(reader)
    }

    /// Returns whether a reader was idle.
    pub(crate) fn forget_idle(&mut self, now: Moment) -> bool {
        let idle = self.by_token.iter().filter(|(_, reader)| now.since(reader.read_at) > IDLE_TIME_MAX);
        let idle: Vec<_> = idle.map(|(token, _)| Arc::clone(token)).collect();
        idle.iter().for_each(|token| self.remove(token));
        !idle.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "differs from its sum")]
    fn a_weight_without_a_reader_breaks_an_invariant() {
        Readers { bytes: 1, ..Readers::default() }.assert_invariants();
    }
}
