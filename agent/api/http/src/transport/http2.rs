//! HTTP/2 connections of the HTTPS port. `server` passes a connection here if its TLS handshake chose `h2`.
//!
//! They use h2 without hyper, which cannot send `100 Continue` over HTTP/2.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::http2::{Connection, Settings};
use agent_runtime::tasks::Tasks;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use futures_util::{FutureExt, StreamExt};
use h2::{Ping, PingPong};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::server::TlsStream;
use tokio_util::codec::FramedRead;
use tokio_util::io::StreamReader;

use super::connection::{Client, Listener, SHUTDOWN_TIMEOUT};
use super::http2_stream::Stream;
use super::http2_target::PathEscaper;
use super::http2_windows::{CONNECTION_WINDOW_BYTES, STREAM_WINDOW_BYTES, STREAMS_MAX, Windows};
use super::service::Service;
use super::shared_stream::SharedStream;

/// The size limit of a request's head on a connection that is refused.
const REFUSED_HEAD_BYTES_MAX: usize = 16 << 10;
/// A connection ends if its client leaves a ping unanswered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn serve(
    stream: TlsStream<SharedStream>,
    client: &Client,
    listener: &Listener<impl Service>,
    tasks: &Tasks,
) {
    let limits = listener.service.limits();
    let heard_at = Mutex::new(Instant::now());
    let (read, write) = tokio::io::split(stream);
    let frames = FramedRead::new(read, PathEscaper::default()).inspect(|_| *heard_at.lock() = Instant::now());
    let io = tokio::io::join(StreamReader::new(frames), write);
    let handshake = Connection::handshake(io, settings(limits.head_bytes_max(), limits.http.read_header_timeout));
    let Some(Ok(mut connection)) = client.stop.run_until_cancelled(handshake).await else { return };
    let pings = connection.ping_pong();
    let writes = Arc::new(Semaphore::new(STREAMS_MAX));
    let windows = Windows::default();
    let start = |stream: Stream| {
        let request = stream.serve(Arc::clone(&listener.service), client.origin(), Arc::clone(&writes));
        tasks.spawn("http/2 request", request);
    };
    let ended = tokio::select! {
        ended = accept_all(&mut connection, &windows, &start) => ended,
        () = client_gone(pings, &heard_at, limits.http.idle_timeout) => return,
        () = client.stop.cancelled() => {
            connection.graceful_shutdown();
            timeout(SHUTDOWN_TIMEOUT, accept_all(&mut connection, &windows, &start)).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::trace!(target: "agent.http", from = %client.peer, error = %error, "connection ended");
    }
}

/// Drives a connection until it ends.
async fn accept_all<T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<T>,
    windows: &Windows,
    start: impl Fn(Stream),
) -> Result<(), h2::Error> {
    while let Some(accepted) = connection.accept().await {
        start(Stream::new(accepted?, |length| windows.admit(length, connection)));
    }
    Ok(())
}

/// Pings a client that has been silent for `idle_time`, and returns when it does not answer.
async fn client_gone(pings: Option<PingPong>, heard_at: &Mutex<Instant>, idle_time: Duration) {
    let Some(mut pings) = pings else { return pending().await };
    loop {
        let silent_since = *heard_at.lock();
        sleep_until(silent_since + idle_time).await;
        let is_silent = *heard_at.lock() == silent_since;
        if is_silent && !matches!(timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            return;
        }
    }
}

/// Answers the first requests of a connection with status 429, and then closes it. The client may pause for `pause_max`.
/// The caller must put a time limit on this future.
pub(super) async fn refuse(stream: TlsStream<SharedStream>, text: &'static str, pause_max: Duration, tasks: Tasks) {
    let handshake = Connection::handshake(stream, settings(REFUSED_HEAD_BYTES_MAX, pause_max));
    let Ok(mut connection) = handshake.await else { return };
    loop {
        match timeout(pause_max, connection.accept()).await {
            Ok(Some(Ok(accepted))) => {
                let response = (StatusCode::TOO_MANY_REQUESTS, Body::from(text)).into_response();
                tasks.spawn("http/2 refusal", Stream::new(accepted, |_| None).refuse(response, pause_max).boxed());
                connection.graceful_shutdown();
            }
            Err(_) if connection.has_streams() => {}
            _ => return,
        }
    }
}

fn settings(head_bytes_max: usize, preface_timeout: Duration) -> Settings {
    Settings {
        preface_timeout,
        streams_max: STREAMS_MAX,
        head_bytes_max,
        stream_window_bytes: STREAM_WINDOW_BYTES,
        connection_window_bytes: CONNECTION_WINDOW_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::future::poll_fn;

    use bytes::Bytes;
    use h2::client::{ResponseFuture, SendRequest};
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::sleep;
    use tokio_util::io::InspectReader;

    use super::*;

    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    /// `GET http /` from the static table, with the flag that ends the head.
    fn request(stream: u32, has_body: bool) -> Vec<u8> {
        frame(HEADERS, 0b100 | u8::from(!has_body), stream, &[0x82, 0x86, 0x84])
    }

    /// Sends these frames while the server pauses, and then one more request, which must be answered.
    async fn check_connection_outlasts(frames: Vec<u8>) {
        const LAST: u32 = 100_001;
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        let sent = [preface, frame(SETTINGS, 0, 0, &[]), frames, request(LAST, false)].concat();
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(&sent).await.expect("written");
        let tasks = Tasks::new();
        let requests = tasks.clone();
        let respond =
            move |stream: Stream| requests.spawn("request", stream.refuse(().into_response(), Duration::ZERO));
        let handshake = Connection::handshake(server, settings(REFUSED_HEAD_BYTES_MAX, Duration::from_secs(60)));
        tasks.spawn("connection", async move {
            let _ = accept_all(&mut handshake.await.expect("a connection"), &Windows::default(), respond).await;
        });
        loop {
            let length_and_kind = client.read_u32().await.expect("a frame");
            let _flags = client.read_u8().await.expect("flags");
            let stream = client.read_u32().await.expect("a stream");
            client.read_exact(&mut vec![0; length_and_kind as usize >> 8]).await.expect("a payload");
            assert_ne!(length_and_kind as u8, GOAWAY);
            if (length_and_kind as u8, stream) == (HEADERS, LAST) {
                break;
            }
        }
    }

    #[tokio::test]
    async fn a_connection_outlasts_the_cancellation_of_thousands_of_requests_in_a_pause() {
        let cancelled = |stream| [request(stream, false), frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat();
        check_connection_outlasts((0..9_000).flat_map(|number| cancelled(2 * number + 1)).collect()).await;
    }

    #[tokio::test]
    async fn a_connection_outlasts_a_body_in_small_pieces() {
        const PIECE_BYTES: usize = 30;
        let pieces = frame(DATA, 0, 1, &[0; PIECE_BYTES]).repeat(usize::from(u16::MAX) / PIECE_BYTES);
        check_connection_outlasts([request(1, true), pieces].concat()).await;
    }

    const BODY_BYTES_MAX: usize = 512 << 10;

    /// Begins a request with a body of `bytes`, which h2 sends as the windows permit.
    fn upload(
        requests: &mut SendRequest<Bytes>,
        bytes: usize,
        has_length: bool,
    ) -> (ResponseFuture, h2::SendStream<Bytes>) {
        static ZEROS: [u8; BODY_BYTES_MAX] = [0; BODY_BYTES_MAX];
        let request = axum::http::Request::put("https://x/");
        let request = if has_length { request.header("content-length", bytes) } else { request };
        let (response, mut body) = requests.send_request(request.body(()).expect("a request"), false).expect("sent");
        body.send_data(Bytes::from_static(&ZEROS[..bytes]), false).expect("queued");
        (response, body)
    }

    /// Leaves the `waiting` bodies unread, and checks that one more arrives whole. Returns the bytes of the connection.
    async fn check_body_passes(waiting: &[(usize, bool)], settling_time: Duration) -> usize {
        let (client, server) = tokio::io::duplex(1 << 20);
        let received_bytes = Cell::new(0);
        let server = InspectReader::new(server, |bytes| received_bytes.update(|sum| sum + bytes.len()));
        let (mut requests, client) = h2::client::handshake(client).await.expect("a connection");
        let handshake = Connection::handshake(server, settings(REFUSED_HEAD_BYTES_MAX, Duration::from_secs(60)));
        let mut server = handshake.await.expect("a connection");
        let tasks = Tasks::new();
        let unread = RefCell::new(Vec::new());
        let start = |stream: Stream| {
            if unread.borrow().len() < waiting.len() {
                unread.borrow_mut().push(stream);
            } else {
                tasks.spawn("request", stream.refuse(().into_response(), Duration::from_secs(5)));
            }
        };
        let send = async {
            if !settling_time.is_zero() {
                sleep(settling_time).await;
            }
            let begin = |(bytes, has_length): &(usize, bool)| upload(&mut requests, *bytes, *has_length);
            let _waiting: Vec<_> = waiting.iter().map(begin).collect();
            sleep(Duration::from_secs(1)).await;
            let (_response, mut body) = upload(&mut requests, BODY_BYTES_MAX, false);
            // There is room for a further byte only when all before it have been sent.
            body.reserve_capacity(1);
            while body.capacity() == 0 {
                poll_fn(|cx| body.poll_capacity(cx)).await.expect("an open stream").expect("capacity");
            }
        };
        let windows = Windows::default();
        tokio::select! {
            sent = timeout(Duration::from_secs(3), send) => sent.expect("the body passes"),
            _ = client => panic!("the client has ended"),
            _ = accept_all(&mut server, &windows, start) => panic!("the server has ended"),
        }
        received_bytes.get()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn unread_bodies_take_limited_memory_and_block_no_other_of_their_connection(
            waiting in prop_oneof![0..40_usize, Just(STREAMS_MAX - 1)]
                .prop_flat_map(|count| prop::collection::vec((1..=BODY_BYTES_MAX, any::<bool>()), count)),
            settling_s in 0..2_u64,
        ) {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
            let bytes = runtime.expect("a runtime").block_on(check_body_passes(&waiting, Duration::from_secs(settling_s)));
            prop_assert!((BODY_BYTES_MAX..21 << 20).contains(&bytes), "{bytes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_gone_when_it_has_been_silent_and_answers_no_ping() {
        const IDLE_TIME: Duration = Duration::from_secs(60);
        let (client, server) = tokio::io::duplex(1 << 10);
        let (_requests, mut client) = h2::client::handshake(client).await.expect("a connection");
        let mut server =
            Connection::handshake(server, settings(REFUSED_HEAD_BYTES_MAX, IDLE_TIME)).await.expect("a connection");
        let heard_at = Mutex::new(Instant::now());
        let mut gone = client_gone(server.ping_pong(), &heard_at, IDLE_TIME).boxed();
        let windows = Windows::default();
        let mut serving = accept_all(&mut server, &windows, drop).boxed();
        let answering = async {
            let _ = timeout(IDLE_TIME / 2, &mut client).await;
            *heard_at.lock() = Instant::now();
            pending::<()>().await;
        };
        let began = Instant::now();
        tokio::select! {
            () = &mut gone => assert_eq!(began.elapsed().as_secs(), (IDLE_TIME / 2 + IDLE_TIME + PING_TIMEOUT).as_secs()),
            _ = &mut serving => panic!("the connection has ended"),
            () = answering => {}
        }
    }
}
