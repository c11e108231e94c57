//! The width of text in a terminal, and the editing of one line.

pub mod text_field;
pub mod text_width;
