//! Answers the RPC methods that map to one read of the backend, with a file for each family of methods.

pub(crate) mod acl;
pub(crate) mod ca;
pub(crate) mod catalog;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod login;
pub(crate) mod operator;
pub(crate) mod prepared_query;
pub(crate) mod replication;
pub(crate) mod session;
