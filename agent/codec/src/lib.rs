//! The encoding of the Raft log, of snapshots and of calls between agents: MessagePack with named fields and variants.
//!
//! Names are the tags. The order of fields and variants does not matter, and unknown fields are skipped.
//! A new field has `#[serde(default, skip_serializing_if = "is_default")]`; a renamed one keeps its name on disk with
//! `#[serde(rename)]`.

use serde::{Deserialize, Serialize};

/// Lists and maps within each other. Protects the stack; the deepest message has about 20 levels.
const DEPTH_MAX: usize = 64;

/// The bytes are not a value of the expected type.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct DecodeError(#[from] rmp_serde::decode::Error);

pub fn encode(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(128);
    append(value, &mut bytes);
    bytes
}

pub fn append(value: &(impl Serialize + ?Sized), bytes: &mut Vec<u8>) {
    rmp_serde::encode::write_named(bytes, value).expect("a Vec accepts every byte, and no value has 4 GiB");
}

/// Decodes the value at the beginning of `bytes`.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, DecodeError> {
    let mut input = rmp_serde::Deserializer::from_read_ref(bytes);
    input.set_max_depth(DEPTH_MAX);
    Ok(T::deserialize(&mut input)?)
}

/// For `skip_serializing_if`. A record without its new fields has the bytes that it had before them, which earlier
/// versions read whole.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before {
        key: String,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        #[serde(default, skip_serializing_if = "is_default")]
        added: u64,
        key: String,
    }

    #[test]
    fn versions_with_and_without_a_field_read_each_other() {
        let (before, after) = (Before { key: "k".to_owned() }, |added| After { added, key: "k".to_owned() });
        assert_eq!(encode(&before), b"\x81\xa3key\xa1k");
        assert_eq!(encode(&after(0)), encode(&before));
        assert_eq!(decode::<After>(&encode(&before)).expect("decodes"), after(0));
        assert_eq!(decode::<Before>(&encode(&after(7))).expect("decodes"), before);
    }

    #[test]
    fn an_unknown_field_cannot_overflow_the_stack() {
        let nested = |depth: usize| [&b"\x82\xa3key\xa1k\xa1x"[..], &[0x91].repeat(depth), &[0]].concat();
        assert!(decode::<Before>(&nested(10)).is_ok());
        assert!(decode::<Before>(&nested(100_000)).is_err());
    }

    #[test]
    fn a_forged_length_is_an_error() {
        assert!(decode::<Vec<u64>>(b"\xdd\xff\xff\xff\xff").is_err());
        assert!(decode::<String>(b"\xdb\xff\xff\xff\xff").is_err());
    }
}
