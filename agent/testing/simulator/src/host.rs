//! Simulated machines. Each has one address beside its loopback, a wall clock, a disk and a power switch.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::capacity::Capacity;
use crate::directories::DirtyEntries;
use crate::disk::{DirtyFile, Disk};
use crate::kernel::{self, Kernel};
use crate::network::Link;
use crate::process::{Exit, Process};
use crate::scheduler::Wait;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(pub(crate) usize);

pub(crate) struct HostState {
    pub address: IpAddr,
    pub has_power: bool,
    pub is_observer: bool,
    pub clock_error_ms: i64,
    pub rejected_tcp_ports: BTreeSet<u16>,
    pub disk: Disk,
    pub capacity: Capacity,
    /// The unsynced writes. Those of one file are in their order.
    pub dirty_files: Vec<DirtyFile>,
    /// The unsynced changes of directories, in their order.
    pub dirty_entries: Vec<DirtyEntries>,
}

impl HostState {
    pub(crate) fn new(address: IpAddr) -> Self {
        Self {
            address,
            has_power: true,
            is_observer: false,
            clock_error_ms: 0,
            rejected_tcp_ports: BTreeSet::new(),
            disk: Disk::default(),
            capacity: Capacity::default(),
            dirty_files: Vec::new(),
            dirty_entries: Vec::new(),
        }
    }
}

impl Host {
    pub(crate) const FIRST: Self = Self(0);

    /// Adds a host to the network. Packets to an address without a host are lost.
    pub fn add(address: IpAddr) -> Self {
        kernel::with(|kernel| {
            assert!(kernel.hosts.iter().all(|host| host.address != address), "two hosts have the address {address}");
            kernel.hosts.push(HostState::new(address));
            Self(kernel.hosts.len() - 1)
        })
    }

    /// Runs `act` on this host, so that the sockets, threads and processes that it creates belong to the host.
    pub fn within<T>(self, act: impl FnOnce() -> T) -> T {
        let enter = |host| kernel::with(|kernel| std::mem::replace(&mut kernel.scheduler.current().host, host));
        let previous = enter(self);
        let result = act();
        enter(previous);
        result
    }

    /// Kills the host's processes without a word to their peers, and loses any part of the unsynced writes.
    pub fn power_off(self) {
        kernel::with(|kernel| {
            kernel.host(self).has_power = false;
            kernel.forget_connections_of(self);
            for process in (0..kernel.processes.len()).map(Process) {
                if kernel.processes[process.0].host == self {
                    kernel.end_process(process, Exit::Killed);
                }
            }
            kernel.lose_unsynced_writes(self);
            kernel.lose_unsynced_entries(self);
        });
    }

    pub fn power_on(self) {
        kernel::with(|kernel| kernel.host(self).has_power = true);
    }

    /// Sets how far the wall clock is ahead of the true time.
    pub fn set_clock_error(self, ms: i64) {
        kernel::with(|kernel| kernel.host(self).clock_error_ms = ms);
    }

    /// Changes the link from this host to another one, in that direction only.
    pub fn change_link(self, to: Self, change: impl FnOnce(&mut Link)) {
        kernel::with(|kernel| change(kernel.network.links.entry((self, to)).or_default()));
    }

    /// Exempts the host's links from the delays of chaos mode. Slow requests overlap, and so hide anomalies of order.
    pub fn make_observer(self) {
        kernel::with(|kernel| kernel.host(self).is_observer = true);
    }

    /// Refuses TCP connections from other hosts to this port, as a firewall does.
    pub fn reject_tcp(self, port: u16) {
        kernel::with(|kernel| kernel.host(self).rejected_tcp_ports.insert(port));
    }

    pub fn change_disk(self, change: impl FnOnce(&mut Disk)) {
        kernel::with(|kernel| {
            change(&mut kernel.host(self).disk);
            kernel.scheduler.wake_all(Wait::Disk(self));
        });
    }
}

impl Kernel {
    pub(crate) fn host(&mut self, host: Host) -> &mut HostState {
        &mut self.hosts[host.0]
    }
}
