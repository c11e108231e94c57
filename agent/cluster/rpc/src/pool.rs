//! The connection pool for calls to other agents.
//!
//! Holds one connection for each address and priority, and a few for long, large and unrepeatable calls. They are opened
//! on first use and again after they are lost.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::limits::RPC_CALLS;
use agent_runtime::tasks::Tasks;
use agent_tls::{Certificates, Outgoing, RpcClient};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use shared_events::MemberState;
use shared_events::consul_server::ConsulServer;
use shared_time::Moment;
use tokio::sync::watch;
use tokio::time::timeout;
use uuid::Uuid;

use super::connection::Calls;
use super::consul_calls::ConsulConnections;
use super::{Connection, DialError, Error, Priority, Refusal, RefusalCode, Service, Unsent};

/// After a failed dial, calls fail at once for this long. Doubles with each failure.
const BACKOFF: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A failed address that nobody has dialled for this long is forgotten.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(60);
/// The most connections for long calls to each address. Together they hold the limit of blocking queries.
pub(super) const LONG_CALL_CONNECTIONS: usize = 16;

/// The number of the connection for calls that must not be repeated.
const UNREPEATABLE: usize = 3 + LONG_CALL_CONNECTIONS;

/// A connection's address, priority, and number among those of the same priority.
type Key = (SocketAddr, Priority, usize);

/// The connections to other agents. Clones share one pool.
#[derive(Clone)]
pub struct Pool {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    /// The local address of the connections, by which the peer counts them.
    pub(super) source: Option<IpAddr>,
    pub(super) certificates: Certificates,
    /// The members of the gossip pool, whose tags say which servers take TLS.
    members: OnceLock<watch::Receiver<Arc<Vec<MemberState>>>>,
    wan_members: OnceLock<watch::Receiver<Arc<Vec<MemberState>>>>,
    cluster_id: Mutex<Option<Uuid>>,
    pub(super) tasks: Tasks,
    slots: Mutex<HashMap<Key, Slot>>,
    /// The connections to HashiCorp's servers.
    pub(super) consul: ConsulConnections,
    /// The number of long calls in progress for each of the long-call connections, summed over all addresses.
    long_calls: Mutex<[usize; LONG_CALL_CONNECTIONS]>,
}

type Dialled = Result<Connection, DialError>;

enum Slot {
    Up(Connection),
    Dialing { dialled: watch::Receiver<Option<Dialled>>, failures: u32 },
    Down { failures: u32, again_at: Moment, why: DialError },
}

impl Slot {
    fn is_in_use(&self, now: Moment) -> bool {
        match self {
            Self::Up(connection) => !connection.is_closed(),
            Self::Dialing { .. } => true,
            Self::Down { again_at, .. } => now.since(*again_at) < FAILURE_AGE_MAX,
        }
    }
}

/// Counts a long call, on the first connection that has room, until dropped.
struct LongCall<'p> {
    counts: &'p Mutex<[usize; LONG_CALL_CONNECTIONS]>,
    connection: usize,
}

impl<'p> LongCall<'p> {
    fn begin(counts: &'p Mutex<[usize; LONG_CALL_CONNECTIONS]>) -> Self {
        let mut all = counts.lock();
        // The rest is for calls that were given up and whose cancellation is still on its way.
        let calls_max = RPC_CALLS.max() * 3 / 4;
        let connection = all.iter().position(|calls| *calls < calls_max).unwrap_or_default();
        all[connection] += 1;
        Self { counts, connection }
    }
}

impl Drop for LongCall<'_> {
    fn drop(&mut self) {
        self.counts.lock()[self.connection] -= 1;
    }
}

impl Pool {
    /// A pool whose connections are not encrypted. `source`: the address that this agent is bound to, if it is bound to
    /// a single one.
    pub fn new(source: Option<IpAddr>, tasks: &Tasks) -> Self {
        Self::with_certificates(source, Certificates::default(), tasks)
    }

    /// A pool whose connections use TLS as the certificates' configuration demands.
    pub fn with_certificates(source: Option<IpAddr>, certificates: Certificates, tasks: &Tasks) -> Self {
        let inner = Inner {
            source,
            certificates,
            members: OnceLock::new(),
            wan_members: OnceLock::new(),
            cluster_id: Mutex::default(),
            tasks: tasks.clone(),
            slots: Mutex::default(),
            consul: ConsulConnections::default(),
            long_calls: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Connects from now on with TLS to the servers that announce it in their tags. Further calls have no effect.
    pub fn follow(&self, members: watch::Receiver<Arc<Vec<MemberState>>>) {
        let _ = self.inner.members.set(members);
    }

    /// Connects from now on with TLS to the servers of other datacenters that announce it in their WAN tags.
    pub fn follow_wan(&self, members: watch::Receiver<Arc<Vec<MemberState>>>) {
        let _ = self.inner.wan_members.set(members);
    }

    /// The cluster of this agent, which its requests name.
    pub fn cluster_id(&self) -> Option<Uuid> {
        *self.inner.cluster_id.lock()
    }

    pub fn set_cluster_id(&self, id: Option<Uuid>) {
        *self.inner.cluster_id.lock() = id;
    }

    /// Refuses a request that names another cluster than that of this agent.
    pub fn check_cluster(&self, named: Option<Uuid>) -> Result<(), Refusal> {
        match named.zip(self.cluster_id()) {
            Some((named, own)) if named != own => {
                let text = format!("a request of cluster {named} reached a server of cluster {own}");
                Err(Refusal::new(RefusalCode::WrongServer, text))
            }
            _ => Ok(()),
        }
    }

    /// Whether this is an `auto_encrypt` client without a valid certificate.
    pub fn lacks_certificate(&self) -> bool {
        self.inner.certificates.is_waiting()
    }

    /// Whether the agent at `address` has given a sign of life within this time, on any connection.
    pub fn has_heard(&self, address: SocketAddr, within: Duration) -> bool {
        let is_heard = |slot: &Slot| matches!(slot, Slot::Up(it) if !it.is_closed() && it.silence() < within);
        self.lock().iter().any(|(key, slot)| key.0 == address && is_heard(slot))
    }

    /// Lets the next call to each address dial, even if the last dial has just failed.
    pub fn reset_backoff(&self) {
        self.lock().retain(|_, slot| matches!(slot, Slot::Up(_)));
        self.inner.consul.reset_backoff();
    }

    /// How to encrypt a new connection to this address. None: not at all.
    pub(super) fn tls(&self, address: SocketAddr) -> Option<RpcClient> {
        let find = |pool: &OnceLock<watch::Receiver<Arc<Vec<MemberState>>>>| {
            let members = pool.get()?.borrow().clone();
            let servers = members.iter().filter_map(ConsulServer::from_member);
            // Several members may have this address, if it belonged to another server before. The living one counts.
            let server = servers
                .filter(|it| it.rpc_socket() == Some(address))
                .max_by_key(|it| (it.is_alive(), it.tags.takes_tls))?;
            Some((server.tags.takes_tls, server.tags.datacenter.to_owned()))
        };
        let (client, is_always) = match self.inner.certificates.outgoing() {
            Outgoing::Never => return None,
            Outgoing::Always(client) => (client, true),
            Outgoing::IfAnnounced(client) => (client, false),
        };
        let (takes_tls, client) = match (find(&self.inner.members), find(&self.inner.wan_members)) {
            (Some((takes_tls, _)), _) => (takes_tls, client),
            (None, Some((takes_tls, datacenter))) => (takes_tls, client.for_datacenter(&datacenter)),
            (None, None) => (false, client),
        };
        (is_always || takes_tls).then_some(client)
    }

    /// Calls `service` at `address`, with a time limit of `within` as in [`Connection::call`].
    pub async fn call(
        &self,
        address: SocketAddr,
        priority: Priority,
        service: Service,
        payload: Bytes,
        within: Duration,
    ) -> Result<Bytes, Error> {
        self.call_over((address, priority, 0), service, payload, within).await
    }

    /// Like [`Pool::call`], for a response that may take minutes. Such calls have connections
    /// of their own, so that they do not use up the capacity for others.
    pub async fn call_long(
        &self,
        address: SocketAddr,
        service: Service,
        payload: Bytes,
        within: Duration,
    ) -> Result<Bytes, Error> {
        let long = LongCall::begin(&self.inner.long_calls);
        self.call_over((address, Priority::Bulk, 1 + long.connection), service, payload, within).await
    }

    /// Like [`Pool::call`], for a response that may be large. Such calls have a separate connection, so that small
    /// responses do not queue behind theirs in the buffers of TCP.
    pub async fn call_large(
        &self,
        address: SocketAddr,
        service: Service,
        payload: Bytes,
        within: Duration,
    ) -> Result<Bytes, Error> {
        self.call_over((address, Priority::Bulk, 2 + LONG_CALL_CONNECTIONS), service, payload, within).await
    }

    /// Like [`Pool::call`], for a write, which takes its [arrival](agent_runtime::arrival) along. Unrepeatable writes
    /// have a separate connection, which outlasts a short partition.
    pub async fn call_write(
        &self,
        (address, calls): (SocketAddr, Calls),
        service: Service,
        payload: Bytes,
        within: Duration,
    ) -> Result<Bytes, Error> {
        let number = if calls == Calls::Unrepeatable { UNREPEATABLE } else { 0 };
        let call = |connection: Connection, deadline| {
            let payload = payload.clone();
            async move { connection.call_write(service, payload, deadline).await }
        };
        self.with_connection((address, Priority::Bulk, number), within, call).await
    }

    async fn call_over(&self, key: Key, service: Service, payload: Bytes, within: Duration) -> Result<Bytes, Error> {
        let call = |connection: Connection, deadline| {
            let payload = payload.clone();
            async move { connection.call(service, payload, deadline).await }
        };
        self.with_connection(key, within, call).await
    }

    async fn with_connection<F: Future<Output = Result<Bytes, Error>>>(
        &self,
        key: Key,
        within: Duration,
        call: impl Fn(Connection, Moment) -> F,
    ) -> Result<Bytes, Error> {
        let address = key.0;
        let deadline = clock::now() + within;
        let never = |reason| Error::NeverSent { address, reason };
        let mut is_retry = false;
        loop {
            let left = deadline.since(clock::now());
            let connection = match timeout(left, self.connection(key, false)).await {
                Ok(connection) => connection.map_err(|why| never(Unsent::Dial(why)))?,
                Err(_) => return Err(never(Unsent::Deadline)),
            };
            match call(connection, deadline).await {
                // The pooled connection had ended while it was idle, so the call is retried once on a new connection.
                Err(Error::NeverSent { reason: Unsent::Closed, .. }) if !is_retry => is_retry = true,
                result => return result,
            }
        }
    }

    /// Returns a connection. Dials if there is none, even right after a failed dial.
    pub async fn open(&self, address: SocketAddr, priority: Priority) -> Result<Connection, DialError> {
        self.connection((address, priority, 0), true).await
    }

    /// Like [`Pool::open`], for relayed HTTP requests. Their own connection keeps them from delaying replication.
    pub async fn open_for_relay(&self, address: SocketAddr) -> Result<Connection, Error> {
        let dialled = self.connection((address, Priority::Bulk, 1 + LONG_CALL_CONNECTIONS), true).await;
        dialled.map_err(|why| Error::NeverSent { address, reason: Unsent::Dial(why) })
    }

    /// Opens a new connection, which the pool does not keep.
    pub async fn open_unpooled(&self, address: SocketAddr) -> Result<Connection, DialError> {
        let path = (self.inner.source, self.tls(address));
        Connection::dial(address, (Priority::Bulk, Calls::Repeatable), path, &self.inner.tasks).await
    }

    async fn connection(&self, key: Key, ignores_backoff: bool) -> Dialled {
        let mut dialled = match self.look_up(key, ignores_backoff) {
            Lookup::Done(connection) => return connection,
            Lookup::Wait(dialled) => dialled,
        };
        // The sender is dropped only when the dialling task ends early.
        match dialled.wait_for(Option::is_some).await {
            Ok(connection) => connection.clone().unwrap_or(Err(DialError::Stopping)),
            Err(_) => Err(DialError::Stopping),
        }
    }

    fn look_up(&self, key: Key, ignores_backoff: bool) -> Lookup {
        // A reload may have switched TLS on. Calls in progress then finish on the old connection, and new calls get a
        // new connection.
        let must_encrypt = self.inner.certificates.always_encrypts();
        let is_usable = |one: &Connection| !one.is_closed() && (one.is_encrypted() || !must_encrypt);
        let mut slots = self.lock();
        let failures = match slots.get(&key) {
            Some(Slot::Up(connection)) if is_usable(connection) => return Lookup::Done(Ok(connection.clone())),
            Some(Slot::Dialing { dialled, .. }) if dialled.has_changed().is_ok() => {
                return Lookup::Wait(dialled.clone());
            }
            Some(Slot::Down { again_at, why, .. }) if !ignores_backoff && clock::now() < *again_at => {
                return Lookup::Done(Err(why.clone()));
            }
            Some(Slot::Down { failures, .. } | Slot::Dialing { failures, .. }) => *failures,
            Some(Slot::Up(_)) | None => 0,
        };
        if !slots.contains_key(&key) {
            let now = clock::now();
            slots.retain(|_, slot| slot.is_in_use(now));
        }
        let (done, dialled) = watch::channel(None);
        slots.insert(key, Slot::Dialing { dialled: dialled.clone(), failures });
        drop(slots);
        self.dial(key, failures, done);
        Lookup::Wait(dialled)
    }

    /// Dials in a task of its own, so that the dial goes on for other callers when this one gives up.
    fn dial(&self, key: Key, failures: u32, done: watch::Sender<Option<Dialled>>) {
        let pool = self.clone();
        self.inner.tasks.spawn("rpc dial", async move {
            let inner = &pool.inner;
            let end = inner.tasks.token();
            let path = (inner.source, pool.tls(key.0));
            let calls = if key.2 == UNREPEATABLE { Calls::Unrepeatable } else { Calls::Repeatable };
            let dialled = tokio::select! {
                dialled = Connection::dial(key.0, (key.1, calls), path, &inner.tasks) => dialled,
                () = end.cancelled() => Err(DialError::Stopping),
            };
            let slot = match &dialled {
                Ok(connection) => Slot::Up(connection.clone()),
                Err(why) => {
                    metrics::counter!("quorate.rpc.dials_failed").increment(1);
                    let again_at = clock::now() + shared_time::backoff(BACKOFF, BACKOFF_MAX, failures);
                    Slot::Down { failures: failures.saturating_add(1), again_at, why: why.clone() }
                }
            };
            pool.lock().insert(key, slot);
            done.send_replace(Some(dialled));
        });
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Slot>> {
        self.inner.slots.lock()
    }
}

enum Lookup {
    Done(Dialled),
    Wait(watch::Receiver<Option<Dialled>>),
}

#[cfg(test)]
mod tests {
    use agent_runtime::limits::BLOCKING_QUERIES;

    use super::*;

    #[test]
    fn long_calls_fill_one_connection_after_the_other_and_reuse_the_room_of_those_that_ended() {
        let counts = Mutex::default();
        let mut calls: Vec<_> = (0..BLOCKING_QUERIES.max()).map(|_| LongCall::begin(&counts)).collect();
        assert!(calls.is_sorted_by_key(|call| call.connection));
        assert!(counts.lock().iter().all(|calls| *calls < RPC_CALLS.max()));
        calls.retain(|call| call.connection != 5);
        assert_eq!(LongCall::begin(&counts).connection, 5);
    }
}
