//! The Overview, and the problems that need attention.

pub mod attention;
pub mod kind;
pub(crate) mod view;
