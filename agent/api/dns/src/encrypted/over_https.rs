//! DNS over HTTPS (RFC 8484) by HTTP/2, with hickory's reader of requests and hickory-server's request handler.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_runtime::http2::{Connection, DEFAULT_WINDOW_BYTES, Settings};
use async_trait::async_trait;
use axum::http::{HeaderValue, Request as HttpRequest, StatusCode};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use h2::RecvStream;
use h2::server::SendResponse;
use hickory_net::NetError;
use hickory_net::h2::message_from;
use hickory_net::http::{DEFAULT_DNS_QUERY_PATH, Version, response};
use hickory_net::runtime::TokioTime;
use hickory_net::xfer::Protocol;
use hickory_proto::rr::Record;
use hickory_proto::serialize::binary::BinEncoder;
use hickory_server::server::{Request, RequestHandler, ResponseHandler, ResponseInfo};
use hickory_server::zone_handler::MessageResponse;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use crate::connections::{IDLE_TIMEOUT, WRITE_TIMEOUT};
use crate::handle::Handle;

const SETTINGS: Settings = Settings {
    preface_timeout: IDLE_TIMEOUT,
    streams_max: 64,
    head_bytes_max: 16 << 10,
    stream_window_bytes: DEFAULT_WINDOW_BYTES,
    connection_window_bytes: DEFAULT_WINDOW_BYTES,
};

/// Answers requests until the client closes the connection or is silent for too long.
pub(super) async fn serve_connection(handle: &Handle, stream: TlsStream<TcpStream>, client: SocketAddr) {
    let Ok(mut connection) = Connection::handshake(stream, SETTINGS).await else {
        let counters = &handle.responder.counters;
        return counters.count(&counters.tcp_incomplete, "quorate.dns.tcp_cut");
    };
    let mut in_progress = FuturesUnordered::new();
    loop {
        // Polling `accept` also drives the connection, which writes the responses.
        tokio::select! {
            accepted = timeout(IDLE_TIMEOUT, connection.accept()) => match accepted {
                Ok(Some(Ok((request, reply)))) => in_progress.push(respond(handle, request, reply, client)),
                Ok(_) => return,
                Err(_) if in_progress.is_empty() => break,
                Err(_) => {}
            },
            Some(()) = in_progress.next() => {}
        }
    }
    let _ = timeout(WRITE_TIMEOUT, connection.close()).await;
}

async fn respond(handle: &Handle, request: HttpRequest<RecvStream>, reply: SendResponse<Bytes>, client: SocketAddr) {
    let is_path_known = request.uri().path() == DEFAULT_DNS_QUERY_PATH;
    let message = timeout(IDLE_TIMEOUT, message_from(None, Arc::from(DEFAULT_DNS_QUERY_PATH), request)).await;
    let request = match message {
        Ok(Ok(bytes)) => Request::from_bytes(bytes.into(), client, Protocol::Https).ok(),
        _ => None,
    };
    let reply = HttpReply(Arc::new(Mutex::new(reply)));
    match request {
        Some(request) => drop(handle.handle_request::<_, TokioTime>(&request, reply).await),
        None => {
            handle.responder.counters.count(&handle.responder.counters.refused, "quorate.dns.refused");
            reply.refuse(if is_path_known { StatusCode::BAD_REQUEST } else { StatusCode::NOT_FOUND });
        }
    }
}

/// Sends the response to one request. Errors mean that the client has gone.
#[derive(Clone)]
struct HttpReply(Arc<Mutex<SendResponse<Bytes>>>);

impl HttpReply {
    fn refuse(&self, status: StatusCode) {
        let mut head = axum::http::Response::new(());
        *head.status_mut() = status;
        let _ = self.0.lock().send_response(head, true);
    }
}

#[async_trait]
impl ResponseHandler for HttpReply {
    async fn send_response<'a>(
        &mut self,
        message: MessageResponse<
            '_,
            'a,
            impl Iterator<Item = &'a Record> + Send + 'a,
            impl Iterator<Item = &'a Record> + Send + 'a,
            impl Iterator<Item = &'a Record> + Send + 'a,
            impl Iterator<Item = &'a Record> + Send + 'a,
        >,
    ) -> Result<ResponseInfo, NetError> {
        let mut bytes = Vec::new();
        let info = message.destructive_emit(&mut BinEncoder::new(&mut bytes))?;
        let mut head = response(Version::Http2, bytes.len())?;
        // The catalog may change at any time, and HTTP caches do not know the TTLs of records.
        head.headers_mut().insert("cache-control", HeaderValue::from_static("no-store"));
        self.0.lock().send_response(head, false)?.send_data(bytes.into(), true)?;
        Ok(info)
    }
}
