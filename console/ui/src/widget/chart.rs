//! An area chart of Braille dots: two values to a column, four steps to a row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::theme::Theme;

/// The dots of the left and the right half of a cell, from the bottom.
const DOTS: [[u32; 4]; 2] = [[0x40, 0x04, 0x02, 0x01], [0x80, 0x20, 0x10, 0x08]];
const BLANK: u32 = 0x2800;

/// Draws two values for each column, relative to `full`, in the colours of `hue`. A value of 0 keeps a base line.
pub fn draw(theme: &Theme, area: Rect, buf: &mut Buffer, values: &[Option<f64>], full: f64, hue: usize) {
    let steps = usize::from(area.height) * 4;
    let height = |value: &Option<f64>| value.map_or(0, |value| ((value / full * steps as f64).round() as usize).max(1));
    for (x, pair) in (area.x..area.right()).zip(values.chunks(2)) {
        for (row, y) in (area.y..area.bottom()).rev().enumerate() {
            let filled = || pair.iter().map(|value| height(value).saturating_sub(row * 4).min(4));
            let dots: u32 = filled().zip(DOTS).flat_map(|(count, dots)| dots.into_iter().take(count)).sum();
            let symbol = match filled().max().unwrap_or(0) {
                0 => break,
                count if theme.is_ascii() => ['_', '.', ':', '#'][count - 1],
                _ => char::from_u32(BLANK + dots).unwrap_or(' '),
            };
            buf[(x, y)].set_char(symbol).set_style(theme.chart(hue, row, area.height.into()));
        }
    }
}
