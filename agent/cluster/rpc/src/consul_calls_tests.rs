//! Calls to a server that answers, refuses, stalls, ends the connection or sends something else.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use futures_util::StreamExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_yamux::{Config, Session, StreamHandle};

use super::msgpack::{Json, StructWriter, decode, encode};
use super::{Calls, ConsulAnswer, Error, FRAME_BYTES_MAX, Pool, Unsent, YamuxLink, read_message};

const PATIENCE: Duration = Duration::from_secs(10);

/// Answers a call as its method demands, and returns whether the client ended the stream in order.
async fn answer(stream: StreamHandle) -> bool {
    let mut stream = Arc::new(YamuxLink::default()).stream(stream);
    let mut received = Default::default();
    let header = read_message(&mut stream, &mut received).await.expect("a header");
    read_message(&mut stream, &mut received).await.expect("arguments");
    let Json(header) = decode(&header).expect("MessagePack");
    let reply = |error: &str| {
        let header = StructWriter::default().field("Error", error).field("Seq", &1).finish();
        [header, vec![0xa2, b'o', b'k']].concat()
    };
    let bytes = match header["ServiceMethod"].as_str().expect("a method") {
        "Test.Answer" => reply(""),
        "Test.Refuse" => reply("Must provide node"),
        "Test.Large" => {
            let body = encode(&bytes::Bytes::from(vec![0; FRAME_BYTES_MAX + (8 << 20)]));
            [StructWriter::default().finish(), body].concat()
        }
        "Test.Garbage" => vec![0xc1; 20],
        "Test.End" => return true,
        "Test.Late" => {
            tokio::time::sleep(Duration::from_millis(300)).await;
            reply("")
        }
        _ => std::future::pending().await,
    };
    stream.write_all(&bytes).await.expect("sent");
    matches!(stream.read(&mut [0; 8]).await, Ok(0))
}

/// Starts the server. Each stream is reported when it has ended.
async fn serve(tasks: &Tasks) -> (SocketAddr, mpsc::Receiver<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let (ended, streams) = mpsc::channel(16);
    let own = tasks.clone();
    let token = tasks.token();
    tasks.spawn("test server", async move {
        let accept = async {
            while let Ok((mut stream, _)) = listener.accept().await {
                assert_eq!(stream.read_u8().await.expect("a byte"), 4);
                let mut session = Session::new_server(stream, Config::default());
                let calls = own.clone();
                let ended = ended.clone();
                let token = own.token();
                own.spawn("test connection", async move {
                    let streams = async {
                        while let Some(Ok(stream)) = session.next().await {
                            let ended = ended.clone();
                            let token = calls.token();
                            calls.spawn("test call", async move {
                                if let Some(in_order) = token.run_until_cancelled(answer(stream)).await {
                                    let _ = ended.send(in_order).await;
                                }
                            });
                        }
                    };
                    token.run_until_cancelled(streams).await;
                });
            }
        };
        token.run_until_cancelled(accept).await;
    });
    (address, streams)
}

#[tokio::test]
async fn an_error_says_whether_the_call_may_have_arrived() {
    let tasks = Tasks::new();
    let (address, _streams) = serve(&tasks).await;
    let pool = Pool::new(None, &tasks);
    for (method, expected) in [
        ("Test.Answer", "\"\" b\"\\xa2ok\""),
        ("Test.Refuse", "\"Must provide node\" b\"\\xa2ok\""),
        ("Test.Garbage", "closed"),
        ("Test.End", "closed"),
        ("Test.Stall", "timed out"),
        ("Test.Answer", "\"\" b\"\\xa2ok\""),
    ] {
        let within = if method == "Test.Stall" { Duration::from_millis(100) } else { PATIENCE };
        let found = match pool.call_consul((address, Calls::Repeatable), method, vec![0x80], within).await {
            Ok(ConsulAnswer { error, body, .. }) => format!("{error:?} {body:?}"),
            Err(Error::Closed(_)) => "closed".to_owned(),
            Err(Error::TimedOut(_)) => "timed out".to_owned(),
            Err(other) => other.to_string(),
        };
        assert_eq!(found, expected, "{method}");
    }
    let nobody = ([127, 0, 0, 1], 1).into();
    let refused = pool.call_consul((nobody, Calls::Repeatable), "Test.Answer", vec![0x80], PATIENCE).await;
    assert!(matches!(refused, Err(Error::NeverSent { reason: Unsent::Dial(_), .. })), "{refused:?}");
    assert!(tasks.end(PATIENCE).await, "a task did not end");
}

#[tokio::test]
async fn a_call_that_is_given_up_does_not_reset_its_stream() {
    let tasks = Tasks::new();
    let (address, mut streams) = serve(&tasks).await;
    let pool = Pool::new(None, &tasks);
    let given_up = pool.call_consul((address, Calls::Repeatable), "Test.Late", vec![0x80], PATIENCE);
    assert!(timeout(Duration::from_millis(50), given_up).await.is_err());
    assert_eq!(timeout(PATIENCE, streams.recv()).await, Ok(Some(true)));
    assert!(tasks.end(PATIENCE).await, "a task did not end");
}

#[tokio::test]
async fn a_call_of_several_windows_does_not_wait_for_a_timer() {
    let tasks = Tasks::new();
    let (address, _streams) = serve(&tasks).await;
    let pool = Pool::new(None, &tasks);
    let arguments = StructWriter::default().field("Value", &"x".repeat(1 << 20)).finish();
    let answer = pool.call_consul((address, Calls::Repeatable), "Test.Answer", arguments, PATIENCE).await;
    assert!(answer.is_ok(), "{answer:?}");
    assert!(tasks.end(PATIENCE).await, "a task did not end");
}

#[tokio::test]
async fn an_answer_may_be_larger_than_a_request() {
    let tasks = Tasks::new();
    let (address, _streams) = serve(&tasks).await;
    let pool = Pool::new(None, &tasks);
    let answer = pool.call_consul((address, Calls::Repeatable), "Test.Large", vec![0x80], PATIENCE).await;
    assert!(answer.expect("an answer").body.len() > FRAME_BYTES_MAX);
    assert!(tasks.end(PATIENCE).await, "a task did not end");
}
