//! The faults that `console demo` injects into its own agents.

use serde::{Deserialize, Serialize};

/// Faults that the demo can inject into one of its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DemoAction {
    /// Kills the process, as in a crash.
    Kill,
    /// Stops the process with SIGSTOP; the second time, resumes it.
    Pause,
    /// Restarts the process with its data directory.
    Start,
    /// Drops all traffic between this node and the others; the second time, restores it.
    Isolate,
}

/// A fault that a node of the demo has now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DemoFault {
    pub node: String,
    pub kind: FaultKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    Killed,
    Paused,
    Isolated,
}
