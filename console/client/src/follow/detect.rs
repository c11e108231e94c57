//! Detects what answers at an address: a Quorate agent, a HashiCorp agent, or something else.

use std::pin::pin;
use std::time::Duration;

use console_ui::messages::connection::ConnectionError;
use serde_json::Value;
use shared_client::{Answer, Error, Failure};
use shared_events::Level;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::agent_session::AgentSession;
use super::event_stream::{self, StreamPosition, is_event_stream};
use super::poll::{self, FirstAnswers};
use crate::base::agent_self::parse_identity;
use crate::base::request_error::{RequestError, classify, is_temporary, summary, unknown_token};
use crate::base::settings::REQUEST_TIMEOUT;

pub(crate) enum DetectedAgent {
    /// A Quorate agent, with its event stream already open.
    Quorate(Answer),
    HashiCorp(FirstAnswers),
}

/// Finds out which kind of agent answers, by requesting the event stream. An agent without a stream is identified by
/// `/v1/agent/self`.
///
/// All requests start at once, so that the data of a distant HashiCorp agent needs no further round trip. If a Quorate
/// agent opens the stream, the other requests are cancelled.
pub(crate) async fn detect(
    session: &AgentSession,
    position: &StreamPosition,
    level: Level,
) -> Result<DetectedAgent, ConnectionError> {
    if session.intermediary().is_some() {
        let members = match poll::read_members(session).await {
            Err(RequestError::Connection(reason)) => return Err(reason),
            members => members.ok(),
        };
        // The members could not be read, so it is not certain that an agent answers at this address. If none does, a
        // request for the leader fails with the reason.
        if members.is_none() {
            session.get("/v1/status/leader").within(REQUEST_TIMEOUT).send().await.map_err(|error| classify(&error))?;
        }
        return Ok(DetectedAgent::HashiCorp(FirstAnswers { agent_self: None, members }));
    }
    let mut stream = pin!(event_stream::open(session, position, level));
    let mut others = pin!(async { tokio::join!(detect_hashicorp(session), poll::read_members(session)) });
    let mut others_answer = None;
    let answer = loop {
        tokio::select! {
            answer = &mut stream => break answer,
            answer = &mut others, if others_answer.is_none() => others_answer = Some(answer),
        }
    };
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => return Err(classify_or_detect_tls(session, &error).await),
    };
    if is_event_stream(&answer) {
        return Ok(DetectedAgent::Quorate(answer));
    }
    let status = answer.status();
    let error = answer.into_error().await;
    if is_plain_http_refusal(&error) {
        return Err(ConnectionError::TlsExpected);
    }
    if is_temporary(status) {
        return Err(ConnectionError::Other(format!("returned {}", summary(&error))));
    }
    let (agent_self, members) = match others_answer {
        Some(answer) => answer,
        None => others.await,
    };
    Ok(DetectedAgent::HashiCorp(FirstAnswers { agent_self: agent_self?, members: members.ok() }))
}

/// The response of `/v1/agent/self`, or none if the token may not read it. Fails if the token is unknown.
pub(crate) async fn detect_hashicorp(session: &AgentSession) -> Result<Option<Value>, ConnectionError> {
    let request = session.get("/v1/agent/self").within(REQUEST_TIMEOUT);
    let answer = session.send(request).await.map_err(|error| classify(&error))?;
    match answer.status() {
        200 => {
            let server = answer.header("server").unwrap_or("an HTTP server").to_owned();
            match answer.json::<Value>().await {
                Ok(response) if parse_identity(&response).is_some() => Ok(Some(response)),
                Ok(_) => Err(ConnectionError::NotAnAgent(format!("{server}, /v1/agent/self has no datacenter"))),
                Err(Error::Decode { .. }) => {
                    Err(ConnectionError::NotAnAgent(format!("{server}, /v1/agent/self is not JSON")))
                }
                Err(error) => Err(classify(&error)),
            }
        }
        401 | 403 => {
            if let Some(error) = unknown_token(&answer.into_error().await) {
                return Err(error);
            }
            // The leader's address can be read without a token.
            match session.get("/v1/status/leader").within(REQUEST_TIMEOUT).json::<String>().await {
                Ok(_) => Ok(None),
                Err(_) => Err(ConnectionError::Forbidden),
            }
        }
        // A server error may come from an agent with a temporary problem, so it does not prove that this is no agent.
        500..600 => Err(classify(&answer.into_error().await)),
        _ => {
            let server = answer.header("server").unwrap_or("it").to_owned();
            Err(ConnectionError::NotAnAgent(format!("{server} returned {}", summary(&answer.into_error().await))))
        }
    }
}

/// Recognises the response of Go's HTTP server to a plain request on a TLS port.
fn is_plain_http_refusal(error: &Error) -> bool {
    matches!(error, Error::Status { code: 400, body } if body.contains("HTTP request to an HTTPS server"))
}

/// Classifies a failed request, and tries a TLS handshake to find out whether the port expects TLS. TLS servers other
/// than Go's answer plain HTTP by closing the connection, or with bytes that are not HTTP.
async fn classify_or_detect_tls(session: &AgentSession, error: &Error) -> ConnectionError {
    let is_ambiguous = matches!(error.failure(), Some(Failure::NotHttp(_) | Failure::Closed | Failure::Broken(_)));
    match session.plain_authority() {
        Some(authority) if is_ambiguous && speaks_tls(authority).await => ConnectionError::TlsExpected,
        _ => classify(error),
    }
}

/// A TLS 1.2 ClientHello with two cipher suites and no extensions. A TLS server accepts it or sends an alert.
const CLIENT_HELLO: [u8; 54] = {
    let mut hello = [0x51; 54];
    // Record header, handshake header and protocol version. The 32 bytes after them are the client random.
    put(&mut hello, 0, &[0x16, 3, 1, 0, 49, 1, 0, 0, 45, 3, 3]);
    // Empty session ID, two cipher suites, no compression, no extensions.
    put(&mut hello, 43, &[0, 0, 4, 0xc0, 0x2f, 0xc0, 0x2b, 1, 0, 0, 0]);
    hello
};

const fn put(hello: &mut [u8; 54], at: usize, bytes: &[u8]) {
    let mut i = 0;
    while i < bytes.len() {
        hello[at + i] = bytes[i];
        i += 1;
    }
}

async fn speaks_tls(authority: &str) -> bool {
    let handshake = async {
        let mut stream = TcpStream::connect(authority).await.ok()?;
        stream.write_all(&CLIENT_HELLO).await.ok()?;
        let mut head = [0; 2];
        stream.read_exact(&mut head).await.ok()?;
        // An alert or handshake record of any TLS version.
        Some(matches!(head, [0x15 | 0x16, 0x03]))
    };
    timeout(Duration::from_secs(1), handshake).await.ok().flatten().unwrap_or(false)
}
