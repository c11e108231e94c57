//! One connection of a simulated client to port 8300: calls by Consul's RPC, or a subscription by gRPC.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_rpc::msgpack::{Scan, decode, encode, field};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use h2::{Ping, PingPong};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_yamux::{Config, Control, Session, StreamHandle};

/// The first byte of a connection to port 8300, which selects the protocol: yamux or gRPC.
const MULTIPLEXED: u8 = 4;
const GRPC: u8 = 8;
/// The interval of HTTP/2 pings, equal to that of real clients in `agent-cache`.
const PING_INTERVAL: Duration = Duration::from_secs(5);

async fn connect(from: Ipv4Addr, server: SocketAddr, protocol: u8) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((from, 0).into())?;
    let mut stream = socket.connect(server).await?;
    stream.set_nodelay(true)?;
    stream.write_u8(protocol).await?;
    Ok(stream)
}

/// Runs `work` with a new connection, until the work or the connection ends.
pub(crate) async fn with_connection<T, F: Future<Output = io::Result<T>>>(
    from: Ipv4Addr,
    server: SocketAddr,
    work: impl FnOnce(Control) -> F,
) -> io::Result<T> {
    let mut session = Session::new_client(connect(from, server, MULTIPLEXED).await?, Config::default());
    let control = session.control();
    tokio::select! {
        result = work(control) => result,
        () = async { while let Some(Ok(_)) = session.next().await {} } => Err(io::ErrorKind::ConnectionReset.into()),
    }
}

/// A stream of yamux, on which one call follows the other.
pub(crate) struct Calls(StreamHandle);

impl Calls {
    pub(crate) async fn open(control: &Control) -> io::Result<Self> {
        control.clone().open_stream().await.map(Self).map_err(io::Error::other)
    }

    /// Returns the index of the reply, or 0 if it has none.
    pub(crate) async fn call(&mut self, method: &str, arguments: &Value) -> io::Result<u64> {
        let request = [encode(&json!({"ServiceMethod": method, "Seq": 1})), encode(arguments)].concat();
        self.0.write_all(&request).await?;
        let mut received = BytesMut::new();
        let header = self.document(&mut received).await?;
        let body = self.document(&mut received).await?;
        match field(&header, "Error").and_then(|error| decode::<String>(error).ok()) {
            Some(error) if !error.is_empty() => Err(io::Error::other(format!("{method}: {error}"))),
            _ => Ok(field(&body, "Index").and_then(|index| decode(index).ok()).unwrap_or(0)),
        }
    }

    async fn document(&mut self, received: &mut BytesMut) -> io::Result<Bytes> {
        let mut scan = Scan::default();
        loop {
            if let Some(end) = scan.end(received).map_err(io::Error::other)? {
                return Ok(received.split_to(end).freeze());
            }
            received.reserve(received.len().max(256));
            if self.0.read_buf(received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// The program whose subscription a client sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    Consul,
    Quorate,
}

impl Program {
    /// Returns the name of the gRPC service and the request message for a subscription to `service`. The service's name
    /// must be short, since Consul's message is encoded by hand with a one-byte length.
    fn request(self, service: &str) -> io::Result<(&'static str, Vec<u8>)> {
        if self == Self::Consul {
            let length = u8::try_from(service.len()).map_err(io::Error::other)?;
            return Ok(("subscribe.StateChangeSubscription", [&[0x08, 1, 0x12, length], service.as_bytes()].concat()));
        }
        let query = json!({"Service": {"service": service, "tag": null, "passing_only": false, "node_meta": {}}});
        Ok(("quorate.Health", encode(&json!({"query": query, "token": "", "datacenter": "dc1"}))))
    }
}

/// Subscribes to the health of a service. Reports the end of its snapshot, and then each change. Decodes neither: real
/// clients do that on their own hosts.
pub(crate) async fn subscribe(
    program: Program,
    from: Ipv4Addr,
    server: SocketAddr,
    service: &str,
    report: impl Fn(),
) -> io::Result<()> {
    /// The last bytes of the event that ends a snapshot: field 2 is true.
    const END_OF_SNAPSHOT: [u8; 2] = [0x10, 1];
    /// The largest size of the event that ends a snapshot, which holds nothing else but its index.
    const END_BYTES_MAX: usize = 18;
    let (mut sender, mut connection) =
        h2::client::handshake(connect(from, server, GRPC).await?).await.map_err(io::Error::other)?;
    let pings = if program == Program::Quorate { connection.ping_pong() } else { None };
    let (grpc_service, message) = program.request(service)?;
    let request = hyper::Request::post(format!("http://server/{grpc_service}/Subscribe"));
    let request = request.header("content-type", "application/grpc").body(()).map_err(io::Error::other)?;
    let length = u8::try_from(message.len()).map_err(io::Error::other)?;
    let message = [&[0, 0, 0, 0, length], &*message].concat();
    let read = async {
        let (response, mut out) = sender.send_request(request, false)?;
        out.send_data(message.into(), true)?;
        let mut body = response.await?.into_body();
        let mut received = BytesMut::new();
        // A Quorate snapshot is a single message, so there is no end marker to wait for.
        let mut has_snapshot = program == Program::Quorate;
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            received.extend_from_slice(&data);
            while let Some(&[_, a, b, c, d]) = received.first_chunk()
                && let length = 5 + u32::from_be_bytes([a, b, c, d]) as usize
                && received.len() >= length
            {
                let event = received.split_to(length);
                has_snapshot |= length <= END_BYTES_MAX && event.ends_with(&END_OF_SNAPSHOT);
                if has_snapshot {
                    report();
                }
            }
        }
        Ok(())
    };
    let ended = tokio::select! {
        biased;
        result = connection => result,
        result = read => result,
        result = keep_alive(pings) => result,
    };
    ended.map_err(io::Error::other)?;
    Err(io::Error::other("the server closed the subscription"))
}

async fn keep_alive(pings: Option<PingPong>) -> Result<(), h2::Error> {
    let Some(mut pings) = pings else { return std::future::pending().await };
    loop {
        pings.ping(Ping::opaque()).await?;
        tokio::time::sleep(PING_INTERVAL).await;
    }
}
