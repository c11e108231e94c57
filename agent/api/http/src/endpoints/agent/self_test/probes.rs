//! Chooses the members of a self-test, and runs all its probes at once.

use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use agent_backend::Error;
use agent_config::LastRead;
use agent_gossip::Gossip;
use agent_runtime::clock;
use agent_runtime::scope::PerAgent;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use shared_api::self_test::{Path, Probe, SelfTest};
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use shared_time::millis;
use tokio::sync::Semaphore;

use crate::handler::context::Context;

const PROBE_TIME_MAX: Duration = Duration::from_millis(2_500);
/// The most servers, and the most clients, that a self-test probes in each gossip pool.
const SAMPLE_MAX: usize = 32;

pub(super) async fn run(context: &Context) -> SelfTest {
    let sample = |pool: &Gossip| {
        let members = pool.members().borrow().clone();
        Sample::of(&members, pool.name())
    };
    let lan = sample(&context.lan);
    let wan = context.wan.as_ref().map(sample).unwrap_or_default();
    let mut servers: Vec<_> = lan.members.iter().filter_map(ConsulServer::from_member).collect();
    servers.retain(|server| server.tags.datacenter == context.node.datacenter);

    let mut running = requests(context, &servers);
    running.extend(pings(&context.lan, &lan.members));
    if let Some(pool) = &context.wan {
        running.extend(pings(pool, &wan.members));
    }
    running.push(catalog_sync(context).boxed());
    let last_read = context.info.last_read.lock().clone();
    let (mut probes, changed_files) = tokio::join!(join_all(running), changed_files(last_read.clone()));
    probes.retain(|probe| probe.error.is_none() || !has_left(context, &probe.node));
    let members_skipped = lan.skipped + wan.skipped;
    let node = context.node.name.clone();
    let pending_restart = last_read.pending_restart;
    SelfTest {
        node,
        keeps_conditions: true,
        probes,
        members_skipped,
        changed_files,
        pending_restart,
        ..SelfTest::default()
    }
}

/// Lists the configuration files that have changed since they were read. If the file system hangs, returns no names and
/// logs a warning.
async fn changed_files(last_read: LastRead) -> Vec<String> {
    /// Keeps a file system that hangs from blocking a further thread with each self-test.
    static TURN: PerAgent<Semaphore> = PerAgent::new(|| Semaphore::new(1));

    let paths = last_read.paths.clone();
    let comparing = async {
        let turn = TURN.acquire().await.ok()?;
        let compare = move || {
            let _turn = turn;
            last_read.changed_files()
        };
        tokio::task::spawn_blocking(compare).await.ok()
    };
    let changed = tokio::time::timeout(PROBE_TIME_MAX, comparing).await.ok().flatten();
    changed.unwrap_or_else(|| {
        tracing::warn!(target: "agent", ?paths, "the file system of the configuration or the certificates does not answer");
        Vec::new()
    })
}

/// A random choice among the other live members of a pool, by name.
#[derive(Default)]
struct Sample {
    members: Vec<MemberState>,
    skipped: usize,
}

impl Sample {
    fn of(all: &[MemberState], own_name: &str) -> Self {
        let live = all.iter().filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Suspect));
        let others = live.filter(|member| member.name != own_name);
        let (servers, clients): (Vec<_>, Vec<_>) =
            others.partition(|member| ConsulServer::from_member(member).is_some());
        let mut rng: SmallRng = rand::make_rng();
        let chosen = servers.sample(&mut rng, SAMPLE_MAX).chain(clients.sample(&mut rng, SAMPLE_MAX));
        let mut members: Vec<_> = chosen.copied().cloned().collect();
        members.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Self { skipped: servers.len() + clients.len() - members.len(), members }
    }
}

/// Whether a member is leaving or has left. A failed probe of such a member does not indicate a network problem.
fn has_left(context: &Context, name: &str) -> bool {
    let is_gone = |member: &MemberState| matches!(member.status, MemberStatus::Leaving | MemberStatus::Left);
    let mut pools = context.wan.iter().chain([&context.lan]);
    pools.any(|pool| pool.members().borrow().iter().any(|member| is_gone(member) && member.name == name))
}

fn requests<'a>(context: &'a Context, servers: &'a [ConsulServer<'_>]) -> Vec<BoxFuture<'a, Probe>> {
    let mut running = Vec::new();
    for server in servers {
        let Some(address) = server.rpc_socket() else { continue };
        let request = context.backend.probe_server(server, address, PROBE_TIME_MAX);
        running.push(timed(Path::Rpc, server.member, address, request).boxed());
    }
    if running.is_empty() && !context.node.is_server {
        running.push(std::future::ready(without_member(Path::Rpc, Some(Error::NoServers.to_string()))).boxed());
    }
    running
}

fn pings<'a>(pool: &'a Gossip, members: &'a [MemberState]) -> Vec<BoxFuture<'a, Probe>> {
    let mut running = Vec::new();
    for member in members {
        let Ok(ip) = member.address.parse() else { continue };
        let to = SocketAddr::new(ip, member.port);
        running.push(timed(Path::GossipUdp, member, to, pool.ping_udp(&member.name, PROBE_TIME_MAX)).boxed());
        running.push(timed(Path::GossipTcp, member, to, pool.ping_tcp(&member.name, to, PROBE_TIME_MAX)).boxed());
    }
    running
}

async fn catalog_sync(context: &Context) -> Probe {
    let is_token_unknown = context.backend.is_agent_token_unknown(PROBE_TIME_MAX).await;
    let status = context.local.sync_status();
    let error = if is_token_unknown {
        Some(format!("agent token: {}", Error::UNKNOWN_TOKEN))
    } else {
        // An unknown agent token in the last sync is not reported: the servers of a new cluster sync before their
        // tokens are created, and try again within 30 seconds.
        status.failure.filter(|failure| !failure.is_unknown_agent_token()).map(|failure| failure.to_string())
    };
    let milliseconds = status.succeeded_at.map(|at| millis(clock::now().since(at)));
    Probe { milliseconds, ..without_member(Path::CatalogSync, error) }
}

async fn timed<E: Display>(
    path: Path,
    member: &MemberState,
    to: SocketAddr,
    attempt: BoxFuture<'_, Result<(), E>>,
) -> Probe {
    let start = clock::now();
    let error = attempt.await.err().map(|error| error.to_string());
    let milliseconds = Some(millis(clock::now().since(start)));
    Probe { path, node: member.name.clone(), address: to.to_string(), error, milliseconds }
}

fn without_member(path: Path, error: Option<String>) -> Probe {
    Probe { path, node: String::new(), address: String::new(), error, milliseconds: None }
}

#[cfg(test)]
mod tests {
    use shared_events::Pool;

    use super::*;

    #[test]
    fn a_sample_has_the_servers_and_some_of_the_other_live_members() {
        let member = |number: usize| MemberState {
            pool: Pool::Lan,
            name: format!("n{number:03}"),
            address: "127.0.0.1".to_owned(),
            port: 1,
            status: if number < 500 { MemberStatus::Alive } else { MemberStatus::Failed },
            incarnation: 1,
            protocol: 2,
            versions: [0; 6],
            tags: [
                ("role", if number < 3 { "consul" } else { "node" }),
                ("vsn", "2"),
                ("port", "1"),
                ("build", "1.8.7:"),
            ]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        };
        let sample = Sample::of(&(0..900).map(member).collect::<Vec<_>>(), "n000");
        assert_eq!(sample.members[..2], [member(1), member(2)]);
        assert_eq!(sample.members.len(), 2 + SAMPLE_MAX);
        assert_eq!(sample.skipped, 497 - SAMPLE_MAX);
    }
}
