//! PURE: encodes payloads as one byte for the format number, then postcard.
//!
//! Every service uses it, so that a payload in the format of a later version is refused by its number instead of being
//! misread.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Refusal, RefusalCode};

/// A payload that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("unknown format {found}, this version reads {known}")]
    Format { found: u8, known: u8 },
    #[error("decode a payload: {0}")]
    Bytes(String),
}

impl From<DecodeError> for Refusal {
    fn from(error: DecodeError) -> Self {
        Self::new(RefusalCode::Malformed, error.to_string())
    }
}

/// Encodes a value.
pub fn encode<T: Serialize + ?Sized>(format: u8, value: &T) -> Bytes {
    // Not `to_extend`, which copies a long value byte by byte.
    let written = postcard::to_io(value, vec![format]);
    written.expect("a Vec accepts every byte, and no value has an unknown length").into()
}

/// Decodes a value. Trailing bytes are an error.
pub fn decode<T: DeserializeOwned>(format: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    let (found, rest) = bytes.split_first().ok_or_else(|| DecodeError::Bytes("empty payload".to_owned()))?;
    if *found != format {
        return Err(DecodeError::Format { found: *found, known: format });
    }
    let (value, rest) = postcard::take_from_bytes(rest).map_err(|error| DecodeError::Bytes(error.to_string()))?;
    match rest.len() {
        0 => Ok(value),
        more => Err(DecodeError::Bytes(format!("{more} trailing bytes"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_round_trips_and_malformed_payloads_are_errors() {
        let bytes = encode(1, &(7_u64, "seven"));
        assert_eq!(&bytes[..], b"\x01\x07\x05seven");
        assert_eq!(decode::<(u64, String)>(1, &bytes), Ok((7, "seven".to_owned())));
        assert_eq!(decode::<(u64, String)>(2, &bytes), Err(DecodeError::Format { found: 1, known: 2 }));
        let longer = [&bytes[..], b"!"].concat();
        for garbage in [&bytes[..4], b"", &longer] {
            assert!(matches!(decode::<(u64, String)>(1, garbage), Err(DecodeError::Bytes(_))), "{garbage:?}");
        }
    }
}
