//! Servers, which the Overview and the Raft screen show with different columns.

use std::borrow::Cow;

use shared_cluster::impact::{CrashResult, Impact};
use shared_cluster::mark::Mark;
use shared_cluster::raft::ServerProgress;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::value::Value;

use super::view;
use crate::messages::field::Field;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::{Detail, age_text};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::{self, Rows};
use crate::model::kind::object::Location;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::ListVerb;
use crate::model::pane_heights::{self, Content};
use crate::model::pane_layout::{self, Layout};
use crate::subjects::members::detail::{member_detail, node_lookup};
use crate::subjects::overview;
use crate::table::table_state::TableState;

/// Entries that a follower may lag behind before autopilot calls it unhealthy. Used while autopilot's configuration
/// is unknown.
const TRAILING_LOGS_MAX: u64 = 250;

pub static SERVERS: ObjectKind = ObjectKind {
    list: Some(&ServerRows),
    detail,
    lookup: node_lookup,
    actions: &[KeySet::Nodes, KeySet::Maintenance],
    location: |model| Location::of_node(&selected_row(model)?.node),
    lists_nodes: true,
    row: |model| selected_row(model).map(|row| vec![row.name().to_owned(), row.address.clone(), row.id.clone()]),
    command: |_| Some(("operator raft list-peers", String::new())),
    pane: PaneSpec {
        draw: overview::view::servers,
        // Assume room for at least one row, because servers that are folded to one line still have a selected row.
        height: |model| overview::kind::heights(model).servers.max(4),
        // The lines that hold no rows: two borders and the header.
        overhead: |_, _| 3,
        keeps_selection: false,
        is_refreshed_while_hidden: true,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Servers, Screen::Overview, || t!("servers"))
};

pub static REPLICATION: ObjectKind = ObjectKind {
    id: KindId::Replication,
    words: || t!("replication"),
    screen: Screen::Raft,
    mirrors: Some(&SERVERS),
    actions: &[KeySet::Nodes],
    verb: Some(ListVerb {
        exit_code: |_, status| status,
        ..ListVerb::new(
            "raft",
            "list the servers with role, term and lag\n\
             Exit code: 0 if healthy, 2 if degraded, 3 without a quorum or a leader, 1 on an error.",
        )
    }),
    pane: PaneSpec {
        draw: view::replication,
        height: |model| heights(model).replication,
        overhead: |model, _| 3 + pane_layout::raft_lines(model.layout()),
        is_refreshed_while_hidden: false,
        ..SERVERS.pane
    },
    ..SERVERS
};

struct ServerRows;

impl Rows for ServerRows {
    type Row = ServerRow;
    type Key = String;

    const COLUMNS: &'static [Column<ServerRow>] = &[
        Column::<ServerRow>::new("NODE", &["node", "name"], (8, 28), |_, row| row.name().into()).strong(),
        // Without permission to read the Raft configuration, the address replaces the ID.
        Column::<ServerRow>::new("ID", &["id"], (8, 8), |_, row| {
            if row.id == row.address { Value::Unknown } else { row.id.as_str().into() }
        })
        .title(|model| on_raft(model, "ID"))
        .cut()
        .rank(6),
        Column::<ServerRow>::new("ADDRESS", &["address"], (8, 45), |_, row| match row.address.rsplit_once(':') {
            Some((host, port)) => {
                Value::Address(host.trim_start_matches('[').trim_end_matches(']'), port.parse().unwrap_or_default())
            }
            None => row.address.as_str().into(),
        })
        .title(|model| on_overview(model, "ADDRESS"))
        .sheds_ports()
        .rank(3),
        Column::<ServerRow>::new("ROLE", &["role", "state"], (9, 9), |_, row| wording::role_word(row).into())
            .title(|model| Some(if is_raft(model) { "STATE" } else { "ROLE" }.into()))
            .mark(|_, row| Some(wording::server_mark(row))),
        Column::<ServerRow>::new("VOTE", &["vote"], (4, 4), |_, row| wording::vote_word(row.vote).into()).rank(1),
        Column::<ServerRow>::new("TERM", &["term"], (4, 9), |_, row| count(row, |it| it.term))
            .number()
            .ranked(|model| if is_raft(model) { 2 } else { 5 }),
        Column::<ServerRow>::new("INDEX", &["index", "last_log"], (7, 13), |_, row| count(row, |it| it.last_log))
            .title(|model| Some(if is_raft(model) { "LAST LOG" } else { "INDEX" }.into()))
            .number(),
        Column::<ServerRow>::new("COMMIT", &["commit"], (6, 13), |_, row| count(row, |it| it.commit))
            .title(|model| on_raft(model, "COMMIT"))
            .number()
            .rank(5),
        Column::<ServerRow>::new("APPLIED", &["applied"], (6, 13), |_, row| count(row, |it| it.applied))
            .title(|model| on_raft(model, "APPLIED"))
            .number()
            .rank(5),
        Column::<ServerRow>::new("LAG", &["lag", "behind"], (3, 9), |_, row| Value::known(row.behind, Value::Count))
            .title(|model| Some(if is_raft(model) { "BEHIND" } else { "LAG" }.into()))
            .number(),
        Column::<ServerRow>::new(" ", &[], (4, 4), |model, row| match row.behind {
            Some(behind) => Value::Bar(behind, trailing_max(model)),
            None => Value::Empty,
        })
        .mark(|model, row| {
            Some(if row.behind.is_some_and(|behind| behind > trailing_max(model)) { Mark::Warning } else { Mark::Good })
        })
        .unsearched()
        .title(|model| on_raft(model, " "))
        .grows()
        .rank(7),
        Column::<ServerRow>::new("CONTACT", &["contact"], (7, 7), |_, row| match (row.role, row.progress.contact_ms) {
            // A leader has no contact time, and the last contact of a server that is down says nothing about now.
            (ServerRole::Leader | ServerRole::Unconfirmed | ServerRole::Down, _) => Value::Inapplicable,
            (_, contact) => Value::known(contact, Value::Millis),
        })
        .duration()
        .rank(1),
        Column::<ServerRow>::new("STABLE", &["stable"], (6, 6), |_, row| {
            Value::known(row.progress.stable_since, Value::Age)
        })
        .title(|model| if any(model, |it| it.stable_since.is_some()) { if_spacious(model, "STABLE") } else { None })
        .age()
        .rank(4),
        Column::<ServerRow>::new("HEALTHY", &["healthy"], (10, 10), |model, row| match row.progress.healthy {
            Some(true) => "yes".into(),
            Some(false) => unhealthy_reason(model, row).into(),
            None => Value::Unknown,
        })
        .mark(|_, row| row.progress.healthy.map(|healthy| if healthy { Mark::Good } else { Mark::Failed }))
        .title(|model| if any(model, |it| it.healthy.is_some()) { if_spacious(model, "HEALTHY") } else { None })
        .rank(1),
        // The column IF LOST appears only in narrow terminals, since wide ones have a pane for it.
        Column::<ServerRow>::new("IF LOST", &["if_lost"], (9, 9), |model, row| match impact(model, row) {
            Some(impact) => short_consequence(impact).1.into(),
            None => Value::Inapplicable,
        })
        .mark(|model, row| impact(model, row).map(|impact| short_consequence(impact).0))
        .title(|model| {
            let is_shown = model.layout() != Layout::Wide && model.shows_impacts();
            if is_shown { on_overview(model, "IF LOST") } else { None }
        }),
    ];
    /// The list keeps the order of its data, which is by name.
    const SORT: Option<usize> = None;
    const CHANGES_OFTEN: bool = true;

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.raft.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.raft.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.servers.len()
    }

    fn row(model: &Model, at: usize) -> Option<&ServerRow> {
        model.cluster.servers.get(at)
    }

    fn key(row: &ServerRow) -> String {
        row.id.clone()
    }

    fn is(row: &ServerRow, key: &String) -> bool {
        row.id == *key
    }

    fn mark(_: &Model, row: &ServerRow) -> Option<Mark> {
        Some(wording::server_mark(row))
    }
}

fn is_raft(model: &Model) -> bool {
    model.place.screen == Screen::Raft
}

fn on_raft(model: &Model, title: &'static str) -> Option<Cow<'static, str>> {
    is_raft(model).then_some(title.into())
}

/// The title of a column that appears only on the Raft screen, and on an Overview that has the room for it.
fn if_spacious(model: &Model, title: &'static str) -> Option<Cow<'static, str>> {
    (is_raft(model) || model.layout() == Layout::Wide && !model.shows_impacts()).then_some(title.into())
}

fn on_overview(model: &Model, title: &'static str) -> Option<Cow<'static, str>> {
    (!is_raft(model)).then_some(title.into())
}

/// Whether a server reports a value. Columns without any value are hidden.
fn any(model: &Model, has: fn(&ServerProgress) -> bool) -> bool {
    model.cluster.servers.iter().any(|row| has(&row.progress))
}

fn count(row: &ServerRow, of: fn(&ServerProgress) -> Option<u64>) -> Value<'static> {
    Value::known(row.current(of), Value::Count)
}

fn trailing_max(model: &Model) -> u64 {
    model.cluster.raft.autopilot_limits.map_or(TRAILING_LOGS_MAX, |limits| limits.trailing)
}

/// Why autopilot considers a server unhealthy, as far as its configuration shows.
fn unhealthy_reason(model: &Model, server: &ServerRow) -> String {
    let is_late = server.progress.contact_ms.zip(model.contact_limit_ms()).is_some_and(|(ms, limit)| ms > limit);
    match model.cluster.raft.autopilot_limits {
        _ if server.role == ServerRole::Silent => "NO, silent".into(),
        _ if server.role == ServerRole::CutOff => "cut off".into(),
        _ if server.up == Some(false) => "NO, down".into(),
        Some(limits) if server.behind.is_some_and(|behind| behind > limits.trailing) => {
            format!("lag > {}", limits.trailing)
        }
        _ if is_late => "NO, silent".into(),
        _ => "NO".into(),
    }
}

/// Effect of losing this server.
fn impact<'a>(model: &'a Model, row: &ServerRow) -> Option<&'a Impact> {
    model.cluster.impacts.iter().find(|impact| impact.is_of(row.name()))
}

fn short_consequence(impact: &Impact) -> (Mark, String) {
    match impact.result {
        CrashResult::QuorumHolds { spare: 0 } => (Mark::Warning, "0 spare".into()),
        CrashResult::QuorumHolds { spare } => (Mark::Good, format!("{spare} spare")),
        CrashResult::NoQuorum => (Mark::Failed, "NO QUORUM".into()),
        CrashResult::NoVote => (Mark::Quiet, "no vote".into()),
        CrashResult::AlreadyDown => (Mark::Quiet, "is out".into()),
        CrashResult::Unknown => (Mark::Unknown, "?".into()),
    }
}

fn detail(model: &Model) -> Option<Detail> {
    let row = selected_row(model)?;
    let progress = &row.progress;
    let fields = vec![
        Field::new("Raft ID", row.id.clone()),
        Field::new(t!("address"), row.address.clone()),
        Field::new(t!("role"), wording::role_word(row)),
        Field::new(t!("reported by"), wording::evidence(row, model.cluster.agent_node(), model.cluster.now)),
        Field::new(t!("vote"), wording::vote_word(row.vote)),
        Field::new(t!("term"), wording::number(row.current(|it| it.term))),
        Field::new(t!("last log"), wording::number(row.current(|it| it.last_log))),
        Field::new(t!("match index"), wording::number(progress.matched)),
        Field::new(t!("commit"), wording::number(row.current(|it| it.commit))),
        Field::new(t!("applied"), wording::number(row.current(|it| it.applied))),
        Field::new(t!("behind"), wording::number(row.behind)),
        Field::new(t!("contact"), wording::contact(row)),
        Field::new(t!("stable for"), age_text(model, progress.stable_since)),
    ];
    let mut detail = Detail::new(t!("Server {name}", name = row.name()), fields);
    if let Some(member) = model.cluster.members.by_id(&row.id) {
        detail.sections.extend(member_detail(model, member).sections);
    }
    Some(detail)
}

pub(crate) fn selected_row(model: &Model) -> Option<&ServerRow> {
    lists::selected::<ServerRows>(model)
}

pub(crate) fn heights(model: &Model) -> pane_layout::Raft {
    let needs = model.row_counts();
    let plan = pane_layout::raft(model.body_height(), model.layout(), needs);
    // Without any election, there is no pane for the steps of the selected one.
    let detail = if needs.elections == 0 { 0 } else { plan.detail };
    let [replication, elections] = pane_heights::fit([
        (plan.replication, Content::Rows(needs.servers + usize::from(pane_layout::raft_lines(model.layout())))),
        // If only the winners of elections are known, they are the rows. Even without any rows, this pane takes the
        // remaining height.
        (
            plan.elections + plan.detail - detail,
            Content::Rows(needs.elections.max(model.cluster.raft.timeline.wins().len()).max(1)),
        ),
    ]);
    pane_layout::Raft { replication, elections, detail, ..plan }
}
