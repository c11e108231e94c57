//! PURE: the messages of Consul's RPC, MessagePack in which strings and bytes are one type.
//!
//! Requests and answers follow each other without lengths, so [`Scan`] finds the end of a message while its bytes
//! arrive. Missing fields have Go's zero value, unknown ones are ignored.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeOwned, DeserializeSeed, Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// The deepest nesting of lists and maps. Consul's messages have fewer than ten levels.
const DEPTH_MAX: usize = 64;
/// Room for the levels of a usual message, so that a scan allocates once.
const DEPTH_EXPECTED: usize = 16;

/// The empty map. It is the body of an answer that has no result, and of an answer that reports an error.
pub const EMPTY: [u8; 1] = [0x80];

/// Why the end of a message cannot be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("unknown type {0:#04x}")]
    Type(u8),
    #[error("lists and maps are nested too deeply")]
    Depth,
}

/// Finds the end of a message that arrives in pieces.
#[derive(Debug)]
pub struct Scan {
    /// The position of the next value.
    at: usize,
    /// The values that are missing in each open list or map.
    missing: Vec<u64>,
    values: usize,
}

impl Default for Scan {
    fn default() -> Self {
        let mut missing = Vec::with_capacity(DEPTH_EXPECTED);
        missing.push(1);
        Self { at: 0, missing, values: 0 }
    }
}

impl Scan {
    /// The number of values so far.
    pub fn values(&self) -> usize {
        self.values
    }

    /// Returns the length of the message at the beginning of `bytes`, or None if more bytes are needed. Each call must
    /// pass the same bytes as the last one, with any new bytes appended.
    pub fn end(&mut self, bytes: &[u8]) -> Result<Option<usize>, Malformed> {
        while let Some(missing) = self.missing.last_mut() {
            if *missing == 0 {
                self.missing.pop();
                continue;
            }
            let rest = bytes.get(self.at..).unwrap_or_default();
            let Some((length, values)) = measure(rest)? else { return Ok(None) };
            let Some(length) = usize::try_from(length).ok().filter(|length| *length <= rest.len()) else {
                return Ok(None);
            };
            *missing -= 1;
            self.at += length;
            self.values += 1;
            if values > 0 {
                self.missing.push(values);
            }
            if self.missing.len() > DEPTH_MAX {
                return Err(Malformed::Depth);
            }
        }
        Ok(Some(self.at))
    }
}

/// The length of a value, and the number of values that follow as its contents. None: its head is incomplete.
fn measure(bytes: &[u8]) -> Result<Option<(u64, u64)>, Malformed> {
    let Some((marker, rest)) = bytes.split_first() else { return Ok(None) };
    let width = match marker {
        0xc4 | 0xd9 => 1,
        0xc5 | 0xda | 0xdc | 0xde => 2,
        0xc6 | 0xdb | 0xdd | 0xdf => 4,
        _ => 0,
    };
    let Some(count) = rest.get(..width) else { return Ok(None) };
    let count = count.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    let head = 1 + width as u64;
    Ok(Some(match marker {
        0x00..=0x7f | 0xe0..=0xff | 0xc0 | 0xc2 | 0xc3 => (head, 0),
        0x80..=0x8f => (head, 2 * u64::from(marker & 0x0f)),
        0x90..=0x9f => (head, u64::from(marker & 0x0f)),
        0xa0..=0xbf => (head + u64::from(marker & 0x1f), 0),
        0xc4..=0xc6 | 0xd9..=0xdb => (head + count, 0),
        0xcc | 0xd0 => (2, 0),
        0xcd | 0xd1 => (3, 0),
        0xca | 0xce | 0xd2 => (5, 0),
        0xcb | 0xcf | 0xd3 => (9, 0),
        0xdc | 0xdd => (head, count),
        0xde | 0xdf => (head, 2 * count),
        // Extensions, which Consul never sends.
        0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => return Err(Malformed::Type(*marker)),
    }))
}

/// A message that does not have the expected shape.
#[derive(Debug, thiserror::Error)]
#[error("msgpack decode error: {0}")]
pub struct DecodeError(agent_codec::DecodeError);

pub fn decode<T: DeserializeOwned>(message: &[u8]) -> Result<T, DecodeError> {
    decode_with(PhantomData, message)
}

pub fn decode_with<'de, S: DeserializeSeed<'de>>(seed: S, message: &'de [u8]) -> Result<S::Value, DecodeError> {
    agent_codec::decode_seed(seed, message).map_err(DecodeError)
}

pub fn encode(value: &(impl Serialize + ?Sized)) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(&mut bytes, value);
    bytes
}

fn append(bytes: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    agent_codec::append(value, bytes);
}

/// Splits the first value off.
pub fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    match measure(bytes).ok()?? {
        (length, 0) => bytes.split_at_checked(usize::try_from(length).ok()?),
        _ => Some(bytes.split_at(Scan::default().end(bytes).ok()??)),
    }
}

/// The names and values of a map, still encoded. Finds several fields with one pass over the map.
#[derive(Default)]
pub struct Fields<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Fields<'a> {
    /// Returns None unless `map` begins with a whole map.
    pub fn of(map: &'a [u8]) -> Option<Self> {
        if !matches!(map.first()?, 0x80..=0x8f | 0xde | 0xdf) {
            return None;
        }
        let (head, count) = measure(map).ok()??;
        let mut rest = map.get(head as usize..)?;
        let mut fields = Vec::new();
        for _ in 0..count / 2 {
            let (name, after) = split(rest)?;
            let (value, after) = split(after)?;
            fields.push((name, value));
            rest = after;
        }
        Some(Self(fields))
    }

    pub fn get(&self, name: &str) -> Option<&'a [u8]> {
        self.0.iter().find(|(found, _)| is_named(found, name)).map(|(_, value)| *value)
    }
}

fn is_named(encoded: &[u8], name: &str) -> bool {
    // Compares the raw bytes first, so that most names need not be decoded.
    encoded.ends_with(name.as_bytes()) && decode::<String>(encoded).is_ok_and(|found| found == name)
}

/// One field of a map, still encoded.
pub fn field<'a>(map: &'a [u8], name: &str) -> Option<&'a [u8]> {
    Fields::of(map)?.get(name)
}

/// The map with this value in one field, and all others as they are.
pub fn with_field(map: &[u8], name: &str, value: &(impl Serialize + ?Sized)) -> Option<Vec<u8>> {
    let Fields(mut others) = Fields::of(map)?;
    others.retain(|(found, _)| !is_named(found, name));
    let mut out = [&[0xde][..], &u16::try_from(others.len() + 1).ok()?.to_be_bytes()].concat();
    for (name, value) in others {
        out.extend_from_slice(name);
        out.extend_from_slice(value);
    }
    append(&mut out, name);
    append(&mut out, value);
    Some(out)
}

/// The encoded values of a list.
pub fn items(list: &[u8]) -> Option<Vec<&[u8]>> {
    let ([0x90..=0x9f, values @ ..] | [0xdc, _, _, values @ ..] | [0xdd, _, _, _, _, values @ ..]) = list else {
        return None;
    };
    let mut items = Vec::new();
    let mut rest = values;
    while !rest.is_empty() {
        let (item, after) = split(rest)?;
        items.push(item);
        rest = after;
    }
    Some(items)
}

/// A list of values that are encoded already.
pub fn list(values: &[&[u8]]) -> Vec<u8> {
    [&list_header(values.len())[..], &values.concat()].concat()
}

fn list_header(count: usize) -> [u8; 5] {
    let [a, b, c, d] = (count as u32).to_be_bytes();
    [0xdd, a, b, c, d]
}

/// Writes a struct field by field.
pub struct StructWriter(Vec<u8>);

impl Default for StructWriter {
    fn default() -> Self {
        Self(EMPTY.to_vec())
    }
}

impl StructWriter {
    pub fn field(mut self, name: &str, value: &(impl Serialize + ?Sized)) -> Self {
        self.count_field();
        append(&mut self.0, name);
        append(&mut self.0, value);
        self
    }

    /// Adds a value that is MessagePack already.
    pub fn encoded_field(mut self, name: &str, value: &[u8]) -> Self {
        self.count_field();
        append(&mut self.0, name);
        self.0.extend_from_slice(value);
        self
    }

    /// Adds a list of `count` values that are MessagePack already.
    pub fn encoded_list(self, name: &str, count: usize, values: &[u8]) -> Self {
        let mut out = self.encoded_field(name, &list_header(count));
        out.0.extend_from_slice(values);
        out
    }

    pub fn finish(self) -> Vec<u8> {
        self.0
    }

    /// Counts a new field in the head of the map, which has one byte for up to 15 fields, and three for more.
    fn count_field(&mut self) {
        match &mut self.0[..] {
            [marker @ 0x80..0x8f, ..] => *marker += 1,
            [0xde, high, low, ..] => [*high, *low] = (u16::from_be_bytes([*high, *low]) + 1).to_be_bytes(),
            _ => drop(self.0.splice(..1, [0xde, 0, 16])),
        }
    }
}

/// A value of any shape. Bytes that are not UTF-8 are replaced. Floats without a fraction become integers, as Go shows
/// them: Consul's agents send every number of an open map as a float.
#[derive(Debug, Default, PartialEq)]
pub struct Json(pub Value);

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue).map(Self)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        let is_integer = value.fract() == 0.0 && value.abs() < 1e15;
        Ok(if is_integer { (value as i64).into() } else { value.into() })
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Value, E> {
        Ok(String::from_utf8_lossy(bytes).into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(Json(value)) = list.next_element()? {
            values.push(value);
        }
        Ok(values.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some((Json(name), Json(value))) = map.next_entry()? {
            let Value::String(name) = name else { return Err(A::Error::custom("the name of a field is no string")) };
            fields.insert(name, value);
        }
        Ok(fields.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_struct_may_have_any_number_of_fields() {
        for count in [0, 15, 16, 17, 300] {
            let written =
                (0..count).fold(StructWriter::default(), |out, number| out.field(&number.to_string(), &number));
            let expected: Map<_, _> = (0..count).map(|number| (number.to_string(), number.into())).collect();
            assert_eq!(written.finish(), encode(&expected));
        }
    }

    #[test]
    fn a_field_is_replaced_wherever_it_occurs_and_the_others_stay() {
        let map = StructWriter::default().field("Token", "a").field("Key", &[1, 2]).field("Token", "b").finish();
        let changed = with_field(&map, "Token", "").expect("a map");
        assert_eq!(decode::<Value>(&changed).expect("valid"), serde_json::json!({"Key": [1, 2], "Token": ""}));
        assert_eq!(field(&changed, "Token"), Some(&encode("")[..]));
        for invalid in [&map[..map.len() - 1], &[], &[0x91, 0], &[0xdf, 255, 255, 255, 255]] {
            assert_eq!(with_field(invalid, "Token", ""), None);
        }
    }

    use super::*;

    /// A nested value with every way to write a length.
    fn value() -> Value {
        let text = |length| "x".repeat(length);
        let list: Vec<u64> = (0..40).map(|bits| 1 << bits).collect();
        json!({"a": [text(5), text(40), text(300), text(70_000)], "b": list, "c": {"d": null, "e": -5, "f": 1.5}, "g": true})
    }

    #[test]
    fn a_message_ends_at_the_same_place_in_whatever_pieces_it_arrives() {
        let message = encode(&value());
        let followed = [&message[..], &EMPTY].concat();
        assert_eq!(Scan::default().end(&followed), Ok(Some(message.len())));
        let mut scan = Scan::default();
        for end in 0..message.len() {
            assert_eq!(scan.end(&message[..end]), Ok(None), "{end}");
        }
        assert_eq!(scan.end(&message), Ok(Some(message.len())));
        assert_eq!(decode(&message).ok(), Some(Json(value())));
    }

    #[test]
    fn extensions_and_bottomless_lists_are_refused() {
        assert_eq!(Scan::default().end(&[0xc7, 1, 1, 1]), Err(Malformed::Type(0xc7)));
        assert_eq!(Scan::default().end(&[0x91; 100]), Err(Malformed::Depth));
        // With a forged length, the scan merely waits for more bytes.
        assert_eq!(Scan::default().end(&[0xdf, 0xff, 0xff, 0xff, 0xff, 0x01]), Ok(None));
    }

    #[test]
    fn numbers_and_bytes_are_shown_as_by_go() {
        let message = [&[0x93, 0xcb][..], &5.0_f64.to_be_bytes(), &[0xcb], &0.5_f64.to_be_bytes(), b"\xa2\xffx"];
        assert_eq!(decode(&message.concat()).ok(), Some(Json(json!([5, 0.5, "\u{fffd}x"]))));
    }
}
