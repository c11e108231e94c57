//! The file that `kv export` writes, for `kv import` and the console's plans. Pure.
//!
//! The reader keeps only the text and one entry. A tree of JSON values would take up to seventy times the file's size.

use std::fmt;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// The size limit of a file: twice the largest response that `kv export` reads.
pub const BYTES_MAX: u64 = 1 << 30;

/// A JSON list of objects.
#[derive(Debug)]
pub struct Export<'a> {
    text: &'a str,
    count: usize,
}

/// An exported key.
#[derive(Debug, Default, Serialize)]
pub struct Entry {
    pub key: String,
    pub flags: Option<u64>,
    /// The value in Base64. Responses of the HTTP API have `null` for an empty one.
    pub value: Option<String>,
}

/// Why the input is not a valid export. Entries are counted from 1. The texts may quote the file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}", if .0.is_eof() { "unexpected end of JSON input".to_owned() } else { .0.to_string() })]
    NoList(serde_json::Error),
    #[error("entry {number}: {cause}")]
    Entry { number: usize, cause: String },
    /// Keys from several namespaces or partitions would overwrite each other here. `kind` says which of the two it is.
    #[error("entry {number}: key {key} is in the {kind} {name}, a feature of Consul Enterprise: remove that field")]
    Enterprise { number: usize, key: String, kind: &'static str, name: String },
}

impl<'a> Export<'a> {
    /// Checks the syntax, but not yet the fields of the entries.
    pub fn parse(text: &'a str) -> Result<Self, Error> {
        // Like Go, check the syntax of the whole text before the types.
        serde_json::from_str::<IgnoredAny>(text).map_err(Error::NoList)?;
        let count = serde_json::from_str::<Vec<AnyObject>>(text).map_err(Error::NoList)?.len();
        Ok(Self { text, count })
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// The entries in their order. An error is the last item.
    pub fn entries(&self) -> impl Iterator<Item = Result<Entry, Error>> {
        let mut rest = self.text;
        (1..=self.count).map_while(move |number| {
            // Only white space, a bracket and a comma can precede an entry.
            let start = &rest[rest.find('{')?..];
            let mut objects = serde_json::Deserializer::from_str(start).into_iter::<Fields>();
            let fields = objects.next()?;
            let entry = fields.map_err(|cause| Error::Entry { number, cause: without_position(&cause) });
            let entry = entry.and_then(|fields| fields.into_entry(number));
            rest = if entry.is_ok() { &start[objects.byte_offset()..] } else { "" };
            Some(entry)
        })
    }
}

/// The text of an error without its position, which counts from the start of the entry.
fn without_position(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.as_str(), |(cause, _)| cause).to_owned()
}

/// An object whose fields are skipped. It has no size, so a list of them takes no memory.
struct AnyObject;

impl<'de> Deserialize<'de> for AnyObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self)
    }
}

impl<'de> Visitor<'de> for AnyObject {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self, A::Error> {
        IgnoredAny.visit_map(map).map(|_| self)
    }
}

#[derive(Default)]
struct Fields {
    entry: Entry,
    namespace: Option<String>,
    partition: Option<String>,
}

impl Fields {
    fn into_entry(self, number: usize) -> Result<Entry, Error> {
        for (kind, name) in [("namespace", self.namespace), ("partition", self.partition)] {
            if let Some(name) = name.filter(|name| !matches!(name.as_str(), "" | "default")) {
                return Err(Error::Enterprise { number, key: self.entry.key, kind, name });
            }
        }
        Ok(self.entry)
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            // Consul: the names of JSON fields match regardless of case.
            match name.to_lowercase().as_str() {
                "key" => self.entry.key = map.next_value()?,
                "flags" => self.entry.flags = map.next_value()?,
                "value" => self.entry.value = map.next_value()?,
                "namespace" => self.namespace = map.next_value()?,
                "partition" => self.partition = map.next_value()?,
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(text: &str) -> Result<Vec<Entry>, Error> {
        Export::parse(text)?.entries().collect()
    }

    #[test]
    fn entries_are_read_in_their_order() {
        let json = r#" [ {"key":"é{","flags":3,"value":"aGk="} , {"Key":"b","Flags":null,"Value":null,"x":[{}]} ]"#;
        let read = entries(json).expect("read");
        let [first, second] = read.as_slice() else { panic!("{} entries", read.len()) };
        assert_eq!((&*first.key, first.flags, first.value.as_deref()), ("é{", Some(3), Some("aGk=")));
        assert_eq!((&*second.key, second.flags, &second.value), ("b", None, &None));
    }

    #[track_caller]
    fn refused(text: &str, reason: &str) {
        assert_eq!(entries(text).map(|read| read.len()).expect_err(reason).to_string(), reason);
    }

    #[test]
    fn an_invalid_export_is_refused_with_the_position() {
        refused("[", "unexpected end of JSON input");
        refused("[{\"flags\":\"x\"}]", "entry 1: invalid type: string \"x\", expected u64");
        refused(r#"[["app/env",0,"prod"]]"#, "invalid type: sequence, expected a map at line 1 column 1");
        refused(
            r#"[{"key":"a","namespace":"default"},{"KEY":"a","Namespace":"x"}]"#,
            "entry 2: key a is in the namespace x, a feature of Consul Enterprise: remove that field",
        );
    }
}
