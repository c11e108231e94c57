//! The rows of the lists that both the console and the web UI have. Each borrows from the data of its front end, which
//! leaves at its default what it cannot know.

pub mod check;
pub mod instance;
pub mod key;
pub mod node;
pub mod service;
pub mod session;

use std::collections::BTreeMap;

use crate::value::Value;

/// Metadata of a node or an instance.
pub type Meta<'a> = Option<&'a BTreeMap<String, String>>;

fn meta(meta: Meta<'_>) -> Value<'_> {
    meta.map_or(Value::Empty, Value::Pairs)
}
