//! Reconnects the pool after a long network partition. Gossip tries a failed member only every half minute, but Raft
//! connects to a server as soon as the network allows, and then gossip can join it at once.

use std::collections::BTreeMap;

use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use uuid::Uuid;

use super::Autopilot;

impl Autopilot {
    /// Joins each server that gossip lists as failed when Raft reaches it. Returns only when Raft ends.
    pub(super) async fn reconnect_failed(&self) {
        let mut reached = self.raft.connections();
        let mut before = BTreeMap::new();
        loop {
            let now = reached.borrow_and_update().clone();
            let addresses = reconnected(&self.lan.members().borrow(), &before, &now);
            if !addresses.is_empty() {
                self.lan.join_unasked(addresses).await;
            }
            before = now;
            if reached.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The gossip addresses of failed servers with more Raft connections than before. Both maps count, by server ID, the
/// connections that were opened.
fn reconnected(members: &[MemberState], before: &BTreeMap<Uuid, u64>, now: &BTreeMap<Uuid, u64>) -> Vec<String> {
    let has_new_connection = |member: &&MemberState| {
        let id = ConsulServer::from_member(member).and_then(|server| server.tags.id.parse::<Uuid>().ok());
        id.is_some_and(|id| now.get(&id) > before.get(&id))
    };
    let failed = members.iter().filter(|member| member.status == MemberStatus::Failed);
    failed.filter(has_new_connection).map(|member| shared_go::addr::host_port(&member.address, member.port)).collect()
}

#[cfg(test)]
mod tests {
    use shared_events::Pool;

    use super::*;

    #[test]
    fn a_failed_server_is_joined_once_for_each_new_connection() {
        let id = Uuid::from_u128;
        let member = |n: u128, status| MemberState {
            pool: Pool::Lan,
            name: format!("n{n}"),
            address: format!("10.0.0.{n}"),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: [("role", "consul"), ("port", "8300"), ("vsn", "2"), ("build", "1.8.7:"), ("id", &id(n).to_string())]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        };
        let members = [member(1, MemberStatus::Alive), member(2, MemberStatus::Failed), member(3, MemberStatus::Left)];
        let all = |count| BTreeMap::from([1, 2, 3].map(|n| (id(n), count)));
        assert_eq!(reconnected(&members, &BTreeMap::new(), &all(1)), ["10.0.0.2:8301"]);
        assert_eq!(reconnected(&members, &all(1), &all(2)), ["10.0.0.2:8301"]);
        assert_eq!(reconnected(&members, &all(2), &all(2)), [""; 0]);
    }
}
