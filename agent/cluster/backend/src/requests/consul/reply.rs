//! PURE: decodes the replies of HashiCorp's servers to reads: Consul's `QueryMeta`, and one field with the rows.

use std::fmt;
use std::marker::PhantomData;

use agent_rpc::msgpack::{DecodeError, decode_with};
use agent_store::InvalidRecord;
use serde::Deserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, IgnoredAny, MapAccess, Visitor};

use crate::requests::Reply;

/// A reply that is not understood.
#[derive(Debug, thiserror::Error)]
pub enum ReplyError {
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the ID {0:?} is not a UUID")]
    Id(String),
    #[error(transparent)]
    Record(#[from] InvalidRecord),
    /// Rows that do not form a state.
    #[error("{0}")]
    Rows(String),
}

/// Decodes a reply with the field `name`. One that is absent or nil is `T::default()`.
pub(crate) fn field<T: DeserializeOwned + Default>(body: &[u8], name: &'static str) -> Result<Reply<T>, ReplyError> {
    Ok(decode_with(Field(name, PhantomData), body)?)
}

/// Decodes a reply whose field `name` is a list, and converts each row.
pub(crate) fn rows<T: DeserializeOwned, U>(
    body: &[u8],
    name: &'static str,
    convert: impl FnMut(T) -> Result<U, InvalidRecord>,
) -> Result<Reply<Vec<U>>, ReplyError> {
    let convert_all = |rows: Vec<T>| rows.into_iter().map(convert).collect::<Result<_, _>>();
    field(body, name)?.try_map(convert_all).map_err(ReplyError::Record)
}

/// Decodes a reply whose field `name` is one row or nil, and converts it.
pub(crate) fn row<T: DeserializeOwned, U>(
    body: &[u8],
    name: &'static str,
    convert: impl FnOnce(T) -> Result<U, InvalidRecord>,
) -> Result<Reply<Option<U>>, ReplyError> {
    field::<Option<T>>(body, name)?.try_map(|row| row.map(convert).transpose()).map_err(ReplyError::Record)
}

/// Converts Consul's `LastContact`.
pub(crate) fn to_millis(nanos: i64) -> u64 {
    u64::try_from(nanos).unwrap_or(0) / 1_000_000
}

struct Field<T>(&'static str, PhantomData<T>);

impl<'de, T: DeserializeOwned + Default> DeserializeSeed<'de> for Field<T> {
    type Value = Reply<T>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Reply<T>, D::Error> {
        input.deserialize_map(self)
    }
}

impl<'de, T: DeserializeOwned + Default> Visitor<'de> for Field<T> {
    type Value = Reply<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a reply with {}", self.0)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Reply<T>, A::Error> {
        let mut reply = Reply { known_leader: false, ..Reply::without_index(T::default()) };
        while let Some(name) = map.next_key::<String>()? {
            match &*name {
                // Consul: a blocking query with index 0 would return at once.
                "Index" => reply.index = map.next_value::<u64>()?.max(1),
                "KnownLeader" => reply.known_leader = map.next_value()?,
                "LastContact" => reply.last_contact_ms = to_millis(map.next_value()?),
                "ResultsFilteredByACLs" => reply.is_filtered = map.next_value()?,
                _ if name == self.0 => reply.answer = map.next_value::<Option<T>>()?.unwrap_or_default(),
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(reply)
    }
}
