//! Follows the servers in a gossip pool: logs changes like Consul, and lists them for the bootstrap of a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_raft::GossipServer;
use agent_runtime::tasks::Tasks;
use shared_events::MemberState;
use shared_events::consul_server::{ConsulServer, DEV_TAG, SNAPSHOT_TAG};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Servers by member name.
type Servers = BTreeMap<String, MemberState>;

#[derive(Debug, PartialEq)]
enum Change<'a> {
    Added(&'a MemberState),
    Removed(&'a MemberState),
}

/// Selects the log messages: those of a server for its LAN or WAN pool, or those of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogStyle {
    ServerLan,
    ServerWan,
    Client,
}

/// Logs changes until the token is cancelled or the pool ends.
pub(super) async fn log_changes(
    mut members: watch::Receiver<Arc<Vec<MemberState>>>,
    style: LogStyle,
    end: CancellationToken,
) {
    if style == LogStyle::ServerLan {
        tracing::info!(target: "agent.router", "Initializing LAN area manager");
    }
    let mut known = Servers::new();
    loop {
        let all = Arc::clone(&members.borrow_and_update());
        let now = servers(&all);
        for change in changes(&known, &now) {
            log_change(style, &change);
        }
        known = now;
        tokio::select! {
            changed = members.changed() => if changed.is_err() { return },
            () = end.cancelled() => return,
        }
    }
}

/// Watches the live servers, for the bootstrap of a cluster.
pub(super) fn watch_servers(
    mut members: watch::Receiver<Arc<Vec<MemberState>>>,
    tasks: &Tasks,
) -> watch::Receiver<Arc<Vec<GossipServer>>> {
    let servers_of = |members: &[MemberState]| Arc::new(live_servers(members));
    let (tx, rx) = watch::channel(servers_of(&members.borrow_and_update()));
    let end = tasks.token();
    tasks.spawn("raft servers", async move {
        end.run_until_cancelled(async {
            while members.changed().await.is_ok() {
                let now = servers_of(&members.borrow_and_update());
                tx.send_if_modified(|before| {
                    let changed = *before != now;
                    *before = now;
                    changed
                });
            }
        })
        .await;
    });
    rx
}

fn live_servers(members: &[MemberState]) -> Vec<GossipServer> {
    servers(members).values().filter_map(as_seen).collect()
}

/// Converts a member to the server that the bootstrap sees. Returns `None` if a required tag of a server is missing.
fn as_seen(member: &MemberState) -> Option<GossipServer> {
    let server = ConsulServer::from_member(member)?;
    Some(GossipServer {
        id: server.tags.id.parse().ok()?,
        name: member.name.clone(),
        address: server.rpc_address(),
        datacenter: server.tags.datacenter.to_owned(),
        expect: server.tags.expect,
        bootstrap: server.tags.is_bootstrap || member.tags.contains_key(DEV_TAG),
        snapshot: member.tags.get(SNAPSHOT_TAG).cloned(),
        may_have_cluster: server.may_have_cluster(),
    })
}

/// The servers that are alive or suspect.
fn servers(members: &[MemberState]) -> Servers {
    let is_alive = |m: &&MemberState| ConsulServer::from_member(m).is_some_and(|server| server.is_alive());
    members.iter().filter(is_alive).map(|m| (m.name.clone(), m.clone())).collect()
}

fn changes<'a>(before: &'a Servers, after: &'a Servers) -> Vec<Change<'a>> {
    let added = after.iter().filter(|(name, _)| !before.contains_key(*name)).map(|(_, m)| Change::Added(m));
    let removed = before.iter().filter(|(name, _)| !after.contains_key(*name)).map(|(_, m)| Change::Removed(m));
    added.chain(removed).collect()
}

fn log_change(style: LogStyle, change: &Change<'_>) {
    let (member, event) = match change {
        Change::Added(member) => (member, "member-join"),
        Change::Removed(member) => (member, "member-leave"),
    };
    let server = described(member);
    match (style, change) {
        (LogStyle::ServerWan, _) => {
            tracing::info!(target: "agent.server", event, server = %member.name, area = "wan", "Handled event for server in area");
        }
        (LogStyle::ServerLan, Change::Added(_)) => tracing::info!(target: "agent.server", server, "Adding LAN server"),
        (LogStyle::ServerLan, Change::Removed(_)) => {
            tracing::info!(target: "agent.server", server, "Removing LAN server")
        }
        (LogStyle::Client, Change::Added(_)) => tracing::info!(target: "agent.client", server, "adding server"),
        (LogStyle::Client, Change::Removed(_)) => tracing::info!(target: "agent.client", server, "removing server"),
    }
}

/// Describes a server for the log: `NAME (Addr: tcp/IP:8300) (DC: dc1)`.
fn described(member: &MemberState) -> String {
    let server = ConsulServer::from_member(member);
    let (address, datacenter) = server.map(|s| (s.rpc_address(), s.tags.datacenter)).unwrap_or_default();
    format!("{} (Addr: tcp/{address}) (DC: {datacenter})", member.name)
}

/// The host of an entry of `retry_join`, without its port.
pub(super) fn host_of(entry: &str) -> String {
    let entry = entry.split_once('/').map_or(entry, |(_, address)| address);
    if let Ok(address) = entry.parse::<SocketAddr>() {
        return address.ip().to_string();
    }
    match entry.rsplit_once(':') {
        // Strip a port only if there is a single colon. Several colons mean an IPv6 address, which has a port only in
        // brackets.
        Some((host, port)) if !host.contains(':') && port.parse::<u16>().is_ok() => host.to_owned(),
        _ => entry.trim_matches(['[', ']']).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use shared_events::{MemberStatus, Pool};

    use super::*;

    fn member(name: &str, role: &str, status: MemberStatus) -> MemberState {
        MemberState {
            pool: Pool::Lan,
            name: name.into(),
            address: "172.20.20.10".into(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::from([
                ("role".into(), role.into()),
                ("port".into(), "8300".into()),
                ("dc".into(), "dc1".into()),
                ("vsn".into(), "2".into()),
                ("build".into(), "1.8.7:".into()),
            ]),
        }
    }

    #[test]
    fn only_live_servers_are_listed() {
        let members = [
            member("a", "consul", MemberStatus::Alive),
            member("b", "node", MemberStatus::Alive),
            member("c", "consul", MemberStatus::Failed),
            member("d", "consul", MemberStatus::Suspect),
        ];
        assert_eq!(servers(&members).into_keys().collect::<Vec<_>>(), ["a", "d"]);
    }

    #[test]
    fn each_change_is_reported_once() {
        let one = servers(&[member("a", "consul", MemberStatus::Alive)]);
        let two = servers(&[member("b", "consul", MemberStatus::Alive)]);
        assert_eq!(changes(&one, &one), []);
        assert_eq!(changes(&one, &two), [Change::Added(&two["b"]), Change::Removed(&one["a"])]);
    }

    #[test]
    fn a_server_is_described_like_in_consul() {
        let server = member("agent-one", "consul", MemberStatus::Alive);
        assert_eq!(described(&server), "agent-one (Addr: tcp/172.20.20.10:8300) (DC: dc1)");
    }

    #[track_caller]
    fn check_host(entry: &str, host: &str) {
        assert_eq!(host_of(entry), host);
    }

    #[test]
    fn the_port_of_a_retry_join_entry_is_removed() {
        check_host("172.20.20.11", "172.20.20.11");
        check_host("172.20.20.11:8301", "172.20.20.11");
        check_host("one.example:8301", "one.example");
        check_host("one", "one");
        check_host("[fd00::1]:8301", "fd00::1");
        check_host("[fd00::1]", "fd00::1");
        check_host("fd00::1", "fd00::1");
    }
}
