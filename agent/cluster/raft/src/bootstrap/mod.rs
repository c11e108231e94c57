//! Forms a cluster of `bootstrap_expect` servers. `plan` decides which servers, `agreement` is what each of them
//! keeps on disk, `initialize` starts Raft, and `coordinator` runs all of it.

pub(super) mod agreement;
mod coordinator;
pub(super) mod initialize;
pub(super) mod plan;
mod seed;

pub use self::coordinator::{BootstrapCoordinator, JoinTargets};
pub use self::plan::BootstrapConfig;
pub use self::seed::{Seed, Takeover};
