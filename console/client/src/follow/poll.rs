//! Polls the endpoints of an agent, each at its own interval. HashiCorp agents have no event stream, so polling is the
//! only source of their data. Some endpoints are polled on Quorate agents too.
//!
//! One agent gets at most eight connections: four for blocking queries and the log, one each for leader and members
//! (they show whether the agent is alive), and two shared by all other polls.

use std::collections::BTreeMap;
use std::time::Duration;

use console_ui::messages::connection::{AgentKind, ConnectionError, RetryJoin};
use console_ui::messages::polled::Polled;
use console_ui::messages::{PollError, ServerKind, Source};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_api::registration::{UNREGISTERED, UNREGISTERED_META};
use shared_cluster::debug_config::DebugConfig;
use shared_events::consul_server::ServerTags;
use tokio::sync::Notify;

use super::agent_session::{AgentSession, Rows};
use super::blocking_query::BlockingQuery;
use super::poll_timer::PollTimer;
use super::{changes, checks, key_values, metrics, monitor, resources, selection, services};
use crate::base::agent_self::{parse_identity, parse_raft_stats};
use crate::base::catalog_members;
use crate::base::request_error::{RequestError, poll_error, unknown_token};
use crate::base::settings::REQUEST_TIMEOUT;

const SECOND: Duration = Duration::from_secs(1);
/// The polling period of network coordinates, which change slowly.
const COORDINATES_PERIOD: Duration = Duration::from_secs(15);
/// Autopilot's configuration is polled once for this many polls of its health.
const HEALTH_POLLS_PER_CONFIGURATION: u64 = 15;
/// A member list with more entries than this is polled less often.
const LARGE_POOL: usize = 2_000;

/// The first data of a HashiCorp agent.
pub(crate) struct FirstAnswers {
    /// The response of `/v1/agent/self`, unless the token may not read it.
    pub(crate) agent_self: Option<Value>,
    /// The members, or `None` if they could not be read. They are polled later in either case.
    pub(crate) members: Option<Rows<Vec<AgentMember>>>,
}

/// Polls a HashiCorp agent until the connection is lost, and returns the reason.
pub(crate) async fn follow(session: &AgentSession, first: FirstAnswers) -> ConnectionError {
    if let Err(reason) = report_first(session, first).await {
        return reason;
    }
    let servers_changed = Notify::new();
    tokio::select! {
        reason = leader(session) => reason,
        reason = members(session, &servers_changed) => reason,
        reason = registrations(session) => reason,
        // Another datacenter is not read with `stale`, because a Quorate agent puts only the addresses of remote
        // servers in a stale answer.
        reason = raft_configuration(session, &servers_changed, !is_remote(session)) => reason,
        reason = raft_stats(session) => reason,
        reason = common(session, AgentKind::HashiCorp) => reason,
        reason = monitor::follow(session, monitor::Lines::All) => reason,
    }
}

/// Polls the data that no event stream carries, on Quorate and HashiCorp agents alike.
pub(crate) fn common(session: &AgentSession, kind: AgentKind) -> BoxFuture<'_, ConnectionError> {
    let polls = [
        checks::follow(session, kind).boxed(),
        services::follow(session).boxed(),
        key_values::names(session).boxed(),
        key_values::value(session).boxed(),
        key_values::holder(session).boxed(),
        coordinates(session).boxed(),
        autopilot(session).boxed(),
        metrics::follow(session),
        changes::follow(session),
        resources::follow(session).boxed(),
    ];
    select_all(polls).map(|(reason, ..)| reason).boxed()
}

async fn report_first(session: &AgentSession, first: FirstAnswers) -> Result<(), ConnectionError> {
    match first.agent_self {
        _ if let Some(identity) = session.intermediary() => {
            session.report_polled(Polled::Identity(identity.clone())).await?;
        }
        Some(response) => report_self(session, &response).await?,
        None => session.report_poll_error(Source::Identity, PollError::Forbidden).await?,
    }
    match first.members {
        Some(members) => session.report_rows(members.map(Polled::Members)).await,
        None => Ok(()),
    }
}

/// Polls Raft through one of Quorate's clients for as long as its servers are HashiCorp's.
pub(crate) async fn foreign_servers(session: &AgentSession) -> ConnectionError {
    let mut interest = session.interest();
    let never = Notify::new();
    while interest.wait_for(|interest| interest.has_foreign_servers).await.is_ok() {
        tokio::select! {
            reason = leader(session) => return reason,
            // Do not read with `stale`: a Quorate client of Consul servers would answer with only the addresses of the
            // servers.
            reason = raft_configuration(session, &never, false) => return reason,
            _ = interest.wait_for(|interest| !interest.has_foreign_servers) => {}
        }
    }
    std::future::pending().await
}

async fn leader(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Leader, SECOND);
    loop {
        let outcome = async {
            let address: String = match session.fetch(session.get("/v1/status/leader")).await {
                // Report that there is no leader: the agent reaches no server of the other datacenter, so its last
                // answer no longer holds.
                Err(RequestError::Endpoint(PollError::Failed)) if is_remote(session) => String::new(),
                response => response?,
            };
            let leader = Some(address).filter(|address| !address.is_empty());
            Ok(session.report_polled(Polled::Leader(leader)).await?)
        };
        if let Err(reason) = timer.finish(session, outcome.await).await {
            return reason;
        }
    }
}

async fn members(session: &AgentSession, servers_changed: &Notify) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Members, SECOND);
    let mut has_wan_pool = true;
    let mut servers = None;
    loop {
        let outcome = match read_members(session).await {
            Ok(members) => {
                let current = server_statuses(&members.data);
                if servers.as_ref().is_some_and(|before| *before != current) {
                    servers_changed.notify_one();
                }
                servers = Some(current);
                let is_costly = members.data.len() > LARGE_POOL || is_remote(session);
                timer.set_period(if is_costly { 5 * SECOND } else { SECOND });
                session.report_rows(members.map(Polled::Members)).await.map_err(RequestError::Connection)
            }
            Err(error) => Err(error),
        };
        // The WAN members are read after the LAN members, so that both polls share one connection.
        if outcome.is_ok() && has_wan_pool {
            match wan_members(session).await {
                Ok(()) => {}
                Err(RequestError::Connection(reason)) if timer.is_fatal(&reason) => return reason,
                Err(RequestError::Connection(_)) => {}
                Err(RequestError::Endpoint(poll_error)) => {
                    if let Err(reason) = session.report_poll_error(Source::WanMembers, poll_error).await {
                        return reason;
                    }
                    // Stop asking for WAN members: client agents have no WAN pool, and tokens that may read only the
                    // LAN pool are rare.
                    has_wan_pool = false;
                }
            }
        }
        if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
}

/// Whether the data are another datacenter's, by `?dc=`.
fn is_remote(session: &AgentSession) -> bool {
    address::datacenter(session.http().address()).is_some()
}

fn server_statuses(members: &[AgentMember]) -> BTreeMap<String, u8> {
    let servers = members.iter().filter(|member| ServerTags::parse(&member.tags).is_some());
    servers.map(|server| (server.name.clone(), server.status)).collect()
}

/// Reads the members. Only this poll ends the connection when the token is unknown. Other polls must not: an agent's
/// recovery token may read the members, although the servers do not know it.
pub(crate) fn read_members(session: &AgentSession) -> BoxFuture<'_, Result<Rows<Vec<AgentMember>>, RequestError>> {
    async move {
        let refused = |error| unknown_token(&error).map_or_else(|| error.into(), RequestError::Connection);
        if is_remote(session) {
            return Ok(by_name(catalog_members::read(session.http(), REQUEST_TIMEOUT).await.map_err(refused)?.into()));
        }
        let answer = session.send(session.get("/v1/agent/members").within(REQUEST_TIMEOUT)).await?;
        if !(200..300).contains(&answer.status()) {
            return Err(refused(answer.into_error().await));
        }
        Ok(by_name(Rows::read(answer).await?))
    }
    .boxed()
}

/// Sorts members by name. Consul lists them in random order, so an unchanged list would otherwise be recorded again.
fn by_name(mut members: Rows<Vec<AgentMember>>) -> Rows<Vec<AgentMember>> {
    members.data.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

async fn wan_members(session: &AgentSession) -> Result<(), RequestError> {
    let members = session.fetch_rows(session.get("/v1/agent/members").query("wan", "1")).await?;
    Ok(session.report_rows(by_name(members).map(Polled::WanMembers)).await?)
}

/// Network coordinates, from which round trips are estimated. Polled on both kinds of agent.
async fn coordinates(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Coordinates, COORDINATES_PERIOD);
    loop {
        let outcome = async {
            let request = session.get("/v1/coordinate/nodes").query("stale", "");
            let permit = session.shared_connection().await;
            let rows = session.fetch_rows(request).await?.data;
            drop(permit);
            Ok(session.report_polled(Polled::Coordinates(rows)).await?)
        };
        if let Err(reason) = timer.finish(session, outcome.await).await {
            return reason;
        }
    }
}

/// Polls the Raft configuration, also at once when a server's status changes: a server that has left would otherwise
/// count as a lost voter until the next poll.
async fn raft_configuration(session: &AgentSession, servers_changed: &Notify, is_stale: bool) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::RaftConfiguration, 5 * SECOND);
    loop {
        let outcome = async {
            let request = session.get("/v1/operator/raft/configuration");
            // Without `stale`, a server that is cut off would wait for a leader.
            let request = if is_stale { request.query("stale", "") } else { request };
            let configuration = session.fetch_shared(request).await?;
            Ok(session.report_polled(Polled::RaftConfiguration(configuration)).await?)
        };
        let outcome = outcome.await;
        if let Err(RequestError::Endpoint(PollError::Forbidden)) = outcome {
            // The addresses of the peers can be read without a token.
            if let Ok(peers) = session.fetch_shared::<Vec<String>>(session.get("/v1/status/peers")).await
                && let Err(reason) = session.report_polled(Polled::Peers(peers)).await
            {
                return reason;
            }
        }
        tokio::select! {
            biased;
            finished = timer.finish(session, outcome) => if let Err(reason) = finished {
                return reason;
            },
            () = servers_changed.notified() => {}
        }
    }
}

/// Autopilot's view of the servers, and from time to time its configuration. Polled on both kinds of agent.
async fn autopilot(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Autopilot, 2 * SECOND);
    for poll in 0_u64.. {
        let outcome = async {
            let _permit = session.shared_connection().await;
            let request = session.get("/v1/operator/autopilot/health").within(REQUEST_TIMEOUT);
            let answer = session.send(request).await?;
            match answer.status() {
                // Consul: 429 means that a server is unhealthy, and has the same body as 200.
                200 | 429 => {}
                code => return Err(RequestError::Endpoint(poll_error(code))),
            }
            let health = decode(without_nulls(answer.json().await?))?;
            Ok(session.report_polled(Polled::Autopilot(health)).await?)
        };
        let mut outcome = outcome.await;
        if outcome.is_ok() && poll % HEALTH_POLLS_PER_CONFIGURATION == 0 {
            // A failure is ignored: without the configuration only the limits on the Raft screen are missing.
            if let Ok(rules) = session.fetch_shared(session.get("/v1/operator/autopilot/configuration")).await {
                outcome = session
                    .report_polled(Polled::AutopilotConfiguration(rules))
                    .await
                    .map_err(RequestError::Connection);
            }
        }
        if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
    ConnectionError::Ended
}

fn decode<T: DeserializeOwned>(value: Value) -> Result<T, RequestError> {
    // Decode from text, because `from_value` would compile a second decoder for the type.
    serde_json::from_slice(value.to_string().as_bytes()).map_err(|_| RequestError::Endpoint(PollError::Failed))
}

/// Removes the nulls from a response. Consul: Go encodes an empty list as null.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(map) => {
            Value::Object(map.into_iter().filter(|(_, v)| !v.is_null()).map(|(k, v)| (k, without_nulls(v))).collect())
        }
        Value::Array(list) => Value::Array(list.into_iter().map(without_nulls).collect()),
        other => other,
    }
}

/// Polls the term, indexes and last contact of the agent's own Raft node from `/v1/agent/self`, once a second. No
/// election timeout is shorter, so in each leaderless period at least one response still has the last contact with the
/// old leader.
async fn raft_stats(session: &AgentSession) -> ConnectionError {
    session.attributable(Source::Stats).await;
    let mut timer = PollTimer::new(session, Source::Stats, SECOND);
    loop {
        // Sleep before the first poll, because `follow` has just reported the first response.
        timer.sleep().await;
        let response = session.fetch_shared::<Value>(session.get("/v1/agent/self")).await;
        if let Ok(response) = &response
            && let Err(reason) = session.check_node(response)
        {
            return reason;
        }
        let outcome = async {
            match parse_raft_stats(&response?) {
                Some(stats) => Ok(session.report_polled(Polled::Stats(stats)).await?),
                None => Ok(()),
            }
        };
        let outcome = outcome.await;
        if outcome.is_ok() {
            timer.reset_backoff();
        } else if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
}

/// Requests `/v1/agent/self` until it succeeds once. Without permission to read it only the identity is missing.
pub(crate) async fn identity(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Identity, SECOND);
    loop {
        let outcome = match session.fetch_shared::<Value>(session.get("/v1/agent/self")).await {
            Ok(response) => match report_self(session, &response).await {
                Ok(()) => return std::future::pending().await,
                Err(reason) => return reason,
            },
            Err(error) => Err(error),
        };
        if let Err(reason) = timer.finish(session, outcome).await {
            return reason;
        }
    }
}

pub(crate) async fn report_self(session: &AgentSession, response: &Value) -> Result<(), ConnectionError> {
    session.check_node(response)?;
    if let Some(identity) = parse_identity(response) {
        session.report_polled(Polled::Identity(identity)).await?;
    }
    let config = DebugConfig::of(response);
    if let Some(ms) = config.election_timeout.map(shared_time::millis) {
        session.report_polled(Polled::ElectionTimeout(ms)).await?;
    }
    session
        .report_polled(Polled::RetryJoin(RetryJoin { lan: config.retry_join_lan, wan: config.retry_join_wan }))
        .await?;
    match parse_raft_stats(response) {
        Some(stats) => session.report_polled(Polled::Stats(stats)).await,
        None => Ok(()),
    }
}

/// Watches which nodes no agent has registered, while a screen shows it. Polled on both kinds of agent.
pub(crate) async fn registrations(session: &AgentSession) -> ConnectionError {
    selection::follow(
        session,
        BlockingQuery::new(session, Source::Registrations).with_pause(SECOND),
        |watch| watch.registrations_at,
        |servers| match servers {
            ServerKind::Quorate => session.get("/v1/catalog/nodes").query("node-meta", UNREGISTERED_META),
            ServerKind::HashiCorp => session.get("/v1/catalog/nodes").query("filter", UNREGISTERED),
        },
        |_, nodes| Polled::Unregistered(nodes),
    )
    .await
}
