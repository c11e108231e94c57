//! Reads with `?cached` or `use_cache`.
//!
//! A result that a subscription keeps current is served at once. Otherwise the request is repeated, and its last
//! result stands in for one that is late or fails. A result counts while its token has the permissions with which it
//! was read. After they change, it can only stand in, and only if the new ones allow all its rows.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Call, Error, PROBE_WAIT, ReadOptions, Reply};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::{Authorizer, DownPolicy};
use shared_api::coordinate::CoordinateEntry;
use tokio::time::{sleep, timeout};

use crate::entry::Entry;
use crate::feed::machine::FAILURE_PAUSE;
use crate::feed::source::Source;
use crate::feed::state::{Standing, State};
use crate::readers::{LastResult, States, Value};
use crate::{AgentCache, Answer, Execution, Query};

/// How long a request waits for the servers if its last result could be served instead. The time is below the shortest
/// time-out of DNS resolvers, 1 s.
const SERVER_WAIT_MAX: Duration = Duration::from_millis(500);

/// Consul's servers write coordinates every 5 s, so a copy of that age is as current as theirs.
const COORDINATES: CacheControl = CacheControl { max_age: Duration::from_secs(5), stale_if_error: Duration::MAX };

/// A reply, and the time since it was known to be current. No age: it was not in the cache.
#[derive(Clone)]
pub struct Cached<T> {
    pub reply: Reply<T>,
    pub age: Option<Duration>,
    /// Whether the reply came from a view.
    pub is_streamed: bool,
}

/// The directives of the header `Cache-Control`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheControl {
    /// A cached result younger than this is served without a request.
    pub max_age: Duration,
    /// A cached result younger than this is served if the request fails or is late.
    pub stale_if_error: Duration,
}

type Fetch<T> = BoxFuture<'static, Result<T, Error>>;
/// A result, and its age if it is from the cache.
type Aged = (Value, Option<Duration>);

/// One read of a token, with its present permissions.
struct Visit {
    token: Arc<str>,
    /// None if only the remote datacenter of the request knows the token.
    authorizer: Option<Arc<Authorizer>>,
    /// Whether the token may read everything, such as by `acl.down_policy = "allow"`.
    is_unrestricted: bool,
}

impl Visit {
    /// Resolves the token in this agent's datacenter, so that a revocation counts also while a remote one is down.
    async fn new(backend: &Backend) -> Result<Self, Error> {
        let authorizer = if backend.is_remote() {
            backend.in_own_datacenter().authorizer_without_hold().boxed().await.ok()
        } else {
            Some(backend.authorizer().await?)
        };
        let is_unrestricted = authorizer.as_ref().is_some_and(|it| backend.is_unrestricted(it));
        Ok(Self { token: backend.secret(), authorizer, is_unrestricted })
    }

    /// Whether the token is a reader of the entry, with these permissions.
    fn is_known_to(&self, entry: &Entry) -> bool {
        entry.readers.by_token.get(&self.token).is_some_and(|reader| reader.has_permissions(self.authorizer.as_ref()))
    }

    /// Whether the token may see what it has read before. An unrestricted visit may, but must not add to that.
    fn may_see_last(&self, entry: &Entry) -> bool {
        if self.is_unrestricted { entry.readers.by_token.contains_key(&self.token) } else { self.is_known_to(entry) }
    }

    /// `source` is the call of a query that has rows.
    fn standing(&self, query: &Query, backend: &Backend, source: Option<&dyn Source>) -> Standing {
        let visit = |entry: &mut Entry| entry.readers.visit(&self.token, backend.token_ttl());
        // The token may have other rules in a remote datacenter than here.
        let may_show = |answer: &Answer| match (source, &self.authorizer) {
            (Some(source), Some(token)) if !backend.is_remote() => source.may_show(answer, token),
            _ => false,
        };
        query.inspect(|entry| self.may_see_last(entry).then(|| visit(entry))).flatten().unwrap_or_else(|| {
            query.change(|entry| {
                if !self.may_see_last(entry) {
                    entry.readers.admit(&self.token, self.authorizer.as_ref(), may_show);
                }
                visit(entry)
            })
        })
    }

    /// Keeps the result of `fetch`, unless the token's permissions change meanwhile.
    async fn keep(self, query: Query, needs_servers: bool, fetch: Fetch<Value>) -> Result<Aged, Error> {
        let asked_at = clock::now();
        let mut result = fetch.await.inspect_err(|_| count_fetch_error());
        query.change(|entry| match &mut result {
            _ if !self.is_known_to(entry) => {}
            Ok(value) => {
                if let Value::Rows(Cached { reply, .. }) = value {
                    reply.answer = entry.rows.intern(query.cache.row_key, &reply.answer);
                }
                entry.readers.put(&self.token, Some(value.clone()), asked_at);
            }
            Err(error) => {
                let is_empty = matches!(entry.readers.visit(&self.token, None), Standing::Unknown(None));
                if is_empty || needs_servers || is_refusal(error) {
                    entry.readers.remove(&self.token);
                }
            }
        });
        Ok((result?, None))
    }
}

impl<T> Cached<T> {
    pub fn new(reply: Reply<T>, age: Option<Duration>) -> Self {
        Self { reply, age, is_streamed: false }
    }
}

impl AgentCache {
    pub async fn datacenters(&self, backend: &Backend, control: CacheControl) -> Result<Cached<Arc<[String]>>, Error> {
        let own = backend.clone();
        let fetch = async move { Ok(Value::Datacenters(own.datacenters().await?.into())) }.boxed();
        match self.query_of(backend, &"Catalog.ListDatacenters").fetch(backend, control, fetch).await? {
            (Value::Datacenters(names), age) => Ok(Cached::new(Reply::without_index(names), age)),
            _ => Err(other_kind()),
        }
    }

    /// The coordinates that the servers store, for a client's `?near`. A read for each request would move the whole
    /// list, and lose the order of cached results in an outage. They are sorted by their nodes, which are in lower case.
    pub async fn coordinates(&self, backend: &Backend) -> Result<Arc<[CoordinateEntry]>, Error> {
        let own = backend.clone();
        let fetch = async move {
            let mut entries = own.stored_coordinates(None).await?.answer;
            entries.iter_mut().for_each(|entry| entry.node = entry.node.to_lowercase());
            entries.sort_by(|one, other| one.node.cmp(&other.node));
            Ok(Value::Coordinates(entries.into()))
        };
        match self.query_of(backend, &"Coordinate.ListNodes").fetch(backend, COORDINATES, fetch.boxed()).await? {
            (Value::Coordinates(entries), _) => Ok(entries),
            _ => Err(other_kind()),
        }
    }

    /// Returns the result of `execute`, or an earlier one for the same name and `near` where `control` allows it.
    pub async fn execution(
        &self,
        backend: &Backend,
        name_and_near: (&str, &str),
        control: CacheControl,
        execute: Fetch<Execution>,
    ) -> Result<Cached<Arc<Execution>>, Error> {
        let fetch = execute.map(|result| result.map(Value::of_execution)).boxed();
        match self.query_of(backend, &("PreparedQuery.Execute", name_and_near)).fetch(backend, control, fetch).await? {
            (Value::Execution(execution, _), age) => Ok(Cached::new(Reply::without_index(execution), age)),
            _ => Err(other_kind()),
        }
    }
}

impl Query {
    /// Reads this query's `call` from the cache, which keeps it current from then on. Consul: such a read is stale.
    pub fn cached<'a>(
        &'a self,
        backend: &'a Backend,
        call: &'a impl Call,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<Cached<Answer>, Error>> {
        self.read_source(backend, call, options)
    }

    fn read_source<'a>(
        &'a self,
        backend: &'a Backend,
        source: &'a dyn Source,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<Cached<Answer>, Error>> {
        Box::pin(async move {
            let mut cached = self.current(backend, source).await?;
            let index = cached.reply.index;
            if index <= options.min_index {
                self.clone().found().until_change(backend, source, index, options).boxed().await?;
                // This resolves the token again, which may have been deleted during the wait.
                cached = Cached { age: None, ..self.clone().found().current(backend, source).boxed().await? };
            }
            count_read(cached.age.is_some());
            Ok(cached)
        })
    }

    async fn current(&self, backend: &Backend, source: &dyn Source) -> Result<Cached<Answer>, Error> {
        let visit = Visit::new(backend).await?;
        let (value, age) = match visit.standing(self, backend, Some(source)) {
            Standing::Current(cached) => return Ok(Cached { age: Some(Duration::ZERO), ..cached }),
            Standing::Interrupted(last) => (last.value, Some(clock::now().since(last.current_at))),
            Standing::Unknown(last) => {
                let states = self.subscribe(backend, source, Duration::ZERO);
                let fetch = self.clone().first_answer(backend.clone(), source.to_boxed(), states).boxed();
                let control = CacheControl { max_age: Duration::ZERO, stale_if_error: Duration::MAX };
                self.revalidate(backend, visit, last, control, fetch).await?
            }
        };
        let Value::Rows(cached) = value else { return Err(other_kind()) };
        Ok(Cached { age, ..cached })
    }

    /// The first answer of a subscription, or else that of a read.
    async fn first_answer(
        self,
        backend: Backend,
        source: Box<dyn Source>,
        states: Option<States>,
    ) -> Result<Value, Error> {
        if let Some(mut states) = states {
            let first = states.wait_for(|state| !matches!(state, State::Starting)).await.map(|it| it.clone());
            match first {
                Ok(State::Current(cached, _)) => return Ok(Value::Rows(cached)),
                Ok(State::Down(Some(error))) => return Err(error),
                _ => {}
            }
        }
        let reply = source.ask(&backend, self.begin_read(), ReadOptions::STALE).await?;
        Ok(Value::Rows(Cached::new(reply, None)))
    }

    /// Waits until the answer, which has `index`, has changed for a blocking query.
    async fn until_change(
        &self,
        backend: &Backend,
        source: &dyn Source,
        index: u64,
        options: ReadOptions,
    ) -> Result<(), Error> {
        let limit = if index < options.min_index { backend.older_state_wait() } else { None };
        let wait = backend.options().wait(options.wait).min(limit.unwrap_or(Duration::MAX));
        let until = clock::now() + wait;
        // A lower index counts as a change too, because the index goes back when servers with an older state take over.
        let unchanged = index..=options.min_index;
        let has_changed = |state: &State| state.current().is_some_and(|it| !unchanged.contains(&it.reply.index));
        // Without its reader, which may have been evicted, a subscription would not follow the answer.
        if self.has_reader(&backend.secret())
            && let Some(mut states) = self.subscribe(backend, source, wait)
            && timeout(wait, states.wait_for(has_changed)).await.map_or(true, |state| state.is_ok())
        {
            return Ok(());
        }
        let wait = until.since(clock::now()).max(PROBE_WAIT);
        let rest = ReadOptions { min_index: options.min_index, wait, ..ReadOptions::STALE };
        let visit = Visit::new(backend).await?;
        match source.ask(backend, self.begin_read(), rest).await {
            // The subscription of another token may lag behind this reply, and would confirm the last result.
            Ok(reply) => {
                let reply = std::future::ready(Ok(Value::Rows(Cached::new(reply, None))));
                visit.keep(self.clone(), false, reply.boxed()).await?;
            }
            Err(error) if survives(backend, &error) => sleep(until.since(clock::now()).min(FAILURE_PAUSE)).await,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Reads a request that cannot block, and so has no subscription.
    async fn fetch(&self, backend: &Backend, control: CacheControl, fetch: Fetch<Value>) -> Result<Aged, Error> {
        let visit = Visit::new(backend).await?;
        let last = if let Standing::Unknown(last) = visit.standing(self, backend, None) { last } else { None };
        self.revalidate(backend, visit, last, control, fetch).await.inspect(|(_, age)| count_read(age.is_some()))
    }

    /// Returns a fresh result, or the last one with its age.
    async fn revalidate(
        &self,
        backend: &Backend,
        visit: Visit,
        last: Option<LastResult>,
        control: CacheControl,
        fetch: Fetch<Value>,
    ) -> Result<Aged, Error> {
        let is_token_remote = visit.authorizer.is_none();
        let mut fetching = visit.keep(self.clone(), needs_servers(backend), fetch).boxed();
        let Some(last) = last.filter(|_| !needs_servers(backend)) else { return fetching.await };
        let age = clock::now().since(last.current_at);
        // A token that only the remote datacenter knows must be confirmed by a fresh reply once the ACL TTL has passed.
        let is_token_due = is_token_remote && backend.acl_settings().is_some_and(|acl| age >= acl.ttl);
        if age < control.max_age && !is_token_due {
            return Ok((last.value, Some(age)));
        }
        if age >= control.stale_if_error {
            return fetching.await;
        }
        let are_servers_late = last.late_request.available_permits() == 0;
        if are_servers_late {
            return Ok((last.value, Some(age)));
        }
        match timeout(SERVER_WAIT_MAX, &mut fetching).await {
            Ok(Err(error)) if !is_refusal(&error) => {}
            Ok(result) => return result,
            Err(_) => {
                if let Ok(permit) = last.late_request.try_acquire_owned() {
                    backend.tasks().spawn_until_end("revalidate the cache", fetching.map(|_| drop(permit)));
                }
            }
        }
        Ok((last.value, Some(age)))
    }
}

/// Whether a result may still be served after its request has failed with this error.
pub(crate) fn survives(backend: &Backend, error: &Error) -> bool {
    !needs_servers(backend) && !is_refusal(error)
}

fn is_refusal(error: &Error) -> bool {
    matches!(error.origin(), Error::AclNotFound(_) | Error::PermissionDenied(_))
}

/// Whether only a fresh reply may be served: a remote datacenter must confirm the token, and `acl.down_policy` denies.
fn needs_servers(backend: &Backend) -> bool {
    backend.is_remote() && backend.acl_settings().is_some_and(|settings| settings.down_policy == DownPolicy::Deny)
}

/// The key of an entry begins with the method, so its results are all of one kind.
fn other_kind() -> Error {
    Error::Unreachable("the cache has a result of another kind".to_owned())
}

fn count_read(is_hit: bool) {
    metrics::counter!(if is_hit { "consul.cache.hit" } else { "consul.cache.miss_new" }).increment(1);
}

pub(crate) fn count_fetch_error() {
    metrics::counter!("consul.cache.fetch_error").increment(1);
}
