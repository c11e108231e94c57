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
use agent_rpc::OVERTIME_MAX;
use agent_runtime::clock;
use agent_runtime::limits::{DATACENTER_CALLS, DATACENTER_QUERIES};
use agent_runtime::turns::{Turn, Turns};
use parking_lot::Mutex;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use shared_time::Moment;

use crate::requests::consul::{Caller, Server};
use crate::requests::{AnsweredBy, AttemptError, Error, classify_rpc_error};
use crate::routing::blocking_limit::BlockingLimit;
use crate::routing::consul_transport::ConsulTransport;
use crate::routing::exchange::Exchange;
use crate::routing::route::{DATACENTER_UNREACHABLE, Destination};
use crate::routing::router::{Router, Waiter};
use crate::routing::server_pool::hold_time_max;

const OVER_LIMIT: &str = "quorate.federation.over_limit";
/// If a call is given up after its server has been silent for this long, the next call goes to another server.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The other datacenters, as a server knows them.
pub(crate) struct Federation {
    pub(crate) wan: Gossip,
    links: Mutex<HashMap<String, Arc<Link>>>,
}

struct Link {
    /// Selects the server that gets all calls until it fails.
    preferred: AtomicUsize,
    blocking: BlockingLimit,
    cache_refreshes: BlockingLimit,
    calls: Turns,
}

impl Federation {
    pub(super) fn new(wan: Gossip) -> Self {
        Self { wan, links: Mutex::default() }
    }

    /// The addresses of a datacenter's servers that gossip has not given up.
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
        // The first preferred server is random, so that the servers of this datacenter spread their calls over the
        // servers of the remote datacenter.
        let preferred = || AtomicUsize::new(uuid::Uuid::new_v4().as_bytes()[0].into());
        let new = || Link {
            preferred: preferred(),
            blocking: BlockingLimit::new(&DATACENTER_QUERIES, OVER_LIMIT),
            cache_refreshes: BlockingLimit::new(&DATACENTER_QUERIES, OVER_LIMIT),
            calls: Turns::new(&DATACENTER_CALLS),
        };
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

/// Makes the next server the preferred one if a call is dropped after a long silence. That happens when a caller with a
/// time limit of its own gives up on a silent server.
struct Watchdog<'a> {
    link: Option<&'a Link>,
    next: usize,
    silent_at: Moment,
}

impl Drop for Watchdog<'_> {
    fn drop(&mut self) {
        if let Some(link) = self.link
            && clock::now() >= self.silent_at
        {
            link.preferred.store(self.next, Ordering::Relaxed);
        }
    }
}

/// One request on its way to a remote datacenter.
pub(crate) struct CrossDcCall<'a> {
    router: &'a Router,
    datacenter: &'a str,
    token: Arc<str>,
    servers: Vec<SocketAddr>,
    /// The position in `servers` of the first one to try.
    first: usize,
    is_blocking: bool,
    /// The link to the datacenter, with the permit of a call that does not block. None on a client, whose own servers
    /// relay the request.
    link: Option<(Arc<Link>, Option<Turn>)>,
}

impl<'a> CrossDcCall<'a> {
    pub(crate) async fn begin(router: &'a Router, datacenter: &'a str, is_blocking: bool) -> Result<Box<Self>, Error> {
        let token = router.forwarded_token();
        if !router.is_server() {
            let servers = router.servers().admit().await?;
            return Ok(Box::new(Self { router, datacenter, token, servers, first: 0, is_blocking, link: None }));
        }
        let federation = router.federation().ok_or(Error::NoPath)?;
        let servers = federation.servers(datacenter)?;
        let link = federation.link(datacenter);
        let permit = if is_blocking { None } else { Some(link.calls.take(1).await) };
        let permit = permit.transpose().map_err(|_| {
            metrics::counter!(OVER_LIMIT).increment(1);
            Error::RateExceeded
        })?;
        let first = link.preferred.load(Ordering::Relaxed);
        Ok(Box::new(Self { router, datacenter, token, servers, first, is_blocking, link: Some((link, permit)) }))
    }

    /// None on a client, since the server that relays its queries applies the limit.
    pub(super) fn blocking_limit(&self) -> Option<&BlockingLimit> {
        self.link.as_ref().map(|(link, _)| match self.router.waiter {
            Waiter::Caller => &link.blocking,
            Waiter::Cache => &link.cache_refreshes,
        })
    }

    pub(crate) fn destination(&self) -> Destination {
        Destination::RemoteDatacenter {
            servers: self.servers.len(),
            is_relayed: self.link.is_none(),
            is_blocking: self.is_blocking,
        }
    }

    /// Sends the request to one server. Each of the earlier `failures` moves the choice on by one server in the list.
    pub(crate) async fn send(&self, failures: usize, exchange: &mut dyn Exchange) -> Result<(), AttemptError> {
        let Self { router, datacenter, .. } = *self;
        let position = self.first + failures;
        let address = self.servers[position % self.servers.len()];
        let link = self.link.as_ref().map(|(link, _)| &**link);
        let relay_time = router.servers().response_time_max(exchange, &router.options);
        let hold_time = hold_time_max(&router.options);
        // Quorate's servers limit the time of a call that they relay, and send nothing until they have its whole answer.
        let is_limited_by_relay = link.is_none() && router.servers().is_quorate(address);
        let within = match link {
            Some(_) => relay_time,
            None if is_limited_by_relay => relay_time + OVERTIME_MAX,
            // A client waits longer than the server that relays its request, so that the server reports a time-out
            // first.
            None => relay_time + hold_time,
        };
        let lost = async {
            match router.federation() {
                Some(federation) => federation.lost(datacenter, address).await,
                None => std::future::pending().await,
            }
        };
        metrics::counter!("consul.rpc.cross-dc").increment(1);
        let caller = Caller { datacenter, token: &self.token };
        let is_for_cache = router.waiter == Waiter::Cache;
        let connections = router.servers().connections();
        let transport = &ConsulTransport { connections, address, calls: exchange.calls(), within };
        let pings = ConsulTransport { within: hold_time, ..*transport };
        let server = Server { transport, caller, is_for_cache };
        let next = position + 1;
        let watched = if self.is_blocking { None } else { link };
        let _watchdog = Watchdog { link: watched, next, silent_at: clock::now() + SILENCE_MAX };
        let result = tokio::select! {
            result = exchange.execute_by_consul_rpc(&server, &router.options) => result,
            silence = pings.until_silent(relay_time), if is_limited_by_relay => Err(classify_rpc_error(silence)),
            () = lost => Err(AttemptError::MaybeApplied(Error::Unreachable(DATACENTER_UNREACHABLE.to_owned()))),
        };
        if let Err(AttemptError::NotApplied(error) | AttemptError::MaybeApplied(error)) = &result {
            tracing::error!(target: "agent.server.rpc", server = %address, datacenter, %error, "RPC failed to server in DC");
            if let Some(link) = link {
                link.preferred.store(next, Ordering::Relaxed);
            }
        }
        result
    }
}

impl Router {
    pub(crate) fn in_datacenter(mut self, name: &str) -> Self {
        self.other_datacenter = (name != self.servers().datacenter()).then(|| name.into());
        self
    }

    pub(crate) fn datacenter(&self) -> &str {
        self.other_datacenter.as_deref().unwrap_or_else(|| self.servers().datacenter())
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.other_datacenter.is_some()
    }

    pub(crate) fn check_path(&self) -> Result<(), Error> {
        match (&self.other_datacenter, self.local()) {
            (Some(name), Some(_)) => self.federation().ok_or(Error::NoPath)?.servers(name).map(drop),
            _ => Ok(()),
        }
    }

    pub(crate) fn translates(&self, datacenter: &str) -> bool {
        self.is_translating && datacenter != self.servers().datacenter()
    }

    /// The datacenter that answers a request, unless it is this one.
    pub(crate) fn remote_datacenter(&self, answered_by: AnsweredBy<'_>) -> Result<Option<&str>, Error> {
        let datacenter = match &self.other_datacenter {
            Some(name) => Some(&**name),
            None => self.answering_primary(answered_by)?,
        };
        match answered_by {
            AnsweredBy::Secret(secret) if datacenter.is_some() && self.is_local_token(secret) => {
                Err(Error::UNKNOWN_TOKEN)
            }
            _ => Ok(datacenter),
        }
    }
}
