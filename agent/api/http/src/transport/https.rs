//! The TLS handshake of HTTPS connections, within a time limit. The limits on connections bound their number.

use std::net::SocketAddr;
use std::time::Duration;

use agent_tls::{Certificates, Purpose, handshake};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

/// The time limit of a handshake if `limits.https_handshake_timeout` is 0.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// How much of a plain HTTP request on the HTTPS port is read before the answer. Closing with unread bytes would reset
/// the connection, and could lose the answer.
const PLAIN_BYTES_MAX: usize = 16 << 10;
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
    mut shared: S,
    stream: &TcpStream,
    peer: SocketAddr,
) -> Option<TlsStream<S>> {
    let accepted = async {
        if handshake::begins_with_tls(stream).await? {
            return handshake::accept(&https.certificates, Purpose::Https, shared, peer).await;
        }
        handshake::log_failure(Purpose::Https, peer, "the peer does not speak TLS");
        let _ = shared.read(&mut vec![0; PLAIN_BYTES_MAX]).await;
        let _ = shared.write_all(PLAIN_ANSWER).await;
        let _ = shared.shutdown().await;
        None
    };
    let accepted = timeout(https.timeout, accepted).await;
    accepted.unwrap_or_else(|_| {
        handshake::log_failure(Purpose::Https, peer, "no handshake within limits.https_handshake_timeout");
        None
    })
}
