//! Asks the agent's DNS for a name, and compares the response with the catalog.

pub mod endpoint;
mod explanation;
mod query;

use std::io;
use std::net::SocketAddr;

use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Record, RecordType};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use shared_acl::Resource;
use shared_api::address;
use shared_api::catalog::NodeServices;
use shared_api::health::ServiceEntry;
use shared_api::query::TOKEN;
use shared_client::{Client, Error, Request};
use shared_cluster::debug_config::DebugConfig;
use shared_cluster::mark::Mark;
use shared_cluster::wording::names;
use shared_i18n::t;

use self::endpoint::{Endpoint, Unreachable, encode};
use self::explanation::{Criteria, InstanceSet, identity};
use self::query::{Lookup, Query};
use super::reader::{Reader, hidden_rows};
use crate::base::inquiry_error::InquiryError;

/// Consul: a response without EDNS never has more answers, whatever `udp_answer_limit` says.
const PLAIN_UDP_ANSWERS_MAX: usize = 8;

pub(super) async fn ask(client: &Client, argument: &str) -> Result<Answer, InquiryError> {
    let agent = Agent::read(client.gateway()).await?;
    let query = Query::parse(argument, &agent.domains(), address::datacenter(client.address()))?;
    let response = agent.resolve(&query).await;
    let mut answer = if lists_instances(&query) {
        match (explain(&agent, &query, response.as_ref().ok()).await, &response) {
            (Ok(answer), _) => answer,
            (Err(error), Ok(response)) => {
                let text = t!("the catalog cannot be read: {cause}", cause = InquiryError::from(error));
                records(&response.answers, Some((Mark::Unknown, text)))
            }
            (Err(error), Err(_)) => return Err(error.into()),
        }
    } else {
        let answers = response.as_ref().map_or(&[][..], |response| &response.answers);
        let hint = t!(
            "names of the catalog end in .service.{domain}, .node.{domain} or .query.{domain}",
            domain = agent.domains()[0]
        );
        records(answers, (answers.is_empty() && query.lookup == Lookup::Other).then_some((Mark::Quiet, hint)))
    };
    let asked = format!("{} {}", query.name, query.kind);
    let head = match &response {
        Ok(response) => vec![verdict(&asked, response)],
        Err(cause) if lists_instances(&query) => vec![
            (Mark::Unknown, t!("{asked}: derived from the catalog, not answered by DNS", asked)),
            (Mark::Unknown, t!("DNS is unreachable: {cause}", cause)),
        ],
        Err(cause) => vec![(Mark::Unknown, t!("DNS is unreachable: {cause}", cause))],
    };
    answer.summary.splice(..0, head);
    Ok(answer)
}

/// The agent to which the DNS query is sent.
struct Agent {
    client: Client,
    config: DebugConfig,
    peer: Option<SocketAddr>,
}

impl Agent {
    async fn read(client: Client) -> Result<Self, Error> {
        let answer = match client.get("/v1/agent/self").send().await {
            Err(Error::Status { code: 403, .. }) => {
                return Ok(Self { client, config: DebugConfig::default(), peer: None });
            }
            answer => answer?,
        };
        let peer = answer.peer_address();
        let config = DebugConfig::of(&answer.json::<Value>().await?);
        Ok(Self { client, config, peer })
    }

    /// The domain, and the alternative one if that is set.
    fn domains(&self) -> Vec<&str> {
        std::iter::once(self.config.dns.domain_or_default()).chain(self.config.dns.alt_domain.as_deref()).collect()
    }

    async fn resolve(&self, query: &Query) -> Result<Message, Unreachable> {
        if !self.config.is_known {
            return Err(Unreachable::Hidden);
        }
        let endpoint = Endpoint::of_agent(&self.client, &self.config, self.peer).await?;
        let packet = endpoint.exchange(&encode(&query.name, query.kind)?).await?;
        Ok(Message::from_vec(&packet).map_err(io::Error::other)?)
    }
}

fn lists_instances(query: &Query) -> bool {
    match query.kind {
        RecordType::A | RecordType::AAAA | RecordType::ANY => query.lookup != Lookup::Other,
        RecordType::SRV => matches!(query.lookup, Lookup::Service { .. } | Lookup::PreparedQuery(_)),
        _ => false,
    }
}

fn verdict(asked: &str, response: &Message) -> (Mark, String) {
    let data: Vec<String> = response.answers.iter().map(|record| record.data.to_string()).collect();
    let outcome = match response.metadata.response_code {
        ResponseCode::NoError if data.is_empty() => t!("no records").to_owned(),
        ResponseCode::NoError => names(data.iter().map(String::as_str)),
        code => format!("{code:?}").to_ascii_uppercase(),
    };
    (if data.is_empty() { Mark::Failed } else { Mark::Good }, format!("{asked}: {outcome}"))
}

/// An answer that lists the DNS records as they are, without a comparison with the catalog.
fn records(answers: &[Record], remark: Option<(Mark, String)>) -> Answer {
    let row = |record: &Record| AnswerRow {
        mark: Mark::Good,
        cells: [record.name.to_ascii(), record.record_type().to_string(), record.data.to_string()],
        subject: Subject::None,
        details: vec![("TTL".to_owned(), record.ttl.to_string())],
    };
    let titles = ["NAME", "TYPE", "DATA"].map(str::to_owned);
    Answer { summary: remark.into_iter().collect(), titles, rows: answers.iter().map(row).collect() }
}

/// An answer that lists the instances behind the name, each with the reason why the DNS response has or lacks it.
async fn explain(agent: &Agent, query: &Query, response: Option<&Message>) -> Result<Answer, Error> {
    let reader = Reader::new(&agent.client).in_datacenter(query.datacenter.as_deref());
    let found = look_up(&reader, &query.lookup, |request| request).await?;
    let is_prepared = matches!(query.lookup, Lookup::PreparedQuery(_));
    let criteria = Criteria {
        kind: query.kind,
        tag: if let Lookup::Service { tag, .. } = &query.lookup { tag.clone() } else { None },
        only_passing: agent.config.dns.only_passing,
        record_limit: agent.config.dns.record_limit,
        selected: is_prepared.then(|| found.identities()),
        readable: readable_by_default(agent, query).await?,
    };
    let instances = if is_prepared && !found.service.is_empty() {
        // Read the instances in the datacenter that has answered, since a prepared query may have failed over to
        // another one.
        let there = Reader::new(&agent.client).in_datacenter(Some(&found.datacenter));
        there.get(&format!("/v1/health/service/{}", found.service)).await?
    } else {
        found.nodes.unwrap_or_default()
    };
    let rows = criteria.rows(&instances, response);
    let count = rows.iter().filter(|row| row.mark == Mark::Good).count();
    let all = rows.len();
    let share = match response {
        _ if all == 0 => t!("the catalog has nothing with this name").to_owned(),
        Some(_) => t!("in the answer: {count} of {all}", count, all),
        None => t!("expected in the answer: {count} of {all}", count, all),
    };
    let mut summary = vec![(Mark::Quiet, share)];
    let limit = criteria.record_limit;
    if query.kind != RecordType::SRV && (1..count).contains(&limit) {
        summary.push((Mark::Quiet, t!("each answer has {limit} addresses, at random (a_record_limit)", limit)));
    }
    let limit = agent.config.dns.udp_answer_limit.min(PLAIN_UDP_ANSWERS_MAX);
    if (1..response.map_or(count, |it| it.answers.len())).contains(&limit) {
        summary.push((Mark::Quiet, t!("UDP without EDNS gets {limit} of them, at random (udp_answer_limit)", limit)));
    }
    summary.extend(hidden_rows(&reader.visibility(&[Resource::Node, Resource::Service]).await));
    Ok(Answer { summary, titles: ["INSTANCE", "ADDRESS", "ANSWERED"].map(str::to_owned), rows })
}

/// The instances that the agent's default token may read. They are read by HTTP without a token, which uses the default
/// token, as DNS does unless it has a token of its own.
async fn readable_by_default(agent: &Agent, query: &Query) -> Result<Option<InstanceSet>, Error> {
    if agent.config.acls.is_enabled == Some(false) {
        return Ok(None);
    }
    let reader = Reader::new(&agent.client).in_datacenter(query.datacenter.as_deref());
    match look_up(&reader, &query.lookup, |request| request.header(TOKEN, "")).await {
        Err(Error::Status { code: 401 | 403, .. }) => Ok(Some(InstanceSet::new())),
        found => Ok(Some(found?.identities())),
    }
}

/// The result of a catalog lookup. `service` and `datacenter` are set only for a prepared query.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Found {
    service: String,
    datacenter: String,
    nodes: Option<Vec<ServiceEntry>>,
}

impl Found {
    fn identities(&self) -> InstanceSet {
        self.nodes.iter().flatten().map(identity).collect()
    }
}

/// Performs the lookup of a DNS name by HTTP. Any server may answer, as for DNS by default.
async fn look_up(reader: &Reader<'_>, lookup: &Lookup, adjust: fn(Request<'_>) -> Request<'_>) -> Result<Found, Error> {
    let get = |path: String| adjust(reader.client.get(&path).query("stale", ""));
    let nodes = match lookup {
        Lookup::Service { service, .. } => reader.send(get(format!("/v1/health/service/{service}"))).await?,
        Lookup::Node(node) => {
            let found: Option<NodeServices<IgnoredAny>> = reader.send(get(format!("/v1/catalog/node/{node}"))).await?;
            Vec::from_iter(found.and_then(|it| it.node).map(|node| ServiceEntry { node, ..ServiceEntry::default() }))
        }
        Lookup::PreparedQuery(name) => match reader.send(get(format!("/v1/query/{name}/execute"))).await {
            Err(Error::Status { code: 404, .. }) => Vec::new(),
            result => return result,
        },
        Lookup::Other => Vec::new(),
    };
    Ok(Found { nodes: Some(nodes), ..Found::default() })
}
