//! The JSON bodies of Consul's HTTP API, byte for byte as 1.8.7 writes them.
//!
//! Unknown fields are ignored when reading. These structs have no logic; each module converts them to its own types.

pub mod acl;
pub mod agent;
pub mod catalog;
pub mod coordinate;
pub mod event;
pub mod health;
pub mod kv;
pub mod operator;
pub mod prepared_query;
pub mod query;
pub mod registration;
pub mod service_options;
pub mod session;
pub mod txn;
