//! Answers the methods that are one call of the backend, in a file for each of its families.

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
