//! Keys, policies, roles, binding rules and prepared queries as a directory of plain files.
//!
//! [`export`] writes the directory. A [`declaration::Declaration`] is its content, and a [`proposal::Proposal`] the
//! plan that makes a cluster equal to it. `console/plan` and the client's applier do the rest, on a [`store::Objects`].
//!
//! A file has a *logical path*, such as `keys/app/..` or `policies/web.hcl`. Only `file_name` and `tree` know its
//! escaped path on disk.

mod comparison;
mod current;
pub mod declaration;
mod difference;
mod document;
mod error;
pub mod export;
mod file_name;
mod git;
mod last_export;
mod layout;
mod manifest;
pub mod proposal;
pub mod scope;
pub mod store;
#[cfg(test)]
mod tests;
mod tree;
mod unread;

pub use self::error::{Error, FileError};
