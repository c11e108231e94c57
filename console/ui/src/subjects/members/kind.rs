//! The definition of members.

use std::cmp::Ordering;
use std::convert::identity;

use shared_cluster::mark::Mark;
use shared_cluster::member::{is_up, status_word};
use shared_cluster::registration::is_expected;
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_events::{MemberStatus, Pool};
use shared_i18n::{fill, t};

use super::detail::{CATALOG_NODE, member_detail, node_lookup};
use super::view;
use crate::cluster::member::{Member, Suspicion};
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, Value};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::{Location, Scope};
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::ListVerb;
use crate::subjects::catalog::nodes::CATALOG_NODES;
use crate::table::table_state::TableState;

pub static MEMBERS: ObjectKind = ObjectKind {
    sources: &[Source::Members, Source::Coordinates, Source::Registrations, Source::Checks],
    depends_on: |model, listing| match model.cluster.members.pool {
        Pool::Lan => *listing == Listing::Members,
        Pool::Wan => *listing == Listing::WanMembers,
    },
    list: Some(&MemberRows),
    scope: Scope::new(
        |model| if model.cluster.members.pool == Pool::Wan { "wan" } else { "" },
        |model, _| model.cluster.members.switch_pool(),
    ),
    detail: |model| Some(member_detail(model, model.cluster.members.selected()?)),
    json: |model| {
        let member = model.cluster.members.selected().filter(|member| member.state.pool == Pool::Lan)?;
        let is_own_datacenter = !model.cluster.agent()?.is_remote();
        is_own_datacenter.then(|| JsonRequest::new("/v1/agent/members").with("Name", &member.state.name))
    },
    lookup: node_lookup,
    detail_request: Some(CATALOG_NODE),
    actions: &[KeySet::Nodes, KeySet::Maintenance],
    location: |model| Location::of_node(&model.cluster.members.selected()?.state.name),
    lists_nodes: true,
    row: |model| {
        let row = model.cluster.members.selected()?;
        let status = status_word(row.state.status).to_owned();
        Some(vec![row.state.name.clone(), row.state.address.clone(), status, row.kind().to_owned()])
    },
    command: |_| Some(("members", " -detailed".to_owned())),
    verb: Some(ListVerb {
        exit_code: |model, _| {
            let members = &model.cluster.members;
            let mut printed = (0..members.shown()).filter_map(|at| members.shown_at(at));
            if printed.any(|row| matches!(row.state.status, MemberStatus::Failed | MemberStatus::Suspect)) { 2 } else { 0 }
        },
        missing_permission: |model| model.cluster.sees_no_members().then_some("node:read"),
        // The members matter most during an outage, in which the catalog may not answer.
        optional_sources: &[Source::Coordinates, Source::Registrations, Source::Checks],
        extra_columns: &["build", "protocol"],
        ..ListVerb::new(
            "members",
            "list the members of the gossip pool\n\
             Exit code: 0, 2 if a listed one has failed or is suspected, 1 on an error.",
        )
    }),
    pane: PaneSpec {
        draw: view::draw,
        // The lines that hold no rows: the filter line, two borders and the header.
        overhead: |_, _| 4,
        has_filter_line: true,
        is_refreshed_while_hidden: true,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Members, Screen::Members, || t!("members"))
};

struct MemberRows;

impl Rows for MemberRows {
    type Row = Member;
    type Key = String;

    const COLUMNS: &'static [Column<Member>] = &[
        Column::<Member>::new("NODE", &["node", "name"], (8, 40), |_, row| row.state.name.as_str().into())
            .strong()
            .searched(),
        Column::<Member>::new("ADDRESS", &["address"], (8, 45), |_, row| {
            Value::Address(&row.state.address, u64::from(row.state.port))
        })
        .sheds_ports()
        .searched()
        .rank(2),
        // The STATUS column sorts the most urgent status first.
        Column::<Member>::new("STATUS", &["status"], (7, 7), |_, row| status_word(row.state.status).into())
            .mark(|model, row| Some(status_mark(model, row)))
            .order(|model, row| urgency(model, row) * 2 + u64::from(!row.is_server()))
            .searched(),
        Column::<Member>::new("MAINTENANCE", &["maintenance"], (16, 32), |model, row| {
            maintenance(model, row).unwrap_or_default().into()
        })
        .title(|model| (!model.cluster.checks.maintenance.is_empty()).then_some("MAINTENANCE".into()))
        .mark(|_, _| Some(Mark::Suspect))
        .shrinks()
        .searched(),
        Column::<Member>::new("TYPE", &["type"], (6, 6), |_, row| row.kind().into())
            .order(|_, row| u64::from(!row.is_server()))
            .searched()
            .rank(1),
        Column::<Member>::new("ROLE", &["role"], (9, 9), |model, row| match server(model, row) {
            Some(server) if row.is_server() => wording::role_word(server).into(),
            _ => Value::Inapplicable,
        })
        .title(|model| (model.cluster.members.pool == Pool::Lan).then_some("ROLE".into()))
        .rank(1),
        // The DC column appears only for the WAN pool, since the LAN pool has a single datacenter.
        Column::<Member>::new("DC", &["dc"], (2, 12), |_, row| Value::known(row.tag("dc"), Value::from))
            .title(|model| (model.cluster.members.pool == Pool::Wan).then_some("DC".into()))
            .rank(3),
        // The CATALOG column appears only while clients are late with their registration, as after a change of servers.
        // A filter can always use it.
        Column::<Member>::new("CATALOG", &["registered"], (7, 7), |model, row| {
            if !is_expected(&row.state) || row.state.pool != Pool::Lan {
                return Value::Inapplicable;
            }
            Value::known(model.cluster.members.is_registered(row), |is| if is { "yes" } else { "no" }.into())
        })
        .title(|model| {
            (model.cluster.members.pool == Pool::Lan && model.cluster.members.late.count > 0)
                .then_some("CATALOG".into())
        })
        .rank(1),
        // In a cluster with several programs or versions, the AGENT column gets a lower rank, so that narrow terminals
        // drop it later.
        Column::<Member>::new("AGENT", &["agent"], (6, 16), |_, row| Value::known(row.program(), Value::from))
            .more(|row, test| row.program().is_some_and(|program| program.split(' ').any(test)))
            .searched()
            .rank(5)
            .ranked(|model| if model.cluster.members.is_mixed { 2 } else { 5 }),
        // BUILD is the version of Consul's API. For HashiCorp's agents, the AGENT column has it too.
        Column::<Member>::new("BUILD", &["build"], (7, 7), |_, row| row.build().into()).searched().optional().rank(1),
        Column::<Member>::new("PROTO", &["protocol"], (5, 5), |_, row| Value::Count(u64::from(row.state.protocol)))
            .right()
            .optional()
            .rank(1),
        Column::<Member>::new("RTT", &["rtt"], (6, 6), rtt)
            .title(|model| (model.cluster.members.pool == Pool::Lan).then_some("RTT".into()))
            .duration()
            .right()
            .rank(4),
        Column::<Member>::new("SINCE", &["since"], (5, 7), |model, row| {
            Value::since(model, row.since, row.known_since).unwrap_or(Value::Unknown)
        })
        .right()
        .rank(3),
        Column::<Member>::new("GOSSIP SAYS", &["gossip"], (12, 12), |model, row| gossip_note(model, row).into())
            .grows()
            .rank(3),
        Column::<Member>::new("ID", &["id"], (8, 36), |_, row| Value::known(row.id(), Value::from)).optional().rank(1),
    ];
    const SORT: Option<usize> = Some(2);

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.members.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.members.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.members.rows().len()
    }

    fn row(model: &Model, at: usize) -> Option<&Member> {
        model.cluster.members.rows().get(at).map(|member| &**member)
    }

    fn key(row: &Member) -> String {
        row.state.name.clone()
    }

    fn is(row: &Member, key: &String) -> bool {
        row.state.name == *key
    }

    fn mark(model: &Model, row: &Member) -> Option<Mark> {
        Some(match (row.state.status, server(model, row)) {
            (MemberStatus::Alive, Some(server)) if maintenance(model, row).is_none() => wording::server_mark(server),
            _ => status_mark(model, row),
        })
    }

    fn tie(one: &Member, other: &Member) -> Ordering {
        one.state.name.cmp(&other.state.name)
    }

    fn is_included(model: &Model, row: &Member) -> bool {
        row.state.pool == model.cluster.members.pool
    }

    fn prepare(model: &mut Model) {
        model.cluster.members.count_all();
    }
}

/// The member with this name, or else the node of the catalog.
pub(crate) fn node_ref(model: &Model, name: &str) -> ObjectRef {
    let is_member = model.cluster.members.find(Pool::Lan, name).is_some();
    if is_member { MEMBERS.object(name) } else { CATALOG_NODES.object(name) }
}

/// The reason, if the member is in maintenance.
fn maintenance<'a>(model: &'a Model, member: &Member) -> Option<&'a str> {
    model.cluster.checks.maintenance.get(&member.state.name).map(String::as_str)
}

pub(super) fn status_mark(model: &Model, member: &Member) -> Mark {
    match member.state.status {
        MemberStatus::Alive if maintenance(model, member).is_some() => Mark::Suspect,
        status => status.into(),
    }
}

fn urgency(model: &Model, member: &Member) -> u64 {
    match member.state.status {
        MemberStatus::Failed => 0,
        MemberStatus::Suspect => 1,
        MemberStatus::Leaving => 2,
        MemberStatus::Alive if maintenance(model, member).is_some() => 2,
        MemberStatus::Alive => 3,
        MemberStatus::Left => 4,
    }
}

/// The member's row in the table of servers, if it is one.
fn server<'a>(model: &'a Model, member: &Member) -> Option<&'a ServerRow> {
    model.cluster.servers.iter().find(|row| match member.id() {
        Some(id) => row.id == id,
        None => row.node == member.state.name,
    })
}

/// The estimated round trip from the agent in use.
pub fn rtt<'a>(model: &'a Model, member: &'a Member) -> Value<'a> {
    if member.node() == model.cluster.agent_node() {
        return Value::Inapplicable;
    }
    // The coordinate of a member outlasts the member.
    Value::known(model.cluster.members.rtt_us(member).filter(|_| is_up(member.state.status)), Value::Micros)
}

/// Details of the member's gossip state.
fn gossip_note(model: &Model, member: &Member) -> String {
    let state = &member.state;
    let mut notes = Vec::new();
    if member.node() == model.cluster.agent_node() {
        notes.push("this agent".to_owned());
    }
    if state.status == MemberStatus::Suspect
        && let Some(suspicion) = &member.suspicion
    {
        notes.push(describe_suspicion(model, suspicion, identity));
    } else if let Some(note) = &member.note {
        notes.push(note.clone());
    }
    notes.join(", ")
}

/// Describes a suspicion, such as `by srv-3, 1 of 2 confirmed, fails in 3s`. The caller passes the translation function
/// as `text`, because table cells stay in English.
pub fn describe_suspicion(model: &Model, suspicion: &Suspicion, text: fn(&'static str) -> &'static str) -> String {
    let mut notes = Vec::new();
    match suspicion.by.as_slice() {
        [] => {}
        [first] => notes.push(fill(text("by {names}"), &[("names", first)])),
        [first, rest @ ..] => {
            notes.push(fill(text("by {first} and {others} more"), &[("first", first), ("others", &rest.len())]));
        }
    }
    if suspicion.expected > 0 {
        let count = &suspicion.confirmations;
        let expected = &suspicion.expected;
        notes.push(fill(text("{count} of {expected} confirmed"), &[("count", count), ("expected", expected)]));
    }
    if let Some(at) = suspicion.fails_at.filter(|at| *at > model.cluster.now) {
        let seconds = at.micros_since(model.cluster.now).div_ceil(1_000_000);
        notes.push(fill(text("fails in {seconds}s"), &[("seconds", &seconds)]));
    }
    if suspicion.is_refused {
        notes.push(text("its host refuses connections").to_owned());
    }
    notes.join(", ")
}
