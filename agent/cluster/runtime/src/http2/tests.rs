//! Clients that send frames by hand, to a server that answers each request at once.

use shared_api::conditions::Kind;
use tokio::io::{AsyncWriteExt, duplex, sink, split};
use tokio::time::{Instant, sleep};

use super::*;
use crate::conditions;
use crate::scope::Scope;

const SETTINGS: Settings = Settings {
    preface_timeout: Duration::from_secs(10),
    streams_max: 250,
    head_bytes_max: 1 << 10,
    stream_window_bytes: DEFAULT_WINDOW_BYTES,
    connection_window_bytes: DEFAULT_WINDOW_BYTES,
};
const BATCH: usize = 200;
/// The fields of `GET http /` in HPACK's static table.
const VALID: &[u8] = &[0x82, 0x86, 0x84];
/// The same with a header that HTTP/2 forbids. h2 resets such a request without counting it as in progress.
const INVALID: &[u8] = b"\x82\x86\x84\x00\x02te\x01x";

#[derive(Clone, Copy, Debug)]
struct Client {
    head: &'static [u8],
    /// Whether the client cancels each request after the server has seen it.
    cancels: bool,
    reads: bool,
    /// The bytes that may be under way in each direction.
    buffer_bytes: usize,
}

fn frame(kind: u8, flags: u8, stream: usize, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &(stream as u32).to_be_bytes(), payload].concat()
}

async fn serve(io: impl AsyncRead + AsyncWrite + Unpin) {
    let mut connection = Connection::handshake(io, SETTINGS).await.expect("a preface");
    while let Some(Ok((_, mut reply))) = connection.accept().await {
        let _ = reply.send_response(http::Response::new(()), true);
    }
}

/// Sends three times as many requests as the limit. If the server hangs up, returns how many were sent until then.
async fn requests_until_hangup(client: Client) -> Option<usize> {
    let (near, far) = duplex(client.buffer_bytes);
    let (mut read, mut write) = split(near);
    let mut sent = 0;
    let send = async {
        write.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
        write.write_all(&frame(4, 0, 0, &[])).await?;
        while sent < 3 * HTTP2_RESETS.max() {
            let streams = (sent..sent + BATCH).map(|number| 2 * number + 1);
            let requests: Vec<_> = streams.clone().flat_map(|id| frame(1, 0b101, id, client.head)).collect();
            write.write_all(&requests).await?;
            sent += BATCH;
            sleep(Duration::from_millis(1)).await;
            if client.cancels {
                let resets: Vec<_> = streams.flat_map(|id| frame(3, 0, id, &8_u32.to_be_bytes())).collect();
                write.write_all(&resets).await?;
            }
        }
        std::io::Result::Ok(())
    };
    let receive = async {
        if client.reads {
            let _ = tokio::io::copy(&mut read, &mut sink()).await;
        }
    };
    let all = async { tokio::join!(serve(far), send, receive) };
    let has_ended = timeout(3 * STALL_TIMEOUT, all).await.is_ok();
    has_ended.then_some(sent)
}

fn has_reached_the_limit() -> bool {
    conditions::current().iter().any(|it| it.kind == Kind::Limit && it.subject == "http2-resets")
}

#[tokio::test(start_paused = true)]
async fn a_client_that_repeats_an_invalid_request_is_disconnected_whether_or_not_it_reads() {
    for (reads, buffer_bytes) in [(true, 4 << 10), (false, 4 << 10), (false, 1 << 20)] {
        let client = Client { head: INVALID, cancels: false, reads, buffer_bytes };
        let sent = requests_until_hangup(client).await.expect("a hangup");
        assert!(sent.abs_diff(HTTP2_RESETS.max()) <= 3 * BATCH, "{client:?}: {sent}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_cancels_its_requests_is_disconnected_only_if_it_reads_nothing() {
    Scope::enter_new();
    let client = Client { head: VALID, cancels: true, reads: true, buffer_bytes: 4 << 10 };
    assert_eq!(requests_until_hangup(client).await, None);
    assert!(!has_reached_the_limit());
    let sent = requests_until_hangup(Client { reads: false, ..client }).await.expect("a hangup");
    assert!(sent.abs_diff(HTTP2_RESETS.max()) <= 5 * BATCH, "{sent}");
    assert!(has_reached_the_limit());
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_preface_is_disconnected() {
    let (_near, far) = duplex(1 << 10);
    let began = Instant::now();
    assert!(matches!(Connection::handshake(far, SETTINGS).await, Err(HandshakeError::Timeout)));
    assert_eq!(began.elapsed().as_secs(), SETTINGS.preface_timeout.as_secs());
}
