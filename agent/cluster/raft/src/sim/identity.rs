//! Changes the identity of machines: new or swapped addresses, copied machines. As in production,
//! gossip informs all servers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use shared_events::Role;
use tokio::time::sleep;

use super::disk::held;
use super::schedule::{FOUNDERS, MACHINES};
use super::world::{Machine, STEP, World};
use crate::GossipServer;
use crate::node::Raft;

/// By then a copied machine has learned that it is a copy.
const COPY_KNOWN_AFTER: Duration = Duration::from_secs(35);

impl World {
    /// Publishes the running servers, as gossip does.
    pub(super) fn gossip(&self) {
        let up = self.machines.iter().filter(|machine| machine.up.is_some());
        let one = |machine: &Machine| GossipServer {
            id: machine.id,
            name: machine.name.clone(),
            address: machine.at.to_string(),
            datacenter: "dc1".to_owned(),
            expect: FOUNDERS as u32,
            bootstrap: false,
            snapshot: None,
            may_have_cluster: false,
        };
        let now: Vec<GossipServer> = up.map(one).collect();
        self.seen.send_if_modified(|before| {
            let changed = **before != now;
            *before = Arc::new(now);
            changed
        });
    }

    fn fresh_address(&mut self) -> SocketAddr {
        self.addresses += 1;
        SocketAddr::from(([10, 0, 1, self.addresses], 8300))
    }

    /// Restarts machines with new addresses.
    pub(super) fn moves(&mut self, who: &[usize]) {
        for n in who {
            self.stop(*n, false);
            self.machines[*n].at = self.fresh_address();
        }
    }

    /// Restarts two machines with swapped addresses.
    pub(super) fn swaps(&mut self, one: usize, other: usize) {
        self.stop(one, false);
        self.stop(other, false);
        let at = self.machines[one].at;
        self.machines[one].at = std::mem::replace(&mut self.machines[other].at, at);
    }

    /// Starts a copy beside the original machine. It must never take part in the cluster.
    pub(super) async fn copies(&mut self, n: usize) {
        self.heal();
        self.settle().await;
        if self.is_over() || self.machines[n].up.is_none() {
            return;
        }
        let disk = self.machines[n].disk.crash(&mut self.rng);
        let id = self.machines[n].id;
        let name = format!("{}'", self.machines[n].name);
        let at = self.fresh_address();
        let on_at = Some(clock::now());
        self.machines.push(Machine {
            name,
            id,
            at,
            disk,
            old_disk: None,
            noted: true,
            may_diverge: false,
            starts: 0,
            up: None,
            on_at,
        });
        // Clients pause: their operations would take time and test nothing.
        let running = std::mem::replace(&mut *held(&self.running), vec![None; MACHINES]);
        let until = clock::now() + COPY_KNOWN_AFTER;
        while clock::now() < until && !self.is_over() {
            self.supervise().await;
            sleep(STEP).await;
        }
        *held(&self.running) = running;
        // A server without a vote starts no election and does not learn that it is a copy.
        let votes =
            |raft: &Raft| raft.state().borrow().peers.iter().any(|peer| peer.voter && peer.id == id.to_string());
        let copy = self.machines.last().and_then(|machine| machine.up.as_ref());
        if !copy.is_some_and(|(raft, _)| raft.is_copy() || !votes(raft)) {
            self.violation(format!("the copy of s{n} does not know that it is one"));
        }
    }

    /// Checks that no copy leads.
    pub(super) fn check_copies(&mut self) {
        let leads = |machine: &&Machine| {
            machine.up.as_ref().is_some_and(|(raft, _)| raft.state().borrow().role == Role::Leader)
        };
        if let Some(copy) = self.machines[MACHINES..].iter().find(leads) {
            let text = format!("{} leads, and is a copy", copy.name);
            self.violation(text);
        }
    }
}
