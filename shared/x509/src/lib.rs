//! X.509 certificates, signing requests and keys, decoded and encoded by the crates `der` and `x509-cert`.
//!
//! Parsing verifies nothing; `verifier` does.
//!
//! Agent and console share this package, so that all their TLS connections accept the same certificates.

mod certificate;
pub mod encode;
pub mod host_roots;
pub mod identity;
pub mod key;
mod signing_request;
mod tls_failure;
pub mod verifier;

pub use self::certificate::{Certificate, valid_until};
pub use self::signing_request::{AlternativeName, SigningRequest};
pub use self::tls_failure::{explain_alert, explain_certificate};

/// Converts a server name that a user has given into the name to send and verify in TLS.
///
/// rustls takes only valid host names, so `*.DOMAIN` becomes `_.DOMAIN`. That name matches the wildcard certificate,
/// and no real host has it.
pub fn server_name(given: &str) -> String {
    let name = given.trim_end_matches('.');
    name.strip_prefix("*.").map_or_else(|| name.to_owned(), |domain| format!("_.{domain}"))
}
