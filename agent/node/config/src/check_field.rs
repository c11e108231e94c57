//! PURE: a row of the table of a check's fields, and the conversions between a [`Check`] and Consul's JSON that follow
//! from the rows. `check_definition` has the table.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use shared_go::unmarshal::{self, Fields, GoType, INT, TEXT, TEXT_LIST, TEXT_LIST_MAP};

use crate::check_definition::{Check, FIELDS};
use crate::key::{Key, Kind, Support, works};

pub struct CheckField {
    /// The name in requests and in the data directory of a Consul agent.
    pub(crate) name: &'static str,
    /// The other names that requests may use.
    aliases: &'static [&'static str],
    slot: Slot,
    /// The key in configuration files.
    pub(crate) key: Key,
}

/// The type of a field, and its place in a [`Check`].
#[derive(Clone, Copy)]
pub(crate) enum Slot {
    Text(fn(&mut Check) -> &mut String),
    Bool(fn(&mut Check) -> &mut bool),
    Int(fn(&mut Check) -> &mut i64),
    Span(fn(&mut Check) -> &mut Duration),
    TextList(fn(&mut Check) -> &mut Vec<String>),
    Header(fn(&mut Check) -> &mut BTreeMap<String, Vec<String>>),
}

impl Slot {
    /// The type in configuration files, and in requests.
    const fn types(self) -> (Kind, GoType) {
        match self {
            Self::Text(_) => (Kind::Text, TEXT),
            Self::Bool(_) => (Kind::Bool, GoType::Bool),
            Self::Int(_) => (Kind::Int, INT),
            Self::Span(_) => (Kind::Duration, GoType::DurationOrEmpty),
            Self::TextList(_) => (Kind::TextList, TEXT_LIST),
            Self::Header(_) => (Kind::Block, TEXT_LIST_MAP),
        }
    }
}

/// `default` and `meaning` are the texts of the reference, as for any [`Key`].
pub(crate) const fn row(
    name: &'static str,
    key: &'static str,
    slot: Slot,
    default: &'static str,
    meaning: &'static str,
) -> CheckField {
    CheckField { name, aliases: &[], slot, key: works(key, slot.types().0, default, meaning) }
}

impl CheckField {
    pub(crate) const fn aliases(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    pub(crate) const fn unneeded(self, why: &'static str) -> Self {
        Self { key: Key { support: Support::Unneeded(why), ..self.key }, ..self }
    }

    pub const fn in_request(&self) -> unmarshal::Field {
        unmarshal::aliased(self.name, self.aliases, self.slot.types().1)
    }
}

impl Check {
    /// Takes the [`FIELDS`] from a decoded request.
    pub fn from_request(given: &Fields) -> Self {
        let mut check = Self::default();
        for CheckField { name, slot, .. } in FIELDS {
            match slot {
                Slot::Text(place) => *place(&mut check) = given.text(name),
                Slot::Bool(place) => *place(&mut check) = given.bool(name),
                Slot::Int(place) => *place(&mut check) = given.number(name),
                Slot::Span(place) => *place(&mut check) = given.duration(name),
                Slot::TextList(place) => *place(&mut check) = given.text_list(name),
                Slot::Header(place) => *place(&mut check) = given.text_lists(name),
            }
        }
        check
    }

    /// Takes the [`FIELDS`] from a definition that a Consul agent has stored. Unknown names are ignored.
    pub fn from_consul_file(given: &Map<String, Value>) -> Result<Self, serde_json::Error> {
        let mut check = Self::default();
        for (name, value) in given {
            let Some(field) = FIELDS.iter().find(|field| field.name == name) else { continue };
            match field.slot {
                Slot::Text(place) => *place(&mut check) = String::deserialize(value)?,
                Slot::Bool(place) => *place(&mut check) = bool::deserialize(value)?,
                Slot::Int(place) => *place(&mut check) = i64::deserialize(value)?,
                Slot::Span(place) => *place(&mut check) = shared_go::duration::from_nanos(i64::deserialize(value)?),
                Slot::TextList(place) => *place(&mut check) = Vec::deserialize(value)?,
                Slot::Header(place) => *place(&mut check) = BTreeMap::deserialize(value)?,
            }
        }
        Ok(check)
    }

    /// Returns all [`FIELDS`] under Consul's names, also the empty ones. `duration` writes each duration.
    pub fn to_consul(&self, duration: fn(Duration) -> Value) -> Map<String, Value> {
        // A slot needs a mutable check.
        let mut check = self.clone();
        let mut value = |slot| match slot {
            Slot::Text(place) => json!(place(&mut check)),
            Slot::Bool(place) => json!(place(&mut check)),
            Slot::Int(place) => json!(place(&mut check)),
            Slot::Span(place) => duration(*place(&mut check)),
            Slot::TextList(place) => json!(place(&mut check)),
            Slot::Header(place) => json!(place(&mut check)),
        };
        FIELDS.iter().map(|field| (field.name.to_owned(), value(field.slot))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_fills_the_field_that_its_key_names() {
        for field in FIELDS {
            let value = match field.slot {
                Slot::Text(_) => json!("a"),
                Slot::Bool(_) => json!(true),
                Slot::Int(_) | Slot::Span(_) => json!(7),
                Slot::TextList(_) => json!(["a"]),
                Slot::Header(_) => json!({"a": ["b"]}),
            };
            let given = Fields::from(json!({field.name: value}));
            let check = Check::from_request(&given);
            assert_ne!(json!(check)[field.key.path], json!(Check::default())[field.key.path], "{}", field.name);
            assert_eq!(Check::from_consul_file(given.as_map()).expect("a valid definition"), check);
            assert_eq!(check.to_consul(|span| shared_go::duration::to_nanos(span).into())[field.name], value);
        }
    }
}
