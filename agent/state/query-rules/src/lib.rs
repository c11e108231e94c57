//! PURE: the meaning of a prepared query: what a template stands for, and the instances that it selects.
//!
//! These rules are a package of their own because two layers need them: `agent-prepared-query` executes queries by
//! them, and `agent-backend` limits the token of a query to what they select.

mod interpolation;
mod selection;
mod template;

pub use self::selection::{move_to_front, select};
pub use self::template::{TemplateError, render};
