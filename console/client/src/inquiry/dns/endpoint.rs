//! Finds the DNS port of an agent, and queries it over TCP, where responses are whole.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RecordType};
use shared_client::Client;
use shared_cluster::debug_config::DebugConfig;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout of a DNS query, which is longer than an agent waits for a leader.
const QUERY_LIMIT: Duration = Duration::from_secs(10);

pub enum Endpoint {
    Tcp(SocketAddr),
    /// The local end of an ssh tunnel.
    Tunnel(PathBuf),
}

#[derive(Debug, thiserror::Error)]
pub enum Unreachable {
    #[error("the agent serves no DNS")]
    Off,
    #[error("its port and settings are unknown without agent:read")]
    Hidden,
    #[error("the agent serves it at {0}, which this address does not lead to")]
    Elsewhere(SocketAddr),
    #[error("{0}")]
    Tunnel(#[from] shared_client::Error),
    #[error("no response over TCP: {0}")]
    Silent(#[from] io::Error),
}

impl Endpoint {
    /// Finds the DNS endpoint of an agent from its settings, and from the peer address of the HTTP connection that has
    /// read them.
    pub async fn of_agent(
        client: &Client,
        config: &DebugConfig,
        peer: Option<SocketAddr>,
    ) -> Result<Self, Unreachable> {
        let listener = *config.dns.addresses.first().ok_or(Unreachable::Off)?;
        match client.forward(listener.port()).await? {
            Some(socket) => Ok(Self::Tunnel(socket)),
            None => address(config, peer).map(Self::Tcp).ok_or(Unreachable::Elsewhere(listener)),
        }
    }

    pub async fn exchange(&self, query: &[u8]) -> io::Result<Vec<u8>> {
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

pub fn encode(name: &str, kind: RecordType) -> io::Result<Vec<u8>> {
    let mut message = Message::new(1, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(Name::from_ascii(name).map_err(io::Error::other)?, kind));
    message.to_vec().map_err(io::Error::other)
}

/// The agent's DNS address for a console whose HTTP connection goes to `peer`, or else to a Unix socket.
/// None behind a proxy or a tunnel, whose host may have another DNS server.
fn address(config: &DebugConfig, peer: Option<SocketAddr>) -> Option<SocketAddr> {
    let ip = peer.map_or(Ipv4Addr::LOCALHOST.into(), |peer| peer.ip());
    let is_own_ip = ip.is_loopback() || config.advertised_lan == Some(ip);
    let resolve = |it: SocketAddr| if it.ip().is_unspecified() && is_own_ip { (ip, it.port()).into() } else { it };
    let mut http = config.http.tcp_listeners().map(resolve);
    let is_direct = peer.is_none_or(|peer| http.any(|listener| listener == peer));
    let mut dns = config.dns.addresses.iter().copied().map(resolve);
    dns.find(|listener| is_direct && (listener.ip() == ip || ip.is_loopback()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn dns_is_asked_only_on_the_host_of_the_agent() {
        for (dns, peer, expected) in [
            ("127.0.0.1:8600", "127.0.0.1:8500", "127.0.0.1:8600"),
            ("172.17.0.1:53", "127.0.0.1:8500", "172.17.0.1:53"),
            ("0.0.0.0:53", "unix", "127.0.0.1:53"),
            ("0.0.0.0:8600", "10.0.0.1:8500", "10.0.0.1:8600"),
            ("127.0.0.1:8600", "10.0.0.1:8500", "none"),
            ("0.0.0.0:8600", "10.0.0.9:8500", "none"),
            ("0.0.0.0:8600", "127.0.0.1:18500", "none"),
        ] {
            let config = json!({
                "AdvertiseAddrLAN": "10.0.0.1", "HTTPAddrs": ["tcp://0.0.0.0:8500"], "DNSAddrs": [format!("tcp://{dns}")],
            });
            let config = DebugConfig::of(&json!({ "DebugConfig": config }));
            assert_eq!(address(&config, peer.parse().ok()), expected.parse().ok(), "{dns} from {peer}");
        }
    }
}
