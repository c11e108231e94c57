//! Checks that a cluster is of use while a fault lasts: all servers know the leader, it accepts writes,
//! and a lock delay ends.

use std::time::Duration;

use agent_store::command::{
    Command, KvCommand, LockFields, NodeFields, Outcome, Registration, SessionCommand, SessionFields,
};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::client::{RunningServers, leader};
use super::seams;
use crate::Raft;
use crate::membership::changes::{ChangeError, TRANSFER_TIMEOUT};
use crate::storage::log::SLOW_AFTER;

const LOCK_DELAY: Duration = Duration::from_secs(1);

/// Runs the probe. `number` makes its names unique, and the error has the step that failed.
pub(super) async fn run(running: &RunningServers, number: u64) -> Result<(), String> {
    let name = format!("probe/{number}");
    let raft = leader(running).ok_or("no leader")?;
    let knows_leader = |server: &Raft| server.state().borrow().leader_id == Some(raft.id().to_string());
    if !running.lock().iter().flatten().all(knows_leader) {
        return Err("a server does not know the leader".to_owned());
    }
    let write = async |command: Command| match timeout(LOCK_DELAY, raft.write(command.clone())).await {
        Ok(Ok((_, Outcome::Done | Outcome::Cas(true)))) => Ok(()),
        other => Err(format!("{command:?} returned {other:?}")),
    };
    let node = NodeFields { name: name.clone(), ..NodeFields::default() };
    write(Registration { node, ..Registration::default() }.into()).await?;
    for id in [1, 2].map(|turn| Uuid::from_u64_pair(number, turn)) {
        let session = SessionFields { id, node: name.clone(), lock_delay: LOCK_DELAY, ..SessionFields::default() };
        write(Command::Session(SessionCommand::Create(Box::new(session)))).await?;
        let lock = LockFields { key: name.clone(), value: id.to_string().into(), flags: 0, session: id };
        write(Command::Kv(KvCommand::Lock(Box::new(lock)))).await?;
        write(Command::Session(SessionCommand::Destroy { id })).await?;
        sleep(LOCK_DELAY + LOCK_DELAY / 10).await;
    }
    Ok(())
}

/// Writes while the disks of all followers pause.
pub(super) async fn with_slow_followers(running: &RunningServers, pause: Duration) -> Result<(), String> {
    let raft = leader(running).ok_or("no leader")?;
    let mut followers = raft.state().borrow().peers.clone();
    followers.retain(|peer| peer.id != raft.id().to_string());
    followers.iter().for_each(|peer| seams::hang(&peer.node));
    let node = NodeFields { name: "slow".to_owned(), ..NodeFields::default() };
    let mut writing = std::pin::pin!(raft.write(Registration { node, ..Registration::default() }.into()));
    let early = timeout(pause, &mut writing).await;
    followers.iter().for_each(|peer| seams::slow(&peer.node, None));
    if let Ok(result) = early {
        return Err(format!("the write returned {result:?} during the pause"));
    }
    writing.await.map(drop).map_err(|error| format!("the write returned {error:?}"))
}

/// Transfers the leadership to a follower whose disk has hung for the time `after`, and writes. Once the follower knows
/// that its disk is slow, the leader must refuse.
pub(super) async fn transfer_to_hanging(running: &RunningServers, after: Duration) -> Result<(), String> {
    let raft = leader(running).ok_or("no leader")?;
    let peers = raft.state().borrow().peers.clone();
    let target = peers.iter().find(|peer| peer.id != raft.id().to_string()).ok_or("no follower")?;
    seams::hang(&target.node);
    sleep(after).await;
    let transfer_and_write = async {
        let outcome = raft.reconfiguration().transfer_leadership(target.id.parse().ok()).await;
        let is_refused = matches!(&outcome, Err(ChangeError::Refused(text)) if text.ends_with("cannot lead"));
        if after > SLOW_AFTER && !is_refused {
            return Err(format!("the transfer returned {outcome:?}"));
        }
        let node = NodeFields { name: "transferred".to_owned(), ..NodeFields::default() };
        let command: Command = Registration { node, ..Registration::default() }.into();
        while leader(running).unwrap_or_else(|| raft.clone()).write(command.clone()).await.is_err() {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    timeout(TRANSFER_TIMEOUT, transfer_and_write).await.map_err(|_| format!("no write within {TRANSFER_TIMEOUT:?}"))?
}
