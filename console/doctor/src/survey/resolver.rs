//! Asks an agent's DNS for the addresses of services: by its self-test, or else at its DNS port.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use console_client::inquiry::dns::endpoint::{Endpoint, encode};
use futures_util::{StreamExt, stream};
use hickory_proto::op::Message;
use hickory_proto::rr::{RData, Record, RecordType};
use shared_api::self_test::{DNS_PATH, DnsAnswer};
use shared_i18n::t;
use shared_lists::health::SERVER_SERVICE;
use tokio::net::UdpSocket;
use tokio::time::{timeout, timeout_at};

use super::REQUEST_LIMIT;
use super::agent::Contact;

pub(super) const WHAT: &str = "DNS answers";
const AT_ONCE: usize = 4;
const UDP_ATTEMPTS: usize = 3;

pub(super) struct Resolver<'a> {
    contact: &'a Contact<'a>,
    /// The agent's DNS port, or `None` if the queries go through its self-test.
    port: Option<Endpoint>,
}

impl<'a> Resolver<'a> {
    pub(super) async fn of(contact: &'a Contact<'a>, has_self_test: bool) -> Option<Self> {
        if has_self_test {
            return Some(Self { contact, port: None });
        }
        let port = endpoint(contact).await;
        if port.is_none() {
            let Contact { api, .. } = contact;
            let why = t!("the DNS port is out of reach at");
            api.run.omit(WHAT, why, &api.node, t!("run the doctor on its host, or by `ssh://`"));
        }
        port.is_some().then_some(Self { contact, port })
    }

    /// Returns the answers that have arrived in time.
    pub(super) async fn resolve(&self, services: &[&str]) -> Vec<DnsAnswer> {
        let api = &self.contact.api;
        let Some(port) = &self.port else {
            let request = services.iter().fold(api.wait_for(DNS_PATH), |it, service| it.query("service", service));
            return api.or_omit(WHAT, "agent:read", request.json().await).unwrap_or_default();
        };
        let ask = async |service: &&str| timeout_at(api.run.end, self.ask(port, service)).await.ok()?.ok();
        stream::iter(services).map(ask).buffered(AT_ONCE).filter_map(std::future::ready).collect().await
    }

    async fn ask(&self, port: &Endpoint, service: &str) -> io::Result<DnsAnswer> {
        let mut answer = DnsAnswer { service: service.to_owned(), code: "FORMERR".to_owned(), ..DnsAnswer::default() };
        // A name that cannot be encoded counts as `FORMERR`, since no resolver could ask for it either.
        let Ok(query) = encode(&name(self.contact, service), RecordType::ANY) else { return Ok(answer) };
        let response = Message::from_vec(&port.exchange(&query).await?).map_err(io::Error::other)?;
        answer.code = code(&response);
        for record in &response.answers {
            match &record.data {
                RData::A(_) | RData::AAAA(_) => answer.addresses += 1,
                RData::CNAME(alias) => answer.aliases.push(alias.to_ascii()),
                _ => {}
            }
        }
        Ok(answer)
    }
}

/// Sends a query to the agent's DNS port. Returns the response code if the answer has no usable record.
pub(super) async fn empty_answer(contact: &Contact<'_>, name: &str, kind: RecordType) -> Option<String> {
    let port = endpoint(contact).await?;
    let packet = timeout_at(contact.api.run.end, port.exchange(&encode(name, kind).ok()?)).await.ok()?.ok()?;
    let response = Message::from_vec(&packet).ok()?;
    let has_no_port = |record: &Record| matches!(&record.data, RData::SRV(server) if server.port == 0);
    response.answers.iter().all(has_no_port).then(|| t!("{code} without a usable record", code = code(&response)))
}

fn code(response: &Message) -> String {
    format!("{:?}", response.metadata.response_code).to_ascii_uppercase()
}

fn name(contact: &Contact<'_>, service: &str) -> String {
    format!("{service}.service.{}.", contact.config().dns.domain_or_default())
}

async fn endpoint(contact: &Contact<'_>) -> Option<Endpoint> {
    let endpoint = Endpoint::of_agent(&contact.api.client, contact.config(), contact.peer).await.ok()?;
    // Behind `ssh -L`, the loopback of this host may have the DNS of another agent.
    let is_at_loopback = matches!(&endpoint, Endpoint::Tcp(address) if address.ip().is_loopback());
    (!is_at_loopback || contact.local_address().is_some()).then_some(endpoint)
}

/// Whether this is the query of [`port_error`], which an earlier run may have sent too.
pub(super) fn is_port_trial(contact: &Contact<'_>, method: &str, target: &str) -> bool {
    method == "DNS A" && target.eq_ignore_ascii_case(&name(contact, SERVER_SERVICE))
}

/// Sends a query over UDP and over TCP, as the programs on the agent's host do. Returns the first failure.
pub(super) async fn port_error(contact: &Contact<'_>) -> Option<String> {
    contact.local_address()?;
    let port @ Endpoint::Tcp(address) = endpoint(contact).await? else { return None };
    let name = name(contact, SERVER_SERVICE);
    let query = encode(&name, RecordType::A).ok()?;
    contact.api.run.own.borrow_mut().targets.insert(name);
    let over_tcp = async { timeout(REQUEST_LIMIT * UDP_ATTEMPTS as u32, port.exchange(&query)).await? };
    match tokio::join!(over_udp(address, &query), over_tcp) {
        (Err(error), _) => Some(format!("{address}/UDP: {error}")),
        (_, Err(error)) => Some(format!("{address}/TCP: {error}")),
        _ => None,
    }
}

async fn over_udp(address: SocketAddr, query: &[u8]) -> io::Result<()> {
    let any = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).await?;
    socket.connect(address).await?;
    for _ in 0..UDP_ATTEMPTS {
        socket.send(query).await?;
        if let Ok(received) = timeout(REQUEST_LIMIT, socket.recv(&mut [0; 512])).await {
            return received.map(drop);
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
