//! The answer to an operator's question, such as `who-may` or `dns`: a summary, and rows that link to objects.

pub(crate) mod delete;
pub mod kind;
mod view;
