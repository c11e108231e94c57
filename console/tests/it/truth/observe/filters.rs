//! Makes filters of the texts that a list shows. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};

use super::verb::NULL;
use super::{Listing, Table};
use crate::truth::lists::{COUNTS, MARK, PLURAL, Row};

/// The columns whose texts are glyphs, or change with time.
const UNSTEADY: [&str; 14] = [
    MARK,
    COUNTS,
    "history",
    "since",
    "changed",
    "rtt",
    "rtt_ms",
    "gossip",
    "gossip says",
    "age",
    "created",
    "expires",
    "time",
    "",
];

/// A shown text as a filter, and its results.
#[derive(Clone)]
pub(in crate::truth) struct Trial {
    pub(in crate::truth) filter: String,
    pub(in crate::truth) column: String,
    pub(in crate::truth) text: String,
    /// Whether the filter names the column.
    pub(in crate::truth) has_field: bool,
    /// The rows that each listing has with this filter, by the listing's position.
    pub(in crate::truth) results: BTreeMap<usize, Table>,
}

impl Trial {
    /// Whether a row has the trial's text in its column.
    pub(in crate::truth) fn is_in(&self, row: &Row) -> bool {
        row.get(&self.column).is_some_and(|cell| texts(&self.column, cell).any(|text| text == self.text))
    }
}

/// Draws up to `count` trials, among one text of each shape in each column, alone and with its field.
pub(super) fn draw(rng: &mut SmallRng, listings: &[Listing], count: usize) -> Vec<Trial> {
    let mut by_shape: BTreeMap<_, BTreeSet<&str>> = BTreeMap::new();
    let cells = listings.iter().flat_map(|listing| &listing.table.rows).flatten();
    for (column, cell) in cells.filter(|(column, _)| !UNSTEADY.contains(&column.as_str())) {
        for text in texts(column, cell).filter(|text| !["", "?", "-", NULL].contains(text) && !text.contains('…')) {
            by_shape.entry((column, shape(text))).or_default().insert(text);
        }
    }
    let mut trials = Vec::new();
    for ((column, _), shown) in by_shape {
        for has_field in [false, true] {
            let text = (*shown.iter().choose(rng).expect("a text")).to_owned();
            // No field has a blank in its name, and a number alone says nothing.
            let is_tried = if has_field { !column.contains(' ') } else { text.parse::<u64>().is_err() };
            if is_tried {
                // Pages have the state under STATUS, whose field also finds the statuses that a state sums up.
                let field = if column == "state" { "status" } else { column };
                let filter = if has_field { format!("{field}={}", quoted(&text)) } else { quoted(&text) };
                let has_field = has_field && field == column;
                trials.push(Trial { filter, column: column.clone(), text, has_field, results: BTreeMap::new() });
            }
        }
    }
    trials.shuffle(rng);
    trials.truncate(count);
    trials
}

/// A text as a filter. It needs quotes if it has a blank, or would be a negation.
pub(super) fn quoted(text: &str) -> String {
    if text.contains(' ') || text.starts_with('!') { format!("\"{text}\"") } else { text.to_owned() }
}

/// The kinds of characters in a text that a filter could mistake.
fn shape(text: &str) -> BTreeSet<char> {
    text.chars().filter(|c| " =!:[".contains(*c) || !c.is_ascii()).map(|c| if c.is_ascii() { c } else { 'é' }).collect()
}

fn texts<'a>(column: &str, cell: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
    let is_plural = PLURAL.contains(&column);
    cell.split(move |c| c == ' ' && is_plural)
}
