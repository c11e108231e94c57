//! The leader's response to disks that cannot store entries. If the leader's own disk is full or hangs, it transfers
//! the leadership to a voter whose disk works; without such a voter it stays the leader. If the disks of too many
//! followers are full, it refuses writes with that cause; for disks that hang, writes wait. `node` starts it.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_events::{RaftState, Role};
use shared_time::Moment;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::election::timing::SYNC_MAX;
use super::membership::changes::{ChangeError, Follower, Reconfiguration};
use super::membership::peer_directory::Suffrage;
use super::storage::log::{LogStore, SLOW_AFTER};

/// The pause between two searches for a voter with disk space.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// A disk counts as slow for this long after a slow operation.
const SLOW_FOR: Duration = Duration::from_secs(60);
/// The leader asks the followers about their disks when it has committed nothing for this long.
const STALLED_AFTER: Duration = Duration::from_secs(1);

/// Watches the reason why no quorum can store entries. The value is `None` while a quorum can.
pub(super) type Stall = watch::Receiver<Option<Arc<str>>>;

pub(super) fn start(raft: Reconfiguration, log: LogStore, tasks: &Tasks) -> Stall {
    let end = tasks.token();
    let (stall, receiver) = watch::channel(None);
    tasks.spawn("raft-disk-faults", async move {
        let all =
            async { tokio::join!(watch_space(&raft, &log), watch_hangs(&raft, &log), watch_quorum(&raft, &stall)) };
        end.run_until_cancelled(all).await;
    });
    receiver
}

/// Returns whether an operation of this server's disk is slow, or was lately.
pub(super) fn watch_slowness(log: &LogStore, tasks: &Tasks) -> watch::Receiver<bool> {
    let end = tasks.token();
    let mut busy = log.busy_since();
    let (is_slow, receiver) = watch::channel(false);
    let watch = async move {
        loop {
            if timeout(SLOW_FOR, slow_operation(&mut busy)).await.is_err() {
                is_slow.send_replace(false);
                slow_operation(&mut busy).await;
            }
            is_slow.send_replace(true);
            sleep(SLOW_AFTER).await;
        }
    };
    tasks.spawn("raft-slow-disk", async move {
        end.run_until_cancelled(watch).await;
    });
    receiver
}

/// Returns when a disk operation has become slow.
async fn slow_operation(busy: &mut watch::Receiver<Option<Moment>>) {
    while let Ok(Some(since)) = busy.wait_for(Option::is_some).await.map(|since| *since) {
        sleep((since + SLOW_AFTER).since(clock::now())).await;
        if *busy.borrow() == Some(since) {
            return;
        }
    }
    std::future::pending().await
}

async fn watch_space(raft: &Reconfiguration, log: &LogStore) {
    let mut no_space = log.no_space();
    let mut state = raft.state.clone();
    loop {
        // Both waits fail only when Raft has ended.
        if no_space.wait_for(Option::is_some).await.is_err()
            || state.wait_for(|state| state.role == Role::Leader).await.is_err()
        {
            return;
        }
        if no_space.borrow().is_some() {
            hand_over(raft, "is full").await;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn watch_hangs(raft: &Reconfiguration, log: &LogStore) {
    let mut busy = log.busy_since();
    while let Ok(Some(since)) = busy.wait_for(Option::is_some).await.map(|since| *since) {
        sleep((since + SYNC_MAX).since(clock::now())).await;
        let hangs = || *busy.borrow() == Some(since);
        if hangs() {
            metrics::counter!("quorate.raft.disk_hangs").increment(1);
            tracing::error!(
                target: "agent.server.raft",
                "the disk of the Raft log hangs: a write has not ended within {SYNC_MAX:?}; check the disk"
            );
        }
        while hangs() {
            hand_over(raft, "hangs").await;
            sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn watch_quorum(raft: &Reconfiguration, stall: &watch::Sender<Option<Arc<str>>>) {
    let mut state = raft.state.clone();
    let is_pending = |state: &RaftState| state.role == Role::Leader && state.last_log > state.commit;
    while let Ok(commit) = state.wait_for(is_pending).await.map(|state| state.commit) {
        let has_moved = |state: &RaftState| !is_pending(state) || state.commit != commit;
        sleep(STALLED_AFTER).await;
        while !has_moved(&state.borrow()) {
            let cause = stall_cause(raft).await;
            if let Some(cause) = &cause
                && stall.borrow().is_none()
            {
                tracing::error!(target: "agent.server.raft", "{cause}");
            }
            stall.send_replace(cause);
            let _ = timeout(STALLED_AFTER, state.wait_for(has_moved)).await;
        }
        stall.send_if_modified(|cause| cause.take().is_some());
    }
}

/// Returns an error text that names the voters whose disks are full, if the remaining voters are no quorum.
async fn stall_cause(raft: &Reconfiguration) -> Option<Arc<str>> {
    let mut names = Vec::new();
    for follower in raft.followers() {
        if is_voter(raft, &follower) && raft.is_full(follower.id.into()).await {
            names.push(raft.peers.name_of(follower.id.into()));
        }
    }
    let voters = raft.state.borrow().peers.iter().filter(|peer| peer.voter).count();
    let is_stalled = !names.is_empty() && voters.saturating_sub(names.len()) <= voters / 2;
    let names = names.join(", ");
    is_stalled.then(|| format!("no quorum can store writes: the disk is full on {names}; see the log there").into())
}

/// Transfers the leadership to the most up-to-date voter whose disk works. `fault` completes the log text "this
/// server's disk …".
async fn hand_over(raft: &Reconfiguration, fault: &str) {
    let mut followers = raft.followers();
    followers.sort_by_key(|follower| Reverse(follower.matched));
    for follower in followers {
        let is_candidate = is_voter(raft, &follower) && raft.answers(&follower);
        if !is_candidate || raft.takes_entries(follower.id.into()).await != Some(true) {
            continue;
        }
        match raft.transfer_leadership(Some(follower.id)).await {
            Ok(name) => {
                let text = format!("this server's disk {fault}: it handed the leadership over");
                return tracing::warn!(target: "agent.server.raft", to = %name, "{text}");
            }
            // An unknown outcome is expected here: a server whose disk hangs cannot store its successor's term, and so
            // does not see the transfer succeed.
            Err(ChangeError::Unknown(_)) => {
                let text = format!("this server's disk {fault}: it asked another server to take the leadership");
                return tracing::warn!(target: "agent.server.raft", to = %raft.peers.name_of(follower.id.into()), "{text}");
            }
            Err(error) => tracing::warn!(
                target: "agent.server.raft",
                { to = %follower.id, error = %error },
                "this server's disk {fault}, and it cannot hand the leadership over"
            ),
        }
    }
}

fn is_voter(raft: &Reconfiguration, follower: &Follower) -> bool {
    raft.peers.suffrage_of(follower.id.into()) == Some(Suffrage::Voter)
}
