//! The types that all handlers work with: the request and its permissions, responses and errors.

pub(crate) mod access;
pub(crate) mod error;
pub(crate) mod memory_budget;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod uuid_param;
