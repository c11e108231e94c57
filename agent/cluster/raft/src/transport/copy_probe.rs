//! Finds out whether a server that starts at a new address has moved or was copied: the original of a copy still
//! answers at the address in the configuration. `node` starts it.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Pool, Priority};
use agent_runtime::tasks::Tasks;

use super::message::{Message, Response};
use super::request;
use crate::election::observations::Observations;
use crate::types::ServerId;

const INTERVAL: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Starts a task that asks whether another server with this ID still answers at this server's former address, for as
/// long as the configuration has that address. A sole voter does not ask, since a copy of it could not falsify any
/// vote.
pub(crate) fn start(id: ServerId, pool: Pool, observed: Observations, tasks: &Tasks) {
    let own_address = observed.elections.own_address();
    let end = tasks.token();
    let probe = async move {
        let former_address = || {
            let configured = observed.peers.configured_address_of(id).filter(|address| *address != own_address)?;
            if observed.peers.voter_count() > 1 { configured.parse::<SocketAddr>().ok() } else { None }
        };
        while let Some(address) = former_address() {
            let response = request::send(&pool, Priority::Urgent, (id, address), Message::Address, TIMEOUT).await;
            // An answer with this server's own address proves nothing: on a host with both addresses, this server
            // itself answers.
            if matches!(response, Ok(Response::Address(address)) if address != own_address) {
                return observed.elections.mark_as_copy();
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tasks.spawn("raft-copy-probe", async move {
        end.run_until_cancelled(probe).await;
    });
}
