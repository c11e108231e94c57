//! Actions on service instances.

pub mod deregister;
