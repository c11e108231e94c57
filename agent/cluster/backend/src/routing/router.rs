//! The servers that an agent can route to, and the sender and datacenter of its requests.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_gossip::Gossip;
use uuid::Uuid;

use crate::acl::identity::Identity;
use crate::acl::resolver::AccessControl;
use crate::requests::Options;
use crate::routing::federation::Federation;
use crate::routing::follower_reads::FollowerReads;
use crate::routing::server_pool::ServerPool;
use crate::routing::write_ids::WriteIds;
use crate::server::LocalServer;
use crate::server::role::LocalRole;

/// How long a blocking query waits after the loss of a server, if its index is above that of the next server's state.
/// That is enough for a healthy follower to apply what the caller has already seen.
const OLDER_STATE_WAIT: Duration = Duration::from_secs(1);

/// The party that waits for a blocking query. Each has a limit of its own on the way to another datacenter, so
/// that neither can starve the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    /// The sender of a request, or one of the agent's own tasks.
    Caller,
    /// The background refresh of an entry of an agent cache.
    Cache,
}

/// Routes the requests of one sender. Clones are cheap, and share the servers.
#[derive(Clone)]
pub struct Router {
    shared: Arc<Shared>,
    pub(crate) options: Options,
    pub(crate) identity: Identity,
    /// The datacenter that requests are for, if it is another than this agent's.
    pub(crate) other_datacenter: Option<Arc<str>>,
    /// Whether addresses of other datacenters are translated (`translate_wan_addrs`). HTTP and DNS set this.
    pub(crate) is_translating: bool,
    /// Whether the requests come from another agent, which can turn to another server if this server refuses them.
    pub(crate) serves_other_agent: bool,
    /// Whether the requests come from this agent's HTTP or DNS port. A server applies `limits.rpc_rate` only to these.
    pub(crate) serves_own_port: bool,
    /// The cluster of the other agent that has sent the request. No other cluster may execute it.
    pub(crate) senders_cluster: Option<Uuid>,
    /// The requests come from the console, so the servers leave them out of their list of the heaviest callers.
    pub(crate) serves_console: bool,
    /// Whether the lookup of a token waits out a short outage. Callers that report outages get the error at once.
    pub(crate) holds_lookups: bool,
    pub(crate) waiter: Waiter,
}

struct Shared {
    /// This agent's own server. None on a client agent.
    local: Option<Arc<LocalServer>>,
    servers: ServerPool,
    access: AccessControl,
    /// Set on a server that has a WAN pool.
    federation: OnceLock<Federation>,
    follower_reads: FollowerReads,
    write_ids: WriteIds,
}

impl Router {
    /// Creates the router of the agent's own requests. On a server, also starts the rounds of follower reads.
    pub(crate) fn start(
        local: Option<Arc<LocalServer>>,
        servers: ServerPool,
        options: Options,
        access: AccessControl,
    ) -> Self {
        let shared = Shared {
            local,
            servers,
            access,
            federation: OnceLock::new(),
            follower_reads: FollowerReads::default(),
            write_ids: WriteIds::default(),
        };
        let router = Self {
            shared: Arc::new(shared),
            options,
            identity: Identity::Agent,
            other_datacenter: None,
            is_translating: false,
            serves_other_agent: false,
            serves_own_port: false,
            senders_cluster: None,
            serves_console: false,
            holds_lookups: true,
            waiter: Waiter::Caller,
        };
        if router.is_server() {
            router.start_follower_reads();
        }
        router
    }

    pub(crate) fn local(&self) -> Option<&LocalServer> {
        self.shared.local.as_deref()
    }

    pub(super) fn routed_server(&self) -> &LocalServer {
        self.local().expect("`route` gives a client no route that needs a server")
    }

    pub(super) fn role(&self) -> LocalRole {
        match self.local() {
            Some(server) => server.role(),
            None => LocalRole::Client { servers: self.servers().count() },
        }
    }

    pub(crate) fn servers(&self) -> &ServerPool {
        &self.shared.servers
    }

    pub(crate) fn access(&self) -> &AccessControl {
        &self.shared.access
    }

    pub(super) fn follower_reads(&self) -> &FollowerReads {
        &self.shared.follower_reads
    }

    pub(super) fn write_ids(&self) -> &WriteIds {
        &self.shared.write_ids
    }

    pub(crate) fn federation(&self) -> Option<&Federation> {
        self.shared.federation.get()
    }

    /// Lets a server reach the datacenters of the WAN pool.
    pub(crate) fn federate(&self, wan: Gossip) {
        if self.is_server() {
            self.shared.federation.get_or_init(|| Federation::new(wan));
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.local().is_some_and(|server| server.is_leader())
    }

    pub(crate) fn is_server(&self) -> bool {
        self.local().is_some()
    }

    pub(crate) fn older_state_wait(&self) -> Option<Duration> {
        (!self.is_server() && self.servers().has_recent_loss()).then_some(OLDER_STATE_WAIT)
    }
}
