//! The positional formats (postcard) of the releases up to 0.1.0 (commit 5711484). The package is frozen and has its
//! own copies of the types, so that a change of a current record cannot change what old data means.
//!
//! Translates bytes to bytes, by the names of fields and variants, and knows none of the current types. An *upgrade*
//! turns positional bytes into the tagged encoding of `agent_codec`, a *downgrade* does the reverse. The downgrade of a
//! request or a record fails if it has a field that those releases lack; that of a response omits it.

pub mod journal;
pub mod log;
pub mod rpc;
mod schema;
pub mod state;
mod translate;

/// The newest format of the replicated state that the releases with positional formats read.
pub const STATE_FORMAT: u32 = 3;

/// Why bytes cannot be translated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid data of an earlier version: {0}")]
    Positional(#[from] postcard::Error),
    #[error("invalid data of an earlier version: {0}")]
    Damaged(&'static str),
    #[error("the request has too many values")]
    TooManyValues,
    /// The tagged data has a variant that the old releases lack, or is damaged.
    #[error("earlier versions cannot read this: {0}")]
    Tagged(#[from] agent_codec::DecodeError),
    #[error("earlier versions do not know the field `{0}`")]
    Field(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}
