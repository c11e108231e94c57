//! The positional formats (postcard) of the releases up to 0.1.0 (commit 5711484). The package is frozen and has its
//! own copies of the types, so that a change of a current record cannot change what old data means.
//!
//! Only reads what those releases stored. An *upgrade* turns positional bytes into the tagged encoding of
//! `agent_codec`, by the names of fields and variants, and knows none of the current types.

pub mod journal;
pub mod log;
mod schema;
pub mod state;

use std::convert::Infallible;

use postcard::{DeserializerError, UnexpectedEnd};
use serde::de::DeserializeOwned;

/// Why bytes cannot be translated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid data of an earlier version: {0}")]
    Positional(#[from] DeserializerError<UnexpectedEnd, Infallible>),
    #[error("invalid data of an earlier version: {0}")]
    Damaged(&'static str),
}

fn read_positional<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let (value, rest) = postcard::take_from_bytes(bytes)?;
    if rest.is_empty() { Ok(value) } else { Err(Error::Damaged("trailing bytes")) }
}
