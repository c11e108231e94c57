//! The command palette: its input line, the matching commands with their keys, and the shell command of the selected
//! one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use crate::keymap::commands::{self, Command};
use crate::model::scene::Scene;
use crate::panes::popup::{Popup, WIDTH_MAX};
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece, text_field};

/// Lines other than commands: borders, input, shell command and the blank lines around them.
const OTHER_LINES: u16 = 8;
const ROWS_MAX: usize = 16;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let palette = &scene.model.place.palette;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let commands = commands::find(scene.model, &palette.text);
    let at = palette.at.min(commands.len().saturating_sub(1));
    let page = usize::from(area.height.saturating_sub(OTHER_LINES)).clamp(1, ROWS_MAX);
    let top = (at + 1).saturating_sub(page);
    let width = usize::from(area.width.min(WIDTH_MAX)).saturating_sub(4);
    let mut input = vec![piece(":", theme.part(Part::Key))];
    input.extend(text_field::pieces(theme, Part::Text, &palette.text, Some(palette.cursor), width.saturating_sub(1)));
    let mut lines = vec![input, Vec::new()];
    lines
        .extend(commands.iter().enumerate().skip(top).take(page).map(|(row, it)| command(scene, it, row == at, width)));
    if commands.is_empty() {
        lines.push(vec![piece(t!("  no command matches"), faint)]);
    }
    // A constant height keeps the input line in its place.
    lines.resize(page + 2, Vec::new());
    lines.push(Vec::new());
    let shell = commands.get(at).and_then(|command| command.shell(scene.model));
    lines.push(match shell {
        Some(shell) => vec![piece(t!("from a shell  "), faint), piece(shell, text)],
        None => Vec::new(),
    });
    let title = vec![piece(t!("Command"), theme.part(Part::Strong))];
    let all = commands.len();
    let count = t!("{at} of {all}   esc closes", at = (at + 1).min(all), all);
    Popup { title, lines: &lines, footer: &[], hint: &count }.draw(scene, area, buf);
}

fn command(scene: Scene<'_>, command: &Command, is_selected: bool, width: usize) -> Vec<Piece<'static>> {
    let theme = scene.theme;
    let columns = |text: &str, width: usize| {
        let text = text_width::fit(text, width, scene.ellipsis()).into_owned();
        let blanks = width.saturating_sub(text_width::of(&text));
        format!("{text}{}", " ".repeat(blanks))
    };
    let name_width = width / 3;
    let key_width = 5;
    let help_width = width.saturating_sub(name_width + key_width + 4);
    let pointer = if is_selected { theme.lines().pointer } else { " " };
    let mut pieces = vec![
        piece(format!("{pointer} "), theme.part(Part::Text)),
        piece(columns(&command.usage(), name_width), theme.part(Part::Strong)),
        piece(format!(" {} ", columns(&command.help, help_width)), theme.part(Part::Text)),
        piece(columns(&command.key, key_width), theme.part(Part::Key)),
    ];
    if is_selected {
        pieces.iter_mut().for_each(|(_, style)| *style = style.patch(theme.selected_row(style.fg.unwrap_or_default())));
    }
    pieces
}
