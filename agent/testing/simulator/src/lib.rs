//! A deterministic kernel for tests. It runs unchanged programs in one process, with time, threads, network, disks and
//! random numbers that all follow from a seed. `agent/testing/README.md` has its use and its limits.
//!
//! A test binary that links this package gets its `libc_calls` in place of the C library's. Threads outside a
//! simulation pass through them. Simulated threads are real ones that run one at a time, each until it blocks or is
//! preempted; when all are blocked, the clock jumps to the next event.
//!
//! [`Simulator`] and [`simulate!`] start a simulation; [`Host`] and [`Process`] are what a test does in it.

mod capacity;
mod chaos;
mod descriptors;
mod directories;
mod disk;
mod host;
mod kernel;
#[expect(unsafe_code, reason = "implements functions of the C library")]
mod libc_calls;
mod network;
mod process;
mod scheduler;
mod simulator;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;

pub use self::chaos::enable_chaos;
pub use self::disk::Disk;
pub use self::host::Host;
pub use self::kernel::is_simulated;
pub use self::libc_calls::addresses::set_name;
pub use self::network::{Chain, Link, Reject, packets_lost};
pub use self::process::{Exit, Process, Stdio};
pub use self::simulator::{Outcome, Simulation, Simulator, seeds};
