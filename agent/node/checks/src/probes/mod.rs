//! One run of each kind of check. Each returns the status and the output; `runner` repeats it.
//!
//! The error of a probe becomes the output of its check, so it is displayed in Go's words and with its cause.

pub(super) mod alias;
pub(super) mod clients;
pub(super) mod connect;
pub(super) mod docker;
mod go_errors;
pub(super) mod grpc;
pub(super) mod http;
pub(super) mod http2;
#[cfg(feature = "legacy-tls")]
mod legacy_tls;
pub(super) mod script;
#[cfg(test)]
mod tests;
mod tls_error;

/// The most bytes that are read of a response's body.
const BODY_BYTES_MAX: u64 = 16 << 20;
