//! Compatibility between versions, limits, and the comparison with rmp-serde.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::testing::{Marker, Sample, check_bytes, check_value};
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
    let before = Before { key: "k".to_owned() };
    let after = |added| After { added, key: "k".to_owned() };
    assert_eq!(encode(&before), b"\x81\xa3key\xa1k");
    assert_eq!(encode(&after(0)), encode(&before));
    assert_eq!(decode::<After>(&encode(&before)).expect("decodes"), after(0));
    assert_eq!(decode::<Before>(&encode(&after(7))).expect("decodes"), before);
}

#[test]
fn an_unknown_field_cannot_overflow_the_stack() {
    let nested = |depth: usize| [&b"\x82\xa3key\xa1k\xa1x"[..], &[0x91].repeat(depth), &[0]].concat();
    assert!(decode::<Before>(&nested(100_000)).is_ok());
}

#[test]
fn a_forged_length_is_an_error() {
    assert!(decode::<Vec<u64>>(b"\xdd\xff\xff\xff\xff").is_err());
    assert!(decode::<String>(b"\xdb\xff\xff\xff\xff").is_err());
}

#[test]
fn a_recursive_type_cannot_overflow_the_stack() {
    let nested = |depth: usize| [&b"\x81\xa4List\x91".repeat(depth)[..], b"\xa4Unit"].concat();
    assert!(decode::<Sample>(&nested(10)).is_ok());
    let error = decode::<Sample>(&nested(100_000)).expect_err("too deep");
    assert_eq!(error.to_string(), "lists and maps are nested too deeply");
}

#[test]
fn the_forms_of_go_are_read() {
    assert_eq!(decode::<u64>(b"\xd1\x01\x00").expect("a positive int16"), 256);
    assert_eq!(decode::<f64>(b"\x07").expect("an integer"), 7.0);
    assert_eq!(decode::<String>(b"\xc4\x01a").expect("bytes"), "a");
    assert_eq!(decode::<&[u8]>(b"\xa1\xff").expect("a string that is not UTF-8"), [0xff]);
    assert!(decode::<u64>(b"\xff").is_err());
    assert!(decode::<u8>(b"\xcd\x01\x00").is_err());
}

fn sample() -> impl Strategy<Value = Sample> {
    let leaf =
        prop_oneof![
            Just(Sample::Unit),
            (any::<(u8, u32, u64, i16, i64, u128)>(), 0..64).prop_map(|((a, b, c, d, e, f), shift)| Sample::Numbers(
                a,
                b,
                c >> shift,
                d,
                e >> shift,
                f
            )),
            any::<(f32, f64)>().prop_map(|(a, b)| Sample::Floats(a, b)),
            (".{0,300}", any::<char>()).prop_map(|(text, letter)| Sample::Text(text, letter)),
            any::<(std::net::IpAddr, std::time::Duration, [u8; 3])>()
                .prop_map(|(address, span, bytes)| Sample::Library(address, span, bytes, Marker, ())),
            (any::<u64>(), btree_map("[a-j]{1,3}", vec(any::<i64>(), 0..3), 0..20))
                .prop_map(|(known, others)| Sample::Flattened { known, others }),
        ];
    leaf.prop_recursive(3, 30, 20, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..20).prop_map(Sample::List),
            (any::<bool>(), prop::option::of(inner), btree_map(".{0,4}", any::<Option<i64>>(), 0..20))
                .prop_map(|(flag, inner, map)| Sample::Struct { flag, inner: inner.map(Box::new), map }),
        ]
    })
}

proptest! {
    #[test]
    fn values_and_their_damaged_bytes_are_treated_as_by_rmp_serde(
        value in sample(),
        changes in vec(any::<(prop::sample::Index, u8)>(), 20),
    ) {
        let bytes = check_value(&value);
        for (position, byte) in changes {
            let position = position.index(bytes.len());
            prop_assert!(decode::<Sample>(&bytes[..position]).is_err());
            check_bytes(&[&bytes[..position], &[byte], &bytes[position + 1..]].concat());
        }
    }

    #[test]
    fn a_raw_value_has_the_bytes_of_the_value(value in sample()) {
        let bytes = encode(&value);
        let message = encode(&(&value, 7));
        prop_assert_eq!(&encode(&(Raw(&bytes), 7)), &message);
        prop_assert_eq!(decode::<(Raw<'_>, u8)>(&message).expect("decodes"), (Raw(&bytes), 7));
    }
}
