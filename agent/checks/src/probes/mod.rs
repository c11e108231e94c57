//! One run of each kind of check. Each returns the status and the output; `runner` repeats it.

pub(super) mod alias;
pub(super) mod clients;
pub(super) mod connect;
pub(super) mod docker;
mod go_errors;
pub(super) mod grpc;
pub(super) mod http;
#[cfg(feature = "legacy-tls")]
mod legacy_tls;
pub(super) mod script;
#[cfg(test)]
mod tests;
