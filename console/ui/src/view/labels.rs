//! Texts that several views use for the same values.

use std::borrow::Cow;

use shared_text::format;
use shared_time::WallTime;

use super::Scene;
use crate::text_width;

/// The time since `since`, or `?` if that is unknown.
pub(crate) fn age(scene: Scene<'_>, since: Option<WallTime>) -> Cow<'static, str> {
    since.map_or(Cow::Borrowed("?"), |at| format::age_whole(scene.model.now.micros_since(at)).into())
}

/// The width of the longest name, within bounds.
pub(crate) fn column_width<'a>(names: impl Iterator<Item = &'a str>, min: u16, max: u16) -> u16 {
    let longest = names.map(|name| text_width::of(&format::clean(name))).max().unwrap_or(0);
    u16::try_from(longest).unwrap_or(max).clamp(min, max)
}
