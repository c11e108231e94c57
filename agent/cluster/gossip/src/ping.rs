//! Pings a member on request, over UDP or TCP. The outcome changes nothing in the pool.

use std::net::SocketAddr;
use std::time::Duration;

use agent_swim::codec::{Message, Ping};
use agent_swim::stream::StreamMessage;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_ok};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::Gossip;
use super::request::Request;
use super::resolve::dial_text;
use super::tcp::exchange;
use super::traffic::Traffic;

/// The most packets of one UDP ping.
const UDP_ATTEMPTS: u32 = 5;
/// The time limit of a ping: as long as a probe interval.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum PingError {
    #[error("no ack to {UDP_ATTEMPTS} pings")]
    NoAck,
    /// The TCP connection failed, with Go's error text.
    #[error("{0}")]
    Stream(String),
    #[error("the member refused the ping: {0}")]
    Refused(String),
    #[error("the response is not an ack")]
    InvalidResponse,
    #[error("the agent is stopping")]
    Stopping,
}

impl Gossip {
    /// The name of this agent in the pool.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the member answers a TCP ping now.
    pub(super) async fn answers_ping(&self, name: &str) -> bool {
        let address = {
            let members = self.members.borrow();
            let member = members.iter().find(|member| member.name == name);
            member.and_then(|member| Some(SocketAddr::new(member.address.parse().ok()?, member.port)))
        };
        let Some(to) = address else { return false };
        self.ping_tcp(name, to, PING_TIMEOUT).await.is_ok()
    }

    /// Pings from the pool's own socket, so that a firewall treats the packets like those of probes. Repeats the ping
    /// until the first ack.
    pub fn ping_udp<'a>(&'a self, name: &'a str, limit: Duration) -> BoxFuture<'a, Result<(), PingError>> {
        let attempt = move |number: u32| async move {
            sleep(limit * number / (UDP_ATTEMPTS + 1)).await;
            let (reply, ack) = oneshot::channel();
            self.requests
                .send(Request::Ping { name: name.to_owned(), reply })
                .await
                .map_err(|_| PingError::Stopping)?;
            ack.await.map_err(|_| PingError::Stopping)
        };
        let first_ack = select_ok((0..UDP_ATTEMPTS).map(|number| attempt(number).boxed()));
        async move { timeout(limit, first_ack).await.map_err(|_| PingError::NoAck)?.map(drop) }.boxed()
    }

    pub fn ping_tcp<'a>(
        &'a self,
        name: &'a str,
        to: SocketAddr,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), PingError>> {
        async move {
            let ping = self.keyring.encrypt_stream(Message::Ping(Ping { seq: 1, node: name, source: None }).to_bytes());
            let answer = exchange(self.local.ip(), to, &ping, limit, &self.keyring, &Traffic::new(self.pool)).await;
            let answer = answer.map_err(|failure| PingError::Stream(dial_text(to, &failure)))?;
            match StreamMessage::read(&answer.bytes) {
                Ok(StreamMessage::Bare(Message::Ack { .. })) => Ok(()),
                Ok(StreamMessage::Error(text)) => Err(PingError::Refused(text.to_owned())),
                _ => Err(PingError::InvalidResponse),
            }
        }
        .boxed()
    }
}
