//! Compares the rows, the counts and the exit code of a table with the true rows.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::findings::{Findings, Kind};
use crate::truth::lists::{List, Row};
use crate::truth::observe::Table;
use crate::truth::observe::verb::NULL;

/// The shown rows, each with the true row that it stands for.
pub(super) struct Pairing<'a> {
    pub(super) pairs: Vec<(&'a Row, &'a Row)>,
    pub(super) invented: Vec<&'a Row>,
    pub(super) missing: Vec<&'a Row>,
}

impl<'a> Pairing<'a> {
    pub(super) fn new(key: &[&str], shown: &'a [Row], truth: &[&'a Row]) -> Self {
        let mut unpaired: BTreeMap<Vec<&str>, Vec<&Row>> = BTreeMap::new();
        truth.iter().for_each(|row| unpaired.entry(cells(key, row)).or_default().push(row));
        let mut pairs = Vec::new();
        let mut invented = Vec::new();
        for row in shown {
            let name = cells(key, row);
            let candidates = if name.iter().any(|cell| cell.contains('…')) {
                let fits = |whole: &[&str]| name.iter().zip(whole).all(|(cell, whole)| stands_for(cell, whole));
                unpaired.iter_mut().find(|(whole, rows)| !rows.is_empty() && fits(whole)).map(|(_, rows)| rows)
            } else {
                unpaired.get_mut(&name).filter(|rows| !rows.is_empty())
            };
            let Some(candidates) = candidates else {
                invented.push(row);
                continue;
            };
            let is_equal = |it: &&Row| shared_cells(row, it).all(|(_, cell, whole)| stands_for(cell, whole));
            pairs.push((row, candidates.remove(candidates.iter().position(is_equal).unwrap_or(0))));
        }
        Self { pairs, invented, missing: unpaired.into_values().flatten().collect() }
    }

    /// Describes the rows without a partner; `None` if there is none.
    pub(super) fn difference(&self, key: &[&str]) -> Option<String> {
        let describe =
            |rows: &[&Row]| format!("{} {:?}", rows.len(), rows.first().map(|row| cells(key, row)).unwrap_or_default());
        let is_equal = self.missing.is_empty() && self.invented.is_empty();
        (!is_equal).then(|| format!("lacks {}, adds {}", describe(&self.missing), describe(&self.invented)))
    }
}

pub(super) fn cells<'a>(columns: &[&str], row: &'a Row) -> Vec<&'a str> {
    columns.iter().map(|column| row.get(*column).map_or("", String::as_str)).collect()
}

pub(super) fn compare(found: &mut Findings, place: &dyn Display, key: &[&str], pairing: &Pairing<'_>) {
    let mut names: BTreeMap<Vec<&str>, BTreeSet<Vec<&str>>> = BTreeMap::new();
    for (shown, truth) in &pairing.pairs {
        names.entry(cells(key, shown)).or_default().insert(cells(key, truth));
        found.agreed += 1;
        for (column, cell, whole) in shared_cells(shown, truth) {
            if is_unknown(cell, whole) {
                found.unknown += 1;
                continue;
            }
            let example = || format!("{column} of {:?} is {whole:?}, not {cell:?}", cells(key, truth));
            found.expect(stands_for(cell, whole), Kind::WrongCell, place, example);
        }
    }
    for (name, meant) in names.iter().filter(|(_, meant)| meant.len() > 1) {
        found.add(Kind::RowsLookAlike, place, format!("{name:?} stands for {meant:?}"));
    }
    for name in pairing.invented.iter().map(|row| cells(key, row)) {
        let kind = if names.contains_key(&name) { Kind::RowsLookAlike } else { Kind::InventedRow };
        found.add(kind, place, format!("{name:?}"));
    }
    for row in &pairing.missing {
        found.add(Kind::MissingRow, place, format!("{:?}", cells(key, row)));
    }
}

/// A verb that does not fail has the whole answer, and its exit code judges the rows that it has printed.
pub(super) fn exit_code(
    found: &mut Findings,
    place: &dyn Display,
    list: &List,
    table: &Table,
    pairing: &Pairing<'_>,
    filter: &str,
) {
    let Some(code) = table.code else { return };
    let count = table.rows.len();
    let unknown = pairing.pairs.iter().filter(|(shown, truth)| has_unknown(shown, truth)).count();
    if unknown > 0 {
        let example = format!("exit {code} with the filter {filter:?}, though {unknown} of {count} rows are unknown");
        return found.add(Kind::IncompleteAnswer, place, example);
    }
    let fails = |truth: &Row| truth.get("status").is_some_and(|status| list.failures.contains(&status.as_str()));
    let failing = pairing.pairs.iter().filter(|(_, truth)| fails(truth)).count();
    let example = || format!("exit {code} with the filter {filter:?}, where {failing} of {count} printed rows fail");
    found.expect(code == if failing > 0 { 2 } else { 0 }, Kind::WrongExitCode, place, example);
}

/// Compares the number in a phrase such as `# passing`. A count of 0 may be left out.
pub(super) fn count(found: &mut Findings, place: &dyn Display, text: &str, phrase: &str, truth: usize) {
    match number_in(text, phrase) {
        Some("?") => found.unknown += 1,
        shown => {
            let number = shown.map_or(Ok(0), |number| number.replace(',', "").parse());
            found.expect(number == Ok(truth), Kind::WrongCount, place, || {
                format!("{phrase:?} is {truth}, not {shown:?}")
            });
        }
    }
}

/// Finds a phrase, and returns the number or the `?` that stands in the place of its `#`.
pub(super) fn number_in<'a>(text: &'a str, phrase: &str) -> Option<&'a str> {
    let pattern: Vec<&str> = phrase.split(' ').collect();
    let at = pattern.iter().position(|word| *word == "#")?;
    let words: Vec<&str> = text.split_whitespace().map(|word| word.trim_end_matches([',', ';'])).collect();
    let is_number = |word: &str| word == "?" || word.replace(',', "").parse::<usize>().is_ok();
    let fits = |(word, wanted): (&&str, &&str)| if *wanted == "#" { is_number(word) } else { word == wanted };
    words.windows(pattern.len()).find(|words| words.iter().zip(&pattern).all(fits)).map(|words| words[at])
}

/// The columns that both rows have, each with its shown and its true text.
fn shared_cells<'a>(shown: &'a Row, truth: &'a Row) -> impl Iterator<Item = (&'a str, &'a str, &'a str)> {
    truth.iter().filter_map(|(column, whole)| Some((column.as_str(), shown.get(column)?.as_str(), whole.as_str())))
}

fn has_unknown(shown: &Row, truth: &Row) -> bool {
    shared_cells(shown, truth).any(|(_, cell, whole)| is_unknown(cell, whole))
}

fn is_unknown(cell: &str, whole: &str) -> bool {
    cell == "?" || (cell == NULL && !whole.is_empty())
}

/// Whether a cell is this text, or what is left of it around each `…`.
pub(super) fn stands_for(cell: &str, whole: &str) -> bool {
    let Some((start, rest)) = cell.split_once('…') else {
        return cell == whole || (cell == NULL && whole.is_empty());
    };
    let Some(tail) = whole.strip_prefix(start) else { return false };
    (0..=tail.len()).filter_map(|at| tail.get(at..)).any(|tail| stands_for(rest, tail))
}
