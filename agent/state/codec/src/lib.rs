//! The encoding of the Raft log, of snapshots and of calls between agents: MessagePack with named fields and variants.
//!
//! Names are the tags. The order of fields and variants does not matter, and unknown fields are skipped.
//! A new field has `#[serde(default, skip_serializing_if = "is_default")]`; a renamed one keeps its name on disk with
//! `#[serde(rename)]`. Consul's RPC and archives have the same encoding.
//!
//! The package has its own serializer and deserializer because rmp-serde compiles the dispatch on all types into the
//! decoder of each record.

mod deserializer;
mod error;
mod raw;
mod reader;
mod serializer;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use serde::de::DeserializeSeed;
use serde::{Deserialize, Serialize};

pub use self::error::DecodeError;
pub use self::raw::Raw;
use self::reader::Reader;
use self::serializer::Writer;

/// The initial capacity of a buffer: enough for most commands and messages, so that it does not grow.
const BYTES_EXPECTED: usize = 512;

pub fn encode(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(BYTES_EXPECTED);
    append(value, &mut bytes);
    bytes
}

pub fn append(value: &(impl Serialize + ?Sized), bytes: &mut Vec<u8>) {
    let mut writer = Writer::after(std::mem::take(bytes));
    let Ok(()) = value.serialize(&mut writer);
    *bytes = writer.finish();
}

/// Decodes the value at the beginning of `bytes`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    T::deserialize(&mut Reader::new(bytes))
}

pub fn decode_seed<'a, S: DeserializeSeed<'a>>(seed: S, bytes: &'a [u8]) -> Result<S::Value, DecodeError> {
    seed.deserialize(&mut Reader::new(bytes))
}

/// Fails for a value that is nested so deeply that it could not be decoded once it is wrapped in a message or record.
pub fn check_depth(bytes: &[u8]) -> Result<(), DecodeError> {
    const ENVELOPE_LEVELS: u8 = 16;
    Reader::new(bytes).check_depth(ENVELOPE_LEVELS)
}

/// Whether a value is its type's default, for `skip_serializing_if`. A record whose new fields are unset then keeps the
/// bytes that it had before them, which earlier versions read in full.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
