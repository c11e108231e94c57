//! Compares the groups of a list with the true ones, and an opened group with the number of rows that it promised.

use super::findings::{Findings, Kind};
use super::rows::{self, Pairing};
use crate::truth::groups::Grouping;
use crate::truth::model::Truth;
use crate::truth::observe::groups::Groups;

pub(super) fn compare(found: &mut Findings, truth: &Truth, grouping: &Grouping, seen: &Groups) {
    let place = |surface: &str| format!("{} by {}, {surface}", grouping.list, grouping.field);
    if seen.of_verb.code == Some(1) {
        return found.add(Kind::VerbFails, &place("verb"), seen.of_verb.remarks.clone());
    }
    let groups = grouping.rows(truth);
    for (surface, table) in [("verb", &seen.of_verb), ("screen", &seen.on_screen)] {
        let pairing = Pairing::new(&["value"], &table.rows, &Vec::from_iter(&groups));
        rows::compare(found, &place(surface), &["value"], &pairing);
    }
    for (group, above) in seen.on_screen.rows.iter().zip(&seen.opened) {
        // The title of Services has no "of" while the filter admits all of them.
        let count = rows::number_in(above, "# of").or_else(|| rows::number_in(above, "Services #"));
        let example = || format!("{group:?} opens as {above:?}");
        found.expect(count == Some(group["count"].as_str()), Kind::WrongCount, &place("opened"), example);
    }
}
