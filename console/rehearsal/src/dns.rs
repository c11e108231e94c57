//! Queries the agent's DNS over TCP, where responses are whole, and turns responses into rows.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use serde_json::{Map, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::query::Response;

/// Longer than an agent waits for a leader.
const QUERY_LIMIT: Duration = Duration::from_secs(10);
/// Consul cuts a response to 64 KiB before it compresses it, so a larger one than this may be a random part.
const WHOLE_BYTES_MAX: usize = 16 << 10;

pub(crate) enum Endpoint {
    Tcp(SocketAddr),
    /// The local end of an ssh tunnel.
    Tunnel(PathBuf),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreachable {
    #[error("the agent serves no DNS")]
    Off,
    #[error("the agent serves it at {0}, which this address does not lead to")]
    Elsewhere(SocketAddr),
    #[error("{0}")]
    Tunnel(#[from] shared_client::Error),
    #[error("no response over TCP: {0}")]
    Silent(#[from] io::Error),
}

impl Endpoint {
    pub(crate) async fn find(cluster: &Cluster, given: Option<SocketAddr>) -> Result<Self, Unreachable> {
        let endpoint = match given {
            Some(address) => Self::Tcp(address),
            None => Self::of_agent(cluster).await?,
        };
        endpoint.exchange(&encode(&format!("consul.service.{}.", cluster.agent.domain()), RecordType::A)?).await?;
        Ok(endpoint)
    }

    async fn of_agent(cluster: &Cluster) -> Result<Self, Unreachable> {
        let listener = *cluster.agent.dns_listeners().first().ok_or(Unreachable::Off)?;
        match cluster.client.forward(listener.port()).await? {
            Some(socket) => Ok(Self::Tunnel(socket)),
            None => cluster.agent.dns_address(cluster.peer).map(Self::Tcp).ok_or(Unreachable::Elsewhere(listener)),
        }
    }

    pub(crate) async fn exchange(&self, query: &[u8]) -> io::Result<Vec<u8>> {
        let response = async {
            match self {
                Self::Tcp(address) => exchange(TcpStream::connect(address).await?, query).await,
                #[cfg(unix)]
                Self::Tunnel(socket) => exchange(tokio::net::UnixStream::connect(socket).await?, query).await,
                #[cfg(not(unix))]
                Self::Tunnel(socket) => Err(io::Error::other(format!("{} is a Unix socket", socket.display()))),
            }
        };
        timeout(QUERY_LIMIT, response).await?
    }
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, query: &[u8]) -> io::Result<Vec<u8>> {
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

pub(crate) fn encode(name: &str, kind: RecordType) -> io::Result<Vec<u8>> {
    let mut message = Message::new(1, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(Name::from_ascii(name).map_err(io::Error::other)?, kind));
    message.to_vec().map_err(io::Error::other)
}

/// Returns the rows of both responses. If either is a random choice among the instances, only the code and the
/// presence of answers count. An alias is such a choice, and what follows it may come from a recursor.
pub(crate) fn decode(packets: [&[u8]; 2], record_limit: u64) -> io::Result<[Response; 2]> {
    let [live, ours] = packets.map(|packet| Message::from_vec(packet).map_err(io::Error::other));
    let messages = [live?, ours?];
    let is_choice = |message: &Message| {
        let is_limited = record_limit > 0 && message.answers.len() as u64 >= record_limit;
        is_limited || message.answers.iter().any(|record| matches!(record.data, RData::CNAME(_)))
    };
    let is_random = messages.iter().any(is_choice) || packets.iter().any(|packet| packet.len() > WHOLE_BYTES_MAX);
    Ok(messages.map(|message| {
        let mut rows = Map::new();
        for record in message.answers.iter().filter(|_| !is_random) {
            let data = match &record.data {
                RData::A(address) => address.to_string(),
                RData::AAAA(address) => address.to_string(),
                RData::SRV(server) => server.to_string().to_lowercase(),
                _ => continue,
            };
            rows.insert(data, json!({"TTL": record.ttl}));
        }
        let code = message.metadata.response_code.to_str();
        rows.insert("response".to_owned(), json!({"Code": code, "HasAnswers": !message.answers.is_empty()}));
        Response { status: 200, index: 0, body: rows.into() }
    }))
}

/// Whether the live response is ours without some records, as it is if the agent's token may read less.
pub(crate) fn is_filtered(live: &Response, ours: &Response) -> bool {
    let mut rows = live.body.as_object().into_iter().flatten();
    let is_part = live.body["response"]["HasAnswers"] == false || rows.all(|(name, row)| ours.body[name] == *row);
    is_part && ours.body["response"]["Code"] == ResponseCode::NoError.to_str() && live.body != ours.body
}

/// Whether DNS finds a node, service or tag of this name.
pub(crate) fn is_label(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_plain && name.len() < 64 && name.starts_with(|first: char| first.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::Record;
    use hickory_proto::rr::rdata::A;

    use super::*;

    fn packet(hosts: &[u8]) -> Vec<u8> {
        let mut message = Message::new(1, MessageType::Response, OpCode::Query);
        let record = |host: &u8| Record::from_rdata(Name::root(), 0, RData::A(A::new(10, 0, 0, *host)));
        message.answers.extend(hosts.iter().map(record));
        message.to_vec().unwrap()
    }

    #[track_caller]
    fn check(live: &[u8], ours: &[u8], limit: u64, same_and_filtered: (bool, bool)) {
        let [live, ours] = decode([&packet(live), &packet(ours)], limit).unwrap();
        assert_eq!((live.body == ours.body, is_filtered(&live, &ours)), same_and_filtered);
    }

    #[test]
    fn order_and_random_choices_are_no_difference() {
        check(&[1, 2], &[2, 1], 0, (true, false));
        check(&[1, 2], &[3, 1], 2, (true, false));
        check(&[1, 2], &[3, 1], 3, (false, false));
        check(&[1, 2], &[], 2, (false, false));
        check(&[1], &[1, 2], 0, (false, true));
        check(&[], &[1], 0, (false, true));
    }

    #[test]
    fn a_token_can_hide_a_name_that_has_no_record_of_the_type() {
        let absent = Message::error_msg(1, OpCode::Query, ResponseCode::NXDomain).to_vec().unwrap();
        let [absent, empty] = decode([&absent, &packet(&[])], 0).unwrap();
        assert!(is_filtered(&absent, &empty));
        assert!(!is_filtered(&empty, &absent));
    }
}
