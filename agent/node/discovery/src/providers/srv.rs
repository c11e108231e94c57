//! `provider=srv`: the targets of DNS SRV records, with their ports.
//!
//! The C library has no portable way to ask for them, so this asks the name servers of `resolv.conf` itself.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::context::Context;
use super::error::{Error, LookupError};
use super::file;

const RESOLV_CONF: &str = "/etc/resolv.conf";
const PORT: u16 = 53;
/// The time limit for one name at one server, as in the C library's resolver.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the UDP receive buffer. It is ample, since servers truncate responses to 512 bytes for queries without
/// EDNS.
const UDP_BYTES_MAX: usize = 4_096;

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
    let name = format!("_{}._{}.{}", context.need("service")?, context.need("proto")?, context.need("domain")?);
    let (servers, suffixes) = match context.get("nameserver") {
        Some(text) => (vec![server(text).ok_or(Error::SrvInvalidNameServer)?], Vec::new()),
        None => parse_resolv_conf(&file::read(RESOLV_CONF).await?),
    };
    let mut candidates = vec![name.clone()];
    if !name.ends_with('.') {
        candidates.extend(suffixes.iter().map(|suffix| format!("{name}.{suffix}")));
    }
    for full in candidates {
        let found = look_up(&full, &servers).await.map_err(|source| Error::SrvLookup { name: full, source })?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Err(Error::SrvNoRecords(name))
}

fn server(text: &str) -> Option<SocketAddr> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(|ip| (ip, PORT).into()))
}

/// The name servers, and the domains to search.
fn parse_resolv_conf(text: &str) -> (Vec<SocketAddr>, Vec<String>) {
    let mut servers = Vec::new();
    let mut suffixes = Vec::new();
    for line in text.lines() {
        let mut words = line.split(['#', ';']).next().unwrap_or_default().split_whitespace();
        match words.next() {
            Some("nameserver") => servers.extend(words.next().and_then(server)),
            Some("search" | "domain") => suffixes = words.filter(|word| *word != ".").map(str::to_owned).collect(),
            _ => {}
        }
    }
    (servers, suffixes)
}

/// Asks the servers in turn until one knows the name, or knows that it does not exist.
async fn look_up(name: &str, servers: &[SocketAddr]) -> Result<Vec<String>, LookupError> {
    let mut query = Message::query();
    query.metadata.id = SmallRng::from_os_rng().random();
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(Name::from_ascii(name)?, RecordType::SRV));
    let mut failure = LookupError::NoServer { resolv_conf: RESOLV_CONF };
    for &server in servers {
        failure = match timeout(TIMEOUT, exchange(&query, server)).await {
            Ok(Ok(response)) => match response.metadata.response_code {
                ResponseCode::NoError | ResponseCode::NXDomain => return Ok(targets(&response)),
                code => LookupError::Refused { server, code },
            },
            Ok(Err(source)) => LookupError::Io { server, source },
            Err(_) => LookupError::Timeout { server },
        };
    }
    Err(failure)
}

/// Asks over UDP, and over TCP if the response is truncated.
async fn exchange(query: &Message, server: SocketAddr) -> io::Result<Message> {
    let packet = query.to_vec().map_err(io::Error::other)?;
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(&packet).await?;
    let mut buffer = vec![0; UDP_BYTES_MAX];
    let response = loop {
        let length = socket.recv(&mut buffer).await?;
        if let Some(response) =
            Message::from_vec(&buffer[..length]).ok().filter(|it| it.metadata.id == query.metadata.id)
        {
            break response;
        }
    };
    if !response.metadata.truncation {
        return Ok(response);
    }
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &packet].concat()).await?;
    buffer.resize(stream.read_u16().await?.into(), 0);
    stream.read_exact(&mut buffer).await?;
    Message::from_vec(&buffer).map_err(io::Error::other)
}

fn targets(response: &Message) -> Vec<String> {
    let records = response.answers.iter().filter_map(|record| match &record.data {
        // The root as the target means that there is no such service.
        RData::SRV(srv) if !srv.target.is_root() => Some(srv),
        _ => None,
    });
    // Prefer the targets' IP addresses from the additional section. The response may come from a configured name server
    // whose names this host's resolver does not know.
    let address_of = |target: &Name| {
        response.additionals.iter().filter(|record| record.name == *target).find_map(|record| record.data.ip_addr())
    };
    let target = |srv: &SRV| match address_of(&srv.target) {
        Some(address) => SocketAddr::new(address, srv.port).to_string(),
        None => format!("{}:{}", srv.target.to_ascii().trim_end_matches('.'), srv.port),
    };
    records.map(target).collect()
}

#[cfg(test)]
mod tests {
    use agent_config::JoinTarget;
    use hickory_proto::rr::Record;
    use tokio::net::TcpListener;

    use super::*;
    use crate::providers::context::Environment;

    #[test]
    fn resolv_conf_has_servers_and_search_domains() {
        let (servers, suffixes) = parse_resolv_conf("# x\nnameserver 10.0.0.2\nnameserver ::1 # y\nsearch a.b c\n");
        assert_eq!(servers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["10.0.0.2:53", "[::1]:53"]);
        assert_eq!(suffixes, ["a.b", "c"]);
    }

    fn respond(packet: &[u8], is_truncated: bool) -> Vec<u8> {
        let query = Message::from_vec(packet).expect("a query");
        let name = query.queries[0].name().clone();
        assert_eq!(name.to_ascii(), "_serf._tcp.example.com.");
        let mut response = Message::response(query.metadata.id, query.metadata.op_code);
        response.metadata.truncation = is_truncated;
        let hosts: &[&str] = if is_truncated { &[] } else { &["a.example.com.", "b.example.com.", "."] };
        for host in hosts {
            let srv = SRV::new(1, 1, 8301, Name::from_ascii(host).expect("a name"));
            response.add_answer(Record::from_rdata(name.clone(), 0, RData::SRV(srv)));
        }
        let known = Name::from_ascii("b.example.com.").expect("a name");
        response.add_additional(Record::from_rdata(known, 0, RData::A(Ipv4Addr::new(10, 0, 0, 2).into())));
        response.to_vec().expect("a response")
    }

    #[tokio::test]
    async fn targets_are_found_also_after_a_truncated_response() {
        for is_truncated in [false, true] {
            let (udp, tcp) = loop {
                let tcp = TcpListener::bind("127.0.0.1:0").await.expect("a port");
                if let Ok(udp) = UdpSocket::bind(tcp.local_addr().expect("an address")).await {
                    break (udp, tcp);
                }
            };
            let serve = async {
                let mut buffer = [0; 512];
                let (length, peer) = udp.recv_from(&mut buffer).await.expect("a query");
                udp.send_to(&respond(&buffer[..length], is_truncated), peer).await.expect("sent");
                let (mut stream, _) = tcp.accept().await.expect("a connection");
                stream.read_exact(&mut buffer[..length + 2]).await.expect("a query");
                let response = respond(&buffer[2..length + 2], false);
                stream.write_u16(u16::try_from(response.len()).expect("short")).await.expect("sent");
                stream.write_all(&response).await.expect("sent");
                std::future::pending().await
            };
            let server = udp.local_addr().expect("an address");
            let entry = JoinTarget::parse(&format!("provider=srv service=serf domain=example.com nameserver={server}"));
            let Ok(JoinTarget::Provider(entry)) = entry else { panic!("a valid entry") };
            let environment = Environment::default();
            let context = Context::new(&entry, &environment);
            let found = tokio::select! { found = find(&context) => found, never = serve => never };
            assert_eq!(found.expect("a response"), ["a.example.com:8301", "10.0.0.2:8301"]);
        }
    }
}
