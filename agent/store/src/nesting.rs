//! Limits the depth of recursive types while they are decoded. postcard has no such limit, so that a few kilobytes
//! from a peer could overflow the stack.

use std::cell::Cell;

use serde::de::{Deserialize, Deserializer, Error};

/// Agents send two levels: a token around a request, and metadata around its query.
const DEPTH_MAX: u8 = 8;

/// For `#[serde(deserialize_with)]` on the field through which a type contains itself.
pub fn limit_nesting<'de, D: Deserializer<'de>, T: Deserialize<'de>>(input: D) -> Result<T, D::Error> {
    thread_local!(static DEPTH: Cell<u8> = const { Cell::new(0) });
    let depth = DEPTH.get();
    if depth == DEPTH_MAX {
        return Err(Error::custom("nested too deeply"));
    }
    DEPTH.set(depth + 1);
    let value = T::deserialize(input);
    DEPTH.set(depth);
    value
}
