//! Requests that are no plain read or write.

pub mod keyring;
pub(crate) mod prepared_query;
pub mod topology;
