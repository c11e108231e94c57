//! Why telemetry cannot start, in which case the agent exits.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0} (telemetry.dogstatsd_addr)")]
    DogstatsdAddress(AddressError),
    #[error("start a thread")]
    Thread(#[source] io::Error),
}

#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error("address {0}: missing port in address, give it as host:port")]
    MissingPort(String),
    #[error("address {0}: invalid port, give the address as host:port")]
    InvalidPort(String),
}
