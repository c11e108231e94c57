//! Gossip over TCP: one message in each direction, limited in time and size, because any host may connect.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_swim::codec::kind;
use agent_swim::stream::{Scan, decompress_message, decompress_within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::keyring::{DecryptError, Keyring};
use super::traffic::{LABELLED, Traffic};

/// The time limit for receiving a message and sending the response, the same as memberlist's.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

/// The size up to which a message, as received or decompressed, needs no permit of the semaphore for long messages. It
/// is enough for the state of a few thousand members. Without permits, other hosts could fill the memory with a hundred
/// messages of the maximum size.
const LARGE_MESSAGE_BYTES: usize = 256 << 10;
pub(super) const INVALID_MESSAGE: &str = "not a gossip message";
pub(super) const LABELLED_MESSAGE: &str = "message of a labelled pool, this one has no label";

#[derive(Debug)]
pub(super) enum StreamFailure {
    Connect(io::Error),
    Exchange(io::Error),
    /// The peer has other keys, or only one side has keys.
    Encryption(DecryptError),
    TimedOut,
}

impl StreamFailure {
    /// Whether the host answered that nothing listens on the port.
    pub(super) fn is_connection_refused(&self) -> bool {
        matches!(self, Self::Connect(error) if error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// Connects, sends a message and reads the response. `local` is the address that this agent is bound to.
pub(super) async fn exchange(
    local: IpAddr,
    to: SocketAddr,
    bytes: &[u8],
    limit: Duration,
    keyring: &Keyring,
    traffic: &Traffic,
) -> Result<Received, StreamFailure> {
    let attempt = async {
        // The source address is set on loopback, where the kernel would choose 127.0.0.1 for all agents.
        let source = Some(local).filter(|local| local.is_loopback() && to.ip().is_loopback());
        let mut stream = agent_runtime::sockets::connect(to, source).await.map_err(StreamFailure::Connect)?;
        // Nagle would hold back the last segment until earlier ones are acknowledged.
        stream.set_nodelay(true).map_err(StreamFailure::Exchange)?;
        traffic.tcp_connect.increment(1);
        stream.write_all(bytes).await.map_err(StreamFailure::Exchange)?;
        traffic.tcp_sent.increment(bytes.len() as u64);
        read_message(&mut stream, keyring, traffic, &traffic.large_responses).await
    };
    timeout(limit, attempt).await.unwrap_or(Err(StreamFailure::TimedOut))
}

/// Reads a complete message, decrypts and decompresses it. A long one waits for one of the `permits`.
pub(super) async fn read_message(
    stream: &mut TcpStream,
    keyring: &Keyring,
    traffic: &Traffic,
    permits: &Arc<Semaphore>,
) -> Result<Received, StreamFailure> {
    let mut bytes = Vec::with_capacity(4096);
    let mut scan = Scan::default();
    let mut large_permit = None;
    loop {
        if stream.read_buf(&mut bytes).await.map_err(StreamFailure::Exchange)? == 0 {
            return Err(StreamFailure::Exchange(io::ErrorKind::UnexpectedEof.into()));
        }
        if bytes[0] == kind::LABEL {
            // Newer versions of memberlist can name a pool with a label. This pool has none.
            metrics::counter!(LABELLED).increment(1);
            return Err(invalid(LABELLED_MESSAGE));
        }
        if large_permit.is_none() && bytes.len() > LARGE_MESSAGE_BYTES {
            large_permit = Arc::clone(permits).acquire_owned().await.ok();
        }
        if scan.is_whole(&bytes).map_err(|_| invalid(INVALID_MESSAGE))? {
            traffic.tcp_received.increment(bytes.len() as u64);
            let opened = keyring.open_stream(bytes).map_err(StreamFailure::Encryption)?;
            if let Ok(decompressed) = decompress_within(&opened, LARGE_MESSAGE_BYTES) {
                return Ok(Received { bytes: decompressed.unwrap_or(opened), _permit: large_permit });
            }
            if large_permit.is_none() {
                large_permit = Arc::clone(permits).acquire_owned().await.ok();
            }
            let bytes = decompress_message(opened).map_err(|_| invalid(INVALID_MESSAGE))?;
            return Ok(Received { bytes, _permit: large_permit });
        }
    }
}

/// A message, and the permit that a long one holds until it is dropped.
pub(super) struct Received {
    pub(super) bytes: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

pub(super) async fn write_answer(stream: &mut TcpStream, bytes: &[u8], traffic: &Traffic) -> io::Result<()> {
    stream.write_all(bytes).await?;
    traffic.tcp_sent.increment(bytes.len() as u64);
    stream.shutdown().await
}

fn invalid(what: &'static str) -> StreamFailure {
    StreamFailure::Exchange(io::Error::new(io::ErrorKind::InvalidData, what))
}
