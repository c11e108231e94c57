//! The stream of a connection: TCP, or TLS over TCP. Its read and write halves are used by separate tasks.

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A stream after its handshake.
pub(super) enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// A stream of bytes in both directions.
pub trait Bytes: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Bytes for T {}

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

pub(super) struct Halves {
    pub(super) read: ReadHalf,
    pub(super) write: WriteHalf,
    pub(super) is_encrypted: bool,
}

impl Stream {
    /// The stream itself, for the messages that precede the first frame.
    pub(super) fn bytes(&mut self) -> &mut dyn Bytes {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream,
        }
    }

    /// The certificates that the peer has shown.
    pub(super) fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        match self {
            Self::Plain(_) => None,
            Self::Tls(stream) => stream.get_ref().1.peer_certificates(),
        }
    }

    pub(super) fn into_whole(self) -> Box<dyn Bytes> {
        match self {
            Self::Plain(stream) => Box::new(stream),
            Self::Tls(stream) => stream,
        }
    }

    pub(super) fn into_split(self) -> Halves {
        match self {
            Self::Plain(stream) => {
                let (read, write) = stream.into_split();
                Halves { read: Box::new(read), write: Box::new(write), is_encrypted: false }
            }
            Self::Tls(stream) => {
                let (read, write) = tokio::io::split(stream);
                Halves { read: Box::new(read), write: Box::new(write), is_encrypted: true }
            }
        }
    }
}
