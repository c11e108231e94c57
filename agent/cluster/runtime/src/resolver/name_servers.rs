//! A stub resolver: asks name servers in their configured order, as `resolv.conf` says.
//!
//! hickory-resolver cannot stand in. It either reorders the servers, so that a public one may deny a private name, or
//! spends a query's whole time on the first; and it does not notice a closed port.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Edns, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::address_order::unspecified_for;
use super::report;
use super::silent_servers::SilentServers;
use crate::clock;
use crate::scope::PerAgent;

const PORT: u16 = 53;
/// The size of UDP responses that queries announce with `options edns0`. It fits into any packet of IPv6.
const UDP_PAYLOAD_BYTES: u16 = 1_232;
/// Some servers send more than they were asked for.
const UDP_BUFFER_BYTES: usize = 4_096;

static SILENT: PerAgent<SilentServers> = PerAgent::new(SilentServers::default);

#[derive(Clone, Debug)]
pub struct NameServers {
    /// At least one.
    addresses: Vec<SocketAddr>,
    search_domains: Vec<String>,
    options: resolv_conf::Config,
}

/// Why no name server has answered a query. It is the error of the last one.
#[derive(Debug, thiserror::Error)]
#[error("lookup {name} on {server}: {cause}")]
pub struct QueryError {
    name: String,
    server: SocketAddr,
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("i/o timeout")]
    Timeout,
    #[error("server misbehaving: {0}")]
    Code(ResponseCode),
    #[error("lame referral")]
    Referral,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl QueryError {
    pub(super) fn is_timeout(&self) -> bool {
        matches!(self.cause, Cause::Timeout)
    }
}

impl NameServers {
    pub(super) fn new(config: &resolv_conf::Config, own_name: &str) -> Self {
        let mut search_domains: Vec<_> = config.get_last_search_or_domain().cloned().collect();
        if search_domains.is_empty() {
            search_domains.extend(own_name.split_once('.').map(|(_, domain)| domain.to_owned()));
        }
        let address = |server| SocketAddr::new(IpAddr::from(server), PORT);
        let addresses = config.get_nameservers_or_local().into_iter().map(address).collect();
        Self { addresses, search_domains, options: config.clone() }
    }

    /// One name server, without search domains. `text` is an IP address, with or without a port.
    pub fn at(text: &str) -> Option<Self> {
        let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, PORT))).ok()?;
        Some(Self { addresses: vec![address], search_domains: Vec::new(), options: resolv_conf::Config::new() })
    }

    /// The server that is asked first.
    pub fn first(&self) -> Option<SocketAddr> {
        self.addresses.first().copied()
    }

    pub(super) async fn addresses(&self, host: &str) -> Result<Vec<IpAddr>, QueryError> {
        let types = if self.options.no_aaaa { &[RecordType::A][..] } else { &[RecordType::A, RecordType::AAAA] };
        let responses = self.search(host, types).await?;
        Ok(responses.iter().flat_map(|it| &it.answers).filter_map(|record| record.data.ip_addr()).collect())
    }

    /// Returns the responses with records of these types, for the first search domain that has any. The list is empty
    /// only if the servers have denied each name.
    pub async fn search(&self, host: &str, types: &[RecordType]) -> Result<Vec<Message>, QueryError> {
        let is_one_at_a_time = self.options.single_request || self.options.single_request_reopen;
        let mut failure = None;
        for name in self.names_to_try(host) {
            let mut results = Vec::new();
            for together in types.chunks(if is_one_at_a_time { 1 } else { types.len() }) {
                let queries = together.iter().map(|kind| self.ask(Query::query(name.clone(), *kind)));
                results.extend(futures_util::future::join_all(queries).await);
            }
            let mut found = Vec::new();
            for result in results {
                match result {
                    Ok(response) => found.extend(response),
                    Err(error) => failure = failure.or(Some(error)),
                }
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        failure.map_or(Ok(Vec::new()), Err)
    }

    /// A name with few dots is tried in the search domains first, and one that ends in a dot only as it is.
    fn names_to_try(&self, host: &str) -> Vec<Name> {
        let domains = self.search_domains.iter().map(|it| it.trim_end_matches('.')).filter(|it| !it.is_empty());
        let is_rooted = host.ends_with('.');
        let mut names: Vec<_> = domains.filter(|_| !is_rooted).map(|domain| format!("{host}.{domain}.")).collect();
        let has_enough_dots = host.matches('.').count() >= self.options.ndots as usize;
        let position = if has_enough_dots { 0 } else { names.len() };
        names.insert(position, if is_rooted { host.to_owned() } else { format!("{host}.") });
        names.iter().filter_map(|name| Name::from_ascii(name).ok()).collect()
    }

    /// Returns the response to one question, unless the servers know that there are no such records.
    async fn ask(&self, question: Query) -> Result<Option<Message>, QueryError> {
        let mut servers = self.addresses.clone();
        if self.options.rotate {
            servers.shuffle(&mut rand::make_rng::<SmallRng>());
        }
        let is_denial = |response: &Message| response.metadata.response_code == ResponseCode::NXDomain;
        let mut attempts = self.options.attempts.max(1);
        loop {
            attempts -= 1;
            match SILENT.ask(servers.clone(), |servers| self.ask_in_turn(&question, servers), is_denial).await {
                Ok(response) => {
                    let has_records = response.answers.iter().any(|it| it.record_type() == question.query_type());
                    return Ok(has_records.then_some(response));
                }
                Err(error) if attempts == 0 => return Err(error),
                Err(_) => {}
            }
        }
    }

    async fn ask_in_turn(&self, question: &Query, servers: Vec<SocketAddr>) -> Result<Message, QueryError> {
        let mut failure = None;
        for server in servers {
            match self.ask_one(question, server).await {
                Ok(response) => return Ok(response),
                Err(cause) => {
                    let error = failure.insert(QueryError { name: question.name().to_ascii(), server, cause });
                    report(|| error.to_string());
                }
            }
        }
        // A `resolv.conf` without name servers stands for the loopback, so the list is never empty.
        Err(failure.expect("there is at least one name server"))
    }

    async fn ask_one(&self, question: &Query, server: SocketAddr) -> Result<Message, Cause> {
        let limit = Duration::from_secs(self.options.timeout.max(1).into());
        let began = clock::now();
        let exchanged = timeout(limit, self.exchange(question, server)).await;
        SILENT.note_exchange(server, began, exchanged.is_err());
        let response = exchanged.map_err(|_| Cause::Timeout)??;
        let is_referral =
            response.answers.is_empty() && !response.metadata.authoritative && !response.metadata.recursion_available;
        match response.metadata.response_code {
            ResponseCode::NoError if is_referral => Err(Cause::Referral),
            ResponseCode::NoError | ResponseCode::NXDomain => Ok(response),
            code => Err(Cause::Code(code)),
        }
    }

    async fn exchange(&self, question: &Query, server: SocketAddr) -> io::Result<Message> {
        let mut query = Message::query();
        // A forged response has to guess this ID and the port.
        query.metadata.id = rand::make_rng::<SmallRng>().random();
        query.metadata.recursion_desired = true;
        query.add_query(question.clone());
        if self.options.edns0 {
            query.edns.insert(Edns::new()).set_max_payload(UDP_PAYLOAD_BYTES);
        }
        if !self.options.use_vc {
            let response = over_udp(&query, server).await?;
            if !response.metadata.truncation {
                return Ok(response);
            }
        }
        over_tcp(&query, server).await
    }
}

async fn over_udp(query: &Message, server: SocketAddr) -> io::Result<Message> {
    let socket = UdpSocket::bind(unspecified_for(server.ip())).await?;
    socket.connect(server).await?;
    socket.send(&query.to_vec().map_err(io::Error::other)?).await?;
    let mut buffer = vec![0; UDP_BUFFER_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Some(response) = response_to(query, &buffer[..length]) {
            return Ok(response);
        }
    }
}

async fn over_tcp(query: &Message, server: SocketAddr) -> io::Result<Message> {
    let packet = query.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&length.to_be_bytes()[..], &packet].concat()).await?;
    let mut buffer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut buffer).await?;
    response_to(query, &buffer).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "invalid DNS response"))
}

fn response_to(query: &Message, packet: &[u8]) -> Option<Message> {
    const HEADER_BYTES: usize = 12;
    // A truncated response may end in the middle of a record.
    let header_only = || {
        let mut header = packet.first_chunk::<HEADER_BYTES>().copied()?;
        header[4..].fill(0);
        Message::from_vec(&header).ok().filter(|it| it.metadata.truncation)
    };
    let response = Message::from_vec(packet).ok().or_else(header_only)?;
    let is_response = response.metadata.message_type == MessageType::Response;
    // Servers may leave out the question if they have no answer.
    let fits_question =
        response.queries == query.queries || (response.queries.is_empty() && response.answers.is_empty());
    (is_response && response.metadata.id == query.metadata.id && fits_question).then_some(response)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;
    use hickory_proto::rr::{RData, Record};

    use super::*;
    use crate::tasks::Tasks;

    const ADDRESS: [u8; 4] = [192, 0, 2, 1];
    const CLOSED: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

    /// Starts a server that responds to each name with the code that `code_for` gives, and counts its queries.
    async fn serve(code_for: fn(&str) -> Option<ResponseCode>) -> (SocketAddr, Arc<AtomicUsize>) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let count = Arc::new(AtomicUsize::new(0));
        let served = (socket.local_addr().unwrap(), Arc::clone(&count));
        Tasks::new().spawn("name server", async move {
            let mut buffer = [0; 512];
            while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
                count.fetch_add(1, Ordering::Relaxed);
                let mut message = Message::from_vec(&buffer[..length]).unwrap();
                let question = message.queries[0].clone();
                let Some(code) = code_for(&question.name().to_ascii()) else { continue };
                message.metadata.message_type = MessageType::Response;
                message.metadata.recursion_available = true;
                message.metadata.response_code = code;
                if code == ResponseCode::NoError && question.query_type() == RecordType::A {
                    let data = RData::A(std::net::Ipv4Addr::from(ADDRESS).into());
                    message.add_answer(Record::from_rdata(question.name().clone(), 0, data));
                }
                socket.send_to(&message.to_vec().unwrap(), peer).await.unwrap();
            }
        });
        served
    }

    fn configured(resolv_conf: &str, addresses: &[SocketAddr]) -> NameServers {
        let config = resolv_conf::Config::parse(resolv_conf).unwrap();
        NameServers { addresses: addresses.to_vec(), ..NameServers::new(&config, "host.own.example") }
    }

    #[test]
    fn the_dots_of_a_name_decide_when_the_search_domains_are_tried() {
        let cases = [
            ("search a.example b.example.", "db", "db.a.example. db.b.example. db."),
            ("search a.example", "my_db.x", "my_db.x. my_db.x.a.example."),
            ("search a.example\noptions ndots:5", "db.x", "db.x.a.example. db.x."),
            ("search a.example", "db.", "db."),
            ("search .", "db", "db."),
            ("", "db", "db.own.example. db."),
            ("", "a..b", ""),
        ];
        for (resolv_conf, host, expected) in cases {
            let names: Vec<_> = configured(resolv_conf, &[]).names_to_try(host).iter().map(Name::to_ascii).collect();
            assert_eq!(names.join(" "), expected);
        }
    }

    #[tokio::test]
    async fn the_next_server_is_asked_after_a_failure_and_not_after_a_denial() {
        let (knowing, _) = serve(|_| Some(ResponseCode::NoError)).await;
        let (refusing, _) = serve(|_| Some(ResponseCode::Refused)).await;
        let (failing, _) = serve(|_| Some(ResponseCode::ServFail)).await;
        let (denying, _) = serve(|_| Some(ResponseCode::NXDomain)).await;
        let ask = async |servers: &[SocketAddr]| configured("", servers).addresses("db.example").await;
        assert_eq!(ask(&[CLOSED.into(), refusing, failing, knowing]).await.unwrap(), [IpAddr::from(ADDRESS)]);
        assert!(ask(&[denying, knowing]).await.unwrap().is_empty());
        assert!(!ask(&[CLOSED.into()]).await.unwrap_err().is_timeout());
        assert!(!ask(&[failing]).await.unwrap_err().is_timeout());
    }

    #[tokio::test]
    async fn a_silent_server_is_asked_last() {
        let (silent, asked) = serve(|_| None).await;
        let (knowing, _) = serve(|_| Some(ResponseCode::NoError)).await;
        let servers = configured("options timeout:1 no-aaaa", &[silent, knowing]);
        for _ in 0..10 {
            assert_eq!(servers.addresses("db.example").await.unwrap(), [IpAddr::from(ADDRESS)]);
        }
        assert!((2..10).contains(&asked.load(Ordering::Relaxed)));
    }

    #[tokio::test]
    async fn the_names_of_a_dead_zone_hold_up_no_other() {
        let (server, _) = serve(|name| (!name.contains(".dead.")).then_some(ResponseCode::NoError)).await;
        let servers = configured("options timeout:30 no-aaaa", &[server]);
        let dead: Vec<_> = (0..100).map(|number| format!("n{number}.dead")).collect();
        tokio::select! {
            biased;
            _ = join_all(dead.iter().map(|name| servers.addresses(name))) => panic!("the dead zone was first"),
            found = servers.addresses("db.example") => assert_eq!(found.unwrap(), [IpAddr::from(ADDRESS)]),
        }
    }

    #[test]
    fn only_a_packet_with_the_id_and_the_question_is_a_response() {
        let message = |id, name, kind| {
            let mut message = Message::new(id, kind, hickory_proto::op::OpCode::Query);
            message.add_query(Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
            message
        };
        let query = message(1, "a.", MessageType::Query);
        let fits = |message: Message| response_to(&query, &message.to_vec().unwrap()).is_some();
        assert!(fits(message(1, "A.", MessageType::Response)));
        assert!(!fits(message(2, "a.", MessageType::Response)));
        assert!(!fits(message(1, "b.", MessageType::Response)));
        assert!(!fits(query.clone()));
        let mut truncated = message(1, "a.", MessageType::Response);
        truncated.metadata.truncation = true;
        assert!(response_to(&query, &truncated.to_vec().unwrap()[..14]).unwrap().metadata.truncation);
    }
}
