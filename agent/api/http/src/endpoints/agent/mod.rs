//! `/v1/agent/…`: information about the agent, its members, join and leave.

mod access;
mod content_hash;
mod definition;
pub(crate) mod event_access;
mod event_stream;
pub(crate) mod health;
pub(crate) mod host;
pub(crate) mod metrics;
pub(crate) mod monitor;
pub(crate) mod register;
pub(crate) mod self_test;
pub(crate) mod services;
pub(crate) mod token;

use std::collections::{BTreeMap, BTreeSet};

use agent_backend::Status;
use agent_config::BUILD_DATE;
use agent_filter::{Filter, MEMBER};
use agent_gossip::START_OVER_TIME_MAX;
use agent_gossip::{ForceLeaveError, ForceLeaveOutcome, Gossip};
use agent_swim::identity::Decision;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use serde_json::{Map, Value, json};
use shared_acl::{ReadFilter, Resource};
use shared_api::agent::AgentMember;
use shared_api::query;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus, RaftState, Role};
use tokio::time::timeout;

use super::convert;
use crate::handler::context::Context;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

pub(super) async fn self_info(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let context = &request.context;
    let member = context.lan.members().borrow().iter().find(|m| m.name == context.node.name).map(convert::member);
    let debug_config = context.info.debug_config.lock().clone();
    let info = json!({
        "Config": {
            "Datacenter": context.node.datacenter,
            "PrimaryDatacenter": debug_config["PrimaryDatacenter"],
            "NodeName": context.node.name,
            "NodeID": context.info.node_id,
            "Revision": context.info.revision,
            "Server": context.node.is_server,
            "Version": context.info.version,
            "BuildDate": BUILD_DATE,
            "BindAddr": debug_config["BindAddr"],
        },
        "DebugConfig": debug_config,
        "Coord": context.lan.coordinates().await.own,
        "Member": member,
        "Stats": stats(context),
        "Meta": context.local.node().meta,
    });
    response::json(&request, &info)
}

pub(crate) async fn version(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let revision = &request.context.info.revision;
    let version = request.context.info.version;
    response::json(&request, &json!({"SHA": revision, "BuildDate": BUILD_DATE, "HumanVersion": version, "FIPS": ""}))
}

/// Statistics by section, which `consul info` prints.
fn stats(context: &Context) -> BTreeMap<&'static str, Value> {
    let status = context.backend.status();
    let (services, checks) = context.local.with_state(|state| (state.services().len(), state.checks().len()));
    let counts = context.info.checks.counts();
    let count_of = |kind: &str| counts.get(kind).copied().unwrap_or(0).to_string();
    let mut stats = BTreeMap::from([
        (
            "agent",
            texts([
                ("check_monitors", count_of("script")),
                ("check_ttls", count_of("ttl")),
                ("checks", checks.to_string()),
                ("services", services.to_string()),
            ]),
        ),
        (
            "build",
            texts([
                ("prerelease", String::new()),
                ("revision", context.info.revision.clone()),
                ("version", context.info.version.to_owned()),
            ]),
        ),
        ("consul", consul_stats(context, &status)),
        ("runtime", runtime_stats()),
        ("serf_lan", serf_stats(context, &context.lan)),
    ]);
    if let Some(raft) = &status.raft {
        let offset = context.backend.local_server().map_or(0, |server| server.store().index_of_entry(0));
        stats.insert("raft", raft_stats(raft, offset));
    }
    if let Some(wan) = &context.wan {
        stats.insert("serf_wan", serf_stats(context, wan));
    }
    stats
}

fn texts<const N: usize>(pairs: [(&str, String); N]) -> Value {
    Value::Object(pairs.into_iter().map(|(key, text)| (key.to_owned(), Value::String(text))).collect::<Map<_, _>>())
}

fn consul_stats(context: &Context, status: &Status) -> Value {
    let acl = if context.backend.has_access_control() { "enabled" } else { "disabled" };
    if !context.node.is_server {
        let members = context.lan.members();
        let servers = members.borrow().iter().filter_map(ConsulServer::from_member).count();
        return texts([
            ("acl", acl.to_owned()),
            ("known_servers", servers.to_string()),
            ("server", "false".to_owned()),
        ]);
    }
    let mut datacenters = BTreeSet::from([context.node.datacenter.clone()]);
    if let Some(wan) = &context.wan {
        datacenters.extend(wan.members().borrow().iter().filter_map(|member| member.tags.get("dc").cloned()));
    }
    // Unlike Consul's, a leader without a quorum keeps its Raft role. It then reports no leader address, so check that
    // too.
    let is_leader = !status.leader.is_empty() && status.raft.as_ref().is_some_and(|raft| raft.role == Role::Leader);
    texts([
        ("acl", acl.to_owned()),
        ("bootstrap", context.info.bootstrap.to_string()),
        ("known_datacenters", datacenters.len().to_string()),
        ("leader", is_leader.to_string()),
        ("leader_addr", status.leader.clone()),
        ("server", "true".to_owned()),
    ])
}

/// Returns the Raft section of the agent's statistics. `offset` is the amount by which a snapshot restore has raised
/// the indexes of the API above those of the Raft log; it is added so that, as in Consul, the two agree.
fn raft_stats(raft: &RaftState, offset: u64) -> Value {
    let index = |in_log: u64| if in_log == 0 { 0 } else { in_log + offset }.to_string();
    let servers: Vec<_> = raft
        .peers
        .iter()
        .map(|peer| {
            let suffrage = if peer.voter { "Voter" } else { "Nonvoter" };
            format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", peer.id, peer.address)
        })
        .collect();
    let voters = raft.peers.iter().filter(|peer| peer.voter).count();
    let state = match raft.role {
        Role::Leader if raft.confirmed => "Leader",
        Role::Candidate => "Candidate",
        // A leader that no quorum confirms is shown as a follower, because Consul's leader would have stepped down.
        Role::Leader | Role::Follower | Role::Learner => "Follower",
        Role::Shutdown => "Shutdown",
    };
    texts([
        ("applied_index", index(raft.applied)),
        ("commit_index", index(raft.commit)),
        ("fsm_pending", "0".to_owned()),
        ("last_contact", if raft.leader_id.is_some() { "0" } else { "never" }.to_owned()),
        ("last_log_index", index(raft.last_log)),
        ("last_log_term", raft.term.to_string()),
        ("last_snapshot_index", index(raft.snapshot)),
        ("last_snapshot_term", if raft.snapshot == 0 { 0 } else { raft.term }.to_string()),
        ("latest_configuration", format!("[{}]", servers.join(" "))),
        ("latest_configuration_index", "0".to_owned()),
        ("num_peers", voters.saturating_sub(1).to_string()),
        ("protocol_version", "3".to_owned()),
        ("protocol_version_max", "3".to_owned()),
        ("protocol_version_min", "0".to_owned()),
        ("snapshot_version_max", "1".to_owned()),
        ("snapshot_version_min", "0".to_owned()),
        ("state", state.to_owned()),
        ("term", raft.term.to_string()),
    ])
}

fn runtime_stats() -> Value {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let runtime = tokio::runtime::Handle::current().metrics();
    texts([
        ("arch", arch.to_owned()),
        ("cpu_count", cores.to_string()),
        ("goroutines", runtime.num_alive_tasks().to_string()),
        ("max_procs", runtime.num_workers().to_string()),
        ("os", std::env::consts::OS.to_owned()),
        ("version", concat!("rust", env!("CARGO_PKG_RUST_VERSION")).to_owned()),
    ])
}

fn serf_stats(context: &Context, pool: &Gossip) -> Value {
    let stats = pool.stats();
    let members = pool.members();
    let members = members.borrow();
    let count = |status: MemberStatus| members.iter().filter(|member| member.status == status).count().to_string();
    texts([
        ("coordinate_resets", stats.coordinate_resets.to_string()),
        ("encrypted", context.info.encrypted.to_string()),
        ("event_queue", stats.event_queue.to_string()),
        ("event_time", stats.event_time.to_string()),
        ("failed", count(MemberStatus::Failed)),
        ("health_score", stats.health_score.to_string()),
        ("intent_queue", stats.intent_queue.to_string()),
        ("left", count(MemberStatus::Left)),
        ("member_time", stats.member_time.to_string()),
        ("members", members.len().to_string()),
        ("query_queue", stats.query_queue.to_string()),
        ("query_time", stats.query_time.to_string()),
    ])
}

pub(super) async fn members(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let segment = request.params.non_empty("segment").filter(|segment| *segment != "_all");
    let pool = if request.params.non_empty("wan").is_some() {
        if segment.is_some() {
            return Err(Error::SegmentInWan.into());
        }
        request.context.wan.as_ref()
    } else {
        match segment {
            Some(_) if request.context.node.is_server => return Err(Error::SegmentsUnsupported.into()),
            Some(name) => return Err(Error::RejectedByServer(format!("segment {name:?} not found")).into()),
            None => {}
        }
        Some(&request.context.lan)
    };
    let token = request.authorizer().await?;
    let token = ReadFilter::new(&token);
    let filter = request.params.non_empty("filter").map(|text| Filter::compile(text, &MEMBER));
    let filter = filter.transpose().map_err(Error::InvalidFilter)?;
    let matches = |row: &AgentMember| filter.as_ref().is_none_or(|filter| filter.matches(&serde_json::json!(row)));
    let rows = pool.map(|pool| {
        let members = pool.members();
        let members = members.borrow();
        let is_readable = |member: &&MemberState| token.reads(Resource::Node, &member.name);
        members.iter().filter(is_readable).map(convert::member).filter(matches).collect::<Vec<AgentMember>>()
    });
    response::json_filtered(&request, &token, &rows)
}

pub(super) async fn join(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let address = request.tail.clone();
    let joined = if request.params.non_empty("wan").is_some() {
        let wan = request.context.wan.as_ref().ok_or(Error::NotInWanPool)?;
        tracing::info!(target: "agent", wan_addresses = %format_args!("[{address}]"), "(WAN) joining");
        let joined = wan.join_by_operator(address).await;
        if joined.contacted > 0 {
            tracing::info!(target: "agent", number_of_nodes = joined.contacted, "(WAN) joined");
        }
        joined
    } else {
        tracing::info!(target: "agent", lan_addresses = %format_args!("[{address}]"), "(LAN) joining");
        let Context { lan, control, .. } = &*request.context;
        let mut start_overs = control.start_overs();
        let joined = lan.join_by_operator(address).await;
        let may_start_over = joined.contacted == 0 && lan.identity().borrow().decision == Decision::Join;
        if may_start_over && timeout(START_OVER_TIME_MAX, start_overs.changed()).await.is_ok_and(|it| it.is_ok()) {
            return Ok(response::empty());
        }
        if joined.contacted > 0 {
            tracing::info!(target: "agent", number_of_nodes = joined.contacted, "(LAN) joined");
        }
        joined
    };
    if joined.contacted == 0 {
        return Err(Error::Join(joined.error_text().unwrap_or_default()).into());
    }
    Ok(response::empty())
}

pub(super) async fn force_leave(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = request.tail.clone();
    tracing::info!(target: "agent", node = %name, "Force leaving node");
    let context = &request.context;
    let prune = request.params.has("prune");
    let outcome = if request.params.has("wan") {
        context.wan.as_ref().ok_or(Error::NoWanPool)?.force_leave(name.clone(), prune).await?
    } else {
        force_leave_pools(context, &name, prune).await?
    };
    let mut response = response::empty();
    if outcome == ForceLeaveOutcome::StillAlive {
        // A member that is still alive is left unchanged, and the request succeeds with a warning. Consul also reports
        // success, but may leave the member in status leaving: see compat.md.
        let warning = format!("{name} is alive: nothing was changed, stop it or let it leave");
        tracing::warn!(target: "agent", node = %name, "force-leave ignored: the member is alive");
        if let Ok(value) = HeaderValue::from_str(&warning) {
            response.headers_mut().insert(HeaderName::from_static(query::WARNING), value);
        }
    }
    Ok(response)
}

/// Removes a member of this datacenter from the pools that have it.
async fn force_leave_pools(context: &Context, name: &str, prune: bool) -> Result<ForceLeaveOutcome, ForceLeaveError> {
    let in_lan = context.lan.force_leave(name.to_owned(), prune).await;
    if matches!(in_lan, Ok(ForceLeaveOutcome::StillAlive)) {
        return in_lan;
    }
    let Some(wan) = &context.wan else { return in_lan };
    let suffix = format!(".{}", context.node.datacenter);
    let is_wan_name = in_lan.is_err() && name.ends_with(&suffix);
    let wan_name = if is_wan_name { name.to_owned() } else { format!("{name}{suffix}") };
    let in_wan = wan.force_leave(wan_name, prune).await;
    in_lan.or_else(|unknown| in_wan.or(Err(unknown)))
}

pub(crate) async fn leave(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let lose_quorum = request.params.get("lose-quorum").is_some_and(|value| value == "yes");
    request.context.control.leave(lose_quorum).await.map_err(|error| Error::Control(error.to_string()))?;
    Ok(response::empty())
}

pub(crate) async fn reload(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.context.control.reload().await.map_err(|error| Error::Control(error.to_string()))?;
    Ok(response::empty())
}

pub(crate) async fn events(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let access = request.stream_access().await?;
    let pairs = request.params.read_pairs();
    Ok(event_stream::open(&request.context.monitoring.events, pairs, &request.headers, access, request.stop.clone()))
}
