//! The handlers, by the families of their paths. `table` lists all endpoints, and says how to add one.

mod acl;
pub(crate) mod agent;
mod ca;
mod catalog;
mod changes;
mod convert;
mod coordinate;
mod kv;
mod operator;
mod prepared_query;
mod session;
mod snapshot;
mod status;
pub(crate) mod table;
mod txn;
mod unsupported;
mod user_event;
