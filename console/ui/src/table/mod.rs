//! The state of any list: its filter, order, marks and selection.

pub mod filter;
pub mod list;
pub mod search_texts;
pub mod table_state;
