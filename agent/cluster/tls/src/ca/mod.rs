//! The built-in CA, which signs the certificates of services and of `auto_encrypt`. Sends and stores nothing.
//!
//! `roots` makes and rotates roots, `leaf_certificates` has requests and their certificates, `settings` reads the
//! configuration.

mod leaf_certificates;
mod roots;
mod settings;
#[cfg(test)]
mod tests;

use std::time::Duration;

use shared_api::ca::OPTIONS;
use shared_api::options::OptionError;
use shared_go::duration::format;
use shared_time::WallTime;
use shared_x509::identity::IdentityError;

pub use self::leaf_certificates::{Lifetime, Request, Signer, Subject, check_dns_name, renewal_time, request};
pub use self::roots::{check_initial, configure, without_old_roots};
pub use self::settings::{Settings, given_root_expiry, initial_configuration, normalize, option_name};
use crate::pki;

/// Certificates are backdated by this time, for agents whose clocks are behind.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Why the CA refused an operation. Nothing changed, and no message contains a part of a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the CA provider {0:?} is not supported: change to \"consul\" with `connect ca set-config`")]
    Provider(String),
    #[error("the key of the CA's root is in another datacenter: make a new root with `connect ca set-config`")]
    NoKey,
    #[error("Provider State is read-only. It must be omitted or identical to the current value")]
    State,
    #[error(transparent)]
    Option(#[from] OptionError),
    #[error("the CA has no option {0:?}: use one of {known}", known = OPTIONS.join(", "))]
    UnknownOption(String),
    #[error("the option {0} is given in two spellings: remove one")]
    RepeatedOption(&'static str),
    #[error("the CA's root expired at {0}: rotate it with `connect ca set-config`")]
    RootExpired(WallTime),
    #[error("the CA's root is not valid before {0}: wait until then, or compare the clocks")]
    RootNotYetValid(WallTime),
    #[error(
        "the current root cannot cross-sign the new one: {0}; ForceWithoutCrossSigning rotates anyway, and whoever \
         trusts only the current root then refuses new certificates"
    )]
    CrossSigned(pki::Error),
    #[error("leaf cert TTL must be greater or equal than {}", format(*.0))]
    LeafTtlTooShort(Duration),
    #[error("leaf cert TTL must be less than {}", format(*.0))]
    LeafTtlTooLong(Duration),
    #[error("RootCertTTL must be from twice the LeafCertTTL to 100 years")]
    RootTtl,
    #[error("cluster_id cannot be part of a domain name: use a UUID")]
    ClusterId,
    #[error("must provide a private key when providing a root cert")]
    RootWithoutKey,
    #[error(
        "keys of type {0:?} with {1} bits are not generated: choose ec with 256, 384 or 521 bits, rsa with \
         2048 or 4096, or set PrivateKey"
    )]
    KeyType(String, usize),
    #[error("the CA's PrivateKey and RootCert: {0}")]
    Identity(#[from] IdentityError),
    #[error(
        "The current CA Provider does not support cross-signing. You can try again with ForceWithoutCrossSigningSet but \
         this may cause disruption - see documentation for more."
    )]
    CrossSigning,
    #[error("the CA has {0} roots: wait until old ones are dropped, twice the LeafCertTTL after their rotation")]
    TooManyRoots(usize),
    #[error("the CSR is no certificate signing request in PEM")]
    Request,
    #[error("the CSR is not signed by its key")]
    RequestSignature,
    #[error("the CSR must have one URI, the SPIFFE ID of a service or an agent")]
    SpiffeId,
    #[error("a certificate may not have the name {0:?}: it is no DNS name")]
    Name(String),
    #[error("a certificate may not have the name {0:?}: it could pose as server.DATACENTER.DOMAIN")]
    ServerName(String),
    #[error("the CSR may have only DNS names, IP addresses and a URI")]
    NameType,
    #[error("SPIFFE ID in CSR from a different {what}: {found}, we are {ours}")]
    Foreign { what: &'static str, found: String, ours: String },
    #[error(transparent)]
    Pki(#[from] pki::Error),
    #[error("{0}")]
    Encode(#[from] rcgen::Error),
}
