//! The TLS handshake of HTTPS connections, within a time limit. The limits on connections bound their number.

use std::net::SocketAddr;
use std::time::Duration;

use agent_tls::{Certificates, Purpose, handshake};
use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use super::linger;

/// The time limit of a handshake if `limits.https_handshake_timeout` is 0.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// Consul's answer to a plain HTTP request on the HTTPS port, which has the version HTTP/1.0.
const PLAIN_ANSWER: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";

/// The certificates of an HTTPS listener, and the time limit of its handshakes.
pub struct Https {
    certificates: Certificates,
    timeout: Duration,
}

impl Https {
    pub fn new(certificates: Certificates, timeout: Duration) -> Self {
        let timeout = if timeout.is_zero() { TIMEOUT_DEFAULT } else { timeout };
        Self { certificates, timeout }
    }
}

/// Performs the handshake over `shared`, which is the same socket as `stream`. None when it fails.
pub(crate) async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    https: &Https,
    shared: S,
    stream: &TcpStream,
    peer: SocketAddr,
) -> Option<TlsStream<S>> {
    let mut is_plain = false;
    let accepted = async {
        is_plain = !handshake::begins_with_tls(stream).await?;
        if is_plain { None } else { handshake::accept(&https.certificates, Purpose::Https, shared, peer).await }
    };
    let accepted = timeout(https.timeout, accepted).await;
    if is_plain {
        handshake::log_failure(Purpose::Https, peer, "the peer does not speak TLS");
        // A new connection has room for the whole answer.
        let _ = stream.writable().await.and_then(|()| stream.try_write(PLAIN_ANSWER));
        linger::close(stream, linger::PAUSE_MAX).boxed().await;
    }
    accepted.unwrap_or_else(|_| {
        handshake::log_failure(Purpose::Https, peer, "no handshake within limits.https_handshake_timeout");
        None
    })
}
