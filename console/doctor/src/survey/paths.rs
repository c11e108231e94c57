//! Tries an agent's paths to the servers and to other members. A failed or slow probe is tried again.
//!
//! Quorate agents test themselves. For a Consul agent, the doctor opens TCP connections if it runs on the same host.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use console_client::base::member_status::ALIVE;
use console_client::base::request_error::classify;
use futures_util::future::join_all;
use shared_api::agent::AgentMember;
use shared_api::self_test::{self, Path, Probe, SelfTest};
use shared_client::{Error, Failure};
use shared_diagnosis::ROUND_TRIP_MS_MAX;
use shared_events::consul_server::ServerTags;
use shared_i18n::t;
use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep, timeout};

use super::agent::{Contact, PROMPT};
use super::{AgentApi, SERVERS_MAX, sample};

/// The timeout of one connection attempt, which is longer than the first retransmission of a SYN takes.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(2);
/// The pause before a self-test is run again. For one second, an agent only repeats the previous result.
const RETRY_PAUSE: Duration = Duration::from_millis(1_100);
const WHAT: &str = "paths to other members";

/// Runs the agent's self-test, and repeats it if a probe has failed or was slow. `None` if the agent has no self-test,
/// or refuses it.
pub(super) async fn self_test(api: &AgentApi<'_>) -> Option<SelfTest> {
    let run = async || api.wait_for(self_test::PATH).json::<SelfTest>().await;
    let mut first = match run().await {
        Err(error) if matches!(error.status(), Some(404 | 421)) => return None,
        response => api.or_omit(WHAT, "agent:read", response)?,
    };
    if first.members_skipped > 0 {
        api.run.omit(WHAT, t!("only a sample was tried by"), &api.node, t!("each run draws another"));
    }
    if first.probes.iter().any(is_doubtful) {
        sleep(RETRY_PAUSE).await;
        let again = run().await.map(|second| second.probes).unwrap_or_default();
        for probe in first.probes.iter_mut().filter(|probe| is_doubtful(probe)) {
            let second = again.iter().find(|it| (it.path, &it.address) == (probe.path, &probe.address));
            // Take the second result, unless the first probe worked and only the second failed: a path must fail twice
            // to count.
            if let Some(second) = second.filter(|second| probe.error.is_some() || second.error.is_none()) {
                probe.clone_from(second);
            }
        }
    }
    Some(first)
}

/// Whether a probe should be repeated. The first self-test runs beside the doctor's largest reads, which may slow it
/// down.
fn is_doubtful(probe: &Probe) -> bool {
    let is_slow = probe.path != Path::CatalogSync && probe.milliseconds >= Some(ROUND_TRIP_MS_MAX);
    probe.error.is_some() || is_slow
}

/// Reads from the leader through the agent. `None` if the outcome says nothing about that path.
pub(super) async fn request(api: &AgentApi<'_>) -> Option<Probe> {
    // The agent forwards this read whatever the token may see, and its response is small.
    let attempt = async || api.client.get("/v1/catalog/node/-").within(ATTEMPT_LIMIT).send().await;
    let mut response = attempt().await;
    if response.as_ref().is_err_and(is_unanswered) && api.run.time_left() > RETRY_PAUSE {
        sleep(RETRY_PAUSE).await;
        response = attempt().await;
    }
    let error = match response {
        Ok(_) => None,
        Err(Error::Status { code: 500, body }) => Some(format!("{:.200}", body.trim())),
        Err(error) if is_unanswered(&error) => {
            // Check that the agent answers promptly by itself. If it does not, the timeout says nothing about its path
            // to the leader.
            let own = api.client.get("/v1/").within(PROMPT).send_any().await;
            api.or_omit("contact with the leader", "", own)?;
            Some(t!("a read from the leader {error}", error = classify(&error)))
        }
        Err(_) => return None,
    };
    Some(Probe { path: Path::Rpc, node: String::new(), address: String::new(), error, milliseconds: None })
}

fn is_unanswered(error: &Error) -> bool {
    error.status() == Some(500) || error.failure() == Some(&Failure::TimedOut)
}

/// Connects to the gossip and RPC ports of live members, and sends nothing.
pub(super) async fn connections(contact: &Contact<'_>) -> Vec<Probe> {
    let Contact { api, members, .. } = contact;
    let omit = |what, why, fix| api.run.omit(what, why, &api.node, fix);
    omit("probes over UDP", t!("no self-test came from"), t!("the doctor reads logs and coordinates instead"));
    let source = if api.run.may_discover { contact.local_address() } else { None };
    let Some(source) = source else {
        omit(WHAT, t!("they can be tried only on the host of"), t!("run the doctor there, without `--no-discover`"));
        return Vec::new();
    };
    let others = members.iter().flatten().filter(|member| member.status == ALIVE && member.name != api.node);
    let (mut servers, clients): (Vec<_>, Vec<_>) = others.partition(|it| ServerTags::parse(&it.tags).is_some());
    servers.truncate(SERVERS_MAX);
    let (clients, _) = sample(clients, |_| false);
    let rpc = servers.iter().filter_map(|it| Some((*it, Path::Rpc, it.tags.get("port")?.parse().ok()?)));
    let gossip = servers.iter().chain(&clients).map(|it| (*it, Path::GossipTcp, it.port));
    let probes = rpc.chain(gossip).map(|(member, path, port)| probe(source, member, path, port));
    join_all(probes).await.into_iter().flatten().collect()
}

/// Connects from a server to the WAN gossip port of the other servers. A self-test cannot replace this, since it probes
/// only servers that have managed to join the WAN pool.
pub(super) async fn wan_connections(contact: &Contact<'_>) -> Vec<Probe> {
    let Contact { api, members, .. } = contact;
    // The member tags have only the WAN port, so the other servers can be tried only if the WAN pool uses the LAN
    // addresses.
    let shares_address = contact.config().advertised_wan == contact.facts.address.parse().ok();
    let is_in_pool = contact.agent_self["Member"]["Tags"]["wan_join_port"].is_string() && shares_address;
    if !api.run.may_discover || !is_in_pool {
        return Vec::new();
    }
    let Some(source) = contact.local_address() else { return Vec::new() };
    let others = members.iter().flatten().filter(|member| member.status == ALIVE && member.name != api.node);
    let ports = others.filter_map(|member| Some((member, member.tags.get("wan_join_port")?.parse().ok()?)));
    let probes = ports.take(SERVERS_MAX).map(|(member, port)| probe(source, member, Path::GossipTcp, port));
    join_all(probes).await.into_iter().flatten().collect()
}

async fn probe(source: IpAddr, member: &AgentMember, path: Path, port: u16) -> Option<Probe> {
    let target = SocketAddr::new(member.addr.parse().ok()?, port);
    let mut outcome = connect(source, target).await;
    if outcome.is_err() {
        sleep(RETRY_PAUSE).await;
        outcome = connect(source, target).await;
    }
    let milliseconds = outcome.as_ref().ok().map(|took| shared_time::millis(*took));
    let error = outcome.err().map(|error| error.to_string());
    Some(Probe { path, node: member.name.clone(), address: target.to_string(), error, milliseconds })
}

/// Connects from `source` to `target`, and returns the duration of the TCP handshake.
pub(super) async fn connect(source: IpAddr, target: SocketAddr) -> std::io::Result<Duration> {
    let began = Instant::now();
    let socket = if target.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if source.is_ipv4() == target.is_ipv4() {
        socket.bind((source, 0).into())?;
    }
    timeout(ATTEMPT_LIMIT, socket.connect(target)).await?.map(|_| began.elapsed())
}
