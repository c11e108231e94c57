//! The width of a column of names.

use shared_text::format;

use crate::text::text_width;

/// The width of the longest name, within bounds.
pub(crate) fn column_width<'a>(names: impl Iterator<Item = &'a str>, min: u16, max: u16) -> u16 {
    let longest = names.map(|name| text_width::of(&format::clean(name))).max().unwrap_or(0);
    u16::try_from(longest).unwrap_or(max).clamp(min, max)
}
