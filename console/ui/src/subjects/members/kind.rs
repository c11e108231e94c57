//! The definition of members.

use std::cmp::Ordering;
use std::convert::identity;

use shared_api::catalog::Node;
use shared_cluster::mark::Mark;
use shared_cluster::member::is_up;
use shared_cluster::registration::is_expected;
use shared_cluster::server::ServerRow;
use shared_cluster::wording;
use shared_events::{MemberStatus, Pool};
use shared_i18n::{fill, t};
use shared_lists::field::Row;
use shared_lists::locality;
use shared_lists::rows::node::{NodeRow, Presence, Program, Registration, status_word};
use shared_lists::value::Value;

use super::detail::{CATALOG_NODE, member_detail, node_lookup};
use super::view;
use crate::cluster::member::{Member, Suspicion};
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::{List, Rows};
use crate::model::kind::object::{Location, Scope};
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::{ObjectKind, groups};
use crate::subjects::catalog::nodes::{self, CATALOG_NODES};
use crate::table::table_state::TableState;

/// The source of metadata, zones and regions, which gossip does not carry.
const CATALOG: Source = Source::List(KindId::CatalogNodes);

pub static MEMBERS: ObjectKind = ObjectKind {
    sources: &[Source::Members, Source::Coordinates, Source::Registrations, Source::Checks],
    watch: |_, watch| watch.lists.push(KindId::CatalogNodes),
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
            if printed.any(|row| matches!(row.state.status, MemberStatus::Failed | MemberStatus::Suspect)) {
                2
            } else {
                0
            }
        },
        missing_permission: |model| model.cluster.sees_no_members().then_some("node:read"),
        // The members matter most during an outage, in which the catalog may not answer.
        optional_sources: &[Source::Coordinates, Source::Registrations, Source::Checks, CATALOG],
        asked_source: |model| asks_for_location(model).then_some(CATALOG),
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

/// Whether the filter or the grouping names a field that only the catalog has.
fn asks_for_location(model: &Model) -> bool {
    MemberRows.asks_for(model, &[NodeRow::META.field, NodeRow::ZONE.field, NodeRow::REGION.field])
}

/// The filter of the selected group, if that is a place such as a zone, and no marks replace it.
pub(crate) fn selected_location(model: &Model) -> Option<String> {
    let is_chosen = model.focused() == &MEMBERS && MemberRows.marked_ids(model).is_empty();
    let group = groups::selected(model, &MEMBERS).filter(|_| is_chosen && asks_for_location(model))?;
    let settings = MemberRows.settings(model);
    Some(group.filter(settings.grouped_by()?, &settings.filter.text))
}

struct MemberRows;

impl Rows for MemberRows {
    type Row = Member;
    type Key = String;

    const COLUMNS: &'static [Column<Member>] = &[
        shared_column!("NODE", NodeRow::NAME, (8, 40), listed).strong(),
        shared_column!("ADDRESS", NodeRow::ADDRESS, (8, 45), listed).sheds_ports().rank(2),
        shared_column!("STATUS", NodeRow::STATUS, (7, 7), listed).mark(|model, row| Some(status_mark(model, row))),
        shared_column!("MAINTENANCE", NodeRow::MAINTENANCE, (16, 32), listed)
            .title(|model| (!model.cluster.checks.maintenance.is_empty()).then_some("MAINTENANCE".into()))
            .mark(|_, _| Some(Mark::Suspect))
            .shrinks(),
        shared_column!("TYPE", NodeRow::TYPE, (6, 6), listed).rank(1),
        shared_column!("ROLE", NodeRow::ROLE, (9, 9), listed)
            .title(|model| (model.cluster.members.pool == Pool::Lan).then_some("ROLE".into()))
            .rank(1),
        shared_column!("ZONE", NodeRow::ZONE, (4, 24), listed)
            .title(|model| model.cluster.members.has_zones.then_some("ZONE".into()))
            .rank(2),
        // The DC column appears only for the WAN pool, since the LAN pool has a single datacenter.
        Column::<Member>::new("DC", &["dc"], (2, 12), |_, row| Value::known(row.tag("dc"), Value::from))
            .title(|model| (model.cluster.members.pool == Pool::Wan).then_some("DC".into()))
            .rank(3),
        // The CATALOG column appears only while clients are late with their registration, as after a change of servers.
        // A filter can always use it.
        shared_column!("CATALOG", NodeRow::REGISTERED, (7, 7), listed)
            .title(|model| {
                (model.cluster.members.pool == Pool::Lan && model.cluster.members.late.count > 0)
                    .then_some("CATALOG".into())
            })
            .rank(1),
        // In a cluster with several programs or versions, the AGENT column gets a lower rank, so that narrow terminals
        // drop it later.
        shared_column!("AGENT", NodeRow::PROGRAM, (6, 16), listed)
            .rank(5)
            .ranked(|model| if model.cluster.members.is_mixed { 2 } else { 5 }),
        // BUILD is the version of Consul's API. For HashiCorp's agents, the AGENT column has it too.
        Column::<Member>::new("BUILD", &["build"], (7, 7), |_, row| row.build().into())
            .searched_while_hidden()
            .optional()
            .rank(1),
        Column::<Member>::new("PROTO", &["protocol"], (5, 5), |_, row| Value::Count(u64::from(row.state.protocol)))
            .number()
            .unsearched()
            .optional()
            .rank(1),
        Column::<Member>::new("RTT", &["rtt"], (6, 6), rtt)
            .title(|model| (model.cluster.members.pool == Pool::Lan).then_some("RTT".into()))
            .duration()
            .rank(4),
        Column::<Member>::new("SINCE", &["since"], (5, 7), |model, row| {
            Value::since(model.cluster.now, row.since, row.known_since).unwrap_or(Value::Unknown)
        })
        .age()
        .rank(3),
        Column::<Member>::new("GOSSIP SAYS", &["gossip"], (12, 12), |model, row| Value::prose(gossip_note(model, row)))
            .grows()
            .rank(3),
        shared_column!("REGION", NodeRow::REGION, (6, 24), listed).optional().rank(1),
        // A plain word searches the metadata only while they are shown, so that it admits no row for a hidden reason.
        shared_column!("META", NodeRow::META, (6, 48), listed).unsearched().joined().shrinks().optional().rank(1),
        shared_column!("ID", NodeRow::ID, (8, 36), listed).optional().rank(1),
    ];
    const DEFINITION: Option<Definition<Member>> = Some(Definition {
        fields: NodeRow::fields,
        value: |model, row, at| listed(model, row).value(at),
        lacks: &[
            NodeRow::META.field,
            NodeRow::SERVICE_COUNT.field,
            NodeRow::SERVICE_NAMES.field,
            NodeRow::CHECKS.field,
        ],
    });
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
        let has_zone = |node: &Node| !locality::zone(node.locality.as_deref(), node.meta.as_ref()).is_empty();
        let has_zones = model.cluster.resources.rows::<Node>().iter().any(has_zone);
        model.cluster.members.has_zones = has_zones && model.cluster.members.pool == Pool::Lan;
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

pub(crate) fn listed<'a>(model: &'a Model, member: &'a Member) -> NodeRow<'a> {
    let state = &member.state;
    let registration = match model.cluster.members.is_registered(member) {
        _ if !is_expected(state) || state.pool != Pool::Lan => Registration::NotExpected,
        Some(true) => Registration::Done,
        Some(false) => Registration::Missing,
        None => Registration::Unknown,
    };
    let is_local = state.pool == Pool::Lan;
    let node = nodes::find(model, &state.name).filter(|_| is_local);
    NodeRow {
        name: &state.name,
        address: &state.address,
        port: state.port,
        id: member.id(),
        presence: Presence::Member { status: state.status, kind: member.kind(), program: Program::Tags(&state.tags) },
        role: member.is_server().then(|| server(model, member)).flatten().map(wording::role_word),
        maintenance: maintenance(model, member),
        registration,
        meta: node.and_then(|node| node.meta.as_ref()),
        locality: node.and_then(|node| node.locality.as_deref()),
        is_catalog_unknown: !is_local || !model.cluster.resources.is_known(KindId::CatalogNodes),
        ..NodeRow::default()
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
