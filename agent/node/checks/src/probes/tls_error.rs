//! Why a check has no TLS connection, with rustls or with the client for old servers.

use shared_client::Failure;

use super::connect::DialError;
use super::http::proxy::ProxyError;

#[derive(Debug, thiserror::Error)]
pub(super) enum TlsError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error("x509: {0:?} is not a valid server name")]
    InvalidName(String),
    /// The TLS handshake failed, which includes a certificate that is not trusted.
    #[error("{0}")]
    Handshake(Failure),
    #[cfg(not(feature = "legacy-tls"))]
    #[error("{0}; this binary is built without TLS 1.0, TLS 1.1 and the cipher suites of that time")]
    LegacyDisabled(Failure),
    #[cfg(feature = "legacy-tls")]
    #[error("set up the client: {0}")]
    LegacyClient(std::sync::Arc<s2n_tls::error::Error>),
    #[cfg(feature = "legacy-tls")]
    #[error("tls: {0}")]
    LegacyHandshake(s2n_tls::error::Error),
    #[cfg(feature = "legacy-tls")]
    #[error("tls: the server has no certificate")]
    NoCertificate,
}
