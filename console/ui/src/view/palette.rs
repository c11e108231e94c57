//! The command palette: its input line, the matching commands with their keys, and the shell command of the selected
//! one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;
use shared_text::format;

use crate::keymap::commands::{self, Command};
use crate::model::actions::dialog_view::padded;
use crate::model::scene::Scene;
use crate::panes::popup::{Popup, WIDTH_MAX};
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece, text_field};

/// Lines other than commands: borders, input, shell command and the blank lines around them.
const OTHER_LINES: u16 = 8;
const ROWS_MAX: usize = 16;
const KEY_WIDTH: usize = 5;
/// The columns that long names leave to the descriptions.
const HELP_WIDTH_MIN: usize = 20;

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
    lines.extend(rows(scene, &commands[top..commands.len().min(top + page)], at - top, width));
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

/// The visible commands. Neighbours with one description, such as the completions of an argument, show it once.
fn rows(scene: Scene<'_>, commands: &[Command], selected: usize, width: usize) -> Vec<Vec<Piece<'static>>> {
    let theme = scene.theme;
    let names: Vec<String> = commands.iter().map(|command| format::clean(&command.usage()).into_owned()).collect();
    let text_room = width.saturating_sub(KEY_WIDTH + 4);
    // Only a completed argument widens the column, so that it stays in place among plain commands.
    let completed = commands.iter().zip(&names).filter(|(command, _)| command.argument.is_some());
    let longest = completed.map(|(_, name)| text_width::of(name) + 1).max().unwrap_or(0);
    let name_width = longest.min(text_room.saturating_sub(HELP_WIDTH_MIN)).max(width / 3);
    let help_width = text_room.saturating_sub(name_width);
    let row = |(at, command): (usize, &Command)| {
        let name = text_width::fit_among(&names[at], names.iter().map(String::as_str), name_width, scene.ellipsis());
        let is_repeated = commands[..at].last().is_some_and(|above| above.help == command.help);
        let help = text_width::fit(if is_repeated { "" } else { &command.help }, help_width, scene.ellipsis());
        let key = text_width::fit(&command.key, KEY_WIDTH, scene.ellipsis());
        let pointer = if at == selected { theme.lines().pointer } else { " " };
        let mut pieces = vec![
            piece(format!("{pointer} "), theme.part(Part::Text)),
            piece(padded(&name, name_width), theme.part(Part::Strong)),
            piece(format!(" {} ", padded(&help, help_width)), theme.part(Part::Text)),
            piece(padded(&key, KEY_WIDTH), theme.part(Part::Key)),
        ];
        if at == selected {
            for (_, style) in &mut pieces {
                *style = style.patch(theme.selected_row(style.fg.unwrap_or_default()));
            }
        }
        pieces
    };
    commands.iter().enumerate().map(row).collect()
}
