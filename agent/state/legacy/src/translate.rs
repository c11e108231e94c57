//! Reads and writes the types of `schema` in both encodings.

use std::cell::Cell;
use std::fmt;
use std::marker::PhantomData;

use postcard::de_flavors::{Flavor, Slice};
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Error;

/// The deepest nesting of a request. Agents send only two levels: a token around a request, and metadata around its
/// query.
const DEPTH_MAX: u8 = 8;

pub(crate) fn upgrade<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    Ok(agent_codec::encode(&read_positional::<T>(bytes, usize::MAX)?))
}

pub(crate) fn downgrade<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    write_positional(&read_tagged::<T>(bytes, |_| false)?, Vec::new())
}

/// Decodes positional bytes. `room` limits the bytes of numbers, lengths and tags, since one such byte may become
/// dozens in memory, unlike a byte of a string.
pub(crate) fn read_positional<T: DeserializeOwned>(bytes: &[u8], room: usize) -> Result<T, Error> {
    let mut input = postcard::Deserializer::from_flavor(Limited { bytes: Slice::new(bytes), room });
    let value = T::deserialize(&mut input);
    match (value, input.finalize()?) {
        (Ok(value), (0, _)) => Ok(value),
        (Ok(_), _) => Err(Error::Damaged("trailing bytes")),
        (Err(_), (_, 0)) => Err(Error::TooManyValues),
        (Err(error), _) => Err(error.into()),
    }
}

pub(crate) fn write_positional(value: &impl Serialize, head: Vec<u8>) -> Result<Vec<u8>, Error> {
    // `to_io` is used because `to_extend` copies a long value byte by byte.
    Ok(postcard::to_io(value, head)?)
}

/// Fails at a field that `T` lacks, unless `may_omit` accepts its name.
pub(crate) fn read_tagged<T: DeserializeOwned>(bytes: &[u8], may_omit: fn(&str) -> bool) -> Result<T, Error> {
    agent_codec::decode_known(bytes, may_omit).map_err(|error| match error.unknown_field() {
        Some(field) => Error::Field(field.to_owned()),
        None => error.into(),
    })
}

/// A record whose fields differ between the positional and the tagged encoding. Decoding converts it to the form of the
/// other encoding, so that it can then be written in that one.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Dual<P, T> {
    Positional(P),
    Tagged(T),
}

impl<'de, P: Deserialize<'de> + From<T>, T: Deserialize<'de> + From<P>> Deserialize<'de> for Dual<P, T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        // Asking for a tuple tells the encodings apart: postcard, which has no bytes for a tuple itself, presents a
        // sequence, whereas MessagePack presents the map that it finds.
        input.deserialize_tuple(1, DualVisitor(PhantomData))
    }
}

struct DualVisitor<P, T>(PhantomData<(P, T)>);

impl<'de, P: Deserialize<'de> + From<T>, T: Deserialize<'de> + From<P>> Visitor<'de> for DualVisitor<P, T> {
    type Value = Dual<P, T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a record")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Self::Value, A::Error> {
        let record = input.next_element::<P>()?.ok_or_else(|| de::Error::invalid_length(0, &self))?;
        Ok(Dual::Tagged(record.into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, input: A) -> Result<Self::Value, A::Error> {
        Ok(Dual::Positional(T::deserialize(MapAccessDeserializer::new(input))?.into()))
    }
}

/// Decodes the field through which a type contains itself, with a limit of depth. postcard has none, so a few kilobytes
/// from a peer could overflow the stack.
pub(crate) fn limit_nesting<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<T, D::Error> {
    thread_local!(static DEPTH: Cell<u8> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth == DEPTH_MAX {
        return Err(de::Error::custom("nested too deeply"));
    }
    DEPTH.set(depth + 1);
    let value = T::deserialize(input);
    DEPTH.set(depth);
    value
}

/// A postcard input that ends after `room` bytes were read singly, as numbers, lengths and tags are. The bytes of
/// strings do not count.
struct Limited<'a> {
    bytes: Slice<'a>,
    room: usize,
}

impl<'a> Flavor<'a> for Limited<'a> {
    /// The number of unread bytes, and the room that is left.
    type Remainder = (usize, usize);
    type Source = &'a [u8];

    fn pop(&mut self) -> postcard::Result<u8> {
        self.room = self.room.checked_sub(1).ok_or(postcard::Error::DeserializeUnexpectedEnd)?;
        self.bytes.pop()
    }

    fn size_hint(&self) -> Option<usize> {
        self.bytes.size_hint()
    }

    fn try_take_n(&mut self, count: usize) -> postcard::Result<&'a [u8]> {
        self.bytes.try_take_n(count)
    }

    fn finalize(self) -> postcard::Result<Self::Remainder> {
        Ok((self.bytes.finalize()?.len(), self.room))
    }
}
