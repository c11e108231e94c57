//! Reads the groups of a list from `get --group` and from the screen, and opens each group there.

use crossterm::event::KeyCode;
use serde_json::Value;

use super::{Observer, Table, screen, settled};
use crate::truth::console::Console;
use crate::truth::groups::{Grouping, group};
use crate::truth::lists::Row;

/// The groups that a screen is given room for. No grouping of the judge has more.
const GROUPS_MAX: usize = 8;

#[derive(Clone)]
pub(in crate::truth) struct Groups {
    pub(in crate::truth) of_verb: Table,
    pub(in crate::truth) on_screen: Table,
    /// For each group on the screen, the text above its rows after `enter`.
    pub(in crate::truth) opened: Vec<String>,
}

impl Observer<'_> {
    pub(super) fn groups(&mut self, grouping: &Grouping) -> Groups {
        let Grouping { list, title, field, filter, .. } = *grouping;
        let output = self.get(list, filter, &["--group", field, "--json"]);
        let of_verb = output.with_rows(output.json().as_array().into_iter().flatten().map(of_json).collect());
        screen::run(self.console, list);
        screen::focus(self.console, title);
        let (on_screen, opened) = screen::zoomed(self.console, |console| {
            screen::filtered(console, filter, |console| on_screen(console, title, field))
        });
        Groups { of_verb, on_screen, opened }
    }
}

fn on_screen(console: &mut Console, title: &str, field: &str) -> (Table, Vec<String>) {
    screen::run(console, &format!("group {field}"));
    let shown = settled(console, true, |console| screen::pane(console, title, &[], GROUPS_MAX));
    console.press(KeyCode::Char('g'));
    let open = |_: &Row| {
        console.press(KeyCode::Enter);
        let above = screen::pane(console, title, &[], GROUPS_MAX).remarks;
        console.press(KeyCode::Esc);
        console.press(KeyCode::Down);
        above
    };
    let opened = shown.rows.iter().map(open).collect();
    console.press(KeyCode::Esc);
    (Table { rows: shown.rows.iter().map(|row| of_screen(row, field)).collect(), ..shown }, opened)
}

fn of_json(object: &Value) -> Row {
    let count = serde_json::from_value(object["count"].clone()).expect("a count");
    let statuses = serde_json::from_value(object["status"].clone()).expect("counts by status");
    group(object["value"].as_str().unwrap_or_default(), count, &statuses)
}

fn of_screen(row: &Row, field: &str) -> Row {
    let number = |text: &str| text.parse::<usize>().expect("a number");
    let words: Vec<&str> = row["status"].split_whitespace().collect();
    let statuses = words.chunks(2).map(|pair| (pair[1].to_owned(), number(pair[0]))).collect();
    let value = if row[field] == "-" { "" } else { row[field].as_str() };
    group(value, number(row["count"].split(' ').next().unwrap_or_default()), &statuses)
}
