//! The sizes of the panes with keys and values.

/// Width of the list of keys beside the value.
pub fn keys_width(width: u16) -> u16 {
    (width * 2 / 5).clamp(40, 64)
}

/// Height of the list of keys above the value.
pub fn keys_height(body: u16) -> u16 {
    (body / 2).max(5)
}

/// Columns for the text of the value.
pub fn value_width(width: u16, is_whole_width: bool) -> u16 {
    let kind = if is_whole_width { width } else { width.saturating_sub(keys_width(width)) };
    kind.saturating_sub(4)
}
