//! A stub resolver: asks name servers in their configured order, as `resolv.conf` says.
//!
//! hickory-resolver cannot stand in. It either reorders the servers, so that a public one may deny a private name, or
//! spends a query's whole time on the first; and it does not notice a closed port.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use tokio::time::timeout;

use super::exchange::{Response, edns_query, over_tcp, over_udp, plain_query};
use super::resolv_conf::{PORT, ResolvConf};
use super::silent_servers::SilentServers;
use super::{ip_literal, report};
use crate::clock;
use crate::scope::PerAgent;

/// Consul: the time after which a join stops waiting for a name server's TCP port.
const TCP_WAIT_MAX: Duration = Duration::from_secs(2);

static SILENT: PerAgent<SilentServers> = PerAgent::new(SilentServers::default);

#[derive(Clone, Debug)]
pub struct NameServers {
    pub(super) conf: ResolvConf,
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
    #[error("cannot unmarshal DNS message")]
    Malformed,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl QueryError {
    pub(super) fn is_timeout(&self) -> bool {
        matches!(self.cause, Cause::Timeout)
    }
}

impl NameServers {
    /// One name server, without search domains. `text` is an IP address, with or without a zone and a port.
    pub fn at(text: &str) -> Option<Self> {
        let with_port = || {
            let (host, port) = text.rsplit_once(':')?;
            ip_literal::parse(host.trim_matches(['[', ']']), port.parse().ok()?)
        };
        let server = ip_literal::parse(text, PORT).or_else(with_port)?;
        Some(Self { conf: ResolvConf { servers: vec![server], ..ResolvConf::default() } })
    }

    /// The server that is asked first.
    pub fn first(&self) -> Option<SocketAddr> {
        self.conf.servers.first().copied()
    }

    pub(super) async fn addresses(&self, host: &str) -> Result<Vec<SocketAddr>, QueryError> {
        let responses = self.search(host, self.address_types()).await?;
        Ok(responses.iter().flat_map(Response::addresses).collect())
    }

    /// Asks only the first server, once. A failure is not reported, since many networks close this port.
    pub(super) async fn addresses_over_tcp(&self, host: &str) -> Option<Vec<SocketAddr>> {
        let server = self.first()?;
        for name in self.names_to_try(host) {
            let ask = |kind: &RecordType| ask_over_tcp(Query::query(name.clone(), *kind), server);
            let responses = join_all(self.address_types().iter().map(ask)).await;
            let found: Vec<_> = responses.iter().flatten().flat_map(Response::addresses).collect();
            if !found.is_empty() {
                return Some(found);
            }
            if responses.iter().any(Option::is_none) {
                break;
            }
        }
        None
    }

    fn address_types(&self) -> &'static [RecordType] {
        if self.conf.no_aaaa { &[RecordType::A] } else { &[RecordType::A, RecordType::AAAA] }
    }

    /// Returns the responses with records of these types, for the first search domain that has any.
    ///
    /// As in Go, the name without a search domain decides between an empty list and an error.
    pub async fn search(&self, host: &str, types: &[RecordType]) -> Result<Vec<Response>, QueryError> {
        let as_given = absolute(host);
        let mut failure = None;
        for name in self.names_to_try(host) {
            let mut results = Vec::new();
            for together in types.chunks(if self.conf.single_request { 1 } else { types.len() }) {
                let queries = together.iter().map(|kind| self.ask(Query::query(name.clone(), *kind)));
                results.extend(join_all(queries).await);
            }
            let mut found = Vec::new();
            for result in results {
                match result {
                    Ok(response) => found.extend(response),
                    Err(error) if as_given.as_ref() == Some(&name) => failure = Some(error),
                    Err(_) => {}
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
        // The names of Tor must not reach a name server (RFC 7686).
        if host.trim_end_matches('.').to_ascii_lowercase().ends_with(".onion") {
            return Vec::new();
        }
        let domains = self.conf.search_domains.iter().filter(|_| !host.ends_with('.'));
        let mut names: Vec<_> = domains.map(|domain| absolute(&format!("{host}.{domain}"))).collect();
        let has_enough_dots = host.matches('.').count() >= self.conf.ndots as usize;
        names.insert(if has_enough_dots { 0 } else { names.len() }, absolute(host));
        names.into_iter().flatten().collect()
    }

    /// Returns the response to one question, unless the servers know that there are no such records.
    async fn ask(&self, question: Query) -> Result<Option<Response>, QueryError> {
        let mut servers = self.conf.servers.clone();
        if self.conf.rotate {
            servers.shuffle(&mut rand::make_rng::<SmallRng>());
        }
        let is_denial = |response: &Response| response.code() == ResponseCode::NXDomain;
        let mut attempts = self.conf.attempts;
        loop {
            attempts -= 1;
            match SILENT.ask(servers.clone(), |servers| self.ask_in_turn(&question, servers), is_denial).await {
                Ok(response) => return Ok(has_records(&response, &question).then_some(response)),
                Err(error) if attempts == 0 => return Err(error),
                Err(_) => {}
            }
        }
    }

    async fn ask_in_turn(&self, question: &Query, servers: Vec<SocketAddr>) -> Result<Response, QueryError> {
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

    async fn ask_one(&self, question: &Query, server: SocketAddr) -> Result<Response, Cause> {
        let mut response = self.exchange(&edns_query(question), server).await?;
        // A server that does not know EDNS answers with one of these (RFC 6891, section 7).
        if matches!(response.code(), ResponseCode::FormErr | ResponseCode::NotImp) {
            response = self.exchange(&plain_query(question), server).await?;
        }
        usable(response, question)
    }

    async fn exchange(&self, query: &Message, server: SocketAddr) -> Result<Response, Cause> {
        if !self.conf.use_vc {
            let response = self.within_timeout(server, over_udp(query, server)).await?;
            if !response.header.metadata.truncation {
                return Ok(response);
            }
        }
        self.within_timeout(server, over_tcp(query, server)).await
    }

    async fn within_timeout(
        &self,
        server: SocketAddr,
        exchange: impl Future<Output = io::Result<Response>>,
    ) -> Result<Response, Cause> {
        let began = clock::now();
        let exchanged = timeout(self.conf.timeout, exchange).await;
        SILENT.note_exchange(server, began, exchanged.is_err());
        Ok(exchanged.map_err(|_| Cause::Timeout)??)
    }
}

async fn ask_over_tcp(question: Query, server: SocketAddr) -> Option<Response> {
    let response = timeout(TCP_WAIT_MAX, over_tcp(&plain_query(&question), server)).await.ok()?.ok()?;
    usable(response, &question).ok()
}

fn absolute(host: &str) -> Option<Name> {
    Name::from_ascii(format!("{}.", host.strip_suffix('.').unwrap_or(host))).ok()
}

/// Passes a response that has the records or denies them. After any other, the next server is asked.
fn usable(response: Response, question: &Query) -> Result<Response, Cause> {
    let flags = response.header.metadata;
    let is_referral = response.answers.is_empty() && !flags.authoritative && !flags.recursion_available;
    match response.code() {
        ResponseCode::NoError if has_records(&response, question) => Ok(response),
        ResponseCode::NoError if response.has_unreadable_answers() => Err(Cause::Malformed),
        ResponseCode::NoError if is_referral => Err(Cause::Referral),
        ResponseCode::NoError | ResponseCode::NXDomain => Ok(Response { answers: Vec::new(), ..response }),
        code => Err(Cause::Code(code)),
    }
}

fn has_records(response: &Response, question: &Query) -> bool {
    response.answers.iter().any(|record| record.record_type() == question.query_type())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use hickory_proto::op::MessageType;
    use hickory_proto::rr::{RData, Record};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;
    use crate::tasks::Tasks;

    const ADDRESS: ([u8; 4], u16) = ([192, 0, 2, 1], 0);
    const CLOSED: ([u8; 4], u16) = ([127, 0, 0, 1], 1);

    /// Turns a query into its response, which has this many addresses if it is a success.
    fn respond(mut message: Message, code: ResponseCode, addresses: u8) -> Vec<u8> {
        let question = message.queries[0].clone();
        message.metadata.message_type = MessageType::Response;
        message.metadata.recursion_available = true;
        message.metadata.response_code = code;
        if code == ResponseCode::NoError && question.query_type() == RecordType::A {
            let data = (1..=addresses).map(|last| RData::A(std::net::Ipv4Addr::new(192, 0, 2, last).into()));
            message.add_answers(data.map(|data| Record::from_rdata(question.name().clone(), 0, data)));
        }
        let packet = message.to_vec().unwrap();
        if packet.len() > usize::from(message.max_payload()) { message.truncate().to_vec().unwrap() } else { packet }
    }

    /// Starts a server for UDP that responds with the code that `code_for` gives, and counts its queries.
    async fn serve_addresses(
        addresses: u8,
        code_for: impl Fn(&Message) -> Option<ResponseCode> + Send + 'static,
    ) -> (SocketAddr, Arc<AtomicUsize>) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let count = Arc::new(AtomicUsize::new(0));
        let served = (socket.local_addr().unwrap(), Arc::clone(&count));
        Tasks::new().spawn("name server", async move {
            let mut buffer = [0; 512];
            while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
                count.fetch_add(1, Ordering::Relaxed);
                let query = Message::from_vec(&buffer[..length]).unwrap();
                let Some(code) = code_for(&query) else { continue };
                socket.send_to(&respond(query, code, addresses), peer).await.unwrap();
            }
        });
        served
    }

    async fn serve(code_for: fn(&str) -> Option<ResponseCode>) -> (SocketAddr, Arc<AtomicUsize>) {
        serve_addresses(1, move |query| code_for(&query.queries[0].name().to_ascii())).await
    }

    fn configured(resolv_conf: &str, servers: &[SocketAddr]) -> NameServers {
        let conf = ResolvConf::parse(resolv_conf, "host.own.example");
        NameServers { conf: ResolvConf { servers: servers.to_vec(), ..conf } }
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
            ("", "db.Onion", ""),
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
        assert_eq!(ask(&[CLOSED.into(), refusing, failing, knowing]).await.unwrap(), [SocketAddr::from(ADDRESS)]);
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
            assert_eq!(servers.addresses("db.example").await.unwrap(), [SocketAddr::from(ADDRESS)]);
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
            found = servers.addresses("db.example") => assert_eq!(found.unwrap(), [SocketAddr::from(ADDRESS)]),
        }
    }

    #[tokio::test]
    async fn the_name_as_given_decides_between_a_denial_and_a_failure() {
        let code_for =
            |name: &str| Some(if name.contains("bad") { ResponseCode::ServFail } else { ResponseCode::NXDomain });
        let (server, _) = serve(code_for).await;
        for ndots in [0, 5] {
            let searching = |domain: &str| configured(&format!("search {domain}\noptions ndots:{ndots}"), &[server]);
            assert!(searching("bad.example").addresses("db").await.unwrap().is_empty());
            assert!(searching("good.example").addresses("bad").await.is_err());
        }
    }

    #[tokio::test]
    async fn forty_addresses_need_no_tcp() {
        let (server, _) = serve_addresses(40, |_| Some(ResponseCode::NoError)).await;
        assert_eq!(configured("", &[server]).addresses("db.example").await.unwrap().len(), 40);
    }

    #[tokio::test]
    async fn a_server_that_rejects_edns_is_asked_without_it() {
        for code in [ResponseCode::FormErr, ResponseCode::NotImp] {
            let code_for = move |query: &Message| Some(if query.edns.is_some() { code } else { ResponseCode::NoError });
            let (server, _) = serve_addresses(1, code_for).await;
            assert_eq!(configured("", &[server]).addresses("db.example").await.unwrap(), [SocketAddr::from(ADDRESS)]);
        }
    }

    #[tokio::test]
    async fn the_first_server_gives_all_addresses_over_tcp_even_if_it_fails_for_aaaa() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        Tasks::new().spawn("name server", async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut query = vec![0; stream.read_u16().await.unwrap().into()];
                stream.read_exact(&mut query).await.unwrap();
                let query = Message::from_vec(&query).unwrap();
                let is_a = query.queries[0].query_type() == RecordType::A;
                let response = respond(query, if is_a { ResponseCode::NoError } else { ResponseCode::ServFail }, 5);
                stream.write_u16(response.len().try_into().unwrap()).await.unwrap();
                stream.write_all(&response).await.unwrap();
            }
        });
        assert_eq!(configured("", &[server]).addresses_over_tcp("db.example").await.unwrap().len(), 5);
        assert_eq!(configured("", &[CLOSED.into(), server]).addresses_over_tcp("db.example").await, None);
    }

    #[test]
    fn a_named_server_may_have_a_zone_and_a_port() {
        let cases = [
            ("10.0.0.1", Some("10.0.0.1:53")),
            ("10.0.0.1:8600", Some("10.0.0.1:8600")),
            ("fd00::1:53", Some("[fd00::1:53]:53")),
            ("fe80::53%7", Some("[fe80::53%7]:53")),
            ("[fe80::53%7]:8600", Some("[fe80::53%7]:8600")),
            ("ns.example:53", None),
        ];
        for (text, expected) in cases {
            let server = NameServers::at(text).and_then(|it| it.first());
            assert_eq!(server.map(|it| it.to_string()).as_deref(), expected);
        }
    }
}
