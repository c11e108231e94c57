//! The help popup: the keys that work on the current screen, and the glyphs. In columns where the terminal is wide.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_text::{t, translate};

use super::Scene;
use super::popup::{Popup, WIDTH_MAX};
use crate::keymap::{Group, TABLE, commands};
use crate::model::screens;
use crate::text_width;
use crate::theme::Part;
use crate::widget::{Piece, piece};

type Line = Vec<Piece<'static>>;

/// Width of a column, including the gap to the next one.
const COLUMN: u16 = 37;
const KEY_WIDTH: usize = 11;

const HEADS: [(Group, &str); 5] = [
    (Group::Move, "MOVE"),
    (Group::Look, "VIEW"),
    (Group::Change, "CHANGE (asks first)"),
    (Group::Demo, "DEMO (nodes of this demo)"),
    (Group::Anywhere, "GENERAL"),
];

const GLYPHS: [(Mark, &str); 8] = [
    (Mark::Good, "good: alive, passing"),
    (Mark::Leader, "leader"),
    (Mark::Candidate, "candidate, election"),
    (Mark::Suspect, "suspect, leaving"),
    (Mark::Warning, "warning"),
    (Mark::Failed, "failed, critical"),
    (Mark::Quiet, "left, or without a vote"),
    (Mark::Unknown, "cannot be known from here"),
];

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let name = translate(screens::row(scene.model.place.screen).title);
    let title = vec![piece(t!("Help"), theme.part(Part::Strong)), piece(format!("   {name}"), theme.part(Part::Text))];
    let columns = usize::from((area.width / COLUMN).clamp(1, 3));
    let width = if columns > 1 { area.width.min(COLUMN * 3 + 4) } else { area.width.min(WIDTH_MAX) };
    let column_width = usize::from(width.saturating_sub(4)) / columns;
    let mut lines = side_by_side(&blocks(scene, column_width.saturating_sub(2)), columns, column_width);
    let has_change = TABLE.iter().any(|binding| binding.group == Group::Change && binding.is_valid(scene.model));
    let words = if has_change {
        t!("Only the CHANGE keys affect the cluster, and each asks for confirmation.")
    } else {
        t!("No key on this screen changes the cluster. Closing the console does not either.")
    };
    lines.push(Vec::new());
    lines.push(vec![piece(words, theme.part(Part::Text))]);
    Popup::text(title, &lines).draw_wide(scene, area, buf, width);
}

/// The sections, each with its head.
fn blocks(scene: Scene<'_>, width: usize) -> Vec<Vec<Line>> {
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let mut blocks = Vec::new();
    for (group, head) in HEADS {
        let mut block: Vec<Line> = vec![vec![piece(translate(head), faint)]];
        for binding in TABLE.iter().filter(|binding| binding.group == group && binding.is_valid(scene.model)) {
            let keys = binding.printed_keys(scene.model);
            if keys.is_empty() {
                continue;
            }
            let keys = if theme.is_ascii() { arrows_as_words(&keys) } else { keys.into_owned() };
            // Longer names push their text to the right.
            let mut keys = format!("{keys}{} ", " ".repeat((KEY_WIDTH - 1).saturating_sub(text_width::of(&keys))));
            for part in text_width::wrap(translate(binding.help), width.saturating_sub(text_width::of(&keys)).max(1)) {
                let blanks = " ".repeat(text_width::of(&keys));
                block.push(vec![piece(std::mem::replace(&mut keys, blanks), theme.part(Part::Key)), piece(part, text)]);
            }
        }
        if block.len() > 1 {
            blocks.push(block);
        }
    }
    let own_keys = scene.model.setup.preferences.keys.iter().filter_map(|(key, action)| {
        let keys = format!("{key:KEY_WIDTH$}");
        Some(vec![piece(keys, theme.part(Part::Key)), piece(commands::name((*action)?), text)])
    });
    let own_keys: Vec<Line> = std::iter::once(vec![piece(t!("YOUR KEYS"), faint)]).chain(own_keys).collect();
    if own_keys.len() > 1 {
        blocks.push(own_keys);
    }
    let glyph = |(mark, meaning): (Mark, &'static str)| {
        vec![piece(format!("{:KEY_WIDTH$}", theme.glyph(mark)), theme.mark(mark)), piece(translate(meaning), text)]
    };
    blocks.push(std::iter::once(vec![piece(t!("GLYPHS"), faint)]).chain(GLYPHS.map(glyph)).collect());
    blocks
}

/// Distributes the blocks over columns of about equal height, in order. No block is divided.
fn side_by_side(blocks: &[Vec<Line>], columns: usize, width: usize) -> Vec<Line> {
    let flow = |height: usize| {
        let mut flowed: Vec<Vec<&Line>> = vec![Vec::new()];
        for block in blocks {
            let column = flowed.last_mut().expect("it has one column");
            let gap = usize::from(!column.is_empty());
            if column.is_empty() || column.len() + gap + block.len() <= height {
                column.extend((0..gap).map(|_| &EMPTY).chain(block));
            } else {
                flowed.push(block.iter().collect());
            }
        }
        flowed
    };
    let total: usize = blocks.iter().map(|block| block.len() + 1).sum();
    let fits = |height: &usize| flow(*height).len() <= columns;
    let flowed = flow((1..total).find(fits).unwrap_or(total));
    let height = flowed.iter().map(Vec::len).max().unwrap_or(0);
    let row = |at: usize| {
        let mut row = Line::new();
        for column in &flowed {
            let pieces = column.get(at).copied().unwrap_or(&EMPTY);
            let taken: usize = pieces.iter().map(|(text, _)| text_width::of(text)).sum();
            row.extend(pieces.iter().cloned());
            row.push(piece(" ".repeat(width.saturating_sub(taken)), ratatui::style::Style::default()));
        }
        row
    };
    (0..height).map(row).collect()
}

static EMPTY: Line = Line::new();

/// Key names for ASCII terminals.
pub(super) fn arrows_as_words(keys: &str) -> String {
    let words = [("↑", "up"), ("↓", "down"), ("←", "left"), ("→", "right")];
    words.into_iter().fold(keys.to_owned(), |keys, (arrow, word)| keys.replace(arrow, word))
}
