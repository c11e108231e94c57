//! The tasks that run TCP streams for the pool's task: one for each stream that we open or a peer opens.
//!
//! Each task reports to the pool's task with a [`StreamEvent`], because only that task may call the state machine.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::sockets::Listeners;
use agent_runtime::tasks::Tasks;
use agent_swim::query::ReplyTo;
use agent_swim::stream::error as error_message;
use agent_swim::{Dial, DialId, StreamId};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::decrypt_failures::DecryptFailureLog;
use super::keyring::Keyring;
use super::log_lines::{self, Scope};
use super::resolve::dial_text;
use super::tcp::{Received, STREAM_TIMEOUT, StreamFailure, exchange, read_message, write_answer};
use super::traffic::Traffic;

/// Streams from peers that are served at once. More wait in the kernel's queue.
const STREAMS_MAX: usize = 128;
/// The most streams that are served at once for one address. A member needs only one or two at a time.
const STREAMS_PER_ADDRESS_MAX: usize = STREAMS_MAX / 2;

pub(super) enum StreamEvent {
    /// A peer opened a stream and sent a message. An empty reply closes the stream.
    Request {
        stream: StreamId,
        from: SocketAddr,
        received: Received,
        reply: oneshot::Sender<Vec<u8>>,
    },
    DialAnswered {
        dial: DialId,
        received: Received,
    },
    DialFailed {
        dial: DialId,
        reason: String,
        refused: bool,
    },
    /// A key query was carried out; `payload` is the response.
    KeysChanged {
        reply: ReplyTo,
        payload: Vec<u8>,
    },
}

/// Opens a stream, sends a message and waits for the answer.
pub(super) async fn run_dial(
    local: IpAddr,
    dial: Dial,
    keyring: &Keyring,
    traffic: &Traffic,
    events: mpsc::Sender<StreamEvent>,
) {
    let event = match exchange(local, dial.to, &keyring.encrypt_stream(dial.bytes), dial.limit, keyring, traffic).await
    {
        Ok(received) => StreamEvent::DialAnswered { dial: dial.id, received },
        Err(failure) => {
            let reason = dial_text(dial.to, &failure);
            StreamEvent::DialFailed { dial: dial.id, reason, refused: failure.is_connection_refused() }
        }
    };
    // An error is ignored: it means that the pool's task has ended.
    let _ = events.send(event).await;
}

/// The parts needed to serve a peer's stream.
#[derive(Clone)]
pub(super) struct StreamContext {
    pub(super) scope: Scope,
    pub(super) keyring: Arc<Keyring>,
    pub(super) traffic: Traffic,
    pub(super) decrypt_failures: Arc<DecryptFailureLog>,
    pub(super) events: mpsc::Sender<StreamEvent>,
}

pub(super) async fn listen(listeners: Listeners, context: StreamContext, tasks: Tasks) {
    let token = tasks.token();
    let permits = Arc::new(Semaphore::new(STREAMS_MAX));
    let connections = ConnectionLimit::new(STREAMS_PER_ADDRESS_MAX);
    let mut last_stream: StreamId = 0;
    loop {
        let accepted = tokio::select! {
            () = token.cancelled() => return,
            accepted = async {
                let permit = Arc::clone(&permits).acquire_owned().await;
                (permit, listeners.accept().await)
            } => accepted,
        };
        let (Ok(permit), (stream, from)) = accepted else { return };
        let Some(connection_permit) = connections.try_acquire(from.ip()) else {
            metrics::counter!("quorate.gossip.streams_over_limit").increment(1);
            continue;
        };
        last_stream += 1;
        let id = last_stream;
        let context = context.clone();
        let token = token.clone();
        context.traffic.tcp_accept.increment(1);
        log_lines::stream_accepted(context.scope, from);
        tasks.spawn("gossip-stream", async move {
            tokio::select! {
                () = token.cancelled() => {}
                _ = timeout(STREAM_TIMEOUT, serve(stream, from, id, &context)) => {}
            }
            drop((permit, connection_permit));
        });
    }
}

async fn serve(mut stream: TcpStream, from: SocketAddr, id: StreamId, context: &StreamContext) {
    let StreamContext { keyring, traffic, events, .. } = context;
    let received = match read_message(&mut stream, keyring, traffic, &traffic.large_requests).await {
        Ok(received) => received,
        Err(failure) => {
            traffic.tcp_refused.increment(1);
            if let StreamFailure::Exchange(error) = &failure
                && error.kind() == ErrorKind::InvalidData
            {
                log_lines::invalid_message(context.scope, from, &error.to_string());
            }
            if let StreamFailure::Encryption(error) = failure {
                context.decrypt_failures.stream(from, error);
                // As in memberlist: whether the response is encrypted shows the peer what is wrong with its keys.
                let answer = keyring.encrypt_stream(error_message(&error.to_string()));
                let _ = write_answer(&mut stream, &answer, traffic).await;
            }
            // Close incomplete and malformed requests without a reply.
            return;
        }
    };
    let (reply, answer) = oneshot::channel();
    if events.send(StreamEvent::Request { stream: id, from, received, reply }).await.is_err() {
        return;
    }
    if let Ok(bytes) = answer.await {
        // An error is ignored: it means that the peer has closed the stream.
        let _ = write_answer(&mut stream, &keyring.encrypt_stream(bytes), traffic).await;
    }
}
