//! The list of services.

use agent_store::list::{ListOf, ListPage, ListedService};
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::health::HealthCounts;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use crate::elements::{self, Column, column, health, marked, text};
use crate::links::ListAddress;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The resources that the list of services is about, for the note on what a token may not read.
pub(super) const SHOWN: &[Resource] = &[Resource::Node, Resource::Service];

const COLUMNS: &[Column] = &[
    column("SERVICE", "service", "name"),
    column("STATUS", "status", "tight"),
    column("INSTANCES", "instances", "number tight rank-1"),
    column("HEALTH", "critical", "tight"),
    column("TAGS", "", "rank-1"),
];

pub(crate) async fn page(request: PageRequest) -> PageResult {
    let address = request.list_address(&[]);
    let page = request.reader.list(ListOf::Services, &address).await?;
    View::new("catalog", move |scene| Drawn { title: t!("Services").to_owned(), content: draw(scene, &address, &page) })
        .reply()
}

fn draw(scene: &Scene<'_>, address: &ListAddress, page: &ListPage) -> Html {
    let rows = page.rows.services();
    html! {
        div .title { h1 { (t!("Services")) } (health(page.counts)) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "status=critical meta.rack=3", fields: "service name status tag tags instances passing warning critical node meta." }))
        (elements::table(COLUMNS, address, "status", rows.iter().map(|row| service_row(scene, row))))
        @if rows.is_empty() { (elements::empty(scene, SHOWN, page.total, t!("no services"))) }
        (elements::pager(address, page.matched))
    }
}

fn service_row(scene: &Scene<'_>, row: &ListedService) -> Html {
    html! {
        tr data-key=(row.name) {
            th .name scope="row" { a href=(scene.links.service(&row.name)) { (text(&row.name)) } }
            td .tight { (status(counts(row))) }
            td .number .tight .rank-1 { (format::count(row.counts.total().into())) }
            td .tight { (health(row.counts)) }
            td .rank-1 { @for tag in row.tags.iter().take(20) { span .tag { (text(tag)) } " " } }
        }
    }
}

pub(super) fn counts(row: &ListedService) -> HealthCounts {
    HealthCounts {
        passing: row.counts.passing as usize,
        warning: row.counts.warning as usize,
        critical: row.counts.critical as usize,
        other: 0,
    }
}

fn status(counts: HealthCounts) -> Html {
    let word = match counts.mark() {
        Mark::Failed => "down",
        Mark::Warning => "degraded",
        Mark::Good => "passing",
        _ => "-",
    };
    marked(counts.mark(), word)
}
