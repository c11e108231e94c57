//! The width of text in a terminal, and the editing of one line.

pub(crate) mod markdown;
pub mod text_field;
pub mod text_width;
