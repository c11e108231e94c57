//! Decides where the token of a request is resolved: by this server's state, the leader, any server, or the primary
//! datacenter. Also gives `acl` its way to read tokens there.

use std::sync::Arc;
use std::time::Duration;

use agent_store::query::AclIdentity;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_acl::Authorizer;
use tokio::time::sleep;

use crate::acl::identity::{Identity, Permissions, Resolved};
use crate::acl::resolver::{ANSWER_TIME_MAX, TokenLookup, TokenReader};
use crate::requests::calls::acl::ResolveToken;
use crate::requests::{ACL_DISABLED, AttemptError, Credentials, Error, ReadOptions};
use crate::routing::reading::Reading;
use crate::routing::router::{Router, Waiter};
use crate::routing::server_pool::hold_time_max;
use crate::server::LocalServer;

/// How many servers are asked in a lookup that is not held.
const ATTEMPTS_MAX: usize = 3;
/// The pause of a held lookup after no server of the primary datacenter has answered.
const PRIMARY_RETRY_PAUSE: Duration = Duration::from_millis(250);

impl Router {
    pub(crate) fn with_identity(&self, identity: Identity) -> Self {
        let mut router = self.clone();
        router.identity = identity;
        router
    }

    pub(crate) fn without_held_lookups(&self) -> Self {
        let mut router = self.clone();
        router.holds_lookups = false;
        router
    }

    pub(crate) fn secret(&self) -> Arc<str> {
        self.identity.secret(self.access())
    }

    pub(crate) fn permissions(&self) -> Permissions<'_> {
        Permissions::of(&self.identity, self.access())
    }

    pub(crate) fn credentials(&self) -> Credentials {
        let execution = match &self.identity {
            Identity::Execution { execution, .. } => Some(execution.clone()),
            _ => None,
        };
        Credentials {
            secret: self.secret(),
            execution,
            is_of_console: self.serves_console,
            is_of_cache: self.waiter == Waiter::Cache,
        }
    }

    /// Whether this is the agent's own work.
    pub(crate) fn is_agent(&self) -> bool {
        matches!(self.identity, Identity::Agent)
    }

    pub(crate) async fn authorizer(&self) -> Result<Arc<Authorizer>, Error> {
        self.check_path()?;
        if self.access().settings().is_none() || self.is_agent() {
            return Ok(self.access().unrestricted());
        }
        if self.is_remote() {
            return self.resolve_remotely().await;
        }
        let secret = self.secret();
        if let Some(of_agent) = self.access().of_agent(&secret) {
            return Ok(of_agent);
        }
        match self.local() {
            Some(server)
                if (self.is_secondary() || !server.resolves_tokens())
                    && let Some(token) = self.permissions_elsewhere(server).await? =>
            {
                Ok(token)
            }
            Some(server) => {
                let authorizer = self.access().resolve(&server.store(), &secret)?;
                Ok(authorizer.unwrap_or_else(|| self.access().unrestricted()))
            }
            None => self.resolve_by_servers(&secret).await,
        }
    }

    /// Has the primary datacenter or the leader resolve the token. Returns None if this server's own state decides what
    /// the token may do.
    pub(crate) fn permissions_elsewhere<'a>(
        &'a self,
        server: &'a LocalServer,
    ) -> BoxFuture<'a, Result<Option<Arc<Authorizer>>, Error>> {
        Box::pin(async move {
            if self.is_agent() {
                return Ok(None);
            }
            let Some(settings) = self.access().settings() else { return Ok(None) };
            let secret = self.secret();
            if self.lacks_tokens() || server.resolves_tokens() {
                return self.permissions_at_primary(&secret).await;
            }
            self.access().resolve_by_leader(self, *settings, &secret).await.map(Some)
        })
    }

    /// Resolves the permissions of the token in the datacenter that has the data.
    fn resolve_remotely(&self) -> BoxFuture<'_, Result<Arc<Authorizer>, Error>> {
        Box::pin(async move {
            let call = self.access().call(&self.forwarded_token(), self.datacenter());
            match self.call(call, ReadOptions::STALE).await {
                Ok(reply) => Ok(self.access().compile(&*reply.answer.ok_or(Error::UNKNOWN_TOKEN)?)),
                Err(error) if error.to_string().ends_with(ACL_DISABLED) => Ok(self.access().unrestricted()),
                Err(error) => Err(error),
            }
        })
    }

    /// Has the primary datacenter resolve those tokens of the request that this server lacks: the caller's token, and
    /// the token of an executed prepared query.
    pub(crate) async fn resolve_at_primary(&self) -> Result<Resolved, Error> {
        let delegated = match (&self.identity, self.local()) {
            (Identity::Execution { execution, .. }, Some(server)) => server.store().prepared_query(execution.query),
            _ => None,
        };
        let delegated = match delegated.filter(|query| !query.fields.token.is_empty()) {
            Some(query) => self.permissions_at_primary(&query.fields.token).await?,
            None => None,
        };
        Ok(Resolved { own: self.permissions_at_primary(&self.secret()).await?, delegated })
    }

    /// Has the primary resolve a token that this server lacks. None: this server's own state decides.
    pub(crate) async fn permissions_at_primary(&self, secret: &str) -> Result<Option<Arc<Authorizer>>, Error> {
        if self.lacks_tokens() { self.resolve_by_servers(secret).await.map(Some) } else { Ok(None) }
    }

    /// Returns the secret to send to another datacenter. The secret of a local token never leaves its own datacenter.
    pub(crate) fn forwarded_token(&self) -> Arc<str> {
        let secret = self.secret();
        if self.is_local_token(&secret) { "".into() } else { secret }
    }

    pub(crate) fn is_local_token(&self, secret: &str) -> bool {
        let token = self.local().and_then(|server| server.store().acl_token_with_secret(&secret.into()));
        token.is_some_and(|row| row.token.fields.is_local)
    }

    /// Has no type parameter, so that the resolver's future is compiled only in this package.
    fn resolve_by_servers<'a>(&'a self, secret: &'a str) -> BoxFuture<'a, Result<Arc<Authorizer>, Error>> {
        self.access().resolve_by_servers(self, secret)
    }

    /// Asks each server of the primary datacenter. A held lookup repeats that while gossip lists one that is silent.
    async fn read_at_primary(&self, call: ResolveToken, is_held: bool) -> Result<Option<Arc<AclIdentity>>, Error> {
        let primary = self.in_primary()?;
        let reply = loop {
            match primary.call(call.clone(), ReadOptions::STALE).await {
                Err(Error::Unreachable(_)) if is_held => sleep(PRIMARY_RETRY_PAUSE).await,
                reply => break reply,
            }
        };
        reply.map(|reply| reply.answer).map_err(|error| match error {
            Error::Remote(_) if !matches!(error.origin(), Error::NoLeader | Error::Unreachable(_)) => error,
            Error::RateExceeded => error,
            _ => Error::NoServers,
        })
    }

    /// Routes the lookup as any other read of a client.
    async fn read_as_request(&self, call: ResolveToken) -> Result<Option<Arc<AclIdentity>>, Error> {
        let reply = self.call(call, ReadOptions::STALE).await;
        reply.map(|reply| reply.answer).map_err(|error| if error.is_outage() { Error::NoServers } else { error })
    }

    /// Asks one server after the other.
    async fn read_at_any_server(&self, call: ResolveToken) -> Result<Option<Arc<AclIdentity>>, Error> {
        let servers = self.servers();
        servers.first_known().await;
        for _ in 0..servers.count().min(ATTEMPTS_MAX) {
            let mut reading = Reading::new(&call, ReadOptions::STALE);
            match servers.send_to_any(&mut reading, None, &self.options).await {
                Ok(()) => return reading.into_reply().answer.evaluate(),
                Err(AttemptError::Permanent(error)) => return Err(error),
                Err(AttemptError::NotApplied(_) | AttemptError::MaybeApplied(_)) => {}
            }
        }
        Err(Error::NoServers)
    }
}

impl TokenReader for Router {
    fn read_at_leader(&self, call: ResolveToken) -> TokenLookup<'_> {
        async move { Ok(self.call(call, ReadOptions::STALE).await?.answer) }.boxed()
    }

    fn read_at_servers(&self, call: ResolveToken) -> TokenLookup<'_> {
        if self.is_secondary() {
            self.read_at_primary(call, false).boxed()
        } else {
            self.read_at_any_server(call).boxed()
        }
    }

    fn hold_and_read(&self, call: ResolveToken) -> TokenLookup<'_> {
        if self.is_secondary() { self.read_at_primary(call, true).boxed() } else { self.read_as_request(call).boxed() }
    }

    fn hold_time(&self) -> Option<Duration> {
        // A server gives up before the client whose request it has.
        let time = if self.is_server() { ANSWER_TIME_MAX } else { hold_time_max(&self.options) };
        (self.holds_lookups && !self.lacks_certificate()).then_some(time)
    }

    fn knows_servers(&self) -> bool {
        self.is_server() || self.servers().count() > 0
    }

    fn lacks_certificate(&self) -> bool {
        self.servers().connections().lacks_certificate()
    }
}
