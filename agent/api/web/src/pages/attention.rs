//! The panel "Needs attention" of the overview: one row for each cause, which opens to its parts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_store::list::{ListOf, ListPage, ListQuery, ListRows};
use agent_store::query::Check;
use futures_util::future::join_all;
use maud::{Html, html};
use shared_api::conditions::Conditions;
use shared_cluster::markup::code_spans;
use shared_diagnosis::Instances;
use shared_diagnosis::attention::{Concern, ROWS_MAX, blind_spot, nothing};
use shared_i18n::t;
use tokio::time::timeout;

use super::services::SHOWN;
use crate::elements::{self, Age, health, marked, shown, text};
use crate::reader::Reader;
use crate::request::Scene;

/// The most problems outside the fold.
const UNFOLDED_MAX: usize = 30;
/// The most parts of one problem. The pages of nodes and services list all of them.
const PARTS_MAX: usize = 50;
/// How many of the least healthy services are read to find out whether they are down.
const SERVICES_MAX: u32 = 200;
/// For how many nodes with a failing node check the services are read. Each node takes one query.
const NODES_MAX: usize = 32;
/// The time limit for reading the conditions. It is short because the page must load even while no server answers.
const CONDITIONS_TIMEOUT: Duration = Duration::from_secs(2);

/// The conditions of all agents, as far as the reader may see them.
pub(super) async fn conditions(reader: &Reader) -> Option<Conditions> {
    if reader.web.blocked.path("operator/conditions") {
        return None;
    }
    timeout(CONDITIONS_TIMEOUT, reader.backend.conditions(false)).await.ok()?.ok()
}

/// Returns the services that the failing checks affect, each with its affected instances. A service that is down has no
/// other instances.
pub(super) async fn affected_services(reader: &Reader, failing: &[Arc<Check>]) -> BTreeMap<String, Instances> {
    let mut services = BTreeMap::<String, Instances>::new();
    if failing.is_empty() {
        return services;
    }
    let read = |of| {
        reader.rows(ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: SERVICES_MAX })
    };
    let (of_nodes, of_services): (Vec<_>, Vec<_>) = failing.iter().partition(|it| it.fields.service_id.is_empty());
    let nodes: BTreeSet<&String> = of_nodes.iter().map(|check| &check.node).take(NODES_MAX).collect();
    let pages = join_all(nodes.into_iter().map(|node| read(ListOf::Node { node: node.clone() }))).await;
    let mut instances: BTreeSet<_> =
        of_services.iter().map(|check| (&check.service_name, &check.node, &check.fields.service_id)).collect();
    for page in pages.iter().flatten() {
        if let ListRows::Node(Some(found)) = &page.rows {
            instances.extend(found.services.iter().map(|it| (&it.fields.name, &found.node.fields.name, &it.fields.id)));
        }
    }
    for (service, node, _) in instances {
        services.entry(service.clone()).or_default().nodes.push(node.clone());
    }
    let worst = read(ListOf::Services).await.unwrap_or_default();
    for row in worst.rows.services() {
        if let Some(service) = services.get_mut(&row.name) {
            service.is_down = row.health_counts().is_down();
        }
    }
    services
}

/// `checks` has the worst checks that do not pass; it is `None` if the state could not be read.
pub(super) fn panel(
    scene: &Scene<'_>,
    rows: &[Concern],
    conditions: Option<&Conditions>,
    checks: Option<&ListPage>,
) -> Html {
    let (unfolded, folded) = rows.split_at(rows.len().min(UNFOLDED_MAX));
    let table =
        |rows: &[Concern]| html! { div .scroll { table { tbody { @for row in rows { (concern(scene, row)) } } } } };
    let read = checks.map(|page| (page.rows.problems().len(), page.matched as usize));
    html! {
        section .panel aria-labelledby="attention" {
            header {
                h2 #attention { (t!("Needs attention")) }
                @if !rows.is_empty() { span { (rows.len()) @if rows.len() == ROWS_MAX { "+" } } }
                span .more {
                    (t!("Checks")) " "
                    @if let Some(page) = checks { (health(page.counts)) } @else { span .faint { (t!("no data yet")) } }
                }
            }
            @if rows.is_empty() { p .empty { (nothing(conditions)) } } @else {
                (table(unfolded))
                @if !folded.is_empty() { details { summary { (elements::more(folded.len())) } (table(folded)) } }
                @if let Some((count, total)) = read.filter(|(count, total)| count < total) {
                    p .empty { (t!("made from the worst {count} of {total} checks that do not pass", count, total)) }
                }
                @if let Some(reason) = blind_spot(conditions) { p .empty { (reason) } }
            }
            (elements::partial(scene, SHOWN))
        }
    }
}

fn concern(scene: &Scene<'_>, row: &Concern) -> Html {
    html! {
        tr data-key={ (row.what) "/" (row.subject) "/" (row.member.as_deref().unwrap_or_default()) "/" (row.ordinal) } {
            td .tight { (marked(row.mark, &row.what)) }
            th .name scope="row" { (subject(scene, row)) }
            td .wide {
                (code_spans::html(&text(&row.text)))
                div .folds {
                    @if !row.parts.is_empty() { (parts(scene, &row.parts)) }
                    @if !row.fix.is_empty() { details { summary { (t!("fix")) } (code_spans::html(&text(&row.fix))) } }
                }
            }
            td .number .tight { @if let Some(since) = row.since { (Age { since, now: scene.cluster.now }) } }
        }
    }
}

fn parts(scene: &Scene<'_>, parts: &[Concern]) -> Html {
    html! {
        details {
            summary { (t!("parts: {count}", count = parts.len())) }
            @for part in parts.iter().take(PARTS_MAX) {
                div { (marked(part.mark, &part.what)) " " (subject(scene, part)) " " (code_spans::html(&text(&part.text))) }
            }
            (elements::omitted(parts.len(), PARTS_MAX))
        }
    }
}

fn subject(scene: &Scene<'_>, row: &Concern) -> Html {
    html! {
        @match &row.member {
            Some(member) => a href=(scene.links.node(member)) { (shown(&row.subject)) },
            None => span { (shown(&row.subject)) },
        }
    }
}
