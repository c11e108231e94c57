//! The first contact with an agent: its identity, its settings and its members.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use console_client::base::agent_self::parse_identity;
use console_client::base::request_error::classify;
use console_client::base::{catalog_members, json};
use console_platform::clock;
use console_ui::messages::connection::{ConnectionError, UNRESOLVED_TOKEN};
use serde_json::Value;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_api::self_test::SelfTest;
use shared_client::{Answer, Error, Failure};
use shared_cluster::debug_config::{self, DebugConfig};
use shared_diagnosis::AgentFacts;
use shared_events::{CertificateExpiry, Protection};
use shared_i18n::t;
use shared_time::WallTime;
use tokio::sync::OnceCell;

use super::omissions::OTHER_AGENTS;
use super::{ALIVE, AgentApi, REQUEST_LIMIT, Run, connection_limit, paths};

/// The longest round trip at which a response is used to measure the agent's clock. A slower one dates the clock too
/// vaguely.
const CLOCK_ROUND_TRIP_US: u64 = 1_000_000;
/// The measuring error of an agent's clock. A smaller offset is treated as none.
const CLOCK_ERROR_MS: i64 = 1_500;
/// An agent that answers a request within this time, without asking the servers, does not count as slow.
pub(super) const PROMPT: Duration = Duration::from_millis(400);

/// An agent that has answered.
pub(super) struct Contact<'a> {
    pub(super) api: AgentApi<'a>,
    pub(super) facts: AgentFacts,
    /// The response of `/v1/agent/self`, or null if the agent has refused it.
    pub(super) agent_self: Value,
    pub(super) members: Option<Vec<AgentMember>>,
    pub(super) is_prompt: bool,
    /// The other end of the connection, if that is by TCP.
    pub(super) peer: Option<SocketAddr>,
    self_test: OnceCell<Option<SelfTest>>,
}

impl<'a> Contact<'a> {
    fn new(api: AgentApi<'a>, facts: AgentFacts, agent_self: Value) -> Self {
        Self { api, facts, agent_self, members: None, is_prompt: false, peer: None, self_test: OnceCell::new() }
    }

    /// The result of the agent's self-test, which runs once in a survey. `None` if the agent has no self-test, or
    /// refuses it.
    pub(super) async fn self_test(&self) -> Option<&SelfTest> {
        if self.agent_self.is_null() {
            return None;
        }
        self.self_test.get_or_init(|| paths::self_test(&self.api)).await.as_ref()
    }

    /// Whether the agent keeps conditions, as each one with a self-test does.
    pub(super) async fn keeps_conditions(&self) -> bool {
        self.self_test().await.is_some()
    }

    pub(super) fn config(&self) -> &DebugConfig {
        &self.facts.config
    }

    /// Converts a time of the agent's clock to the doctor's clock, unless the two seem to agree.
    pub(super) fn by_own_clock(&self, time: WallTime) -> WallTime {
        let offset_ms = self.facts.process.clock_offset_ms.filter(|ms| ms.abs() > CLOCK_ERROR_MS).unwrap_or(0);
        WallTime::from_micros(time.micros().saturating_sub(offset_ms.saturating_mul(1_000)))
    }

    pub(super) fn may_have_acls(&self) -> bool {
        self.config().acls.is_enabled != Some(false)
    }

    pub(super) fn serves_dns(&self) -> bool {
        !self.config().dns.addresses.is_empty()
    }

    /// The agent's advertised address, if the doctor runs on its host and talks to it directly.
    pub(super) fn local_address(&self) -> Option<IpAddr> {
        let is_local = |ip: IpAddr| UdpSocket::bind((ip, 0)).is_ok();
        let is_direct = !self.api.is_relayed() && !address::is_ssh(self.api.client.address());
        let is_peer_local = is_direct && self.peer.is_none_or(|peer| is_local(peer.ip()));
        self.facts.address.parse().ok().filter(|ip| is_peer_local && is_local(*ip))
    }
}

/// Reads `/v1/agent/self`, and the members. Fails if nothing answers.
pub(super) async fn contact(api: AgentApi<'_>) -> Result<Contact<'_>, Error> {
    let mut contact = first_contact(api).await?;
    contact.members = json::members(contact.api.get("/v1/agent/members")).await.ok();
    // If the token may read the members but not the agent itself, take the agent's facts from its entry in the member
    // list.
    let host = contact.api.client.host();
    if let Some(member) =
        contact.members.iter().flatten().find(|member| contact.agent_self.is_null() && member.addr == host)
    {
        describe(&mut contact.facts, member);
        contact.api.node.clone_from(&member.name);
    }
    Ok(contact)
}

/// Makes the first contact with an address at which no single agent answers, such as a balancer. The facts get `name`
/// instead of the name of a node.
pub(super) async fn contact_intermediary<'a>(api: AgentApi<'a>, name: &str) -> Result<Contact<'a>, Error> {
    let mut contact = if address::datacenter(api.client.address()).is_some() {
        let members = catalog_members::read(&api.client, REQUEST_LIMIT).await.ok();
        Contact { members, ..Contact::new(api, AgentFacts::default(), Value::Null) }
    } else {
        contact(api).await?
    };
    let AgentFacts { protection, config, certificates, .. } = contact.facts;
    contact.facts = AgentFacts { node: name.to_owned(), protection, config, certificates, ..AgentFacts::default() };
    name.clone_into(&mut contact.api.node);
    Ok(contact)
}

/// Makes the first contact with the agent of a member, if there is a way to reach it. Only servers are asked for their
/// members.
pub(super) async fn contact_member<'a>(
    run: &Run,
    api: Option<AgentApi<'a>>,
    member: &AgentMember,
) -> Option<Contact<'a>> {
    let reached = match api {
        Some(api) => first_contact(api).await.map_err(|error| classify(&error)),
        None => Err(ConnectionError::Refused),
    };
    let error = match reached {
        Ok(mut contact) if contact.api.node == member.name => {
            describe(&mut contact.facts, member);
            if contact.facts.is_server == Some(true) && !contact.agent_self.is_null() {
                contact.members = json::members(contact.api.get("/v1/agent/members")).await.ok();
            }
            return Some(contact);
        }
        Ok(_) => ConnectionError::Other("belongs to another agent".to_owned()),
        Err(error) => error,
    };
    match error {
        _ if member.status != ALIVE => {}
        // A refused connection is usual, because the HTTP API listens only on loopback by default.
        ConnectionError::Refused => {
            let why = t!("the HTTP API is not open to this host at");
            run.omit(OTHER_AGENTS, why, &member.name, t!("the doctor sees more on their hosts"));
        }
        error => run.omissions.borrow_mut().add_unreachable(&member.name, &error),
    }
    None
}

fn describe(facts: &mut AgentFacts, member: &AgentMember) {
    facts.node = member.name.clone();
    facts.address = member.addr.clone();
    facts.is_server = member.tags.get("role").map(|role| role == "consul");
}

fn shows_acls(error: &Error) -> bool {
    matches!(error, Error::Status { code, body } if *code == 403 || body.contains(UNRESOLVED_TOKEN))
}

async fn first_contact(mut api: AgentApi<'_>) -> Result<Contact<'_>, Error> {
    let sent = clock::now();
    let answer = match api.get("/v1/agent/self").send_any().await {
        // An agent that is cut off may time out while it waits for the servers to resolve the token. It answers `/v1/`
        // by itself, which shows whether it is alive.
        Err(error) if error.failure() == Some(&Failure::TimedOut) && !api.is_anonymous => {
            api.get("/v1/").send_any().await?;
            Err(error)
        }
        answer => Ok(answer?),
    };
    let took_us = clock::now().micros_since(sent);
    let peer = answer.as_ref().ok().and_then(Answer::peer_address);
    let mut facts = AgentFacts { node: api.node.clone(), ..AgentFacts::default() };
    let response = async {
        let answer = answer?;
        facts.process.clock_offset_ms =
            if took_us < CLOCK_ROUND_TRIP_US { clock_offset_ms(&answer, sent) } else { None };
        let until = answer.peer_certificate().and_then(shared_x509::valid_until);
        let file = t!("HTTPS certificate of {node}", node = api.node);
        facts.certificates.extend(until.map(|until| CertificateExpiry { file, until }));
        if answer.status() == 200 { answer.json::<Value>().await } else { Err(answer.into_error().await) }
    };
    let response = match response.await {
        Err(error) if connection_limit::is_refusal(&error) => return Err(error),
        response => response,
    };
    facts.config.acls.is_enabled = response.as_ref().is_err_and(shows_acls).then_some(true);
    let agent_self =
        api.or_omit("settings, services and resources of agents", "agent:read", response).unwrap_or_default();
    read_self(&agent_self, &mut facts);
    api.node.clone_from(&facts.node);
    let is_prompt = Duration::from_micros(took_us) < PROMPT;
    Ok(Contact { is_prompt, peer, ..Contact::new(api, facts, agent_self) })
}

fn clock_offset_ms(answer: &Answer, sent: WallTime) -> Option<i64> {
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(answer.header("date")?).ok()?;
    // The `Date` header is truncated to whole seconds, so add half a second.
    Some(date.as_millisecond() + 500 - sent.micros().midpoint(clock::now().micros()) / 1_000)
}

fn read_self(agent_self: &Value, facts: &mut AgentFacts) {
    let Some(identity) = parse_identity(agent_self) else { return };
    let serf = &agent_self["Stats"]["serf_lan"];
    facts.node = identity.node;
    facts.id = identity.node_id;
    facts.address = identity.address;
    facts.is_server = Some(identity.server);
    facts.gossip.health_score = serf["health_score"].as_str().and_then(|score| score.parse().ok());
    let config = DebugConfig::of(agent_self);
    facts.protection = config.is_known.then(|| Protection {
        access_control: config.has_acls() && config.acls.denies_by_default,
        gossip_key: serf["encrypted"] == "true",
        tls: config.tls.verifies_outgoing || config.tls.is_automatic,
    });
    facts.settings = debug_config::comparable(agent_self);
    facts.config = config;
}
