//! The requests of `console doctor`: reads from the given agents, from all servers and from a sample of the clients.
//!
//! Addresses of the member list get the token only if the operator agreed. Whatever cannot be read is reported as not
//! checked.

mod addresses;
mod agent;
mod callers;
mod census;
mod certificates;
mod cluster;
mod conditions;
mod connection_limit;
mod demand;
mod dns_token;
mod dns_trial;
mod examination;
mod listeners;
mod load;
mod logs;
mod misses;
mod omissions;
mod paths;
mod queries;
mod reach;
mod replay;
mod resolver;
mod resources;
mod tokenless;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::SocketAddr;
use std::time::Duration;

use color_eyre::eyre::{Result, bail};
use console_client::base::json;
use console_client::base::member_status::{ALIVE, LEFT};
use console_client::base::request_error::{classify, summary};
use console_client::reach::access_path::AccessPath;
use console_client::session::headless::Target;
use console_platform::clock;
use console_platform::executor::Executor;
use console_ui::messages::connection::UNRESOLVED_TOKEN;
use console_ui::messages::effect::Discover;
use futures_util::future::{join_all, try_join_all};
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_api::catalog::Node;
use shared_api::conditions::{Conditions, Kind};
use shared_api::registration::AGENT_METADATA;
use shared_client::{Client, Error, Request};
use shared_diagnosis::{AgentFacts, CatalogNode, LogEntry, Survey};
use shared_events::{Event, consul_server};
use shared_i18n::t;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use self::agent::Contact;
use self::examination::Examined;

pub(crate) use conditions::WHAT as CONDITIONS;
pub use load::{Load, load};
pub(crate) use logs::prepend;
pub use omissions::Omissions;

const SERVERS_MAX: usize = 32;
const CLIENTS_MAX: usize = 32;
/// The timeout of each request. An agent that is slower causes a finding, or is reported as not checked.
const REQUEST_LIMIT: Duration = Duration::from_millis(1_500);
/// The timeout for reading an agent's buffers, such as that of its events.
const BUFFER_LIMIT: Duration = Duration::from_secs(4);
/// The time limit for finding the agent behind an address, and for all requests of the second pass together.
const SHORT_LIMIT: Duration = Duration::from_millis(2_500);
/// The time limit of the first pass of a survey, chosen so that both passes take less than 15 seconds.
const SURVEY_LIMIT: Duration = Duration::from_secs(10);
const DENIED: &str = "Permission denied";
/// The error text for an unknown token. An agent also answers with it when it cannot ask the servers.
const UNKNOWN_TOKEN: &str = "ACL not found";
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    Whole,
    /// The second pass, which reads only the facts that confirm a transient finding.
    Transient,
}

#[derive(Debug, Default)]
pub struct Surveyed {
    pub survey: Survey,
    /// The buffered events of the agents; `None` if the agent in use keeps none.
    pub events: Option<Vec<Event>>,
    pub omissions: Omissions,
    /// The lines of each agent's log, oldest first.
    pub(crate) lines: BTreeMap<String, Vec<LogEntry>>,
    own: OwnRequests,
}

/// The traces of the doctor's requests in the log of an agent that does not know the console by its `User-Agent`.
#[derive(Debug, Default)]
struct OwnRequests {
    /// The HTTP paths and DNS names that the doctor has requested.
    targets: BTreeSet<String>,
    errors: BTreeSet<String>,
    /// The accessor of the token in use, if it could be read.
    accessor_id: String,
    /// The agents that got that token, of those whose logs were read.
    token_receivers: BTreeSet<String>,
}

/// The state that all requests of a survey share.
struct Run {
    depth: Depth,
    /// The deadline of all requests of the survey.
    end: Instant,
    /// Whether the doctor may connect to addresses of the member list.
    may_discover: bool,
    catalog: OnceCell<Option<Vec<census::catalog::Node>>>,
    own: RefCell<OwnRequests>,
    omissions: RefCell<Omissions>,
    /// The agent of each request that may have failed at a connection limit.
    refused_by: RefCell<Vec<String>>,
}

impl Run {
    fn new(target: &Target, depth: Depth, began: Instant) -> Self {
        let errors = [certificates::CA_IS_OFF, cluster::ONLY_AT_SERVERS].map(String::from).into();
        Self {
            depth,
            end: began + if depth == Depth::Whole { SURVEY_LIMIT } else { SHORT_LIMIT },
            may_discover: target.discover != Discover::Off,
            catalog: OnceCell::new(),
            own: RefCell::new(OwnRequests { errors, ..OwnRequests::default() }),
            omissions: RefCell::default(),
            refused_by: RefCell::default(),
        }
    }

    fn note_own_refusal(&self, refusal: &str, is_anonymous: bool) {
        if let Some(cause) = named_cause(refusal) {
            self.own.borrow_mut().errors.insert(cause.to_owned());
        } else if refusal.ends_with(DENIED) && !is_anonymous {
            // Consul 1.8: a refusal names no token, so the doctor's own refusals cannot be told from those of others.
            self.own.borrow_mut().errors.insert(DENIED.to_owned());
            let why = t!("they cannot be told from the doctor's own");
            self.omit("refused requests in logs", why, "", t!("give a token with all read permissions"));
        }
    }

    fn omit(&self, what: &'static str, why: impl Into<String>, name: &str, fix: &'static str) {
        self.omissions.borrow_mut().add(what, why, name, fix);
    }

    fn time_left(&self) -> Duration {
        self.end.saturating_duration_since(Instant::now())
    }
}

/// The part of a refusal that names the token and the permission, as it also appears in the log.
fn named_cause(refusal: &str) -> Option<&str> {
    Some(&refusal[refusal.find("AccessorID").or_else(|| refusal.find("anonymous token"))?..])
}

/// The HTTP API of one surveyed agent.
struct AgentApi<'a> {
    run: &'a Run,
    client: Client,
    /// The agent's name in the member list, or its address until it has named itself.
    node: String,
    /// Whether the agent is known only from the member list, and therefore gets no token.
    is_anonymous: bool,
}

impl AgentApi<'_> {
    fn get(&self, path: &str) -> Request<'_> {
        self.wait_for(path).within(REQUEST_LIMIT.min(self.run.time_left()))
    }

    /// Begins a GET request whose time limit is the rest of the survey.
    fn wait_for(&self, path: &str) -> Request<'_> {
        // Remember the path with single slashes too, because an agent redirects a path with an empty segment.
        self.run.own.borrow_mut().targets.extend([path.to_owned(), path.replace("//", "/")]);
        self.client.get(path).within(self.run.time_left())
    }

    /// A stale read of records, which any server may answer. It may take the rest of the survey.
    fn read(&self, path: &str) -> Request<'_> {
        self.wait_for(path).query("stale", "")
    }

    fn is_relayed(&self) -> bool {
        address::node(self.client.address()).is_some()
    }

    /// Returns the value of a response. After a failure, it notes that `what` was not checked, and for a denial that
    /// `permission` is needed.
    fn or_omit<T>(&self, what: &'static str, permission: &str, response: Result<T, Error>) -> Option<T> {
        let error = match response {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        if connection_limit::is_refusal(&error) || connection_limit::may_be_refusal(&error) {
            self.run.refused_by.borrow_mut().push(self.node.clone());
        }
        if let Error::Status { code: 403, body } = &error {
            self.run.note_own_refusal(body.trim(), self.is_anonymous);
            self.run.omissions.borrow_mut().is_token_weak |= !self.is_anonymous && !body.contains(UNRESOLVED_TOKEN);
        }
        // Consul 1.8: the keyring's refusal has status 500.
        let says = |text| matches!(&error, Error::Status { body, .. } if body.contains(text));
        let is_denied = says("denied by ACLs");
        let (why, fix) = match error.status().map(|code| if is_denied { 403 } else { code }) {
            _ if matches!(error, Error::NotForwarded { .. }) => {
                (t!("`?dc=` does not reach them from").to_owned(), t!("the doctor checks them in that datacenter"))
            }
            Some(401 | 403) if self.is_anonymous => (t!("no token was sent to").to_owned(), t!("add `--send-token`")),
            Some(403 | 500) if says(UNRESOLVED_TOKEN) => {
                (t!("no server resolves the token at").to_owned(), t!("fix the findings first"))
            }
            Some(403) if says(UNKNOWN_TOKEN) => (
                t!("the token is unknown at").to_owned(),
                t!("check the token, and that agent's contact with the servers"),
            ),
            Some(401 | 403) => (t!("the token lacks {permission} at", permission), t!("give a token that has it")),
            Some(500) => (t!("the request failed ({error}) at", error = summary(&error)), t!("fix the findings first")),
            Some(429) => {
                (t!("a limit of connections or requests is reached at").to_owned(), t!("raise it in `limits`"))
            }
            Some(400..=499 | 501) => {
                (t!("not offered ({error}) by", error = summary(&error)), t!("ask that agent directly"))
            }
            _ => (t!("no usable answer ({error}) from", error = classify(&error)), t!("run it again")),
        };
        self.run.omit(what, why, &self.node, fix);
        None
    }
}

/// Surveys the agents of the target. Fails if none of the given agents answers.
pub fn take(target: &Target, depth: Depth) -> Result<Surveyed> {
    let executor = Executor::new()?;
    executor.block_on(async {
        let began = Instant::now();
        let access_paths = try_join_all(target.agents.iter().map(reach::given)).await?;
        // The second pass gets its whole time from now on, even if the address was slow to answer.
        let run = Run::new(target, depth, if depth == Depth::Whole { began } else { Instant::now() });
        let surveyed = survey(&run, target, &access_paths).await?;
        Ok(Surveyed { omissions: run.omissions.into_inner(), own: run.own.into_inner(), ..surveyed })
    })
}

async fn survey(run: &Run, target: &Target, access_paths: &[AccessPath]) -> Result<Surveyed> {
    let given = target.agents.iter().zip(access_paths).map(|(settings, access_path)| async move {
        let api =
            AgentApi { run, client: access_path.client.clone(), node: settings.address.clone(), is_anonymous: false };
        let contact = match &access_path.intermediary {
            Some(intermediary) => agent::contact_intermediary(api, &intermediary.node).await?,
            None => agent::contact(api).await?,
        };
        Ok::<_, Error>(((settings, access_path), contact))
    });
    let mut contacts = Vec::new();
    let mut errors = Vec::new();
    let mut survey = Survey::default();
    for (settings, result) in target.agents.iter().zip(join_all(given).await) {
        match result {
            Ok(contact) => contacts.push(contact),
            Err(error) => match connection_limit::evidence(&settings.address, &error).await {
                Some(evidence) => {
                    let mut facts = AgentFacts { node: settings.address.clone(), ..AgentFacts::default() };
                    facts.log.add_symptom(Kind::ConnectionLimit, "", clock::now(), &evidence);
                    survey.agents.push(facts);
                }
                None => errors.push((&settings.address, error)),
            },
        }
    }
    let Some(((settings, access_path), here)) = contacts.first() else {
        if !survey.agents.is_empty() {
            return Ok(Surveyed { survey, ..Surveyed::default() });
        }
        bail!("{}", errors.iter().map(|(address, error)| no_answer(address, error)).collect::<Vec<_>>().join("\n"));
    };
    errors.iter().for_each(|(address, error)| run.omissions.borrow_mut().add_unreachable(address, &classify(error)));
    let at_limit = std::mem::take(&mut survey.agents);
    let rest = async {
        let nodes: Option<Vec<Node>> = here.api.or_omit(
            "nodes of the catalog",
            "node:read",
            json::nodes(here.api.get("/v1/catalog/nodes").query("stale", "")).await,
        );
        let known: HashSet<&str> = contacts.iter().map(|(_, contact)| contact.api.node.as_str()).collect();
        let chosen = choose(run, target.discover, here, &known, nodes.as_deref().unwrap_or_default());
        let others = chosen.into_iter().map(|member| async move {
            let with_token = target.discover == Discover::WithToken;
            let api = reach::member(run, settings, access_path, member, with_token).await;
            let contact = agent::contact_member(run, api, member).await?;
            Some(examination::examine(&contact, here).await)
        });
        let given = contacts.iter().map(|(_, contact)| examination::examine(contact, here));
        survey.catalog = nodes.as_ref().map(|all| all.iter().map(catalog_node).collect());
        let (given, others, ()) = tokio::join!(
            join_all(given),
            join_all(others),
            cluster::examine(here, settings, target.discover, &mut survey)
        );
        (given, others)
    };
    let (report, (given, others)) = tokio::join!(conditions::read(&here.api), rest);
    let own_report = report.map(|report| (here.api.node.clone(), report));
    let mut surveyed = combine(survey, here, own_report, given.into_iter().chain(others.into_iter().flatten()));
    let evidence = connection_limit::partial_evidence(&here.api).await;
    if let Some((evidence, facts)) = evidence.zip(surveyed.survey.agents.first_mut()) {
        facts.log.add_symptom(Kind::ConnectionLimit, "", clock::now(), &evidence);
    }
    surveyed.survey.agents.extend(at_limit);
    Ok(surveyed)
}

/// Adds the facts, events, logs and conditions of the examined agents to the survey. The agent in use comes first.
fn combine(
    mut survey: Survey,
    here: &Contact<'_>,
    own_report: Option<(String, Conditions)>,
    agents: impl Iterator<Item = Examined>,
) -> Surveyed {
    let mut agents = agents.peekable();
    let mut events = agents.peek().and_then(|first| first.events.as_ref()).map(|_| Vec::new());
    let mut lines = BTreeMap::new();
    let mut reports: Vec<_> = own_report.into_iter().collect();
    for examined in agents {
        lines.insert(examined.facts.node.clone(), examined.lines);
        reports.extend(examined.conditions.map(|report| (examined.facts.node.clone(), report)));
        if survey.top.agents.is_empty() {
            survey.top.rows.extend(examined.callers);
        }
        survey.agents.push(examined.facts);
        events.iter_mut().zip(examined.events).for_each(|(all, own)| all.extend(own));
    }
    survey.conditions = conditions::merge(here, reports);
    Surveyed { survey, events, lines, ..Surveyed::default() }
}

/// The socket of an agent's address, if that is on loopback.
fn loopback_socket(address: &str) -> Option<SocketAddr> {
    let authority = address.rsplit("://").next()?.replace("localhost", "127.0.0.1");
    authority.parse::<SocketAddr>().ok().filter(|socket| socket.ip().is_loopback())
}

fn no_answer(address: &str, error: &Error) -> String {
    let is_closed = connection_limit::may_be_refusal(error);
    let limit = is_closed.then(|| "one cause is an agent at its `limits.http_max_conns_per_client`".to_owned());
    let hint = limit.or_else(|| listeners::hint(address, error)).map_or(String::new(), |hint| format!("; {hint}"));
    format!("{address} {}{hint}", classify(error))
}

fn catalog_node(node: &Node) -> CatalogNode {
    let is_external = node.meta.as_ref().and_then(|meta| meta.get("external-node")).is_some_and(|it| it == "true");
    let is_of_agent = node.meta.as_ref().is_some_and(|meta| meta.contains_key(AGENT_METADATA));
    let zone = shared_lists::locality::zone(node.locality.as_deref(), node.meta.as_ref()).to_owned();
    CatalogNode {
        name: node.node.clone(),
        id: node.id.clone(),
        zone,
        is_external,
        is_of_agent,
        ..CatalogNode::default()
    }
}

/// The members to ask besides the `known` agents: the servers, and a sample of the clients.
fn choose<'a>(
    run: &Run,
    discover: Discover,
    here: &'a Contact<'_>,
    known: &HashSet<&str>,
    nodes: &[Node],
) -> Vec<&'a AgentMember> {
    let others = here.members.iter().flatten().filter(|member| !known.contains(member.name.as_str()));
    // Servers that have left are asked too, but last, because autopilot turns a server that is cut off into one that
    // left.
    let (mut servers, clients): (Vec<_>, Vec<_>) =
        others.partition(|it| it.tags.get("role").is_some_and(|role| role == "consul"));
    servers.sort_by_key(|server| server.status == LEFT);
    let clients = clients.into_iter().filter(|it| it.status == ALIVE && consul_server::is_client(&it.tags)).collect();
    let registered: HashSet<&str> = nodes
        .iter()
        .filter(|it| it.meta.as_ref().is_some_and(|meta| !meta.is_empty()))
        .map(|it| it.node.as_str())
        .collect();
    let (sample, rest) = sample(clients, |client| !registered.contains(client.name.as_str()));
    if discover == Discover::Off {
        for member in servers.iter().chain(&sample).chain(&rest).filter(|member| member.status != LEFT) {
            run.omit(
                omissions::OTHER_AGENTS,
                t!("`--no-discover` leaves out"),
                &member.name,
                t!("add `--addr` for each"),
            );
        }
        return Vec::new();
    }
    for client in rest {
        run.omit(omissions::OTHER_AGENTS, t!("the sample leaves out"), &client.name, t!("add `--addr` for each"));
    }
    servers.into_iter().take(SERVERS_MAX).chain(sample).collect()
}

/// Splits clients into a sample of up to [`CLIENTS_MAX`] and the rest. The sample takes suspect clients first, and is
/// otherwise spread evenly over the names.
fn sample(
    mut clients: Vec<&AgentMember>,
    is_suspect: impl Fn(&AgentMember) -> bool,
) -> (Vec<&AgentMember>, Vec<&AgentMember>) {
    clients.sort_by_key(|client| &client.name);
    let stride = clients.len().div_ceil(CLIENTS_MAX).max(1);
    let mut ranked: Vec<_> = clients.into_iter().enumerate().collect();
    ranked.sort_by_key(|(at, client)| (!is_suspect(client), at % stride));
    let mut sample: Vec<&AgentMember> = ranked.into_iter().map(|(_, client)| client).collect();
    let rest = sample.split_off(CLIENTS_MAX.min(sample.len()));
    (sample, rest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_refusal_of_the_anonymous_token_is_recognised_like_any_other() {
        for cause in ["anonymous token lacks permission 'agent:read'", "AccessorID 'a1' lacks permission 'acl:read'"] {
            assert_eq!(named_cause(&format!("Permission denied: {cause}")), Some(cause));
        }
        assert_eq!(named_cause("Permission denied"), None);
    }

    #[test]
    fn the_sample_is_bounded_and_has_the_suspect_clients() {
        let member = |at: usize| {
            let member = json!({"Name": format!("web-{at:03}"), "Addr": "", "Port": 0, "Tags": {}, "Status": 1,
                "ProtocolMin": 0, "ProtocolMax": 0, "ProtocolCur": 0, "DelegateMin": 0, "DelegateMax": 0, "DelegateCur": 0});
            serde_json::from_value(member).expect("a member")
        };
        let members: Vec<AgentMember> = (0..128).map(member).collect();
        let (sample, rest) = sample(members.iter().collect(), |client| client.name == "web-077");
        let names: Vec<&str> = sample.iter().map(|client| client.name.as_str()).collect();
        assert_eq!((&names[..3], names[31], rest.len()), (&["web-077", "web-000", "web-004"][..], "web-120", 96));
    }
}
