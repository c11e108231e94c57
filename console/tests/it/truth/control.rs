//! The control: each kind of disagreement must be found in observations that are falsified to have it.

use super::compare::compare;
use super::compare::findings::{Findings, Kind};
use super::lists::{Row, Surface};
use super::model::Truth;
use super::observe::filters::Trial;
use super::observe::{Observations, Statement, Table};

type Falsification = (Kind, fn(&mut Observations));

const FALSIFICATIONS: [Falsification; 31] = [
    (Kind::VerbFails, |seen| seen.impacts[0].services.code = Some(1)),
    (Kind::MissingRow, |seen| drop(members(seen).rows.pop())),
    (Kind::InventedRow, |seen| set(&mut members(seen).rows[0], "node", "ghost")),
    (Kind::RowsLookAlike, |seen| members(seen).rows.extend_from_within(..1)),
    (Kind::WrongCell, |seen| set(&mut members(seen).rows[0], "status", "left")),
    (Kind::WrongCount, |seen| seen.overview = seen.overview.replace(" down", "0 down")),
    (Kind::WrongHistory, |seen| {
        let rows = seen.lists.iter_mut().flat_map(|(listings, _)| listings).flat_map(|it| &mut it.table.rows);
        rows.filter_map(|row| row.get_mut("history")).for_each(|cells| *cells = "●".repeat(8));
    }),
    (Kind::IncompleteAnswer, |seen| set(&mut members(seen).rows[0], "status", "?")),
    (Kind::WrongExitCode, |seen| members(seen).code = Some(2)),
    (Kind::FilterMissesItsRow, |seen| {
        trials(seen).flat_map(|it| it.results.values_mut()).for_each(|it| it.rows.clear())
    }),
    (Kind::FilterIsWrong, |seen| trials(seen).for_each(|trial| trial.text.push('x'))),
    (Kind::FiltersDiffer, |seen| {
        trials(seen).filter_map(|it| it.results.first_entry()).for_each(|it| it.into_mut().rows.clear())
    }),
    (Kind::MissingEvent, |seen| events(seen).retain(|row| !row["text"].contains("twins"))),
    (Kind::InventedEvent, |seen| events(seen).extend_from_within(..)),
    (Kind::WrongTime, |seen| {
        let last = events(seen).last().expect("an event")["time"].clone();
        events(seen).iter_mut().for_each(|row| set(row, "time", &last));
    }),
    (Kind::WrongOrder, |seen| events(seen).reverse()),
    (Kind::WrongAuthor, |seen| events(seen).iter_mut().for_each(|row| set(row, "from", "nobody"))),
    (Kind::FalseStatement, |seen| {
        let text = "it had left, and is back".to_owned();
        seen.statements.push(Statement { place: "doctor", subject: "srv-1".to_owned(), text, is_warning: false });
    }),
    (Kind::MissingStatement, |seen| seen.statements.clear()),
    // The groups.
    (Kind::MissingRow, |seen| drop(seen.groups[0].of_verb.rows.pop())),
    (Kind::WrongCell, |seen| set(&mut seen.groups[2].on_screen.rows[0], "status", "{}")),
    (Kind::WrongCount, |seen| seen.groups[1].opened.iter_mut().for_each(String::clear)),
    // The verbs `impact` and `wait`.
    (Kind::FilterIsWrong, |seen| seen.impacts.last_mut().expect("a rack").named.clear()),
    (Kind::WrongExitCode, |seen| seen.waits.iter_mut().for_each(|it| it.in_the_way.code = Some(0))),
    (Kind::MissingRow, |seen| seen.waits.iter_mut().for_each(|it| it.in_the_way.rows.clear())),
    // The pages.
    (Kind::WrongCell, |seen| set(&mut page_of_services(seen)[0], "state", "passing")),
    (Kind::WrongOrder, |seen| page_of_services(seen).reverse()),
    (Kind::WrongCount, |seen| seen.pages.visits.values_mut().for_each(|it| it.problems.clear())),
    (Kind::WrongCount, |seen| seen.pages.visits.values_mut().for_each(|it| it.has_next = false)),
    (Kind::MissingRow, |seen| drop(seen.pages.details[0].1.pop())),
    (Kind::DeadLink, |seen| seen.pages.visits.values_mut().for_each(|it| it.status = 404)),
];

/// Returns the kinds that the judge overlooks.
pub(super) fn overlooked(truth: &Truth, seen: &Observations) -> Vec<Kind> {
    let judge = |seen: &Observations| {
        let mut found = Findings::default();
        compare(&mut found, truth, seen);
        found
    };
    let honest = judge(seen);
    let is_overlooked = |(kind, falsify): &Falsification| {
        let mut falsified = seen.clone();
        falsify(&mut falsified);
        judge(&falsified).count(*kind) <= honest.count(*kind)
    };
    FALSIFICATIONS.into_iter().filter(is_overlooked).map(|(kind, _)| kind).collect()
}

/// The table of `get members --json`.
fn members(seen: &mut Observations) -> &mut Table {
    let mut listings = seen.lists.iter_mut().flat_map(|(listings, _)| listings);
    &mut listings.find(|it| it.view.list.name == "members").expect("the members").table
}

fn page_of_services(seen: &mut Observations) -> &mut Vec<Row> {
    let mut listings = seen.lists[0].0.iter_mut();
    &mut listings.find(|it| matches!(it.view.surface, Surface::Page(_))).expect("a page").table.rows
}

fn events(seen: &mut Observations) -> &mut Vec<Row> {
    &mut seen.timelines[0].table.rows
}

fn trials(seen: &mut Observations) -> impl Iterator<Item = &mut Trial> {
    seen.lists.iter_mut().flat_map(|(_, trials)| trials)
}

fn set(row: &mut Row, column: &str, text: &str) {
    row.insert(column.to_owned(), text.to_owned());
}
