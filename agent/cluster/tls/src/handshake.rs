//! The server end of a TLS handshake: tells TLS from plain connections, and explains why a handshake failed.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::conditions::{self, EXPLAINED};
use rustls::{Error, InvalidMessage, PeerIncompatible};
use shared_api::conditions::Kind;
use shared_x509::{explain_alert, explain_certificate};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{Certificates, Purpose};

/// The first byte of a TLS connection: a handshake record.
pub const HANDSHAKE: u8 = 0x16;
/// A fatal alert `unrecognized_name`, which Go's servers send when they have no certificate.
const NO_CERTIFICATE: [u8; 7] = [0x15, 3, 1, 0, 2, 2, 112];
/// Bytes of a client's greeting that are read before a refusal.
const GREETING_BYTES_MAX: usize = 16 << 10;
/// How long a failed handshake stays a condition. An agent that still needs its peer tries again within this time.
const FAILURE_TIME: Duration = Duration::from_secs(45);

/// Whether the client begins with TLS. Consumes nothing. None if it closed the connection.
pub async fn begins_with_tls(stream: &TcpStream) -> Option<bool> {
    Some(first_byte(stream).await? == HANDSHAKE)
}

/// The first byte that the client sends. Consumes nothing. None if it closed the connection.
pub async fn first_byte(stream: &TcpStream) -> Option<u8> {
    let mut first = [0];
    match stream.peek(&mut first).await {
        Ok(1) => Some(first[0]),
        _ => None,
    }
}

/// Performs the handshake with the current certificate. Counts and logs a failure. The caller sets the time limit.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    certificates: &Certificates,
    purpose: Purpose,
    mut stream: S,
    peer: SocketAddr,
) -> Option<TlsStream<S>> {
    let Some(config) = certificates.server(purpose) else {
        // The alert makes the client's error name the reason. The greeting is read first, since closing with unread
        // data could reset the connection and destroy the alert.
        let _ = stream.read(&mut vec![0; GREETING_BYTES_MAX]).await;
        let _ = stream.write_all(&NO_CERTIFICATE).await;
        let _ = stream.shutdown().await;
        log_failure(purpose, peer, "this agent has no certificate: set cert_file and key_file");
        return None;
    };
    match TlsAcceptor::from(config).accept(stream).await {
        Ok(stream) => {
            if purpose == Purpose::Rpc {
                report_success(peer);
            }
            Some(stream)
        }
        Err(error) => {
            let text = explain(&error);
            // A mere hang-up sets no condition: a balancer checks a port by connecting to it, and a program may exit
            // during a handshake.
            let is_hangup = tls_error(&error).is_none();
            let is_of_agent = matches!(purpose, Purpose::Rpc | Purpose::AutoEncrypt);
            if is_of_agent && !is_hangup {
                report_failure(peer, || format!("a connection from it has failed: {text}"));
            }
            log(purpose, peer, &text, is_hangup || is_of_agent);
            None
        }
    }
}

/// Sets the condition of TLS with another agent, at either end.
pub fn report_failure(peer: SocketAddr, evidence: impl Fn() -> String) {
    conditions::hold(Kind::Tls, &peer.ip().to_string(), FAILURE_TIME, evidence);
}

pub fn report_success(peer: SocketAddr) {
    conditions::clear(Kind::Tls, &peer.ip().to_string());
}

/// Counts a refused connection and logs the reason.
pub fn log_failure(purpose: Purpose, peer: SocketAddr, error: &str) {
    log(purpose, peer, error, false);
}

fn log(purpose: Purpose, peer: SocketAddr, error: &str, is_explained: bool) {
    let port = purpose.name();
    metrics::counter!("quorate.tls.handshakes_failed", "port" => port).increment(1);
    if is_explained {
        tracing::warn!(name: EXPLAINED, target: "agent.tls", port, from = %peer, error, "TLS handshake failed");
    } else {
        tracing::warn!(target: "agent.tls", port, from = %peer, error, "TLS handshake failed");
    }
}

fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// Says why a handshake or the first message after it failed, at either end.
pub fn explain(error: &io::Error) -> String {
    let Some(tls) = tls_error(error) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => "the peer closed the connection during the handshake".to_owned(),
            _ => shared_go::os::error_text(error),
        };
    };
    match tls {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => "the peer does not speak TLS".to_owned(),
        Error::NoCertificatesPresented => "the peer showed no certificate".to_owned(),
        Error::InvalidCertificate(error) => format!("the peer's certificate {}", explain_certificate(error)),
        Error::AlertReceived(alert) => {
            format!("the peer refused: {}", explain_alert(*alert, "this agent's certificate"))
        }
        Error::PeerIncompatible(PeerIncompatible::Tls12NotOffered | PeerIncompatible::Tls12NotOfferedOrEnabled) => {
            "the peer only speaks TLS 1.0 or 1.1".to_owned()
        }
        other => other.to_string(),
    }
}
