//! Fields that Go encodes in one way as JSON and in another as MessagePack. serde calls the former human-readable.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A time in RFC 3339, as it was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Time(pub String);

impl Default for Time {
    fn default() -> Self {
        Self::from_micros(shared_go::time::ZERO)
    }
}

impl Time {
    pub fn from_micros(micros: i64) -> Self {
        Self(shared_go::time::format(micros))
    }

    pub fn micros(&self) -> Option<i64> {
        shared_go::time::parse(&self.0)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            return out.serialize_str(&self.0);
        }
        out.serialize_bytes(&shared_go::time::to_binary(self.micros().unwrap_or(shared_go::time::ZERO)))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        if input.is_human_readable() {
            return String::deserialize(input).map(Self);
        }
        let time = shared_go::time::from_binary(&input.deserialize_bytes(AnyBytes)?);
        time.map(Self::from_micros).ok_or_else(|| Error::custom("a time does not decode"))
    }
}

/// A Go string, which is a text in most cases and may be any bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByteString(pub Vec<u8>);

impl From<String> for ByteString {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl Serialize for ByteString {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match std::str::from_utf8(&self.0) {
            Ok(text) => out.serialize_str(text),
            Err(_) => out.serialize_bytes(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for ByteString {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_string(AnyBytes).map(Self)
    }
}

/// A `[]byte`: base64 in JSON, and null when it is empty.
pub(crate) mod binary {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, out: S) -> Result<S::Ok, S::Error> {
        if bytes.is_empty() {
            out.serialize_none()
        } else if out.is_human_readable() {
            out.serialize_str(&STANDARD.encode(bytes))
        } else {
            out.serialize_bytes(bytes)
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Bytes, D::Error> {
        if !input.is_human_readable() {
            return null_as_default(input);
        }
        let text: String = null_as_default(input)?;
        shared_go::base64::decode(text.as_bytes()).map(Bytes::from).map_err(Error::custom)
    }
}

/// A hash, kept in base64: Consul accepts any text for it in a request.
pub(crate) mod hash {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(text: &str, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            return out.serialize_str(text);
        }
        out.serialize_bytes(&shared_go::base64::decode(text.as_bytes()).unwrap_or_default())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
        if input.is_human_readable() {
            return null_as_default(input);
        }
        null_as_default::<_, Bytes>(input).map(|bytes| STANDARD.encode(bytes))
    }
}

/// A duration, kept in Go's notation: nanoseconds in MessagePack.
pub(crate) mod duration {
    use shared_go::duration::{format, from_nanos, parse, to_nanos};

    use super::*;

    pub(crate) fn zero() -> String {
        format(from_nanos(0))
    }

    pub(crate) fn serialize<S: Serializer>(text: &str, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() {
            out.serialize_str(text)
        } else {
            out.serialize_i64(parse(text).map_or(0, to_nanos))
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
        if input.is_human_readable() {
            return String::deserialize(input);
        }
        i64::deserialize(input).map(|nanos| format(from_nanos(nanos)))
    }
}

/// A duration, kept in nanoseconds: in Go's notation in JSON, where a number is read too.
pub(crate) mod nanoseconds {
    use serde_json::Value;
    use shared_go::duration::{format, from_nanos, parse, to_nanos};

    use super::*;

    pub(crate) fn serialize<S: Serializer>(nanos: &i64, out: S) -> Result<S::Ok, S::Error> {
        if out.is_human_readable() { out.serialize_str(&format(from_nanos(*nanos))) } else { out.serialize_i64(*nanos) }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<i64, D::Error> {
        match Value::deserialize(input)? {
            Value::String(text) => parse(&text).map(to_nanos).map_err(Error::custom),
            other => null_as_default(other).map_err(Error::custom),
        }
    }
}

pub(crate) fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    input: D,
) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}

/// Reads an empty text as `None`, for a field that JSON omits and MessagePack writes as an empty string.
pub(crate) fn empty_as_none<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(input)?.filter(|text| !text.is_empty()))
}

pub(crate) fn replace_invalid_utf8<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    let ByteString(bytes) = ByteString::deserialize(input)?;
    Ok(String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned()))
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Accepts strings and bytes alike, which are one type in the old specification of MessagePack.
struct AnyBytes;

impl Visitor<'_> for AnyBytes {
    type Value = Vec<u8>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<u8>, E> {
        Ok(text.into())
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.into())
    }
}
