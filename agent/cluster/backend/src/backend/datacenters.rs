//! The datacenter that the requests of a backend are for, and the primary one.

use agent_gossip::Gossip;
use agent_store::query::InstanceHealth;
use futures_util::future::BoxFuture;
use shared_api::acl::Replication;

use crate::acl::primary::Primary;
use crate::backend::Backend;
use crate::requests::Error;
use crate::requests::calls::translation;
use crate::requests::operations::acl::ReplicationStatus;

impl Backend {
    /// Lets this server reach the datacenters of the WAN pool.
    #[must_use]
    pub fn with_federation(self, wan: Gossip) -> Self {
        self.router.federate(wan);
        self
    }

    /// Returns a backend whose requests go to the named datacenter.
    #[must_use]
    pub fn in_datacenter(self, name: &str) -> Self {
        Self { router: self.router.in_datacenter(name), ..self }
    }

    /// Returns a backend whose requests go to this agent's datacenter.
    pub fn in_own_datacenter(&self) -> Self {
        let mut backend = self.clone();
        backend.router.other_datacenter = None;
        backend
    }

    /// The datacenter that requests are for.
    pub fn datacenter(&self) -> &str {
        self.router.datacenter()
    }

    /// Whether requests are for another datacenter than this agent's.
    pub fn is_remote(&self) -> bool {
        self.router.is_remote()
    }

    /// Fails with `NoPath`, as every request would, if this server does not know the backend's datacenter. Always
    /// succeeds on a client, which learns of an unknown datacenter only from a server.
    pub fn check_path(&self) -> Result<(), Error> {
        self.router.check_path()
    }

    /// Whether the nodes and services of this datacenter are shown with their WAN addresses.
    pub fn translates(&self, datacenter: &str) -> bool {
        self.router.translates(datacenter)
    }

    /// Returns a backend that translates the addresses of other datacenters, or one that does not.
    #[must_use]
    pub fn translating(mut self, is_translating: bool) -> Self {
        self.router.is_translating = is_translating;
        self
    }

    /// Gives instances of `datacenter` their WAN addresses, if this backend translates them. Needed only for instances
    /// that did not come from a call, since a call translates its own reply.
    pub fn translate(&self, datacenter: &str, found: &mut [InstanceHealth]) {
        if self.translates(datacenter) {
            translation::instances(found);
        }
    }

    /// Makes this server one of a secondary datacenter, if access control is on.
    #[must_use]
    pub fn with_primary(self, primary: Primary) -> Self {
        if self.has_access_control() {
            self.access().follow(primary);
        }
        self
    }

    /// None unless this is a server of a secondary datacenter with ACLs.
    pub fn primary(&self) -> Option<&Primary> {
        self.access().primary()
    }

    pub fn is_secondary(&self) -> bool {
        self.router.is_secondary()
    }

    /// Whether this server has to ask its primary what a token may do.
    pub fn lacks_tokens(&self) -> bool {
        self.router.lacks_tokens()
    }

    /// Returns a backend whose requests go to the primary datacenter. Refuses a primary that is a secondary itself,
    /// which could send the request back.
    pub fn in_primary(&self) -> Result<Self, Error> {
        Ok(self.with_router(self.router.in_primary()?))
    }

    /// Returns the state of the leader's replication from the primary datacenter.
    pub fn replication_status(&self) -> BoxFuture<'_, Result<Replication, Error>> {
        Box::pin(async move {
            let is_primary_server = self.is_server() && !self.is_remote() && !self.is_secondary();
            if is_primary_server { Ok(Replication::default()) } else { self.perform(ReplicationStatus).await }
        })
    }
}
