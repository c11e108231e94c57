//! Resolves tokens to what they may do.
//!
//! A server reads its own state, and caches the result until the ACLs change; while it is behind, it asks the leader. A
//! client asks a server, caches the answer for a time, and goes by `acl.down_policy` when no server answers. If that
//! policy would refuse the request, the lookup is first *held*: retried for as long as the request itself would be.

use std::collections::{HashMap, VecDeque};
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::Store;
use agent_store::command::{ANONYMOUS_TOKEN, Secret};
use agent_store::query::AclIdentity;
use futures_util::future::BoxFuture;
use lru::LruCache;
use metrics::Histogram;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use shared_acl::{Authorizer, DefaultPolicy, Denial, DownPolicy, Rules};
use shared_time::{Moment, WallTime};
use tokio::sync::watch;
use tokio::time::timeout;
use uuid::Uuid;

use crate::acl::agent_tokens::AgentTokens;
use crate::acl::compiler::{Compiler, Fingerprint};
use crate::acl::primary::Primary;
use crate::requests::calls::Read;
use crate::requests::calls::acl::ResolveToken;
use crate::requests::{Error, NETWORK_TIME_MAX, UNRESOLVED};

/// The secret of the token for requests without one.
pub const ANONYMOUS_SECRET: &str = "anonymous";
const NO_CERTIFICATE: &str = "this client has no valid certificate (auto_encrypt), and cannot resolve tokens: \
    give it a token that may write its node with `acl set-agent-token agent`";
/// The most tokens in the cache. Beyond it, the least recently used one is evicted. A token takes about 1 KB beside the
/// rules that it shares. Consul keeps 1,024 on a client, and 10,240 on a server.
const TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("not 0");
/// How long a lookup that is not held waits for the servers. A server may have to ask the leader.
pub(crate) const ANSWER_TIME_MAX: Duration = NETWORK_TIME_MAX.saturating_mul(2);
/// How long a request waits for the servers if `extend-cache` has an earlier answer for its token. The wait can be
/// short, since the earlier answer then stands in: nobody is refused, and nobody new is let in.
const RENEWAL_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a server that is behind remembers the leader's answer.
const LEADER_ANSWER_TTL: Duration = Duration::from_secs(1);
/// While no server answers, one of the lookups that are not held asks again in this time. The others do not wait.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The most tokens of event readers that a client remembers: as many as there can be event streams. Beyond it, the
/// oldest one is forgotten.
pub const READER_TOKENS_MAX: usize = 256;

/// The settings of access control that the backend needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccessSettings {
    pub default_policy: DefaultPolicy,
    pub down_policy: DownPolicy,
    /// How long a client remembers what the servers said of a token.
    pub ttl: Duration,
    /// `acl.enable_key_list_policy`
    pub needs_list: bool,
}

/// A way to read tokens at other servers, for an agent whose own state cannot resolve them.
pub(crate) trait TokenReader: Clone + Send + Sync + 'static {
    /// Reads a token for a server that is behind, and so passes stale reads on to its leader.
    fn read_at_leader(&self, call: ResolveToken) -> TokenLookup<'_>;

    /// Reads a token for a client, or for a server of a secondary datacenter. [`Error::NoServers`]: no server can
    /// answer now.
    fn read_at_servers(&self, call: ResolveToken) -> TokenLookup<'_>;

    /// Like [`Self::read_at_servers`], but retries while no server answers.
    fn hold_and_read(&self, call: ResolveToken) -> TokenLookup<'_>;

    /// The time limit of [`Self::hold_and_read`]. None if this reader's lookups are not held.
    fn hold_time(&self) -> Option<Duration>;

    fn knows_servers(&self) -> bool;

    /// Whether this client still waits for its `auto_encrypt` certificate.
    fn lacks_certificate(&self) -> bool;
}

/// The read of a token. Its result is none if no token has the secret.
pub(crate) type TokenLookup<'a> = BoxFuture<'a, Result<Option<Arc<AclIdentity>>, Error>>;

/// Resolves tokens and caches the results. Clones share the cache.
#[derive(Clone)]
pub struct AccessControl(Arc<Inner>);

struct Inner {
    /// Takes precedence over `allowing`, so that access control can only become stricter. Without both, it is off.
    denying: OnceLock<Enforcement>,
    allowing: OnceLock<Enforcement>,
    node_name: String,
    datacenter: String,
    tokens: AgentTokens,
    /// The permissions of the token that only this agent knows.
    of_agent: Arc<Authorizer>,
    unrestricted: Arc<Authorizer>,
    remembered: Mutex<Remembered>,
    latency: Histogram,
    /// The tokens of those who read events on this client.
    reader_tokens: watch::Sender<VecDeque<Secret>>,
    /// The primary datacenter. Set only on the servers of a secondary datacenter.
    primary: OnceLock<Primary>,
    tasks: Tasks,
}

struct Enforcement {
    settings: AccessSettings,
    compiler: Compiler,
}

struct Remembered {
    /// The cached tokens by the digest of their secret, so that neither the memory nor the time of a comparison reveals
    /// a secret.
    tokens: LruCache<[u8; 32], Known>,
    /// Set after no server has answered: the time at which a request asks the servers again.
    retry_at: Option<Moment>,
    /// The tokens for which a request asks the servers now. Each channel closes when that request has its answer.
    asked: HashMap<AskedToken, watch::Receiver<()>>,
}

/// The digest of a secret, and whether its lookup is held. A brief lookup must not wait for a held one.
type AskedToken = ([u8; 32], bool);

/// Keeps a token in [`Remembered::asked`] until it is dropped.
struct Asking<'a> {
    remembered: &'a Mutex<Remembered>,
    key: AskedToken,
    _done: watch::Sender<()>,
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.remembered.lock().asked.remove(&self.key);
    }
}

impl Remembered {
    /// Whether a lookup that is not held asks the servers now. In an outage, that starts the next pause.
    fn take_turn(&mut self, now: Moment) -> bool {
        let Some(retry_at) = &mut self.retry_at else { return true };
        let is_due = now >= *retry_at;
        if is_due {
            *retry_at = now + RETRY_AFTER;
        }
        is_due
    }

    /// Caches a token. No entry is dropped for its age, because `extend-cache` needs it in an outage of any length.
    fn put(&mut self, key: [u8; 32], known: Known) {
        let has_evicted = self.tokens.push(key, known).is_some_and(|(dropped, _)| dropped != key);
        if has_evicted {
            metrics::counter!("quorate.cache.tokens.evicted").increment(1);
        }
    }
}

#[derive(Clone)]
struct Known {
    accessor: Uuid,
    /// When the token expires, in microseconds.
    expires_at: Option<i64>,
    /// The fingerprint of the identity from which `authorizer` was compiled.
    fingerprint: Fingerprint,
    authorizer: Arc<Authorizer>,
    valid: Valid,
}

/// Records in a histogram how many milliseconds pass until it is dropped.
struct Timer<'a> {
    histogram: &'a Histogram,
    start: Moment,
}

impl<'a> Timer<'a> {
    fn start(histogram: &'a Histogram) -> Self {
        Self { histogram, start: clock::now() }
    }
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        self.histogram.record(clock::now().since(self.start).as_secs_f64() * 1_000.0);
    }
}

/// How long a remembered result counts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Valid {
    /// On a server: the result is valid as long as the ACL tables have this index, and this is the default policy.
    At(u64, DefaultPolicy),
    /// The answer of another server is valid until this time.
    Until(Moment),
}

/// How a request waits for the servers to resolve its token.
#[derive(Clone, Copy)]
enum Wait {
    /// Asks each server once within this time, and none while they are known to be down.
    Brief(Duration),
    HeldUntil(Moment),
}

impl Wait {
    fn new(reader: &impl TokenReader, down_policy: DownPolicy, is_cached: bool) -> Self {
        match down_policy {
            DownPolicy::ExtendCache if is_cached => Self::Brief(RENEWAL_TIME_MAX),
            DownPolicy::Allow => Self::Brief(ANSWER_TIME_MAX),
            _ => reader.hold_time().map_or(Self::Brief(ANSWER_TIME_MAX), |hold| Self::HeldUntil(clock::now() + hold)),
        }
    }

    fn time_left(self) -> Duration {
        match self {
            Self::Brief(time) => time,
            Self::HeldUntil(until) => until.since(clock::now()),
        }
    }
}

/// The result of asking the servers for a token.
enum Lookup {
    Decided(Result<Arc<Authorizer>, Error>),
    /// No server answers, or none has a leader.
    Down,
    /// A server has answered with another error, such as its rate limit. The token may be invalid, so this outcome lets
    /// no unknown token in, whatever `acl.down_policy` says.
    Failed(Error),
}

impl Known {
    /// Compiles the rules, unless they are those of `before`: most changes of access control concern other tokens.
    fn new(identity: &AclIdentity, before: Option<Self>, compiler: &Compiler, valid: Valid) -> Self {
        let fingerprint = compiler.fingerprint(identity);
        let authorizer = match before {
            Some(before) if before.fingerprint == fingerprint => before.authorizer,
            _ => compiler.compile(identity),
        };
        Self { accessor: identity.accessor, expires_at: identity.expires_at, fingerprint, authorizer, valid }
    }

    fn is_fresh(&self) -> bool {
        matches!(self.valid, Valid::Until(until) if clock::now() < until)
    }

    fn authorizer(&self, now: WallTime) -> Result<Arc<Authorizer>, Error> {
        match self.expires_at {
            Some(at) if at <= now.micros() => Err(Error::UNKNOWN_TOKEN),
            _ => Ok(Arc::clone(&self.authorizer)),
        }
    }
}

/// Stands in for the anonymous token until the state has it. The first leader with ACLs creates that token, so while
/// servers switch ACLs on one after the other, the default policy decides for requests without a token.
fn anonymous_without_policies(secret: &str) -> Option<Arc<AclIdentity>> {
    let is_anonymous = secret.is_empty() || secret == ANONYMOUS_SECRET;
    is_anonymous.then(|| Arc::new(AclIdentity { accessor: ANONYMOUS_TOKEN, ..AclIdentity::default() }))
}

pub(crate) fn or_anonymous(secret: &str) -> &str {
    if secret.is_empty() { ANONYMOUS_SECRET } else { secret }
}

pub(crate) fn digest(secret: impl AsRef<[u8]>) -> [u8; 32] {
    Sha256::digest(secret).into()
}

impl AccessControl {
    /// Creates the access control of an agent. Without settings, everybody may do everything, and tokens are only
    /// passed on.
    pub fn new(
        settings: Option<AccessSettings>,
        tokens: AgentTokens,
        node_name: &str,
        datacenter: &str,
        tasks: &Tasks,
    ) -> Self {
        let remembered = Remembered { tokens: LruCache::sparse(TOKENS_MAX), retry_at: None, asked: HashMap::new() };
        let access = Self(Arc::new(Inner {
            denying: OnceLock::new(),
            allowing: OnceLock::new(),
            node_name: node_name.to_owned(),
            datacenter: datacenter.to_owned(),
            tokens,
            of_agent: Arc::new(Authorizer::new([&Rules::of_agent(node_name)], DefaultPolicy::Deny)),
            unrestricted: Arc::new(Authorizer::unrestricted()),
            remembered: Mutex::new(remembered),
            latency: metrics::histogram!("consul.acl.ResolveToken"),
            reader_tokens: watch::Sender::default(),
            primary: OnceLock::new(),
            tasks: tasks.clone(),
        }));
        if let Some(settings) = settings {
            access.enforce(settings);
        }
        access
    }

    /// Turns access control on, or from allow to deny. Returns false if it is at least as strict already.
    pub(crate) fn enforce(&self, settings: AccessSettings) -> bool {
        let place = match settings.default_policy {
            DefaultPolicy::Allow => &self.0.allowing,
            DefaultPolicy::Deny => &self.0.denying,
        };
        let is_stricter = place.get().is_none() && self.0.denying.get().is_none();
        let compiler = || Compiler::new(settings.default_policy).with_key_list_policy(settings.needs_list);
        is_stricter && place.set(Enforcement { settings, compiler: compiler() }).is_ok()
    }

    fn enforcement(&self) -> Option<&Enforcement> {
        self.0.denying.get().or_else(|| self.0.allowing.get())
    }

    /// Access control that is off, for an agent without tokens.
    pub fn off(tasks: &Tasks) -> Self {
        Self::new(None, AgentTokens::new(&shared_acl::AclTokens::default()), "", "", tasks)
    }

    pub fn settings(&self) -> Option<&AccessSettings> {
        self.enforcement().map(|it| &it.settings)
    }

    pub(crate) fn node_name(&self) -> &str {
        &self.0.node_name
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        &self.0.tasks
    }

    pub(crate) fn tokens(&self) -> &AgentTokens {
        &self.0.tokens
    }

    pub(crate) fn reset_backoff(&self) {
        self.0.remembered.lock().retry_at = None;
    }

    pub(crate) fn add_reader_token(&self, secret: &str) {
        self.0.reader_tokens.send_if_modified(|tokens| {
            let is_new = !tokens.iter().any(|known| shared_acl::is_same_secret(known.as_str(), secret));
            if is_new {
                tokens.push_front(secret.into());
                tokens.truncate(READER_TOKENS_MAX);
            }
            is_new
        });
    }

    pub(crate) fn reader_tokens(&self) -> watch::Receiver<VecDeque<Secret>> {
        self.0.reader_tokens.subscribe()
    }

    pub(crate) fn unrestricted(&self) -> Arc<Authorizer> {
        Arc::clone(&self.0.unrestricted)
    }

    /// The permissions of the token that only this agent knows, if `secret` is that one.
    pub(crate) fn of_agent(&self, secret: &str) -> Option<Arc<Authorizer>> {
        let known = &self.0.tokens.current().agent_master;
        (!known.is_empty() && shared_acl::is_same_secret(known, secret)).then(|| Arc::clone(&self.0.of_agent))
    }

    /// The public ID of a token that was resolved before, as the log shows it.
    pub(crate) fn accessor(&self, secret: &str) -> String {
        let remembered = self.0.remembered.lock();
        match remembered.tokens.peek(&digest(secret)).map(|known| known.accessor) {
            Some(ANONYMOUS_TOKEN) => "anonymous token".to_owned(),
            Some(accessor) => accessor.to_string(),
            None => String::new(),
        }
    }

    /// The time for which another server's answer on a token still counts. None if it has expired or is not cached.
    pub(crate) fn time_left(&self, secret: &str) -> Option<Duration> {
        let Valid::Until(until) = self.0.remembered.lock().tokens.peek(&digest(secret))?.valid else { return None };
        Some(until.since(clock::now())).filter(|time| !time.is_zero())
    }

    pub(crate) fn follow(&self, primary: Primary) {
        self.0.primary.get_or_init(|| primary);
    }

    pub(crate) fn primary(&self) -> Option<&Primary> {
        self.0.primary.get()
    }

    pub(crate) fn call(&self, secret: &str, datacenter: &str) -> ResolveToken {
        ResolveToken { secret: or_anonymous(secret).into(), datacenter: datacenter.to_owned() }
    }

    pub(crate) fn compile(&self, identity: &AclIdentity) -> Arc<Authorizer> {
        self.enforcement().map_or_else(|| self.unrestricted(), |it| it.compiler.compile(identity))
    }

    /// Resolves a token by the state of this server. None: access control is off.
    pub(crate) fn resolve(&self, view: &Store, secret: &str) -> Result<Option<Arc<Authorizer>>, Error> {
        let Some(Enforcement { settings, compiler }) = self.enforcement() else { return Ok(None) };
        let _timer = Timer::start(&self.0.latency);
        let key = digest(secret);
        let now = clock::wall();
        let valid = Valid::At(view.acl_index(), settings.default_policy);
        let before = match self.0.remembered.lock().tokens.get(&key) {
            Some(known) if known.valid == valid => return known.authorizer(now).map(Some),
            other => other.cloned(),
        };
        if self.primary().is_some_and(|primary| !primary.is_copied(view)) {
            return Err(Error::TokenUnresolved);
        }
        let found = self.call(secret, &self.0.datacenter).run(view);
        // A server without any state refuses the anonymous token too, since it cannot know what that token is denied.
        // Consul 1.21 applies the default policy.
        if found.is_none() && view.is_new() {
            return Err(Error::TokenUnresolved);
        }
        let Some(identity) = found.or_else(|| anonymous_without_policies(secret)) else {
            let awaits_bootstrap = view.acl_bootstrap_index() == 0 && self.primary().is_none();
            return Err(if awaits_bootstrap { Error::not_bootstrapped() } else { Error::UNKNOWN_TOKEN });
        };
        let known = Known::new(&identity, before, compiler, valid);
        let authorizer = known.authorizer(now);
        self.0.remembered.lock().put(key, known);
        authorizer.map(Some)
    }

    /// Resolves a token on a server that may not use its own state. `acl.down_policy` does not apply.
    pub(crate) async fn resolve_by_leader(
        &self,
        reader: &impl TokenReader,
        settings: AccessSettings,
        secret: &str,
    ) -> Result<Arc<Authorizer>, Error> {
        let _timer = Timer::start(&self.0.latency);
        let known = self.0.remembered.lock().tokens.get(&digest(secret)).cloned();
        if let Some(known) = known.filter(Known::is_fresh) {
            return known.authorizer(clock::wall());
        }
        let found = reader.read_at_leader(self.call(secret, &self.0.datacenter)).await?;
        let identity = found.or_else(|| anonymous_without_policies(secret));
        self.remember(secret, identity, AccessSettings { ttl: LEADER_ANSWER_TTL, ..settings })
    }

    /// Resolves a token on a client, or on a server that has to ask its primary.
    pub(crate) fn resolve_by_servers<'a>(
        &'a self,
        reader: &'a impl TokenReader,
        secret: &'a str,
    ) -> BoxFuture<'a, Result<Arc<Authorizer>, Error>> {
        Box::pin(async move {
            let Some(settings) = self.settings().copied() else { return Ok(self.unrestricted()) };
            let _timer = Timer::start(&self.0.latency);
            let key = digest(secret);
            let known = self.0.remembered.lock().tokens.get(&key).cloned();
            if let Some(known) = &known {
                let is_fresh = known.is_fresh();
                if !is_fresh && settings.down_policy == DownPolicy::AsyncCache {
                    self.refresh(reader, settings, secret);
                }
                if is_fresh || settings.down_policy == DownPolicy::AsyncCache {
                    return known.authorizer(clock::wall());
                }
            }
            let wait = Wait::new(reader, settings.down_policy, known.is_some());
            let _asking = self.await_other_request(key, wait).await;
            let known = self.0.remembered.lock().tokens.get(&key).cloned();
            if let Some(known) = known.as_ref().filter(|known| known.is_fresh()) {
                return known.authorizer(clock::wall());
            }
            match (self.ask(reader, settings, secret, wait).await, settings.down_policy, known) {
                (Lookup::Decided(answer), ..) => answer,
                (Lookup::Down, DownPolicy::Allow, _) => Ok(self.unrestricted()),
                (Lookup::Down | Lookup::Failed(_), DownPolicy::Deny, _) => {
                    Err(Denial::with_cause(&format!("{UNRESOLVED}, and acl.down_policy is deny")).into())
                }
                (Lookup::Down | Lookup::Failed(_), _, Some(known)) => known.authorizer(clock::wall()),
                (Lookup::Down, _, None) if reader.lacks_certificate() => Err(Denial::with_cause(NO_CERTIFICATE).into()),
                (Lookup::Down, _, None) => Err(Error::TokenUnresolved),
                (Lookup::Failed(error), _, None) => Err(error),
            }
        })
    }

    /// Waits for the request that asks the servers for this token, so that its answer is cached. If there is none, makes
    /// later requests wait for this one. While no server answers, nobody waits.
    async fn await_other_request(&self, key: [u8; 32], wait: Wait) -> Option<Asking<'_>> {
        let key = (key, matches!(wait, Wait::HeldUntil(_)));
        let mut other = {
            let mut remembered = self.0.remembered.lock();
            if remembered.retry_at.is_some() {
                return None;
            }
            let Some(other) = remembered.asked.get(&key) else {
                let (done, receiver) = watch::channel(());
                remembered.asked.insert(key, receiver);
                return Some(Asking { remembered: &self.0.remembered, key, _done: done });
            };
            other.clone()
        };
        // Nothing is ever sent, so the wait ends with the error of a closed channel.
        let _ = other.changed().await;
        None
    }

    /// Resolves a cached token again, in the background.
    fn refresh(&self, reader: &impl TokenReader, settings: AccessSettings, secret: &str) {
        // The entry counts as valid until the answer is there, so that other requests start no further refresh.
        if let Some(known) = self.0.remembered.lock().tokens.get_mut(&digest(secret)) {
            known.valid = Valid::Until(clock::now() + ANSWER_TIME_MAX);
        }
        let access = self.clone();
        let reader = reader.clone();
        let secret = secret.to_owned();
        self.0.tasks.spawn("refresh a token", async move {
            access.ask(&reader, settings, &secret, Wait::Brief(ANSWER_TIME_MAX)).await;
        });
    }

    /// Asks the servers, and remembers their answer.
    async fn ask(&self, reader: &impl TokenReader, settings: AccessSettings, secret: &str, wait: Wait) -> Lookup {
        let call = self.call(secret, &self.0.datacenter);
        let lookup = match wait {
            Wait::HeldUntil(_) => reader.hold_and_read(call),
            Wait::Brief(_) if self.0.remembered.lock().take_turn(clock::now()) => reader.read_at_servers(call),
            Wait::Brief(_) => return Lookup::Down,
        };
        let answer = timeout(wait.time_left(), lookup).await;
        let identity = match answer.unwrap_or(Err(Error::NoServers)) {
            Ok(identity) => identity.or_else(|| anonymous_without_policies(secret)),
            Err(error) if matches!(error.origin(), Error::AclNotFound(_)) => None,
            // The client's own limit does not mean that the servers are down.
            Err(Error::RateExceeded) => return Lookup::Decided(Err(Error::RateExceeded)),
            Err(Error::NoServers) => {
                // The retry is delayed only if servers are known. Without any, no request has to wait for a time-out,
                // and a delay would refuse tokens after a slow join.
                let retry_at = reader.knows_servers().then(|| clock::now() + RETRY_AFTER);
                self.0.remembered.lock().retry_at = retry_at;
                return Lookup::Down;
            }
            Err(error) => {
                self.0.remembered.lock().retry_at = None;
                return Lookup::Failed(error);
            }
        };
        Lookup::Decided(self.remember(secret, identity, settings))
    }

    /// Keeps the answer of another server for the TTL of `settings`.
    fn remember(
        &self,
        secret: &str,
        identity: Option<Arc<AclIdentity>>,
        settings: AccessSettings,
    ) -> Result<Arc<Authorizer>, Error> {
        let Some(Enforcement { compiler, .. }) = self.enforcement() else { return Ok(self.unrestricted()) };
        let until = Valid::Until(clock::now() + settings.ttl);
        let before = self.0.remembered.lock().tokens.peek(&digest(secret)).cloned();
        let known = identity.map(|identity| Known::new(&identity, before, compiler, until));
        let authorizer = known.as_ref().map_or(Err(Error::UNKNOWN_TOKEN), |known| known.authorizer(clock::wall()));
        let mut remembered = self.0.remembered.lock();
        remembered.retry_at = None;
        match known {
            Some(known) => remembered.put(digest(secret), known),
            None => drop(remembered.tokens.pop(&digest(secret))),
        }
        authorizer
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;
    use shared_acl::{Access, Resource};

    use super::*;

    /// Servers that know every token, unless they are down.
    #[derive(Clone, Default)]
    struct Servers {
        reads: Arc<AtomicUsize>,
        are_down: bool,
    }

    impl TokenReader for Servers {
        fn read_at_leader(&self, call: ResolveToken) -> TokenLookup<'_> {
            self.read_at_servers(call)
        }

        fn read_at_servers(&self, _: ResolveToken) -> TokenLookup<'_> {
            Box::pin(async {
                self.reads.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                if self.are_down { Err(Error::NoServers) } else { Ok(Some(Arc::default())) }
            })
        }

        fn hold_and_read(&self, call: ResolveToken) -> TokenLookup<'_> {
            self.read_at_servers(call)
        }

        fn hold_time(&self) -> Option<Duration> {
            Some(ANSWER_TIME_MAX)
        }

        fn knows_servers(&self) -> bool {
            true
        }

        fn lacks_certificate(&self) -> bool {
            false
        }
    }

    fn access(default_policy: DefaultPolicy, ttl: Duration) -> AccessControl {
        let settings = AccessSettings { default_policy, down_policy: DownPolicy::ExtendCache, ttl, needs_list: false };
        let tokens = AgentTokens::new(&shared_acl::AclTokens::default());
        AccessControl::new(Some(settings), tokens, "one", "dc1", &Tasks::new())
    }

    fn known(compiler: &Compiler, rules: &str, expires_at: Option<i64>, before: Option<Known>) -> Known {
        let identity = AclIdentity { rules: vec![rules.to_owned()], expires_at, ..AclIdentity::default() };
        Known::new(&identity, before, compiler, Valid::At(1, DefaultPolicy::Allow))
    }

    #[tokio::test]
    async fn concurrent_requests_with_one_token_ask_the_servers_once_unless_nothing_is_cached() {
        for (ttl, expected) in [(Duration::from_secs(3_600), 1), (Duration::ZERO, 100)] {
            let access = access(DefaultPolicy::Deny, ttl);
            let servers = Servers::default();
            let answers = join_all((0..100).map(|_| access.resolve_by_servers(&servers, "secret"))).await;
            assert!(answers.iter().all(Result::is_ok));
            assert_eq!(servers.reads.load(Ordering::Relaxed), expected);
            assert!(access.0.remembered.lock().asked.is_empty());
        }
    }

    #[tokio::test]
    async fn as_many_tokens_outlast_an_outage_as_on_a_server_of_consul() {
        let access = access(DefaultPolicy::Deny, Duration::ZERO);
        for servers in [Servers::default(), Servers { are_down: true, ..Servers::default() }] {
            for number in 0..10_240 {
                assert!(access.resolve_by_servers(&servers, &number.to_string()).await.is_ok(), "{number}");
            }
        }
    }

    #[test]
    fn rules_that_cannot_be_read_deny_everything() {
        let compiler = Compiler::new(DefaultPolicy::Allow);
        let token = known(&compiler, r#"key "a" {"#, None, None).authorizer(WallTime::from_micros(0)).expect("a token");
        assert!(!token.allows(Resource::Key, "b", Access::Read));
    }

    #[test]
    fn without_the_anonymous_token_the_default_policy_decides() {
        for (default, expected) in [(DefaultPolicy::Allow, true), (DefaultPolicy::Deny, false)] {
            let access = access(default, Duration::from_secs(30));
            let mut state = Store::default();
            assert!(matches!(access.resolve(&state, ""), Err(Error::TokenUnresolved)), "a server without the state");
            state.apply(1, WallTime::from_micros(1), crate::testing::set("a", "b"));
            let token = access.resolve(&state, "").expect("no token").expect("access control");
            assert_eq!(token.allows(Resource::Key, "a", Access::Write), expected, "{default:?}");
            assert!(matches!(access.resolve(&state, "unknown"), Err(Error::AclNotFound(_))));
        }
    }

    #[test]
    fn access_control_only_becomes_stricter_also_for_cached_tokens() {
        let access = access(DefaultPolicy::Allow, Duration::from_secs(30));
        let allowing = *access.settings().expect("access control");
        let mut state = Store::default();
        state.apply(1, WallTime::from_micros(1), crate::testing::set("a", "b"));
        let may_write = || {
            let token = access.resolve(&state, "").expect("no token").expect("access control");
            token.allows(Resource::Key, "a", Access::Write)
        };
        assert!(may_write());
        assert!(access.enforce(AccessSettings { default_policy: DefaultPolicy::Deny, ..allowing }));
        assert!(!access.enforce(allowing));
        assert!(!may_write());
    }

    #[test]
    fn a_token_is_unknown_from_its_expiration_on() {
        let known = known(&Compiler::new(DefaultPolicy::Allow), "", Some(5), None);
        assert!(known.authorizer(WallTime::from_micros(4)).is_ok());
        assert!(matches!(known.authorizer(WallTime::from_micros(5)), Err(Error::AclNotFound(_))));
    }

    #[test]
    fn a_token_keeps_its_authorizer_until_its_rules_change() {
        let compiler = Compiler::new(DefaultPolicy::Allow);
        let first = known(&compiler, "", None, None);
        let same = known(&compiler, "", None, Some(first.clone()));
        let other = known(&compiler, r#"operator = "read""#, None, Some(first.clone()));
        assert!(Arc::ptr_eq(&first.authorizer, &same.authorizer) && !Arc::ptr_eq(&first.authorizer, &other.authorizer));
    }
}
