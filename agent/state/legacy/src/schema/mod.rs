//! The types of release 5711484, without their comments. Those of a8fd702 are the same with fewer variants.
//!
//! The order of fields and variants is the positional format, their names are the tagged one.

/// Derives for each type that it is read from the positional format, and written in the tagged one.
macro_rules! frozen {
    ($($item:item)*) => {
        $(#[derive(serde::Serialize, serde::Deserialize)] $item)*
    };
}

pub(crate) mod command;
pub(crate) mod packed;
pub(crate) mod raft;
pub(crate) mod record;

type Texts = std::collections::BTreeMap<String, String>;
