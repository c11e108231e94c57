//! The hosts of test networks, and a simulated network with its faults.

use std::fs::File;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use agent_simulator::Link;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

#[derive(Debug)]
pub struct Host {
    pub address: String,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Namespace(File),
    Simulated(agent_simulator::Host),
}

impl Host {
    pub fn of_namespace(address: String, namespace: File) -> Self {
        Self { address, kind: Kind::Namespace(namespace) }
    }

    /// Adds a host to the simulation.
    pub fn simulated(address: String) -> Self {
        let machine = agent_simulator::Host::add(address.parse().expect("an IP address"));
        Self { address, kind: Kind::Simulated(machine) }
    }

    /// Returns the simulated machine, for its faults and the sizes of its disk and memory.
    #[track_caller]
    pub fn machine(&self) -> agent_simulator::Host {
        let Kind::Simulated(machine) = self.kind else { panic!("{} is a real host", self.address) };
        machine
    }

    /// Runs `act` on this host, so that the processes and sockets that it creates belong to the host.
    pub fn within<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        let Kind::Namespace(namespace) = &self.kind else { return self.machine().within(act) };
        let enter = || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).expect("the host");
            act()
        };
        std::thread::scope(|scope| scope.spawn(enter).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Simulated hosts with the addresses of the guides, from 172.20.20.10 on.
pub struct Lan {
    pub hosts: Vec<Arc<Host>>,
}

impl Lan {
    pub fn new(count: usize) -> Self {
        Self { hosts: (0..count).map(|at| Arc::new(Host::simulated(format!("172.20.20.{}", 10 + at)))).collect() }
    }

    /// Blocks packets in one direction.
    pub fn cut(&self, from: &[usize], to: &[usize]) {
        for (from, to) in from.iter().flat_map(|from| to.iter().map(move |to| (*from, *to))) {
            self.hosts[from].machine().change_link(self.hosts[to].machine(), |link| link.is_cut = true);
        }
    }

    /// Blocks packets between two groups of hosts, in both directions.
    pub fn part(&self, these: &[usize], those: &[usize]) {
        self.cut(these, those);
        self.cut(those, these);
    }

    /// Removes the faults of all links.
    pub fn heal(&self) {
        self.change_all_links(|link| *link = Link::default());
    }

    /// Sets the loss probability and the delay of all packets.
    pub fn worsen(&self, loss: f64, delay: Duration) {
        self.change_all_links(|link| *link = Link { loss, delay, ..*link });
    }

    /// Changes both directions of the link between two hosts.
    pub fn change_link(&self, a: usize, b: usize, change: impl Fn(&mut Link)) {
        for (from, to) in [(a, b), (b, a)] {
            self.hosts[from].machine().change_link(self.hosts[to].machine(), &change);
        }
    }

    fn change_all_links(&self, change: impl Fn(&mut Link)) {
        for a in 0..self.hosts.len() {
            (0..a).for_each(|b| self.change_link(a, b, &change));
        }
    }
}
