//! The methods behind `consul operator`: the Raft configuration and autopilot.

use agent_acl::{Access, Scope};
use agent_archive::{from_autopilot, from_micros, record, to_autopilot};
use agent_backend::{Backend, Consistency, Error, PeerSelector, ReadOptions};
use agent_http::server_methods;
use agent_rpc::document::{EMPTY, StructWriter, decode, encode};
use agent_store::command::{AutopilotCommand, Outcome};
use agent_store::query::{Answer, Query};
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use shared_api::operator::{OperatorHealth, ServerHealth};

use super::question::Question;
use super::request::{text, write, wrong_answer};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Arguments {
    #[serde(rename = "Address")]
    address: String,
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "Config")]
    config: record::Autopilot,
    /// Whether the index of `config` is a condition.
    #[serde(rename = "CAS")]
    cas: bool,
}

pub(super) async fn call(
    backend: &Backend,
    method: &str,
    question: &Question,
    arguments: &[u8],
) -> Result<Vec<u8>, String> {
    match method {
        "RaftGetConfiguration" => {
            // The backend names the peers to anybody, for `Status.Peers`.
            if !backend.authorizer().await.map_err(text)?.allows_scope(Scope::Operator, Access::Read) {
                return Err(Error::PermissionDenied.to_string());
            }
            let consistency = match question.consistency() {
                Consistency::Stale => Consistency::Stale,
                Consistency::Default | Consistency::Consistent => Consistency::Default,
            };
            let raft = backend.raft_peers(consistency).await.map_err(text)?;
            Ok(encode(&server_methods::raft_configuration(raft)))
        }
        "RaftRemovePeerByAddress" | "RaftRemovePeerByID" => {
            let Arguments { address, id, .. } = decode(arguments)?;
            let is_by_id = method == "RaftRemovePeerByID";
            let peer = if is_by_id { PeerSelector::Id(id) } else { PeerSelector::Address(address) };
            backend.remove_peer(peer).await.map_err(text)?;
            Ok(EMPTY.to_vec())
        }
        "ServerHealth" => Ok(health(backend.health().await.map_err(text)?)),
        "AutopilotGetConfiguration" => {
            let options = ReadOptions { min_index: 0, ..question.options() };
            match backend.read(Query::Autopilot, options).await.map_err(text)?.answer {
                Answer::Autopilot(Some(entry)) => Ok(encode(&from_autopilot(&entry))),
                Answer::Autopilot(None) => Err("autopilot config not initialized yet".to_owned()),
                _ => Err(wrong_answer()),
            }
        }
        "AutopilotSetConfiguration" => {
            let Arguments { config, cas, .. } = decode(arguments)?;
            let index = config.modify_index;
            let fields = to_autopilot(config).fields;
            let command = if cas { AutopilotCommand::Cas { fields, index } } else { AutopilotCommand::Set { fields } };
            // Consul: only the outcome of a condition counts.
            Ok(encode(&matches!(write(backend, command.into()).await?, Outcome::Cas(true))))
        }
        _ => Err(format!("rpc: can't find method Operator.{method}")),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    address: String,
    healthy: bool,
    #[serde(rename = "ID")]
    id: String,
    /// Nanoseconds.
    last_contact: i64,
    last_index: u64,
    last_term: u64,
    leader: bool,
    name: String,
    /// The number of serf's status.
    serf_status: u8,
    stable_since: Bytes,
    version: String,
    voter: bool,
}

impl From<ServerHealth> for Server {
    fn from(server: ServerHealth) -> Self {
        let last_contact = shared_go::duration::parse(&server.last_contact).ok();
        let stable_since = server.stable_since.parse::<Timestamp>().map_or(0, Timestamp::as_microsecond);
        Self {
            address: server.address,
            healthy: server.healthy,
            id: server.id,
            // Consul: below zero for a server that does not answer.
            last_contact: last_contact.and_then(|contact| i64::try_from(contact.as_nanos()).ok()).unwrap_or(-1),
            last_index: server.last_index,
            last_term: server.last_term,
            leader: server.leader,
            name: server.name,
            serf_status: match &*server.serf_status {
                "alive" => 1,
                "leaving" => 2,
                "left" => 3,
                "failed" => 4,
                _ => 0,
            },
            stable_since: from_micros(stable_since),
            version: server.version,
            voter: server.voter,
        }
    }
}

fn health(health: OperatorHealth) -> Vec<u8> {
    let OperatorHealth { healthy, failure_tolerance, servers } = health;
    let servers: Vec<_> = servers.into_iter().map(Server::from).collect();
    let out = StructWriter::default().field("Healthy", &healthy).field("FailureTolerance", &failure_tolerance);
    out.field("Servers", &servers).finish()
}
