//! The state of a simulation. Only the one running thread uses it.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash};
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::descriptors::Descriptors;
use crate::host::{Host, HostState};
use crate::network::Network;
use crate::process::{Process, ProcessState, Stdio};
use crate::scheduler::Scheduler;

/// The result of a system call, or its `errno`.
pub(crate) type Result<T> = std::result::Result<T, libc::c_int>;

/// Never contended, so that locking it makes no system call.
static KERNEL: Mutex<Option<Kernel>> = Mutex::new(None);

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) struct Kernel {
    /// The time since the start of the simulation.
    pub now: Duration,
    pub rng: SmallRng,
    pub is_chaotic: bool,
    /// A digest of each switch between threads and each packet, with its time.
    pub trace: DefaultHasher,
    pub scheduler: Scheduler,
    pub hosts: Vec<HostState>,
    pub processes: Vec<ProcessState>,
    pub descriptors: Descriptors,
    pub network: Network,
    /// The owner of each real file that a simulated process has open, by descriptor.
    pub files: BTreeMap<libc::c_int, Process>,
    /// Numbers the hard links of `directories`.
    pub saved_entries_total: u64,
}

impl Kernel {
    pub(crate) fn record(&mut self, event: impl Hash) {
        (self.now, event).hash(&mut self.trace);
    }
}

/// Starts the simulation. The calling thread becomes the first process, on a host that has only its loopback addresses.
pub(crate) fn boot(seed: u64) {
    let host = Host::FIRST;
    let kernel = Kernel {
        now: Duration::ZERO,
        rng: SmallRng::seed_from_u64(seed),
        is_chaotic: false,
        trace: DefaultHasher::new(),
        scheduler: Scheduler::new(host),
        hosts: vec![HostState::new(Ipv4Addr::LOCALHOST.into())],
        processes: vec![ProcessState::new(host, &[], Stdio::default())],
        descriptors: Descriptors::default(),
        network: Network::default(),
        files: BTreeMap::new(),
        saved_entries_total: 0,
    };
    *KERNEL.lock().expect("the kernel has not panicked") = Some(kernel);
    set_simulated(true);
}

/// Whether the calling thread belongs to a simulation.
pub fn is_simulated() -> bool {
    IS_SIMULATED.get()
}

pub(crate) fn set_simulated(is_simulated: bool) {
    IS_SIMULATED.set(is_simulated);
}

/// Enters the kernel. Its own calls of the C library reach the real one.
#[track_caller]
pub(crate) fn with<T>(act: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(IS_SIMULATED.replace(false), "this thread belongs to no simulation: begin the test with simulate!()");
    let mut kernel = KERNEL.lock().expect("the kernel has not panicked");
    let result = act(kernel.as_mut().expect("a simulated thread has a kernel"));
    drop(kernel);
    set_simulated(true);
    result
}
