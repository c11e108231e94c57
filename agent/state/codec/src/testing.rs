//! Compares this codec with rmp-serde, which earlier releases use. For the tests and the fuzzer.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Has every shape of serde's data model.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Sample {
    Unit,
    Numbers(u8, u32, u64, i16, i64, u128),
    Floats(f32, f64),
    Text(String, char),
    Library(IpAddr, Duration, [u8; 3], Marker, ()),
    List(Vec<Self>),
    Struct {
        flag: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        inner: Option<Box<Self>>,
        map: BTreeMap<String, Option<i64>>,
    },
    Flattened {
        known: u64,
        #[serde(flatten)]
        others: BTreeMap<String, Vec<i64>>,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Marker;

/// Panics unless this codec and rmp-serde write the same bytes for the value, and these decode to it again. Returns the
/// bytes.
pub fn check_value<T: Debug + Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    let bytes = crate::encode(value);
    assert_eq!(bytes, rmp_serde::to_vec_named(value).expect("encodes"), "{value:?}");
    assert_same(&crate::decode(&bytes).expect("decodes"), value);
    bytes
}

/// Panics if this codec and rmp-serde both decode the bytes, but to different values.
pub fn check_bytes(bytes: &[u8]) {
    let mut input = rmp_serde::Deserializer::from_read_ref(bytes);
    input.set_max_depth(64);
    let Ok(ours) = crate::decode::<Sample>(bytes) else { return };
    check_value(&ours);
    if let Ok(theirs) = Sample::deserialize(&mut input) {
        assert_same(&ours, &theirs);
    }
}

/// Asserts that two values have the same `Debug` text. `==` would not do, since NaN does not equal itself.
fn assert_same<T: Debug>(left: &T, right: &T) {
    assert_eq!(format!("{left:?}"), format!("{right:?}"));
}
