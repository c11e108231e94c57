//! `provider=srv`: the targets of DNS SRV records, with their ports.

use std::net::SocketAddr;

use agent_runtime::resolver::{self, NameServers, Response};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};
use shared_go::addr::host_port;

use super::context::Context;
use super::error::Error;

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
    let name = format!("_{}._{}.{}", context.need("service")?, context.need("proto")?, context.need("domain")?);
    let servers = match context.get("nameserver") {
        Some(text) => NameServers::at(text).ok_or(Error::SrvInvalidNameServer)?,
        None => resolver::name_servers().await,
    };
    let responses = servers.search(&name, &[RecordType::SRV]).await.map_err(Error::SrvLookup)?;
    let found: Vec<_> = responses.iter().flat_map(targets).collect();
    if found.is_empty() { Err(Error::SrvNoRecords(name)) } else { Ok(found) }
}

fn targets(response: &Response) -> Vec<String> {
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
        None => host_port(srv.target.to_ascii().trim_end_matches('.'), srv.port),
    };
    records.map(target).collect()
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use agent_config::JoinTarget;
    use hickory_proto::op::Message;
    use hickory_proto::rr::Record;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::providers::context::Environment;

    fn respond(packet: &[u8], is_truncated: bool) -> Vec<u8> {
        let query = Message::from_vec(packet).expect("a query");
        let name = query.queries[0].name().clone();
        assert_eq!(name.to_ascii(), "_serf._tcp.example.com.");
        let mut response = Message::response(query.metadata.id, query.metadata.op_code);
        response.add_queries(query.queries);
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
