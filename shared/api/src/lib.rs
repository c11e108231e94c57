//! Consul's records and bodies. Each is one type for the JSON API, byte for byte as 1.8.7 writes it, and for the
//! MessagePack of Consul's RPC and snapshot archives; `encoding` has the fields that differ between the two.
//!
//! Missing fields have Go's zero value, unknown ones are ignored. Lists and maps are optional where Go's nil differs
//! from empty. The store converts its own records, which are validated and typed, to and from these.
//!
//! Agent, commands and console all use these types, so that each record of Consul is defined once.

pub mod acl;
pub mod address;
pub mod agent;
pub mod ca;
pub mod catalog;
pub mod changes;
pub mod conditions;
pub mod coordinate;
pub mod encoding;
pub mod event;
pub mod health;
pub mod kv;
pub mod kv_history;
pub mod login;
pub mod normal_form;
pub mod operator;
pub mod options;
pub mod prepared_query;
pub mod query;
pub mod registration;
pub mod remote_exec;
pub mod sandbox;
pub mod self_test;
pub mod server_health;
pub mod service_options;
pub mod session;
pub mod settings;
pub mod snapshot;
pub mod top;
pub mod trash;
pub mod txn;
pub mod wan_address;
