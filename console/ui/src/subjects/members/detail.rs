//! The details of a member, with its services and metadata from the catalog.

use shared_cluster::wording;
use shared_events::{MemberStatus, Pool};
use shared_go::addr::host_port;
use shared_i18n::{t, translate};
use shared_lists::health::Health;
use shared_lists::rows::node::status_word;
use shared_lists::value::Value;
use shared_text::format;

use super::kind::{describe_suspicion, rtt, status_mark};
use crate::cluster::agent::Agent;
use crate::cluster::member::Member;
use crate::messages::connection::RetryJoin;
use crate::messages::field::Field;
use crate::messages::lookup::Lookup;
use crate::messages::{KindId, Source};
use crate::model::Model;
use crate::model::kind::column::cell_text;
use crate::model::kind::detail::{Detail, DetailRequest, duration_text};
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::events::node_log::log_ref;
use crate::subjects::instances::kind::instance_ref;

/// The most failing checks of a node that are listed. Further ones are only counted.
const CHECKS_MAX: usize = 20;

pub(crate) fn member_detail(model: &Model, member: &Member) -> Detail {
    let state = &member.state;
    let status = status_word(state.status);
    let age = duration_text(model, member.since, member.known_since);
    let status = age.map_or_else(|| status.to_owned(), |age| t!("{status} for {age}", status, age));
    let status = Field::new(t!("status"), status).marked(status_mark(model, member));
    let mut detail = Detail::new(t!("Member {name}", name = state.name), vec![status]);
    detail.extend(check_fields(model, &state.name));
    if state.pool == Pool::Lan {
        detail.push(Field::new(t!("log"), t!("follow the live log of its agent")).linked(log_ref(&state.name)));
    }
    // The lookup inserts the services of the node after this first section.
    detail.lookup_at = Some(1);
    detail.begin_section();
    add_agent_fields(&mut detail, model, member);
    if state.pool == Pool::Lan {
        let words = match rtt(model, member) {
            known if known != Value::Unknown => cell_text(model, &known).into_owned(),
            _ if model.cluster.poll_errors.contains_key(&Source::Coordinates) => {
                t!("? (this agent does not report coordinates)").into()
            }
            _ => t!("measuring").to_owned(),
        };
        detail.push(Field::new(t!("round trip"), words));
    }
    if state.incarnation > 0 {
        detail.push(Field::new(
            "incarnation",
            t!("{count}; it grows when the member refutes a suspicion or changes its tags", count = state.incarnation),
        ));
    }
    if state.status == MemberStatus::Suspect
        && let Some(suspicion) = &member.suspicion
    {
        detail.push(Field::new(t!("suspected"), describe_suspicion(model, suspicion, translate)));
        if suspicion.by.len() > 1 {
            detail.push(Field::new("", t!("by {names}", names = suspicion.by.join(", "))));
        }
    } else if let Some(note) = &member.note {
        detail.push(Field::new(t!("gossip says"), note.clone()));
    }
    if !member.changes.is_empty() {
        detail.begin_section();
        detail.push(Field::new(t!("history"), ""));
    }
    for turn in member.changes.iter().rev() {
        let at = format::clock_millis(turn.at, model.setup.utc_offset_s);
        detail.push(Field::new(&at, format!("{:9}  {}", turn.word, turn.text).trim_end()).marked(turn.mark));
    }
    detail.begin_section();
    detail.extend(state.tags.iter().map(|(key, value)| Field::new(&t!("tag {key}", key), value.clone())));
    detail
}

/// Adds the role, program, addresses and protocols of the member's agent.
fn add_agent_fields(detail: &mut Detail, model: &Model, member: &Member) {
    let state = &member.state;
    detail.extend([
        Field::new(t!("type"), member.kind()),
        Field::new("agent", member.program().unwrap_or_else(|| "?".to_owned())),
        Field::new("gossip", host_port(&state.address, state.port)),
    ]);
    if model.cluster.members.late.names.contains(&state.name) {
        detail.push(Field::new("catalog", t!("has not registered with the servers")));
    }
    if let Some(port) = member.tag("port") {
        detail.push(Field::new(t!("Raft and RPC"), host_port(&state.address, port)));
    }
    if let Some(port) = member.tag("wan_join_port") {
        detail.push(Field::new("WAN gossip", host_port(&state.address, port)));
    }
    let is_own = |agent: &&Agent| agent.identity.as_ref().is_some_and(|it| member.id() == Some(&it.node_id));
    if let Some(RetryJoin { lan, wan }) = model.cluster.agents.iter().find(is_own).map(|agent| &agent.retry_join) {
        detail.extend(lan.iter().map(|entry| Field::new("retry_join", entry.clone())));
        detail.extend(wan.iter().map(|entry| Field::new("retry_join", format!("{entry} (WAN)"))));
    }
    let other_pool = if state.pool == Pool::Lan { Pool::Wan } else { Pool::Lan };
    if let Some(other) =
        model.cluster.members.of(other_pool).find(|other| other.id().is_some() && other.id() == member.id())
    {
        let word = if other_pool == Pool::Wan { t!("in the WAN") } else { t!("in the LAN") };
        detail.push(Field::new(word, format!("{}, {}", other.state.name, status_word(other.state.status))));
    }
    detail.push(Field::new(t!("protocols"), protocols(member)));
}

/// The failing checks of a node and of its instances, worst first, and the number of those that pass.
fn check_fields(model: &Model, node: &str) -> Vec<Field> {
    let (passing, failing): (Vec<_>, Vec<_>) =
        model.cluster.checks.on_node(node).partition(|it| it.health == Health::Passing);
    let listed = failing.iter().take(CHECKS_MAX).map(|check| {
        Field::new(t!("check"), format!("{}  {}{}", check.name, check.status, check.words()))
            .marked(wording::check_mark(&check.id, check.health))
            .linked(CHECKS.object((&check.node, &check.id)))
    });
    let count = passing.len() + failing.len();
    let summary = Field::new(t!("checks"), t!("{passing} of {count} pass", passing = passing.len(), count));
    listed.chain((count > 0).then_some(summary)).collect()
}

/// The protocol versions in use.
fn protocols(member: &Member) -> String {
    let gossip = t!("gossip version {version}", version = member.state.protocol);
    let raft = member.tag("raft_vsn").map_or(String::new(), |version| t!(", Raft version {version}", version));
    format!("{gossip}{raft}")
}

pub(crate) const CATALOG_NODE: DetailRequest = DetailRequest {
    path: |node| format!("/v1/catalog/node/{node}"),
    query: |_| None,
    may_be_missing: false,
    decode: catalog_node,
};

/// Asks the catalog about the node of the selected row.
pub(crate) fn node_lookup(model: &Model) -> Option<Lookup> {
    Some(Lookup::Object { kind: KindId::Members, id: model.selected_node()? })
}

fn catalog_node(name: &str, body: &[u8]) -> serde_json::Result<Vec<Field>> {
    let node: serde_json::Value = serde_json::from_slice(body)?;
    let services = node["Services"].as_object().into_iter().flatten().map(|(id, instance)| {
        let service = instance["Service"].as_str().unwrap_or_default();
        (format!("{service}  {id}  :{}", instance["Port"]), Some(instance_ref(service, name, id)))
    });
    let metadata = node["Node"]["Meta"].as_object().into_iter().flatten().filter_map(|(key, value)| {
        let value = value.as_str().filter(|value| !value.is_empty())?;
        Some((format!("{key}={value}"), None))
    });
    Ok([Field::list(t!("service"), services), Field::list(t!("metadata"), metadata)].concat())
}
