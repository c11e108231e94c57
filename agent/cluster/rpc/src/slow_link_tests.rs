//! Calls of both protocols over a link of 1 Mbit/s, on a paused clock.

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use bytes::BytesMut;
use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_yamux::{Config, Session};

use super::msgpack::{StructWriter, decode, encode};
use super::server::{AgentConnection, Server, serve_connection};
use super::stream::Halves;
use super::wire::VERSION_LOWEST;
use super::*;

const BYTES_PER_SECOND: u32 = 125_000;
const BUFFER_BYTES: usize = 16 << 10;
const LIMIT: Duration = Duration::from_secs(10);
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

/// A request: the size of its reply, and padding. Without a size the server never answers.
type Request = (Option<usize>, Bytes);

fn request(padding: usize, reply: Option<usize>) -> Vec<u8> {
    encode(&(reply, Bytes::from(vec![0; padding])))
}

async fn reply_to(request: &[u8]) -> Vec<u8> {
    match decode::<Request>(request).expect("a request") {
        (Some(length), _) => encode(&Bytes::from(vec![0; length])),
        (None, _) => std::future::pending().await,
    }
}

async fn carry(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let mut bytes = vec![0; BUFFER_BYTES / 2];
    while let Ok(length @ 1..) = from.read(&mut bytes).await {
        sleep(Duration::from_secs(length as u64) / BYTES_PER_SECOND).await;
        if to.write_all(&bytes[..length]).await.is_err() {
            return;
        }
    }
}

/// The ends of a link, which carries nothing more once it is `cut`.
fn link(tasks: &Tasks, cut: CancellationToken) -> (DuplexStream, DuplexStream) {
    let (client, near) = duplex(BUFFER_BYTES);
    let (server, far) = duplex(BUFFER_BYTES);
    tasks.spawn_until_end("link", async move {
        let ((mut near_read, mut near_write), (mut far_read, mut far_write)) = (split(near), split(far));
        let both = async { tokio::join!(carry(&mut near_read, &mut far_write), carry(&mut far_read, &mut near_write)) };
        cut.run_until_cancelled(both).await;
        std::future::pending::<()>().await;
    });
    (client, server)
}

fn halves(stream: DuplexStream) -> Halves {
    let (read, write) = split(stream);
    Halves { read: Box::new(read), write: Box::new(write), is_encrypted: false }
}

async fn serve_agent(stream: DuplexStream, tasks: Tasks) {
    let handler: Handler = Arc::new(|call| async move { Ok(reply_to(&call.payload).await.into()) }.boxed());
    let limits = Limits { handshake: LIMIT, connections_per_address_max: 0 };
    let server = Server::new(vec![(Service::Backend, handler)], None, limits, Default::default(), &tasks);
    let opened = AgentConnection { halves: halves(stream), priority: Priority::Bulk, is_server: false };
    serve_connection(opened, ADDRESS, &server).await;
}

async fn serve_yamux(stream: DuplexStream, tasks: Tasks) {
    let link = Arc::new(YamuxLink::default());
    let mut session = Session::new_server(link.transport(Box::new(stream)), Config::default());
    while let Some(Ok(handle)) = session.next().await {
        let mut stream = link.stream(handle);
        let link = Arc::clone(&link);
        tasks.spawn_until_end("call", async move {
            let mut received = BytesMut::new();
            read_message(&mut stream, &mut received).await;
            let Some(arguments) = read_message(&mut stream, &mut received).await else { return };
            let answer = [StructWriter::default().finish(), reply_to(&arguments).await].concat();
            link.send(&mut stream, BytesMut::from(&*answer)).await;
            let _ = stream.read_u8().await;
        });
    }
}

#[derive(Clone, Copy, Debug)]
enum Peer {
    Agent,
    Yamux,
}

enum Client {
    Agent(Connection),
    Yamux(consul_calls::Connection),
}

struct Fixture {
    client: Client,
    cut: CancellationToken,
    _tasks: Tasks,
}

impl Fixture {
    fn new(peer: Peer) -> Self {
        let tasks = Tasks::new();
        let cut = CancellationToken::new();
        let (near, far) = link(&tasks, cut.clone());
        let (client, server) = match peer {
            Peer::Agent => {
                let connection = Connection::start(ADDRESS, halves(near), VERSION_LOWEST, Priority::Bulk, &tasks);
                (Client::Agent(connection), serve_agent(far, tasks.clone()).boxed())
            }
            Peer::Yamux => {
                let connection = consul_calls::Connection::start(Box::new(near), false, &tasks);
                (Client::Yamux(connection), serve_yamux(far, tasks.clone()).boxed())
            }
        };
        tasks.spawn_until_end("server", server);
        Self { client, cut, _tasks: tasks }
    }

    async fn call(&self, padding: usize, reply: Option<usize>) -> Result<(), Error> {
        let request = request(padding, reply);
        let body = match &self.client {
            Client::Agent(agent) => agent.call(Service::Backend, request.into(), clock::now() + LIMIT).await?,
            Client::Yamux(yamux) => {
                let stream = yamux.open_stream().await.expect("a stream");
                yamux.call(ADDRESS, stream, consul_calls::request("Test", request), LIMIT, 1 << 20).await?.body
            }
        };
        assert_eq!(decode::<Bytes>(&body).ok().map(|body| body.len()), reply);
        Ok(())
    }

    /// Makes many calls at once, and returns the first error.
    async fn calls(&self, count: usize, padding: usize, reply: usize) -> Result<(), Error> {
        join_all((0..count).map(|_| self.call(padding, Some(reply)))).await.into_iter().collect()
    }
}

#[tokio::test(start_paused = true)]
async fn calls_outlast_their_time_limit_while_bytes_move() {
    for peer in [Peer::Agent, Peer::Yamux] {
        for (count, padding, reply) in [(100, 0, 300_000), (40, 500_000, 0), (1_000, 0, 5_000), (1, 5_000_000, 0)] {
            let start = Instant::now();
            let outcome = Fixture::new(peer).calls(count, padding, reply).await;
            assert!(outcome.is_ok(), "{peer:?}, {count} calls of {padding} and {reply} bytes: {outcome:?}");
            assert!(start.elapsed() > 3 * LIMIT, "the link is too quick for this test");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_call_does_not_wait_for_a_thousand_large_ones() {
    for peer in [Peer::Agent, Peer::Yamux] {
        for (padding, reply) in [(0, 300_000), (100_000, 0)] {
            let fixture = Fixture::new(peer);
            let small = async {
                sleep(LIMIT).await;
                tokio::time::timeout(Duration::from_secs(2), fixture.call(0, Some(100))).await
            };
            tokio::select! {
                large = fixture.calls(1_000, padding, reply) => panic!("{peer:?}: the large calls ended: {large:?}"),
                small = small => assert!(matches!(small, Ok(Ok(()))), "{peer:?}, {padding}, {reply}: {small:?}"),
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_end_within_their_limit_after_the_peer_falls_silent() {
    for peer in [Peer::Agent, Peer::Yamux] {
        for silent_after in [Duration::ZERO, 3 * LIMIT] {
            let fixture = Fixture::new(peer);
            let cut = async {
                sleep(silent_after).await;
                fixture.cut.cancel();
            };
            // Further requests that the kernel takes are no sign of life.
            let others = join_all((0..60).map(async |second| {
                sleep(Duration::from_secs(second)).await;
                fixture.call(0, Some(0)).await
            }));
            let limit = silent_after + LIMIT + Duration::from_millis(100);
            let (outcome, (), _) =
                tokio::join!(tokio::time::timeout(limit, fixture.calls(30, 0, 300_000)), cut, others);
            assert!(matches!(outcome, Ok(Err(Error::TimedOut(_)))), "{peer:?}, {silent_after:?}: {outcome:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_handler_times_out_while_other_calls_are_answered() {
    for (peer, limit) in [(Peer::Agent, LIMIT), (Peer::Yamux, 5 * LIMIT / 2)] {
        let fixture = Fixture::new(peer);
        let others = async {
            while fixture.call(0, Some(0)).await.is_ok() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            () = others => panic!("{peer:?}: another call failed"),
            outcome = tokio::time::timeout(limit + Duration::from_millis(100), fixture.call(0, None)) => {
                assert!(matches!(outcome, Ok(Err(Error::TimedOut(_)))), "{peer:?}: {outcome:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_hanging_handler_times_out_while_large_answers_to_later_calls_fill_the_link() {
    let fixture = Fixture::new(Peer::Yamux);
    let others = join_all((0..4).map(async |_| while fixture.call(0, Some(50_000)).await.is_ok() {}));
    tokio::select! {
        _ = others => panic!("the other calls failed"),
        outcome = tokio::time::timeout(3 * LIMIT, fixture.call(0, None)) => {
            assert!(matches!(outcome, Ok(Err(Error::TimedOut(_)))), "{outcome:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_request_that_was_given_up_is_not_sent() {
    let fixture = Fixture::new(Peer::Agent);
    assert!(tokio::time::timeout(LIMIT, fixture.call(4_000_000, Some(0))).await.is_err());
    // This request is in the same lane.
    assert!(matches!(tokio::time::timeout(2 * LIMIT, fixture.call(1_100_000, Some(0))).await, Ok(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn replies_that_were_given_up_do_not_take_the_link() {
    let fixture = Fixture::new(Peer::Agent);
    assert!(tokio::time::timeout(LIMIT, fixture.calls(100, 0, 300_000)).await.is_err());
    assert!(matches!(tokio::time::timeout(LIMIT, fixture.call(0, Some(300_000))).await, Ok(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn an_answer_beyond_the_limit_fails_alone_and_names_the_limit() {
    let fixture = Fixture::new(Peer::Yamux);
    let (huge, others) = tokio::join!(fixture.call(0, Some(2 << 20)), fixture.calls(8, 0, 1_000_000));
    assert_eq!(huge.expect_err("too large").to_string(), "the answer of 127.0.0.1:1 exceeds the limit of 1 MiB");
    assert!(others.is_ok(), "{others:?}");
    assert!(fixture.call(0, Some(0)).await.is_ok());
}
