//! DNS over TCP: the queries of a connection, and their limits.
//!
//! Unlike DNS over TLS, this does not use hickory's stream of messages, which ends a connection at an empty message
//! and cannot close one without losing the last responses. Consul does neither.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::connections::{IDLE_TIMEOUT, WRITE_TIMEOUT, serve_connections};
use super::responder::Responder;
use super::wire::Transport;

/// Consul's DNS library closes a connection after this number of queries.
const QUERIES_PER_CONNECTION_MAX: usize = 128;

pub(super) async fn serve_tcp(responder: Arc<Responder>, listener: TcpListener, token: CancellationToken) {
    // The error of a connection, such as a time-out or an incomplete message, is dropped because it concerns only that
    // client.
    let responder = &*responder;
    let serve = |stream, client| async move { drop(serve_connection(responder, stream, client).await) };
    serve_connections(responder, listener, token, serve).await;
}

async fn serve_connection(responder: &Responder, mut stream: TcpStream, client: SocketAddr) -> io::Result<()> {
    let mut packet = Vec::new();
    for _ in 0..QUERIES_PER_CONNECTION_MAX {
        let Some(read) = read_message(&mut stream, &mut packet).await else { return Ok(()) };
        read.inspect_err(|_| responder.counters.count(&responder.counters.tcp_incomplete, "quorate.dns.tcp_cut"))?;
        let response = match responder.parse(&packet) {
            Ok(request) => responder.respond(&request, client, Transport::Tcp).await,
            Err(Some(rejection)) => rejection.to_vec(),
            Err(None) => continue,
        };
        // The conversion cannot fail, since the encoder keeps to the size limit of a TCP message.
        let length = u16::try_from(response.len()).map_err(io::Error::other)?;
        let message = [&length.to_be_bytes()[..], &response].concat();
        timeout(WRITE_TIMEOUT, stream.write_all(&message)).await??;
    }
    // Further queries are read and dropped: closing with unread data would reset the connection, and the client
    // would lose the last responses.
    stream.shutdown().await?;
    let mut buffer = [0; 512];
    let rest = async {
        while stream.read(&mut buffer).await? > 0 {}
        Ok(())
    };
    timeout(WRITE_TIMEOUT, rest).await?
}

/// Reads the next message into `packet`. None when the client closed the connection or stayed silent.
async fn read_message(stream: &mut TcpStream, packet: &mut Vec<u8>) -> Option<io::Result<()>> {
    let first = timeout(IDLE_TIMEOUT, stream.read_u8()).await.ok()?.ok()?;
    let rest = async {
        let second = stream.read_u8().await?;
        packet.resize(usize::from(u16::from_be_bytes([first, second])), 0);
        stream.read_exact(packet).await.map(drop)
    };
    Some(timeout(IDLE_TIMEOUT, rest).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())))
}
