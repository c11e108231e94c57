//! The instances of one service.

use shared_lists::filter::Filter;
use shared_lists::health::HealthCounts;
use shared_lists::order::sort;
use shared_lists::rows::instance::InstanceRow;

use super::super::catalog::Catalog;
use super::super::catalog_query::instance_health;
use super::super::list::{ListPage, ListQuery, ListRows};
use super::super::query::NodeMeta;
use super::super::viewer::Viewer;
use super::{Instance, count, take};

pub(super) fn list(catalog: &Catalog, viewer: Viewer<'_>, service: &str, query: &ListQuery) -> ListPage {
    let filter = Filter::of::<InstanceRow<'_>>(&query.filter);
    let no_meta = NodeMeta::new();
    let mut all: Vec<_> =
        catalog.instances(service, None, &no_meta).map(|(row, service)| Instance { row, service }).collect();
    all.retain(|it| viewer.reads_node(&it.row.node.fields.name) && viewer.reads_service(&it.service.fields.name));
    let mut rows: Vec<_> = all.iter().filter(|it| filter.admits(&it.listed())).collect();
    rows.sort_by_key(|it| (&it.row.node.fields.name, &it.service.fields.id));
    let mut counts = HealthCounts::default();
    rows.iter().for_each(|it| counts.count(it.row.health_of(&it.service.fields.id).0));
    let matched = count(rows.len());
    let rows = take(sort(rows, &query.order, |it| it.listed()), query);
    let rows = ListRows::Instances(rows.into_iter().map(|it| instance_health(it.row, it.service)).collect());
    ListPage { total: count(all.len()), matched, counts: counts.into(), rows, ..ListPage::default() }
}
