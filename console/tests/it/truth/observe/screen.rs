//! Operates the console by its keys, and reads its panes.

use agent_launcher::eventually;
use crossterm::event::KeyCode::{Char, Enter, Esc, Tab};
use ratatui::buffer::Buffer;

use super::Table;
use super::table::{self, Line};
use crate::truth::console::{Console, now};

/// The lines of a screen that hold no rows, with some to spare.
const MARGIN: usize = 16;
/// The lines of the agent, the screens and the verdict.
const HEADER_LINES: usize = 3;
const PANES_MAX: usize = 6;

pub(in crate::truth) fn wait_until_live(console: &mut Console) {
    let header = || {
        console.watch(500);
        lines(&console.draw(24))[0].concat()
    };
    eventually("the console is live", header, |header| header.contains("● live"));
}

/// Runs a command of the palette.
pub(super) fn run(console: &mut Console, command: &str) {
    console.press(Char(':'));
    console.paste(command);
    console.press(Enter);
}

/// Moves the focus to the pane of this screen whose title begins with `title`.
pub(super) fn focus(console: &mut Console, title: &str) {
    let top = format!("╒═ {title}");
    for _ in 0..PANES_MAX {
        if lines(&console.draw(24)).iter().any(|line| line.concat().contains(&top)) {
            return;
        }
        console.press(Tab);
    }
    panic!("no pane is titled {title:?}:\n{}", whole(console, 24));
}

/// Runs `read` while the focused pane has the whole screen.
pub(super) fn zoomed<T>(console: &mut Console, read: impl FnOnce(&mut Console) -> T) -> T {
    console.press(Char('z'));
    let result = read(console);
    console.press(Char('z'));
    result
}

/// Runs `read` while the focused pane has this filter.
pub(super) fn filtered<T>(console: &mut Console, filter: &str, read: impl FnOnce(&mut Console) -> T) -> T {
    console.press(Char('/'));
    console.paste(filter);
    console.press(Enter);
    let result = read(console);
    console.press(Char('/'));
    console.press(Esc);
    result
}

/// Reads the pane whose title begins with `title`, in a terminal with room for this many rows. The table's remarks are
/// the lines above the rows.
pub(super) fn pane(console: &mut Console, title: &str, columns: &[&str], rows: usize) -> Table {
    let buffer = console.draw(u16::try_from(rows + MARGIN).expect("a height"));
    let lines = lines(&buffer);
    let corner = |(y, line): (usize, &Line<'_>)| {
        let is_titled = |x: &usize| ["┌", "╒"].contains(&line[*x]) && line[x + 3..].concat().starts_with(title);
        Some(((0..line.len()).find(is_titled)?, y))
    };
    let Some((left, top)) = lines.iter().enumerate().find_map(corner) else {
        panic!("no pane is titled {title:?}:\n{}", text(&lines[..MARGIN]));
    };
    let right = (left..lines[top].len()).find(|x| ["┐", "╕"].contains(&lines[top][*x])).expect("a corner");
    // The first cell of a row has the pointer of the selection.
    let inside = lines[top + 1..].iter().take_while(|line| line[left] == "│").map(|line| &line[left + 2..right]);
    let filled: Vec<&[&str]> = inside.take_while(|line| line.iter().any(|symbol| *symbol != " ")).collect();
    let rows = table::marked_rows(&filled, columns);
    let placeholder = if rows.is_empty() { &lines[top..] } else { &lines[top..=top] };
    Table { rows, remarks: text(&lines[HEADER_LINES..top]) + &text(placeholder), code: None, at: now() }
}

/// The whole screen, with room for this many rows.
pub(super) fn whole(console: &mut Console, rows: usize) -> String {
    text(&lines(&console.draw(u16::try_from(rows + MARGIN).expect("a height"))))
}

fn lines(buffer: &Buffer) -> Vec<Line<'_>> {
    let mut lines = Vec::new();
    for cells in buffer.content.chunks(usize::from(buffer.area.width)) {
        let mut line: Line<'_> = Vec::with_capacity(cells.len());
        for cell in cells {
            let is_covered = line.last().is_some_and(|before| before.len() > 1 && table::is_wide(before));
            line.push(if is_covered { "" } else { cell.symbol() });
        }
        lines.push(line);
    }
    lines
}

/// The words of some lines, without the borders of panes.
fn text(lines: &[Line<'_>]) -> String {
    let is_gap = |c: char| " │─═┌┐╒╕└┘".contains(c);
    let words = |line: &Line<'_>| Vec::from_iter(line.concat().split(is_gap).filter(|it| !it.is_empty())).join(" ");
    lines.iter().map(words).filter(|line| !line.is_empty()).map(|line| line + "\n").collect()
}
