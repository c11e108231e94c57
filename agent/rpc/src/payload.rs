//! PURE: encodes payloads as one byte for the format number, then postcard.
//!
//! Every service uses it, so that a payload in the format of a later version is refused by its number instead of being
//! misread.

use bytes::Bytes;
use postcard::de_flavors::{Flavor, Slice};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Refusal, RefusalCode};

/// The bytes of numbers, lengths and tags in a request. One of them may become a value of dozens, unlike the bytes of
/// a string. The largest request over HTTP has half as many.
const STRUCTURE_BYTES_MAX: usize = 1 << 20;

/// A payload that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("unknown format {found}, this version reads {known}")]
    Format { found: u8, known: u8 },
    #[error("decode a payload: {0}")]
    Bytes(String),
    #[error("the request has too many values")]
    TooManyValues,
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
    decode_within(format, bytes, usize::MAX)
}

/// Like [`decode`], for a request whose sender is not authorized yet.
pub fn decode_untrusted<T: DeserializeOwned>(format: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    decode_within(format, bytes, STRUCTURE_BYTES_MAX)
}

fn decode_within<T: DeserializeOwned>(format: u8, bytes: &[u8], room: usize) -> Result<T, DecodeError> {
    let (found, rest) = bytes.split_first().ok_or_else(|| DecodeError::Bytes("empty payload".to_owned()))?;
    if *found != format {
        return Err(DecodeError::Format { found: *found, known: format });
    }
    let failed = |error: postcard::Error| DecodeError::Bytes(error.to_string());
    let mut deserializer = postcard::Deserializer::from_flavor(Limited { bytes: Slice::new(rest), room });
    let value = T::deserialize(&mut deserializer);
    match (value, deserializer.finalize().map_err(failed)?) {
        (Ok(value), (0, _)) => Ok(value),
        (Ok(_), (more, _)) => Err(DecodeError::Bytes(format!("{more} trailing bytes"))),
        (Err(_), (_, 0)) => Err(DecodeError::TooManyValues),
        (Err(error), _) => Err(failed(error)),
    }
}

/// An input that ends after `room` bytes were read one by one.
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

    #[test]
    fn an_untrusted_request_may_have_long_values_but_not_many() {
        let long = Bytes::from(vec![0; 2 * STRUCTURE_BYTES_MAX]);
        assert_eq!(decode_untrusted::<Bytes>(1, &encode(1, &long)), Ok(long));
        let many = encode(1, &vec![""; STRUCTURE_BYTES_MAX]);
        assert_eq!(decode_untrusted::<Vec<String>>(1, &many), Err(DecodeError::TooManyValues));
        assert!(decode::<Vec<String>>(1, &many).is_ok());
    }
}
