//! Compares the results of a filter with the rows that show its text, with the truth, and with each other.

use super::findings::{Findings, Kind};
use super::rows::{self, Pairing, cells};
use crate::truth::lists::Row;
use crate::truth::observe::Listing;
use crate::truth::observe::filters::Trial;

pub(super) fn compare(found: &mut Findings, truth: &[Row], listings: &[Listing], trial: &Trial) {
    let filter = &trial.filter;
    // The first view that answers, and the true rows of its result.
    let mut reference: Option<(String, Vec<&Row>)> = None;
    for (at, result) in &trial.results {
        let view = &listings[*at].view;
        let key = view.list.key;
        if result.code == Some(1) {
            found.add(Kind::VerbFails, view, format!("--filter {filter:?}: {}", result.remarks));
            continue;
        }
        let listed = Pairing::new(key, &listings[*at].table.rows, &view.part(truth)).pairs;
        let showing: Vec<&Row> = listed.iter().filter(|(shown, _)| trial.is_in(shown)).map(|(_, row)| *row).collect();
        let missing = Pairing::new(key, &result.rows, &showing).missing;
        let example = || format!("{filter:?}, the {} of {:?}", trial.column, cells(key, missing[0]));
        found.expect(missing.is_empty(), Kind::FilterMissesItsRow, view, example);
        let pairing = Pairing::new(key, &result.rows, &view.part(truth));
        rows::exit_code(found, view, view.list, result, &pairing, filter);
        let differs_from =
            |rows: &[&Row]| Pairing::new(key, &result.rows, &view.part(rows.iter().copied())).difference(key);
        if let Some(selected) = selected(truth, trial) {
            let difference = differs_from(&selected);
            let example = || format!("{filter:?} {}", difference.clone().unwrap_or_default());
            found.expect(difference.is_none(), Kind::FilterIsWrong, view, example);
        } else if let Some((first, rows)) = &reference {
            let difference = differs_from(rows);
            let example = || format!("{filter:?}, beside {first}, {}", difference.clone().unwrap_or_default());
            found.expect(difference.is_none(), Kind::FiltersDiffer, view, example);
        } else {
            reference = Some((view.to_string(), pairing.pairs.iter().map(|(_, truth)| *truth).collect()));
        }
    }
}

/// The rows that `field=text` must select, if the truth has that field for all rows.
fn selected<'a>(truth: &'a [Row], trial: &Trial) -> Option<Vec<&'a Row>> {
    let is_known = trial.has_field && truth.iter().all(|row| row.contains_key(&trial.column));
    is_known.then(|| truth.iter().filter(|row| trial.is_in(row)).collect())
}
