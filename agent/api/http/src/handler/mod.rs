//! The types that all handlers work with: the request and its permissions, responses and errors.

pub(crate) mod access;
mod body_budget;
mod check_and_set;
pub mod context;
pub(crate) mod error;
mod large_writes;
pub(crate) mod layout;
pub(crate) mod memory_budget;
pub(crate) mod params;
pub(crate) mod relay_error;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod uuid_param;
