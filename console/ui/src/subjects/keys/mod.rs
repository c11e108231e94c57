//! The key-value store: folders, values, their versions, backups and restores.

pub mod actions;
pub mod backup;
mod detail;
pub mod diff;
pub(crate) mod editor;
pub mod kind;
pub mod layout;
pub mod plan;
pub mod restore;
pub(crate) mod secret;
pub mod state;
pub mod value_text;
pub mod versions;
pub(crate) mod view;
