//! Finds out whether a server that starts at a new address has moved or was copied: the original of a copy still
//! answers at the address in the configuration. `node` starts it, and `campaign` asks before each election.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Pool, Service, payload};
use agent_runtime::clock;
use tokio::time::{sleep, timeout};

use super::message::{Message, Response};
use super::request;
use crate::election::observations::Observations;
use crate::types::ServerId;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) struct CopyProbe {
    pub(crate) id: ServerId,
    pub(crate) pool: Pool,
    pub(crate) observed: Observations,
}

impl CopyProbe {
    /// Asks for as long as the configuration has this server's former address.
    pub(crate) async fn run(self) {
        while self.former_address().is_some() && !self.is_copy().await {
            sleep(INTERVAL).await;
        }
    }

    /// Asks now whether another server with this ID answers at the former address, and takes this one out of Raft if so.
    pub(crate) async fn is_copy(&self) -> bool {
        let elections = &self.observed.elections;
        // An answer with this server's own address proves nothing: on a host with both addresses, this server itself
        // answers.
        if let Some(former) = self.former_address()
            && let Ok(Some(Response::Address(address))) = timeout(TIMEOUT, self.ask(former)).await
            && address != elections.own_address()
        {
            elections.mark_as_copy();
        }
        elections.is_copy()
    }

    /// `None` for a sole voter, since a copy of it could not falsify any vote.
    fn former_address(&self) -> Option<SocketAddr> {
        let Observations { peers, elections, .. } = &self.observed;
        let configured = peers.configured_address_of(self.id).filter(|address| *address != elections.own_address())?;
        if peers.voter_count() > 1 { configured.parse().ok() } else { None }
    }

    /// Uses a new connection, because a dial that began during a partition can stay pending for seconds after it.
    async fn ask(&self, address: SocketAddr) -> Option<Response> {
        let connection = self.pool.open_unpooled(address).await.ok()?;
        let request = request::encode(&self.pool, self.id, Message::Address);
        payload::decode(&connection.call(Service::Raft, request, clock::now() + TIMEOUT).await.ok()?).ok()
    }
}
