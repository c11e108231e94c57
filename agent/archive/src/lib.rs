//! PURE: Consul's snapshot archive, in which a cluster is backed up and moves from Consul to Quorate and back.
//!
//! `container` is the gzipped tar with its checksums, `state_file` the records of its file `state.bin`, and `record`
//! their fields. Everything is read and written as a stream, so an archive takes little memory whatever its size.
//!
//! Consul's agents send each other the same records, so `consul_rpc` and `backend` use their conversions too;
//! `catalog_rows` has those that only such answers have.

mod access_control;
pub mod catalog_rows;
mod container;
mod export;
mod import;
pub mod normal_form;
pub mod record;
#[cfg(test)]
mod restore_tests;
mod settings;
mod state_file;
#[cfg(test)]
mod tests;

pub use self::access_control::{
    adoption, from_micros, from_policy, from_role, from_token, to_micros, to_policy, to_role, to_token,
};
pub use self::container::{Error, Metadata, Server, read, write};
pub use self::export::{Export, from_autopilot, from_check, from_key, from_service};
pub use self::import::{
    Contents, Unused, convert, to_autopilot, to_check, to_key, to_prepared_query, to_service, to_session,
};
pub use self::state_file::{Record, StateError, StateReader, StateWriter};
