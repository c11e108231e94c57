//! Compares observations with the truth. Pure.

mod filters;
pub(super) mod findings;
mod groups;
mod history;
mod impact;
mod pages;
mod rows;
mod statements;
mod timeline;
mod wait;

use self::findings::{Findings, Kind};
use self::rows::Pairing;
use super::groups::GROUPINGS;
use super::lists::{LISTS, MARK, Row, Surface};
use super::model::Truth;
use super::observe::{Listing, Observations};
use super::scenario::{Reader, Status};

/// `truth` is the part that the token of the observations may read.
pub(super) fn compare(found: &mut Findings, truth: &Truth, seen: &Observations) {
    for (list, (listings, trials)) in LISTS.iter().zip(&seen.lists) {
        let rows = (list.rows)(truth);
        listings.iter().for_each(|it| listing(found, truth, seen, &rows, it));
        trials.iter().for_each(|trial| filters::compare(found, &rows, listings, trial));
    }
    GROUPINGS.iter().zip(&seen.groups).for_each(|(grouping, it)| groups::compare(found, truth, grouping, it));
    overview(found, truth, &seen.overview);
    seen.timelines.iter().for_each(|it| timeline::compare(found, truth, seen, it));
    statements::compare(found, truth, seen);
    pages::compare(found, truth, seen.reader, &seen.pages);
    seen.impacts.iter().for_each(|it| impact::compare(found, truth, it));
    seen.waits.iter().for_each(|it| wait::compare(found, truth, seen.reader, it));
}

fn listing(found: &mut Findings, truth: &Truth, seen: &Observations, rows: &[Row], Listing { view, table }: &Listing) {
    let list = view.list;
    if list.needs_acl_read && seen.reader == Reader::Limited {
        let names_permission = table.remarks.replace(':', " ").contains("acl read") || table.remarks.ends_with('?');
        let is_unknown = table.rows.is_empty() && names_permission && table.code != Some(0);
        let example = || format!("the token may not read it, and gets {:?}: {}", table.code, table.remarks);
        return found.expect(is_unknown, Kind::IncompleteAnswer, view, example);
    }
    if table.code == Some(1) {
        return found.add(Kind::VerbFails, view, table.remarks.clone());
    }
    let rows = view.part(rows);
    let pairing = Pairing::new(list.key, &table.rows, &rows);
    rows::compare(found, view, list.key, &pairing);
    rows::exit_code(found, view, list, table, &pairing, "");
    match view.surface {
        Surface::Json | Surface::Text => return,
        Surface::Page(_) => return pages::listing(found, view, &table.remarks, &rows, &pairing),
        Surface::Screen(_) => {}
    }
    if let Some(service) = view.service {
        rows::count(found, view, &table.remarks, &format!("{service} #"), rows.len());
    }
    for (phrase, status) in list.counts.iter().filter(|_| view.service.is_none()) {
        let counted = rows.iter().filter(|row| status.is_none_or(|status| row["status"] == status));
        rows::count(found, view, &table.remarks, phrase, counted.count());
    }
    for (cells, row) in pairing.pairs.iter().filter_map(|(shown, row)| Some((shown.get("history")?, row))) {
        let past = &truth.health[&(row["node"].clone(), row["id"].clone())];
        history::compare(found, &row["id"], cells, past, table.at, seen.program.lateness());
    }
}

fn overview(found: &mut Findings, truth: &Truth, text: &str) {
    let services = (LISTS[0].rows)(truth);
    let marked = |status: Status| services.iter().filter(|row| row[MARK] == status.glyph()).count();
    let title = text.lines().skip(1).find(|line| line.starts_with("Services")).unwrap_or_default();
    let verdict = text.lines().find(|line| line.contains("QUORUM")).unwrap_or_default().replace("checks", "check");
    let critical = truth.checks().filter(|check| check.status == Status::Critical).count();
    let failed = truth.members.values().filter(|member| member.status == "failed").count();
    for (text, phrase, count) in [
        (title, "Services #", services.len()),
        (title, "# down", marked(Status::Critical)),
        (title, "# degraded", marked(Status::Warning)),
        (&verdict, "✖ # check", critical),
        (&verdict, "✖ # member", failed),
    ] {
        rows::count(found, &"the Overview", text, phrase, count);
    }
}
