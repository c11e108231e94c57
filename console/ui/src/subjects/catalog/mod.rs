//! The lists of the catalog that have no tab. The palette opens them.

pub mod all_instances;
pub mod config_entries;
pub mod intentions;
pub mod nodes;
pub mod queries;
