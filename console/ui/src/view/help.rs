//! The help popup: the keys that work on the current screen, and the glyphs. In columns where the terminal is wide.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::{t, translate};

use crate::keymap::{Binding, Group, Scope, TABLE, commands, user_commands};
use crate::model::scene::Scene;
use crate::model::screens;
use crate::panes::popup::{Popup, WIDTH_MAX};
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

type Line = Vec<Piece<'static>>;

/// Width of a column, including the gap to the next one.
const COLUMN: u16 = 37;
const KEY_WIDTH: usize = 11;

/// The sections, each with its group and the scopes of its keys. The actions of the pane in focus come first.
const SECTIONS: [(&str, Group, &[Scope]); 6] = [
    ("CHANGE (asks first)", Group::Change, &[Scope::Focus, Scope::General]),
    ("DEMO (nodes of this demo)", Group::Demo, ALL_SCOPES),
    ("VIEW", Group::View, ALL_SCOPES),
    ("CHANGE in other panes (tab)", Group::Change, &[Scope::OtherPane]),
    ("GENERAL", Group::Anywhere, ALL_SCOPES),
    ("MOVE", Group::Move, ALL_SCOPES),
];
const ALL_SCOPES: &[Scope] = &[Scope::Focus, Scope::General, Scope::OtherPane];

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
    let words = if user_commands::offered(scene.model).next().is_some() {
        t!("The CHANGE keys ask for confirmation. Your own commands run at once.")
    } else if has_change {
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
    for (head, group, scopes) in SECTIONS {
        let mut block: Vec<Line> = vec![vec![piece(translate(head), faint)]];
        let works = |binding: &&Binding| binding.is_valid(scene.model) && !binding.is_overridden(scene.model);
        let of_scope = |scope: &'static Scope| {
            TABLE.iter().filter(move |binding| binding.group == group && binding.scope(scene.model) == *scope)
        };
        for binding in scopes.iter().flat_map(of_scope).filter(works) {
            let keys = binding.printed_keys(scene.model);
            if keys.is_empty() {
                continue;
            }
            let keys = if theme.is_ascii() { arrows_as_words(&keys) } else { keys.into_owned() };
            block.extend(entry(scene, &keys, translate(binding.help), width));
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
    let mut own_commands = vec![vec![piece(t!("YOUR COMMANDS"), faint)]];
    for (_, command) in user_commands::offered(scene.model) {
        let key = command.key.clone().unwrap_or_else(|| format!(":{}", command.name));
        own_commands.extend(entry(scene, &key, &command.help, width));
    }
    if own_commands.len() > 1 {
        blocks.push(own_commands);
    }
    let glyph = |(mark, meaning): (Mark, &'static str)| {
        vec![piece(format!("{:KEY_WIDTH$}", theme.glyph(mark)), theme.mark(mark)), piece(translate(meaning), text)]
    };
    blocks.push(std::iter::once(vec![piece(t!("SYMBOLS"), faint)]).chain(GLYPHS.map(glyph)).collect());
    blocks
}

/// Keys and their wrapped text. Longer names push the text to the right.
fn entry(scene: Scene<'_>, keys: &str, help: &str, width: usize) -> Vec<Line> {
    let mut keys = format!("{keys}{} ", " ".repeat((KEY_WIDTH - 1).saturating_sub(text_width::of(keys))));
    let indent = text_width::of(&keys);
    let line = |part: String| {
        let start = std::mem::replace(&mut keys, " ".repeat(indent));
        vec![piece(start, scene.theme.part(Part::Key)), piece(part, scene.theme.part(Part::Text))]
    };
    text_width::wrap(help, width.saturating_sub(indent).max(1)).into_iter().map(line).collect()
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
