//! Resolves tokens to what they may do.
//!
//! A server reads its own state, and caches the result until the ACLs change; while it is behind, it asks the leader. A
//! client asks a server, caches the answer for a time, and goes by `acl.down_policy` when no server answers.

use std::collections::VecDeque;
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
use shared_acl::{Authorizer, DefaultPolicy, Denial, DownPolicy, Holder, Rules, TokenInfo};
use shared_time::{Moment, WallTime};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::acl::agent_tokens::AgentTokens;
use crate::acl::primary::Primary;
use crate::requests::calls::Read;
use crate::requests::calls::acl::ResolveToken;
use crate::requests::{Error, NETWORK_TIME_MAX, UNRESOLVED};

/// The secret of the token for requests without one.
pub const ANONYMOUS_SECRET: &str = "anonymous";
const NO_CERTIFICATE: &str = "this client has no valid certificate (auto_encrypt), and cannot resolve tokens: \
    give it a token that may write its node with `acl set-agent-token agent`";
/// The most tokens in the cache. Beyond it, the least recently used one is evicted.
const TOKENS_MAX: NonZeroUsize = NonZeroUsize::new(4096).expect("not 0");
/// The description of a token is cut to this length, because each recorded write and each line of the audit log repeats
/// it.
const DESCRIPTION_CHARS_MAX: usize = 256;
/// How long a request on a client waits for the servers to resolve its token. A server may have to ask the leader.
const ANSWER_TIME_MAX: Duration = NETWORK_TIME_MAX.saturating_mul(2);
/// How long a request waits for the servers if `extend-cache` has an earlier answer for its token. The wait can be
/// short, since the earlier answer then stands in: nobody is refused, and nobody new is let in.
const RENEWAL_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a server that is behind remembers the leader's answer.
const LEADER_ANSWER_TTL: Duration = Duration::from_secs(1);
/// While no server answers, one request in this time asks again. The others do not wait.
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
    /// The ACL settings. None: access control is off.
    settings: Option<AccessSettings>,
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

struct Remembered {
    /// The cached tokens by the digest of their secret, so that neither the memory nor the time of a comparison reveals
    /// a secret.
    tokens: LruCache<[u8; 32], Known>,
    /// Set after no server has answered: the time at which a request asks the servers again.
    retry_at: Option<Moment>,
}

impl Remembered {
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
    identity: Arc<AclIdentity>,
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
    /// On a server: the result is valid as long as the ACL tables have this index.
    At(u64),
    /// The answer of another server is valid until this time.
    Until(Moment),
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
    fn new(identity: Arc<AclIdentity>, before: Option<Self>, default: DefaultPolicy, valid: Valid) -> Self {
        let authorizer = match before {
            Some(before) if before.identity == identity => before.authorizer,
            _ => named_authorizer(&identity, default),
        };
        Self { identity, authorizer, valid }
    }

    fn is_fresh(&self) -> bool {
        matches!(self.valid, Valid::Until(until) if clock::now() < until)
    }

    fn authorizer(&self, now: WallTime) -> Result<Arc<Authorizer>, Error> {
        match self.identity.expires_at {
            Some(at) if at <= now.micros() => Err(Error::UNKNOWN_TOKEN),
            _ => Ok(Arc::clone(&self.authorizer)),
        }
    }
}

fn named_authorizer(identity: &AclIdentity, default: DefaultPolicy) -> Arc<Authorizer> {
    let token = TokenInfo {
        accessor: identity.accessor.to_string(),
        description: identity.description.chars().take(DESCRIPTION_CHARS_MAX).collect(),
        create_time: identity.create_time,
    };
    Arc::new(compile(identity, default).held_by(holder(identity)).described_as(token))
}

fn holder(identity: &AclIdentity) -> Holder {
    if identity.accessor == ANONYMOUS_TOKEN {
        Holder::Anonymous
    } else {
        Holder::Accessor(identity.accessor.to_string())
    }
}

/// Combines the rules of a token. Rules that cannot be read deny everything, since they may have denied something.
fn compile(identity: &AclIdentity, default: DefaultPolicy) -> Authorizer {
    let policies: Result<Vec<_>, _> = identity.rules.iter().map(|text| Rules::parse_stored(text)).collect();
    let Ok(mut rules) = policies else {
        tracing::error!(target: "agent.acl", accessor = %identity.accessor, "the rules of a token are invalid: it may do nothing");
        return Authorizer::new([], DefaultPolicy::Deny);
    };
    rules.extend(identity.service_identities.iter().map(|name| Rules::of_service(name)));
    rules.extend(identity.node_identities.iter().map(|name| Rules::of_node(name)));
    Authorizer::new(&rules, default)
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
        let remembered = Remembered { tokens: LruCache::new(TOKENS_MAX), retry_at: None };
        Self(Arc::new(Inner {
            settings,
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
        }))
    }

    /// Access control that is off, for an agent without tokens.
    pub fn off(tasks: &Tasks) -> Self {
        Self::new(None, AgentTokens::new(&shared_acl::AclTokens::default()), "", "", tasks)
    }

    pub fn settings(&self) -> Option<&AccessSettings> {
        self.0.settings.as_ref()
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
        match remembered.tokens.peek(&digest(secret)).map(|known| known.identity.accessor) {
            Some(ANONYMOUS_TOKEN) => "anonymous token".to_owned(),
            Some(accessor) => accessor.to_string(),
            None => String::new(),
        }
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
        let default = self.settings().map_or(DefaultPolicy::Deny, |settings| settings.default_policy);
        named_authorizer(identity, default)
    }

    /// Resolves a token by the state of this server. None: access control is off.
    pub(crate) fn resolve(&self, view: &Store, secret: &str) -> Result<Option<Arc<Authorizer>>, Error> {
        let Some(settings) = self.settings() else { return Ok(None) };
        let _timer = Timer::start(&self.0.latency);
        let key = digest(secret);
        let now = clock::wall();
        let valid = Valid::At(view.acl_index());
        let before = match self.0.remembered.lock().tokens.get(&key) {
            Some(known) if known.valid == valid => return known.authorizer(now).map(Some),
            other => other.cloned(),
        };
        if self.primary().is_some_and(|primary| !primary.is_copied(view)) {
            return Err(Error::UNKNOWN_TOKEN);
        }
        let found = self.call(secret, &self.0.datacenter).run(view);
        // A server without any state refuses the anonymous token, since it cannot know what that token is denied.
        // Consul 1.21 applies the default policy.
        let fallback = || if view.is_new() { None } else { anonymous_without_policies(secret) };
        let Some(identity) = found.or_else(fallback) else {
            let awaits_bootstrap = view.acl_bootstrap_index() == 0 && !view.is_new() && self.primary().is_none();
            return Err(if awaits_bootstrap { Error::not_bootstrapped() } else { Error::UNKNOWN_TOKEN });
        };
        let known = Known::new(identity, before, settings.default_policy, valid);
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
            let is_renewal = known.is_some() && settings.down_policy == DownPolicy::ExtendCache;
            let within = if is_renewal { RENEWAL_TIME_MAX } else { ANSWER_TIME_MAX };
            match (self.ask(reader, settings, secret, within).await, settings.down_policy, known) {
                (Lookup::Decided(answer), ..) => answer,
                (Lookup::Down, DownPolicy::Allow, _) => Ok(self.unrestricted()),
                (Lookup::Down | Lookup::Failed(_), DownPolicy::Deny, _) => {
                    Err(Denial::with_cause(&format!("{UNRESOLVED}, and acl.down_policy is deny")).into())
                }
                (Lookup::Down | Lookup::Failed(_), _, Some(known)) => known.authorizer(clock::wall()),
                (Lookup::Down, _, None) if reader.lacks_certificate() => Err(Denial::with_cause(NO_CERTIFICATE).into()),
                (Lookup::Down, _, None) => Err(Error::unresolved_token()),
                (Lookup::Failed(error), _, None) => Err(error),
            }
        })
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
            access.ask(&reader, settings, &secret, ANSWER_TIME_MAX).await;
        });
    }

    /// Asks the servers, and remembers their answer.
    async fn ask(&self, reader: &impl TokenReader, settings: AccessSettings, secret: &str, within: Duration) -> Lookup {
        {
            let mut remembered = self.0.remembered.lock();
            if remembered.retry_at.is_some_and(|at| clock::now() < at) {
                return Lookup::Down;
            }
            if remembered.retry_at.is_some() {
                remembered.retry_at = Some(clock::now() + RETRY_AFTER);
            }
        }
        let answer = timeout(within, reader.read_at_servers(self.call(secret, &self.0.datacenter))).await;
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
        let until = Valid::Until(clock::now() + settings.ttl);
        let before = self.0.remembered.lock().tokens.peek(&digest(secret)).cloned();
        let known = identity.map(|identity| Known::new(identity, before, settings.default_policy, until));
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
    use shared_acl::{Access, Resource};

    use super::*;

    fn known(rules: &str, expires_at: Option<i64>, before: Option<Known>) -> Known {
        let identity = AclIdentity { rules: vec![rules.to_owned()], expires_at, ..AclIdentity::default() };
        Known::new(Arc::new(identity), before, DefaultPolicy::Allow, Valid::At(1))
    }

    #[test]
    fn rules_that_cannot_be_read_deny_everything() {
        let token = known(r#"key "a" {"#, None, None).authorizer(WallTime::from_micros(0)).expect("a token");
        assert!(!token.allows(Resource::Key, "b", Access::Read));
    }

    #[test]
    fn without_the_anonymous_token_the_default_policy_decides() {
        for (default, expected) in [(DefaultPolicy::Allow, true), (DefaultPolicy::Deny, false)] {
            let settings = AccessSettings {
                default_policy: default,
                down_policy: DownPolicy::ExtendCache,
                ttl: Duration::from_secs(30),
                needs_list: false,
            };
            let tokens = AgentTokens::new(&shared_acl::AclTokens::default());
            let access = AccessControl::new(Some(settings), tokens, "one", "dc1", &Tasks::new());
            let mut state = Store::default();
            assert!(matches!(access.resolve(&state, ""), Err(Error::AclNotFound(_))), "a server without the state");
            state.apply(1, WallTime::from_micros(1), crate::testing::set("a", "b"));
            let token = access.resolve(&state, "").expect("no token").expect("access control");
            assert_eq!(token.allows(Resource::Key, "a", Access::Write), expected, "{default:?}");
            assert!(matches!(access.resolve(&state, "unknown"), Err(Error::AclNotFound(_))));
        }
    }

    #[test]
    fn a_token_is_unknown_from_its_expiration_on() {
        let known = known("", Some(5), None);
        assert!(known.authorizer(WallTime::from_micros(4)).is_ok());
        assert!(matches!(known.authorizer(WallTime::from_micros(5)), Err(Error::AclNotFound(_))));
    }

    #[test]
    fn equal_rules_are_compiled_once() {
        let first = known("", None, None);
        let same = known("", None, Some(first.clone()));
        let other = known(r#"operator = "read""#, None, Some(first.clone()));
        assert!(Arc::ptr_eq(&first.authorizer, &same.authorizer) && !Arc::ptr_eq(&first.authorizer, &other.authorizer));
    }
}
