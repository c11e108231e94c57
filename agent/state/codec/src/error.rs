//! The error of decoding. It has the size of a pointer, which keeps the results of all visitors small.

use std::fmt::Display;

/// The bytes are not a value of the expected type.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DecodeError(Box<Cause>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Cause {
    #[error("unexpected end of the input")]
    Incomplete,
    #[error("unsupported type {0:#04x}")]
    UnsupportedType(u8),
    #[error("invalid type: {found}, expected {expected}")]
    Type { found: &'static str, expected: &'static str },
    #[error("lists and maps are nested too deeply")]
    Depth,
    #[error("a list or map has {0} entries too many")]
    Surplus(u32),
    /// The `Deserialize` implementation of the target type has rejected the value, with this message.
    #[error("{0}")]
    Refused(String),
}

impl From<Cause> for DecodeError {
    #[cold]
    fn from(cause: Cause) -> Self {
        Self(Box::new(cause))
    }
}

impl serde::de::Error for DecodeError {
    #[cold]
    fn custom<T: Display>(message: T) -> Self {
        Cause::Refused(message.to_string()).into()
    }
}
