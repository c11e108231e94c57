//! The Overview, and the problems that need attention.

pub mod attention;
pub(crate) mod focus;
pub mod kind;
pub(crate) mod view;
