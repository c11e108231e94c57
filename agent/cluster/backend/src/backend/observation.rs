//! Exposes `conditions` and `traffic`, which only observe: no request depends on them.

use std::collections::BTreeMap;

use agent_gossip::Gossip;
use agent_runtime::tasks::Tasks;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::conditions::{Conditions, Kind};

use crate::backend::Backend;
use crate::requests::Error;
use crate::traffic::Traffic;

impl Backend {
    pub fn traffic(&self) -> Traffic<'_> {
        Traffic { counts: &self.shared.traffic, router: &self.router }
    }

    /// Answers the servers' polls for conditions until the tasks end. A server also polls the members of the pool.
    pub fn exchange_conditions(&self, lan: &Gossip, tasks: &Tasks) {
        self.shared.conditions.exchange(&self.router, lan, tasks);
    }

    /// Lists the conditions of the datacenter, as far as the token may see them. Fails only if the token is unknown.
    ///
    /// Without servers no token is known, so a caller on this host then gets the types of this agent's conditions.
    pub fn conditions(&self, is_local_caller: bool) -> BoxFuture<'_, Result<Conditions, Error>> {
        self.shared.conditions.list(&self.router, is_local_caller).boxed()
    }

    /// Counts for each kind the agents that have it. None on a client.
    pub fn agents_by_condition(&self) -> Option<BTreeMap<Kind, usize>> {
        self.is_server().then(|| self.shared.conditions.agents_by_kind())
    }
}
