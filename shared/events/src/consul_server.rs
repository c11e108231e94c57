//! Recognises Consul servers among gossip members and reads their tags.
//!
//! Every module that needs to know whether a member is a server, and where its RPC port is, uses this parser. The tags
//! are written by the agent's `tags.rs`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use shared_go::addr::host_port;

use crate::{MemberState, MemberStatus};

type Tags = BTreeMap<String, String>;

/// A gossip member that is a Consul server, of any status.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConsulServer<'a> {
    pub member: &'a MemberState,
    pub tags: ServerTags<'a>,
}

/// The tags of a Consul server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerTags<'a> {
    /// The node ID, which is also the Raft server ID. Empty if unset.
    pub id: &'a str,
    pub datacenter: &'a str,
    /// The RPC port.
    pub port: u16,
    /// `bootstrap_expect`; 0 if unset.
    pub expect: u32,
    pub is_bootstrap: bool,
    pub is_nonvoter: bool,
    /// The version of Consul whose API it offers, as `1.8.7`.
    pub version: &'a str,
    /// The Raft protocol version, as the tag has it; empty if unset.
    pub raft_version: &'a str,
    /// The newest format of the replicated state that the server reads; 1 if unset.
    pub state_format: u32,
    /// The server runs Quorate and not Consul, whose servers speak another RPC protocol.
    pub is_quorate: bool,
    /// The server's RPC port accepts TLS connections.
    pub takes_tls: bool,
}

/// The configuration of a server's ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclMode {
    /// The configuration lacks `acl.enabled`, which may be a slip.
    Unset,
    /// The configuration has `acl.enabled = false`.
    Off,
    /// ACLs are enabled, and allow by default.
    Allow,
    /// ACLs are enabled, and deny by default.
    Deny,
}

impl AclMode {
    /// The value of [`ACL_MODE_TAG`].
    pub fn name(self) -> &'static str {
        match self {
            Self::Unset => "unset",
            Self::Off => "off",
            Self::Allow => "allow",
            Self::Deny => "deny",
        }
    }
}

impl<'a> ConsulServer<'a> {
    pub fn from_member(member: &'a MemberState) -> Option<Self> {
        ServerTags::parse(&member.tags).map(|tags| Self { member, tags })
    }

    /// Whether gossip lists the server as alive or suspect.
    pub fn is_alive(&self) -> bool {
        matches!(self.member.status, MemberStatus::Alive | MemberStatus::Suspect)
    }

    /// False if the server announces that it has no Raft state. Consul announces nothing.
    pub fn may_have_cluster(&self) -> bool {
        self.member.tags.get(CLUSTER_TAG).is_none_or(|id| !id.is_empty())
    }

    /// `None` for Consul, and for Quorate before 0.8.0.
    pub fn acl_mode(&self) -> Option<AclMode> {
        let tag = self.member.tags.get(ACL_MODE_TAG)?;
        [AclMode::Unset, AclMode::Off, AclMode::Allow, AclMode::Deny].into_iter().find(|mode| mode.name() == tag)
    }

    /// Whether ACLs are enabled, by the tag that all releases and Consul have.
    pub fn has_acls(&self) -> bool {
        self.member.tags.get("acls").is_some_and(|mode| mode != "0")
    }

    /// The server's status in Consul's API, which shows a suspect as alive.
    pub fn serf_status(&self) -> &'static str {
        match self.member.status {
            MemberStatus::Alive | MemberStatus::Suspect => "alive",
            MemberStatus::Leaving => "leaving",
            MemberStatus::Left => "left",
            MemberStatus::Failed => "failed",
        }
    }

    /// `host:port` of the server's RPC listener, which is also its address in the Raft configuration.
    pub fn rpc_address(&self) -> String {
        host_port(&self.member.address, self.tags.port)
    }

    pub fn rpc_socket(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.member.address.parse().ok()?, self.tags.port))
    }
}

impl<'a> ServerTags<'a> {
    /// Consul: a member is a server if its role is `consul`, `port` and `vsn` are numbers, `build` contains a version,
    /// and `expect`, `raft_vsn` and `wan_join_port` are numbers where they are set.
    pub fn parse(tags: &'a Tags) -> Option<Self> {
        let tag = |name: &str| tags.get(name).map(String::as_str);
        let is_number = |name: &str| tag(name).is_none_or(|text| text.parse::<u32>().is_ok());
        if tag("role") != Some("consul") || !["vsn", "raft_vsn", "wan_join_port"].into_iter().all(is_number) {
            return None;
        }
        tag("vsn")?;
        Some(Self {
            id: tag("id").unwrap_or_default(),
            datacenter: tag("dc").unwrap_or_default(),
            port: tag("port")?.parse().ok()?,
            expect: tag("expect").map_or(Ok(0), str::parse).ok()?,
            is_bootstrap: tags.contains_key("bootstrap"),
            is_nonvoter: tags.contains_key("nonvoter"),
            version: version(tag("build")?)?,
            raft_version: tag("raft_vsn").unwrap_or_default(),
            state_format: tag("state").and_then(|format| format.parse().ok()).unwrap_or(1),
            is_quorate: is_quorate(tags),
            takes_tls: tags.contains_key("use_tls"),
        })
    }
}

/// Tags that Quorate adds to Consul's. Consul's API does not show them.
pub const ADDED_TAGS: [&str; 7] = ["impl", "state", ACL_MODE_TAG, SNAPSHOT_TAG, CLUSTER_TAG, DEV_TAG, JOINS_TAG];

/// The tag with a server's [`AclMode`].
pub const ACL_MODE_TAG: &str = "acl_mode";

/// The tag with the ID of a server's cluster. It is empty on a new server.
pub const CLUSTER_TAG: &str = "cluster";

/// The value of [`CLUSTER_TAG`] on a server that has started with state, but without an ID.
pub const UNASSIGNED_CLUSTER: &str = "unassigned";

/// The tag in which a server without Raft state announces the ID of the cluster that it has chosen. No other cluster
/// adds that server.
pub const JOINS_TAG: &str = "joins";

/// The value of [`JOINS_TAG`] while a server has found no cluster at its join addresses.
pub const JOINS_NONE: &str = "none";
/// Its value after the cluster that had answered there has stopped.
pub const JOINS_LOST: &str = "lost";

/// Marks a `-dev` server.
pub const DEV_TAG: &str = "in_memory";

/// The message that gossip and Raft log about a server of another cluster.
pub const STRANGER_MESSAGE: &str = "shut out a server of another cluster";

/// Consul's log message for a service that `deregister_critical_service_after` has removed. The doctor searches logs for
/// this text.
pub const CRITICAL_SERVICE_MESSAGE: &str = "deregistered service with critical health due to exceeding health check's \
                                            'deregister_critical_service_after' timeout";
pub const REPLACED_SERVICE_MESSAGE: &str = "a registration has replaced another instance with the same ID";

/// The message about a request for the service mesh.
pub const MESH_MESSAGE: &str = "the service mesh was asked for, and Quorate does not serve it";

/// The tag with the fingerprint of the `bootstrap_snapshot` that a server has started from.
pub const SNAPSHOT_TAG: &str = "snapshot";

/// A Consul agent in client mode. Members of other programs, such as a bare `serf`, are neither server nor client.
pub fn is_client(tags: &Tags) -> bool {
    tags.get("role").is_some_and(|role| role == "node")
}

/// Whether the agent, server or client, runs Quorate.
pub fn is_quorate(tags: &Tags) -> bool {
    tags.get("impl").is_some_and(|name| name.starts_with("quorate"))
}

/// Whether the server keeps the state that a restore replaces, as Quorate does since 0.8.0.
pub fn keeps_replaced_state(tags: &Tags) -> bool {
    release_of(tags) >= Some((0, 8))
}

/// The oldest release of Quorate whose agents can run in one datacenter with this one.
pub const OLDEST_PEER: &str = "0.7.0";

/// Whether the agent runs a release of Quorate before [`OLDEST_PEER`].
pub fn is_too_old(tags: &Tags) -> bool {
    release_of(tags).is_some_and(|release| release < major_minor(OLDEST_PEER))
}

fn release_of(tags: &Tags) -> Option<(u32, u32)> {
    tags.get("impl")?.strip_prefix("quorate-").map(major_minor)
}

fn major_minor(version: &str) -> (u32, u32) {
    let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// The agent's program and its version: `Quorate 0.1.0`, `Consul 1.8.7`. None for members of other programs.
pub fn program(tags: &Tags) -> Option<String> {
    let build = tags.get("build")?;
    match tags.get("impl").and_then(|name| name.strip_prefix("quorate")) {
        Some(version) => Some(format!("Quorate {}", version.trim_start_matches('-')).trim_end().to_owned()),
        None => Some(format!("Consul {}", build.split(':').next().unwrap_or(build))),
    }
}

/// The first `major.minor.patch` in a `build` tag such as `1.8.7+ent:3f1d8a2b`.
fn version(build: &str) -> Option<&str> {
    let numbers = build.split(|c: char| !c.is_ascii_digit() && c != '.');
    numbers.map(|text| text.trim_matches('.')).find_map(|text| {
        let end = text.match_indices('.').nth(2).map_or(text.len(), |(at, _)| at);
        let version = &text[..end];
        let is_whole = version.split('.').count() == 3 && version.split('.').all(|part| !part.is_empty());
        is_whole.then_some(version)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Pool;

    const SERVER: &str = "role=consul dc=dc1 port=8300 vsn=2 build=1.8.7:";

    fn member(tags: &str) -> MemberState {
        let pair = |text: &str| text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        MemberState {
            pool: Pool::Lan,
            name: "one".to_owned(),
            address: "fd00::1".to_owned(),
            port: 8301,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: tags.split_whitespace().filter_map(pair).collect(),
        }
    }

    /// Asserts whether a member counts as a server after `changes` are applied to a server's tags. A tag without a
    /// value is removed.
    #[track_caller]
    fn check(changes: &str, is_server: bool) {
        let mut member = member(&format!("{SERVER} {changes}"));
        member.tags.retain(|_, value| !value.is_empty());
        assert_eq!(ConsulServer::from_member(&member).is_some(), is_server, "{changes}");
    }

    #[test]
    fn a_server_has_the_role_a_port_a_protocol_and_a_build() {
        check("", true);
        for missing in ["role=", "port=", "vsn=", "build="] {
            check(missing, false);
        }
        for invalid in ["role=node", "port=rpc", "port=70000", "vsn=x", "build=1.8:", "expect=three", "raft_vsn=x"] {
            check(invalid, false);
        }
        for valid in ["dc=", "expect=3", "raft_vsn=3", "wan_join_port=8302", "build=1.10.0+ent:3f1d8a2b"] {
            check(valid, true);
        }
    }

    #[test]
    fn an_agent_has_a_program_and_a_version() {
        let check = |tags: &str, expected: Option<&str>| {
            assert_eq!(program(&member(tags).tags).as_deref(), expected, "{tags}");
        };
        check("role=node build=1.8.7:e43cb0a1 impl=quorate-0.1.0", Some("Quorate 0.1.0"));
        check("role=node build=1.8.7: impl=quorate", Some("Quorate"));
        check("role=node build=1.8.7:e43cb0a1", Some("Consul 1.8.7"));
        check("role=consul build=1.10.0+ent:3f1d8a2b", Some("Consul 1.10.0+ent"));
        check("role=web", None);
    }

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let tags = ["impl=quorate-0.6.9", "impl=quorate-0.7.0", "impl=quorate-0.10.0", "impl=quorate-1.0.0", SERVER];
        assert_eq!(tags.map(|tags| is_too_old(&member(tags).tags)), [true, false, false, false, false]);
    }

    #[test]
    fn the_tags_of_a_server_are_read() {
        let member = member(&format!("{SERVER} id=40e4 expect=3 raft_vsn=3 nonvoter=1 impl=quorate-0.1.0 state=2"));
        let server = ConsulServer::from_member(&member).expect("a server");
        let expected = ServerTags {
            id: "40e4",
            datacenter: "dc1",
            port: 8300,
            expect: 3,
            is_bootstrap: false,
            is_nonvoter: true,
            version: "1.8.7",
            raft_version: "3",
            state_format: 2,
            is_quorate: true,
            takes_tls: false,
        };
        assert_eq!(server.tags, expected);
        assert_eq!(server.rpc_address(), "[fd00::1]:8300");
        assert_eq!(server.rpc_socket(), "[fd00::1]:8300".parse().ok());
    }
}
