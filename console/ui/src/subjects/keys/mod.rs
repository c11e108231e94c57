//! The key-value store: folders, values, their versions, backups and restores.

pub mod actions;
pub mod backup;
mod detail;
pub(crate) mod editor;
pub mod kind;
pub mod layout;
mod plan_view;
pub mod restore;
pub(crate) mod secret;
pub mod versions;
pub(crate) mod view;
