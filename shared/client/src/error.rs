//! Errors of the HTTP client, with the texts that Consul's own programs print.
//!
//! Callers tell cases apart by variant and by [`Failure`], never by text.

use std::error::Error as StdError;
use std::fmt;
use std::path::PathBuf;

use shared_go::os::{self, OpenError};
use shared_x509::{explain_alert, explain_certificate};

/// A failed request, or invalid settings.
///
/// After a failed write the outcome is unknown, except with [`Failure::Refused`], [`Failure::NoSuchHost`] and
/// [`Failure::Unreachable`], where the request was never sent.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("Unknown protocol scheme: {0}")]
    Scheme(String),
    /// A file that the settings name cannot be used.
    #[error("{what}{cause}")]
    File { what: &'static str, cause: FileError },
    #[error("both client cert and client key must be provided")]
    IncompleteClientCertificate,
    /// An unusable address, token or certificate in the settings.
    #[error("{0}")]
    Settings(String),
    #[error("{name} is {value:?}, but only the default namespace and partition are supported: unset it to use those")]
    EnterpriseVariable { name: &'static str, value: String },
    #[error("{name} is {value:?}: set it to true or false")]
    InvalidSwitch { name: &'static str, value: String },
    /// The operator has neither given nor accepted this `ssh://` address.
    #[error("ssh is used for other hosts only with --ssh-servers")]
    LoginWithheld,
    /// The path was not sent, because the agent or the HTTP library would normalize it into another one.
    #[error("the path {0} has an empty, \".\" or \"..\" segment, which the HTTP API does not take")]
    Path(String),
    /// The agent would ignore `?dc=`, and answer or act for its own datacenter. Nothing was sent.
    #[error("{path} is not forwarded to another datacenter: give the address of an agent in {datacenter}")]
    NotForwarded { path: String, datacenter: String },
    /// No response, or an incomplete one.
    #[error("{method} \"{url}\": {failure}")]
    Request { method: &'static str, url: String, failure: Failure },
    /// A response with another status than success.
    #[error("Unexpected response code: {code} ({body})")]
    Status { code: u16, body: String },
    /// A successful response with an invalid body.
    #[error("decode the answer to {url}: {cause}")]
    Decode { url: String, cause: String },
}

/// Why a file with a token or certificates cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("Couldn't parse PEM in: {0}")]
    NoPem(PathBuf),
}

impl Error {
    /// The failure of a request without a response.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Request { failure, .. } => Some(failure),
            _ => None,
        }
    }

    /// The status of an unsuccessful response.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Status { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// The reason why a request got no response. Displayed with the texts of Go's `net` and `net/http`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The port is closed. An address that begins with a slash is a Unix socket.
    Refused {
        address: String,
    },
    /// The connection failed, with the text of the operating system.
    Unreachable {
        address: String,
        reason: String,
    },
    NoSuchHost {
        host: String,
    },
    TimedOut,
    /// The server answered a TLS handshake with plain HTTP.
    NotTls,
    /// The server's certificate is not trusted.
    Certificate(String),
    /// The server ended the TLS session, for this reason.
    Alert(String),
    /// The server asked for a client certificate, got none, and ended the connection.
    NoClientCertificate,
    /// The tunnel failed, in the words of `ssh`.
    Ssh(String),
    /// The server closed the connection without a response.
    Closed,
    /// The server does not speak HTTP.
    NotHttp(String),
    /// Any other failure, with its innermost cause.
    Broken(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused { address } => write!(f, "dial {} {address}: connect: connection refused", network(address)),
            Self::Unreachable { address, reason } => {
                write!(f, "dial {} {address}: connect: {reason}", network(address))
            }
            Self::NoSuchHost { host } => write!(f, "dial tcp: lookup {host}: no such host"),
            Self::TimedOut => write!(f, "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"),
            Self::NotTls => write!(f, "http: server gave HTTP response to HTTPS client"),
            Self::Certificate(reason) => write!(f, "x509: {reason}"),
            Self::Alert(reason) => write!(f, "remote error: tls: {reason}"),
            Self::NoClientCertificate => write!(
                f,
                "remote error: tls: it demands a client certificate: set CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY"
            ),
            Self::Ssh(reason) => write!(f, "ssh: {reason}"),
            Self::Closed => write!(f, "EOF"),
            Self::NotHttp(reason) => write!(f, "net/http: HTTP/1.x transport connection broken: {reason}"),
            Self::Broken(reason) => write!(f, "{reason}"),
        }
    }
}

fn network(address: &str) -> &'static str {
    if address.starts_with('/') { "unix" } else { "tcp" }
}

impl Failure {
    /// Classifies an error of `reqwest` by its chain of causes. `address` is the destination (`127.0.0.1:8500`).
    pub fn from_chain(error: &reqwest::Error, address: &str, host: &str) -> Self {
        if error.is_timeout() {
            return Self::TimedOut;
        }
        let mut cause: Option<&(dyn StdError + 'static)> = error.source();
        let mut last = error.to_string();
        let mut is_lookup = false;
        while let Some(inner) = cause {
            if let Some(found) = inner.downcast_ref().map(Self::from_tls).or_else(|| Self::from_hyper(inner)) {
                return found;
            }
            if let Some(io) = inner.downcast_ref::<std::io::Error>() {
                // The agent's resolver gives this kind to the failures of name servers.
                if is_lookup && io.kind() == std::io::ErrorKind::NetworkDown {
                    return Self::Broken(format!("dial tcp: lookup {host}: {io}"));
                }
                if let Some(found) = Self::from_io(io, error.is_connect() && !is_lookup, address) {
                    return found;
                }
                // `source` of an `io::Error` skips the error that it wraps, so the wrapped error is read with
                // `get_ref`.
                if let Some(wrapped) = io.get_ref() {
                    last = wrapped.to_string();
                    cause = Some(wrapped);
                    continue;
                }
            }
            last = inner.to_string();
            is_lookup |= last == "dns error";
            cause = inner.source();
        }
        if is_lookup { Self::NoSuchHost { host: host.to_owned() } } else { Self::Broken(last) }
    }

    /// Classifies the error of a TLS handshake.
    pub fn from_handshake(error: &std::io::Error) -> Self {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref()).map(Self::from_tls);
        cause.unwrap_or_else(|| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Broken(os::error_text(error)),
        })
    }

    fn from_io(io: &std::io::Error, is_connecting: bool, address: &str) -> Option<Self> {
        use std::io::ErrorKind;
        match io.kind() {
            ErrorKind::ConnectionRefused => Some(Self::Refused { address: address.to_owned() }),
            ErrorKind::TimedOut if !is_connecting => Some(Self::TimedOut),
            ErrorKind::UnexpectedEof => Some(Self::Closed),
            _ if is_connecting && io.raw_os_error().is_some() => {
                Some(Self::Unreachable { address: address.to_owned(), reason: os::error_text(io) })
            }
            _ => None,
        }
    }

    pub fn from_tls(cause: &rustls::Error) -> Self {
        use rustls::{CertificateError, Error as Tls, InvalidMessage};
        match cause {
            Tls::InvalidMessage(InvalidMessage::InvalidContentType) => Self::NotTls,
            Tls::InvalidCertificate(CertificateError::UnknownIssuer) => {
                Self::Certificate("certificate signed by unknown authority".to_owned())
            }
            Tls::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Self::Certificate("certificate has expired or is not yet valid".to_owned()),
            Tls::InvalidCertificate(CertificateError::UnsupportedSignatureAlgorithmContext { .. }) => {
                Self::Certificate("cannot verify signature: unsupported algorithm, such as SHA-1".to_owned())
            }
            Tls::InvalidCertificate(CertificateError::BadSignature) => Self::Certificate(
                "certificate signed by unknown authority, or with an RSA key below 2,048 bits".to_owned(),
            ),
            Tls::InvalidCertificate(other) => Self::Certificate(format!("certificate {}", explain_certificate(other))),
            Tls::AlertReceived(alert) => Self::Alert(explain_alert(*alert, "the client certificate")),
            other => Self::Broken(other.to_string()),
        }
    }

    fn from_hyper(cause: &(dyn StdError + 'static)) -> Option<Self> {
        let hyper = cause.downcast_ref::<hyper::Error>()?;
        if hyper.is_incomplete_message() {
            Some(Self::Closed)
        } else if hyper.is_parse() {
            Some(Self::NotHttp("malformed HTTP response".to_owned()))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tls_tests {
    use rustls::Error;
    use rustls::{AlertDescription, CertificateError};

    use super::*;

    #[test]
    fn a_failed_handshake_is_explained_without_the_types_of_the_library() {
        let check = |error: Error, expected: &str| assert_eq!(Failure::from_tls(&error).to_string(), expected);
        let presented = vec![r#"DnsName("client.dc1.consul")"#.to_owned(), "IpAddress(127.0.0.1)".to_owned()];
        let expected = "server.dc1.consul".try_into().expect("a name");
        check(
            CertificateError::NotValidForNameContext { expected, presented }.into(),
            "x509: certificate is valid for client.dc1.consul, 127.0.0.1, not server.dc1.consul",
        );
        check(
            Error::AlertReceived(AlertDescription::CertificateRequired),
            "remote error: tls: it demands a client certificate",
        );
        check(
            Error::AlertReceived(AlertDescription::UnknownCA),
            "remote error: tls: it does not know the CA of the client certificate",
        );
    }
}
