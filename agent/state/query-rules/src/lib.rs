//! PURE: the meaning of a prepared query: what a template stands for, and the instances that it selects.
//! `prepared_query` executes queries by it, and `backend` limits the token of a query to it.

mod interpolation;
mod selection;
mod template;

pub use self::selection::{move_to_front, select};
pub use self::template::{TemplateError, render};
