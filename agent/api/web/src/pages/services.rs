//! The list of services.

use agent_store::list::{HealthCounts, ListOf, ListPage, ListedService};
use maud::{Html, html};
use shared_acl::Resource;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::service::{Selection, ServiceRow};

use crate::elements::{self, Column, cell, column, first_tags, health, marked};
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
    View::new(move |scene| Drawn { title: t!("Services").to_owned(), content: draw(scene, &address, &page) }).reply()
}

fn draw(scene: &Scene<'_>, address: &ListAddress, page: &ListPage) -> Html {
    let rows = page.rows.services();
    html! {
        div .title { h1 { (t!("Services")) } (health(page.counts)) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "status=critical meta.rack=3", fields: Selection::fields(ServiceRow::fields()) }))
        (elements::table(COLUMNS, address, "status", rows.iter().map(|row| service_row(scene, row))))
        @if rows.is_empty() { (elements::empty(scene, SHOWN, page.total, t!("no services"))) }
        (elements::pager(address, page.matched))
    }
}

fn service_row(scene: &Scene<'_>, service: &ListedService) -> Html {
    let row = service.row();
    // Instances with a status that Consul does not define have no glyph.
    let warning = service.counts.warning.saturating_sub(service.other);
    html! {
        tr data-key=(row.name) {
            th .name scope="row" { a href=(scene.links.service(row.name)) { (cell(ServiceRow::NAME.of(&row))) } }
            td .tight { (marked(service.health_counts().into(), &cell(ServiceRow::STATE.of(&row)))) }
            td .number .tight .rank-1 { (cell(ServiceRow::INSTANCES.of(&row))) }
            td .tight { (health(HealthCounts { warning, ..service.counts })) }
            td .rank-1 { (first_tags(row.tags)) }
        }
    }
}
