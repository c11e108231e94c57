//! Actions on the members of a pool.

mod departure;
pub mod force_leave;
pub mod join;
pub mod leave;
pub mod maintain;
pub mod prune;
pub mod remove_node;
