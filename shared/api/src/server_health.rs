//! Autopilot's health report in Consul's RPC, which has numbers where [`OperatorHealth`] has texts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shared_go::{duration, time};

use crate::encoding::{Time, null_as_default};
use crate::operator::{OperatorHealth, ServerHealth};

/// The names of serf's member statuses, indexed by their numbers.
const STATUSES: [&str; 5] = ["none", "alive", "leaving", "left", "failed"];

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RpcHealth {
    healthy: bool,
    failure_tolerance: i64,
    #[serde(default, deserialize_with = "null_as_default")]
    servers: Vec<Server>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Server {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    address: String,
    serf_status: usize,
    version: String,
    leader: bool,
    /// The time since the last contact in nanoseconds; negative for a server that does not answer.
    last_contact: i64,
    last_term: u64,
    last_index: u64,
    healthy: bool,
    voter: bool,
    stable_since: Time,
}

impl From<OperatorHealth> for RpcHealth {
    fn from(health: OperatorHealth) -> Self {
        let server = |server: ServerHealth| Server {
            id: server.id,
            name: server.name,
            address: server.address,
            serf_status: STATUSES.iter().position(|status| *status == server.serf_status).unwrap_or(0),
            version: server.version,
            leader: server.leader,
            last_contact: duration::parse(&server.last_contact).map_or(-1, duration::to_nanos),
            last_term: server.last_term,
            last_index: server.last_index,
            healthy: server.healthy,
            voter: server.voter,
            stable_since: Time(server.stable_since),
        };
        Self {
            healthy: health.healthy,
            failure_tolerance: i64::try_from(health.failure_tolerance).unwrap_or(i64::MAX),
            servers: health.servers.into_iter().map(server).collect(),
        }
    }
}

impl From<RpcHealth> for OperatorHealth {
    fn from(health: RpcHealth) -> Self {
        // Consul: rounded to seconds.
        let rounded = |at: &Time| (at.micros().unwrap_or(time::ZERO) + 500_000).div_euclid(1_000_000) * 1_000_000;
        let server = |server: Server| ServerHealth {
            id: server.id,
            name: server.name,
            address: server.address,
            serf_status: (*STATUSES.get(server.serf_status).unwrap_or(&STATUSES[0])).to_owned(),
            version: server.version,
            leader: server.leader,
            last_contact: match server.last_contact {
                nanos @ ..0 => format!("{nanos}ns"),
                nanos => duration::format(duration::from_nanos(nanos)),
            },
            last_term: server.last_term,
            last_index: server.last_index,
            healthy: server.healthy,
            voter: server.voter,
            stable_since: Time::from_micros(rounded(&server.stable_since)).0,
        };
        Self {
            healthy: health.healthy,
            failure_tolerance: u64::try_from(health.failure_tolerance).unwrap_or(0),
            servers: health.servers.into_iter().map(server).collect(),
        }
    }
}

/// Autopilot's health report in the form that clients of Consul 1.9 ask for.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RpcState {
    healthy: bool,
    failure_tolerance: i64,
    leader: String,
    voters: Vec<String>,
    servers: BTreeMap<String, ServerState>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServerState {
    server: Value,
    state: &'static str,
    stats: Value,
    health: Stability,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Stability {
    healthy: bool,
    stable_since: Time,
}

impl From<RpcHealth> for RpcState {
    fn from(RpcHealth { healthy, failure_tolerance, servers }: RpcHealth) -> Self {
        let state = |it: Server| ServerState {
            server: json!({
                "ID": it.id, "Name": it.name, "Address": it.address, "NodeStatus": STATUSES.get(it.serf_status),
                "Version": it.version, "IsLeader": it.leader, "NodeType": "voter",
            }),
            state: raft_status(it.leader, it.voter),
            stats: json!({"LastContact": it.last_contact, "LastTerm": it.last_term, "LastIndex": it.last_index}),
            health: Stability { healthy: it.healthy, stable_since: it.stable_since },
        };
        Self {
            healthy,
            failure_tolerance,
            leader: servers.iter().find(|it| it.leader).map(|it| it.id.clone()).unwrap_or_default(),
            voters: servers.iter().filter(|it| it.voter).map(|it| it.id.clone()).collect(),
            servers: servers.into_iter().map(|it| (it.id.clone(), state(it))).collect(),
        }
    }
}

/// `Status` of a server in autopilot's state.
pub fn raft_status(is_leader: bool, is_voter: bool) -> &'static str {
    match (is_leader, is_voter) {
        (true, _) => "leader",
        (_, true) => "voter",
        _ => "non-voter",
    }
}
