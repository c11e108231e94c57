//! Requests to other datacenters. They travel by Consul's RPC, whichever program runs there.
//!
//! A client sends such a request to a server of its own datacenter, and that one to a server of the other. Each
//! datacenter has its own limit of calls in progress, so that a silent one costs the others nothing.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use agent_gossip::Gossip;
use agent_rpc::msgpack::{StructWriter, decode, field, with_field};
use agent_runtime::clock;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use shared_time::Moment;
use tokio::sync::Semaphore;

use crate::acl::resolver::or_anonymous;
use crate::consul::{Caller, Server};
use crate::routing::exchange::Exchange;
use crate::routing::route::{AttemptError, RequestKind};
use crate::routing::secondary::AnsweredBy;
use crate::routing::server_pool::response_time_max;
use crate::{Backend, Error, Options, ReadOptions, calls};

/// Calls in progress to one datacenter: blocking queries, and others.
const BLOCKING_MAX: usize = 4_096;
const CALLS_MAX: usize = 1_024;
/// Consul's text.
const UNREACHABLE: &str = "Remote DC has no server currently reachable";
/// A server that has not answered within this time is passed over next time.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// A blocking query whose server was lost returns what another one has.
const RETRY_WAIT: Duration = Duration::from_millis(1);

/// The other datacenters, as a server knows them.
pub(crate) struct Federation {
    pub(crate) wan: Gossip,
    links: Mutex<HashMap<String, Arc<Link>>>,
}

struct Link {
    /// Selects the server that gets all calls until it fails.
    turn: AtomicUsize,
    blocking: Semaphore,
    calls: Semaphore,
}

impl Federation {
    /// The addresses of the servers that gossip counts on.
    fn servers(&self, datacenter: &str) -> Result<Vec<SocketAddr>, Error> {
        let members = self.wan.members().borrow().clone();
        let mut known = servers_of(&members, datacenter).peekable();
        known.peek().ok_or(Error::NoPath)?;
        Ok(known.filter(ConsulServer::is_alive).filter_map(|server| server.rpc_socket()).collect())
    }

    /// The value of a tag, if all living servers of the datacenter have the tag.
    pub(crate) fn common_tag(&self, datacenter: &str, name: &str) -> Option<String> {
        let members = self.wan.members().borrow().clone();
        let values = servers_of(&members, datacenter).filter(ConsulServer::is_alive).map(|it| it.member.tags.get(name));
        values.collect::<Option<Vec<_>>>()?.pop().cloned()
    }

    fn link(&self, datacenter: &str) -> Arc<Link> {
        let mut links = self.links.lock();
        if !links.contains_key(datacenter) {
            links.retain(|name, _| self.servers(name).is_ok());
        }
        // Spreads the servers of this datacenter over those of the other.
        let turn = || AtomicUsize::new(uuid::Uuid::new_v4().as_bytes()[0].into());
        let new = || Link { turn: turn(), blocking: Semaphore::new(BLOCKING_MAX), calls: Semaphore::new(CALLS_MAX) };
        Arc::clone(links.entry(datacenter.to_owned()).or_insert_with(|| Arc::new(new())))
    }

    async fn lost(&self, datacenter: &str, address: SocketAddr) {
        let is_it = |server: ConsulServer<'_>| server.is_alive() && server.rpc_socket() == Some(address);
        let _ = self.wan.members().wait_for(|members| !servers_of(members, datacenter).any(is_it)).await;
    }
}

fn servers_of<'a>(members: &'a [MemberState], datacenter: &'a str) -> impl Iterator<Item = ConsulServer<'a>> {
    let present = members
        .iter()
        .filter(move |it| it.status != MemberStatus::Left && it.tags.get("dc").is_some_and(|dc| dc == datacenter));
    present.filter_map(ConsulServer::from_member)
}

/// Gives the next server its turn if a caller with a time limit of its own gives up on a silent one.
struct Watchdog<'a> {
    link: Option<&'a Link>,
    next: usize,
    silent_at: Moment,
}

impl Drop for Watchdog<'_> {
    fn drop(&mut self) {
        if let Some(link) = self.link.filter(|_| clock::now() >= self.silent_at) {
            link.turn.store(self.next, Ordering::Relaxed);
        }
    }
}

/// One request on its way to a datacenter.
pub(crate) struct Trip<'a> {
    backend: &'a Backend,
    datacenter: &'a str,
    token: Arc<str>,
    is_write: bool,
    /// The wait of a blocking query.
    wait: Option<Duration>,
}

/// One try at a server. The flag: an earlier one has failed.
type Attempt<'a, T> = dyn Fn(Server<'a>, bool) -> BoxFuture<'a, Result<T, AttemptError>> + Sync + 'a;

impl Trip<'_> {
    /// Tries each server once, while that is safe.
    pub(crate) async fn run<'a, T>(&'a self, attempt: &Attempt<'a, T>) -> Result<T, Error> {
        let Self { backend, datacenter, is_write, wait, .. } = *self;
        let (federation, hold) = (backend.federation(), backend.options.rpc_hold_timeout);
        let mut within = response_time_max(wait, is_write, &backend.options);
        let (servers, mut last) = match (&backend.local, federation) {
            (_, Some(federation)) => (federation.servers(datacenter)?, Error::Refused(UNREACHABLE.to_owned())),
            (Some(_), None) => return Err(Error::NoPath),
            (None, None) => {
                // Its server reports a time-out first.
                within += response_time_max(None, false, &backend.options);
                (backend.servers.admit().await?, Error::NoServers)
            }
        };
        let link = federation.map(|federation| federation.link(datacenter));
        let permits = link.as_ref().map(|link| if wait.is_some() { &link.blocking } else { &link.calls });
        let _permit = permits.map(Semaphore::try_acquire).transpose().map_err(|_| {
            metrics::counter!("quorate.federation.over_limit").increment(1);
            Error::RateExceeded
        })?;
        let (turn, until) = (link.as_ref().map_or(0, |link| link.turn.load(Ordering::Relaxed)), clock::now() + hold);
        for number in 0..servers.len() {
            let address = servers[(turn + number) % servers.len()];
            let lost = async {
                match federation {
                    Some(federation) => federation.lost(datacenter, address).await,
                    None => std::future::pending().await,
                }
            };
            metrics::counter!("consul.rpc.cross-dc").increment(1);
            let caller = Caller { datacenter, token: &self.token };
            let server = Server { connections: backend.servers.connections(), address, caller, within };
            let (next, silent_at) = (turn + number + 1, clock::now() + SILENCE_MAX);
            let _watchdog = Watchdog { link: link.as_deref().filter(|_| wait.is_none()), next, silent_at };
            let failure = tokio::select! {
                result = attempt(server, number > 0) => match result {
                    Ok(output) => return Ok(output),
                    Err(AttemptError::Permanent(error)) => return Err(error),
                    Err(failure) => failure,
                },
                () = lost => AttemptError::MaybeApplied(Error::Unreachable(UNREACHABLE.to_owned())),
            };
            last = failure.error().clone();
            tracing::error!(target: "agent.server.rpc", server = %address, datacenter, error = %last, "RPC failed to server in DC");
            if let Some(link) = &link {
                link.turn.store(next, Ordering::Relaxed);
            }
            let is_answer = matches!(last, Error::Remote(_));
            if is_write && matches!(failure, AttemptError::MaybeApplied(_)) {
                return Err(if is_answer { last } else { Error::OutcomeUnknown(last.to_string()) });
            }
            // A server that answers has tried the others itself.
            let gets_second_try = number == 0 && (wait.is_some() || !(is_write || is_answer));
            if is_answer && link.is_none() || clock::now() >= until && !gets_second_try {
                break;
            }
        }
        Err(last)
    }
}

impl Backend {
    /// Lets this server reach the datacenters of the WAN pool.
    #[must_use]
    pub fn with_federation(self, wan: Gossip) -> Self {
        if let Some(server) = &self.local {
            server.federation.get_or_init(|| Arc::new(Federation { wan, links: Mutex::default() }));
        }
        self
    }

    pub(crate) fn federation(&self) -> Option<&Federation> {
        self.local.as_ref()?.federation.get().map(|it| &**it)
    }

    /// The same backend for requests to a datacenter.
    #[must_use]
    pub fn in_datacenter(self, name: &str) -> Self {
        Self { other_datacenter: (name != self.servers.datacenter()).then(|| name.into()), ..self }
    }

    /// The datacenter that requests are for.
    pub fn datacenter(&self) -> &str {
        self.other_datacenter.as_deref().unwrap_or_else(|| self.servers.datacenter())
    }

    /// Whether requests are for another datacenter than this agent's.
    pub fn is_remote(&self) -> bool {
        self.other_datacenter.is_some()
    }

    /// Fails as every request would, if this server knows no such datacenter. A client learns that from a server.
    pub fn check_path(&self) -> Result<(), Error> {
        match (&self.other_datacenter, &self.local) {
            (Some(name), Some(_)) => self.federation().ok_or(Error::NoPath)?.servers(name).map(drop),
            _ => Ok(()),
        }
    }

    pub(crate) fn trip<'a>(&'a self, datacenter: &'a str, is_write: bool, wait: Option<Duration>) -> Trip<'a> {
        Trip { backend: self, datacenter, token: self.forwarded_token(), is_write, wait }
    }

    /// The secret of a local token never leaves its datacenter.
    pub(crate) fn forwarded_token(&self) -> Arc<str> {
        let secret = self.secret();
        if self.is_local_token(&secret) { "".into() } else { secret }
    }

    fn is_local_token(&self, secret: &str) -> bool {
        let token = self.local.as_ref().and_then(|server| server.store().acl_token_with_secret(&secret.into()));
        token.is_some_and(|row| row.token.fields.is_local)
    }

    pub(crate) async fn execute_far<E: Exchange>(
        &self,
        datacenter: &str,
        exchange: &mut E,
    ) -> Result<E::Output, Error> {
        if matches!(exchange.answered_by(), AnsweredBy::Secret(secret) if self.is_local_token(secret)) {
            return Err(Error::AclNotFound);
        }
        let wait = exchange.wait().map(|wait| self.options.wait(*wait));
        let (trip, exchange) = (self.trip(datacenter, exchange.kind() == RequestKind::Write, wait), &*exchange);
        let at_once = Options { default_query_time: RETRY_WAIT, max_query_time: RETRY_WAIT, ..self.options };
        let options = |is_retry| if is_retry { at_once } else { self.options };
        let mut output = trip
            .run(&|server, is_retry| {
                async move { exchange.execute_on_consul(&server, &options(is_retry)).await }.boxed()
            })
            .await?;
        if self.translates(datacenter) {
            E::translate(&mut output);
        }
        Ok(output)
    }

    /// Sends a call of Consul's RPC on as it is, with the token and the datacenter of this backend. Returns the reply.
    /// `options` are those in its arguments.
    pub async fn forward(&self, method: &str, arguments: &[u8], options: ReadOptions) -> Result<Bytes, Error> {
        let wait = (options.min_index > 0).then(|| self.options.wait(options.wait));
        let is_read = wait.is_some() || calls::find(method).is_some() || READS.contains(&method);
        let trip = self.trip(self.datacenter(), !is_read, wait);
        let invalid = || Error::Refused(format!("the arguments of {method} are no map"));
        let mut arguments = with_field(arguments, "Datacenter", self.datacenter()).ok_or_else(invalid)?;
        // Clients read a token by its secret.
        if field(&arguments, "TokenID")
            .and_then(|id| decode::<String>(id).ok())
            .is_some_and(|id| self.is_local_token(&id))
        {
            arguments = with_field(&arguments, "TokenID", or_anonymous("")).ok_or_else(invalid)?;
        }
        let arguments = &with_field(&arguments, "Token", &*trip.token).ok_or_else(invalid)?;
        let timed = |is_retry: bool| {
            let wait = wait.map(|wait| if is_retry { RETRY_WAIT } else { wait }.as_nanos() as u64);
            wait.and_then(|wait| with_field(arguments, "MaxQueryTime", &wait)).unwrap_or_else(|| arguments.clone())
        };
        trip.run(&|server, is_retry| async move { server.send(method, timed(is_retry)).await }.boxed()).await
    }

    /// Calls a method of Consul's RPC that is in no table. `fields` adds its own arguments.
    pub(crate) async fn ask(
        &self,
        method: &str,
        options: ReadOptions,
        fields: impl FnOnce(StructWriter) -> StructWriter,
    ) -> Result<Bytes, Error> {
        let arguments = fields(Caller { datacenter: "", token: "" }.read_arguments(options)).finish();
        self.forward(method, &arguments, options).boxed().await
    }

    /// Fires an event in the datacenter of this backend. `payload` is as gossip carries it.
    pub async fn fire_event(&self, name: &str, payload: Bytes) -> Result<(), Error> {
        self.ask("Internal.EventFire", ReadOptions::STALE, |out| out.field("Name", name).field("Payload", &payload))
            .await
            .map(drop)
    }
}

/// The methods outside the table of calls that may be repeated.
const READS: [&str; 13] = [
    "ACL.PolicyResolve",
    "ACL.ReplicationStatus",
    "ACL.RoleResolve",
    "Catalog.ListDatacenters",
    "Catalog.NodeServiceList",
    "Coordinate.ListDatacenters",
    "Coordinate.ListNodes",
    "Operator.RaftGetConfiguration",
    "PreparedQuery.Execute",
    crate::operations::prepared_query::EXECUTE_REMOTE,
    "Session.Renew",
    "Status.Leader",
    "Status.Peers",
];
