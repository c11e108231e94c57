//! PURE: converts between the replicated state and Consul's snapshot archive, in which a cluster is backed up and moves
//! from Consul to Quorate and back.
//!
//! Only this conversion needs the store, so the layers below are packages of their own: `shared/snapshot` is the
//! gzipped tar with its checksums, and `agent-state-file` has the records of its file `state.bin`. Everything is read
//! and written as a stream, so an archive takes little memory whatever its size.

mod access_control;
mod ca;
mod export;
mod import;
mod json;
#[cfg(test)]
mod restore_tests;
#[cfg(test)]
mod tests;

pub use self::access_control::adoption;
pub use self::ca::restored_authority;
pub use self::export::Export;
pub use self::import::{Contents, Unused, convert, survey};
pub use self::json::to_json;
