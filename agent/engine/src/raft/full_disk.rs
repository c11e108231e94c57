//! Transfers the leadership when the leader's disk is full, to a voter with free space, which can accept writes. If
//! there is no such voter, the leader stays and refuses writes. `node` starts it.

use std::cmp::Reverse;
use std::time::Duration;

use shared::event::Role;
use tokio::time::sleep;

use super::membership::changes::{Follower, Reconfiguration};
use super::membership::peer_directory::Suffrage;
use super::storage::log::LogStore;
use super::transport::message::{Message, Response};
use super::transport::request;
use crate::rpc::Priority;
use crate::tasks::Tasks;

/// Between searches for a voter with space.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Followers whose last response is older than this are not asked.
const SILENCE_MAX: Duration = Duration::from_secs(1);

pub(super) fn start(raft: Reconfiguration, log: LogStore, tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("raft-full-disk", async move {
        end.run_until_cancelled(run(raft, log)).await;
    });
}

async fn run(raft: Reconfiguration, log: LogStore) {
    let (mut no_space, mut state) = (log.no_space(), raft.state.clone());
    loop {
        // Both fail only when Raft has ended.
        if no_space.wait_for(Option::is_some).await.is_err()
            || state.wait_for(|state| state.role == Role::Leader).await.is_err()
        {
            return;
        }
        if no_space.borrow().is_some() {
            hand_over(&raft).await;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn hand_over(raft: &Reconfiguration) {
    let mut followers = raft.followers();
    followers.sort_by_key(|follower| Reverse(follower.matched));
    for follower in followers {
        if follower.last_contact.is_none_or(|contact| contact > SILENCE_MAX) || !has_space(raft, &follower).await {
            continue;
        }
        match raft.transfer_leadership(Some(follower.id)).await {
            Ok(name) => {
                let text = "this server's disk is full: it handed the leadership over";
                return tracing::warn!(target: "agent.server.raft", to = %name, "{text}");
            }
            Err(error) => tracing::warn!(
                target: "agent.server.raft",
                { to = %follower.id, error = %error },
                "this server's disk is full, and it cannot hand the leadership over"
            ),
        }
    }
}

/// Whether the follower is a voter that takes entries. Earlier versions do not know the message; they stop when their
/// disk is full, so one that answers has space.
async fn has_space(raft: &Reconfiguration, follower: &Follower) -> bool {
    let id = follower.id.into();
    let Some(address) = raft.peers.address_of(id) else { return false };
    if raft.peers.suffrage_of(id) != Some(Suffrage::Voter) {
        return false;
    }
    match request::send(&raft.pool, Priority::Urgent, (id, address), Message::HasSpace, REQUEST_TIMEOUT).await {
        Ok(response) => matches!(response, Response::HasSpace(true)),
        Err(error) => error.is_unsupported(),
    }
}
