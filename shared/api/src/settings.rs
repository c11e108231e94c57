//! The settings that the state stores as JSON text for clients: of proxies, and of checks that external monitors run.
//! An empty text is the default.
//!
//! In MessagePack every number inside an open map (`Config`) is a float, because it came from JSON, and durations are
//! in nanoseconds. Settings that arrive in that form are brought to their normal form.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use shared_go::duration;
use shared_go::json::is_empty;

use crate::normal_form::{self, SHOWN_DURATIONS, default_proxy};

/// The name of open maps, in proxies and in their upstreams.
const OPEN_MAP: &str = "Config";

/// A float holds every integer below this.
const EXACT_MAX: f64 = 1e15;

/// `Proxy` of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proxy(pub String);

/// `Connect` of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connect(pub String);

/// `Definition` of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckDefinition(pub String);

impl Serialize for Proxy {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        /// Serializes like [`default_proxy`] with its mode, without allocations.
        #[derive(Serialize)]
        #[serde(rename_all = "PascalCase")]
        struct DefaultProxy {
            mode: &'static str,
            mesh_gateway: Empty,
            expose: Empty,
        }
        if self.0.is_empty() && out.is_human_readable() {
            return DefaultProxy { mode: "", mesh_gateway: Empty {}, expose: Empty {} }.serialize(out);
        }
        let for_json = |proxy: &mut Value| {
            normal_form::hide_empty(proxy);
            if let Value::Object(fields) = proxy {
                fields.entry("Mode").or_insert_with(|| "".into());
            }
        };
        serialize(&self.0, for_json, out)
    }
}

impl Serialize for Connect {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, |_| {}, out)
    }
}

impl Serialize for CheckDefinition {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        serialize(&self.0, |_| {}, out)
    }
}

impl<'de> Deserialize<'de> for Proxy {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let normalize = |mut fields: Map<String, Value>| {
            fields.values_mut().for_each(to_integers);
            Some(normal_form::proxy(&fields, "")).filter(|proxy| *proxy != default_proxy())
        };
        deserialize(input, normalize).map(Self)
    }
}

impl<'de> Deserialize<'de> for Connect {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let normalize = |mut fields: Map<String, Value>| {
            fields.retain(|name, value| name == "Native" && *value == true);
            Some(fields.into())
        };
        deserialize(input, normalize).map(Self)
    }
}

impl<'de> Deserialize<'de> for CheckDefinition {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        deserialize(input, |fields| Some(normal_form::check_definition(&fields).into())).map(Self)
    }
}

fn serialize<S: Serializer>(json: &str, for_json: fn(&mut Value), out: S) -> Result<S::Ok, S::Error> {
    let parsed = if json.is_empty() { None } else { serde_json::from_str(json).ok() };
    let Some(mut value) = parsed else { return Empty {}.serialize(out) };
    if out.is_human_readable() {
        for_json(&mut value)
    } else {
        for_msgpack(&mut value)
    }
    value.serialize(out)
}

fn deserialize<'de, D: Deserializer<'de>>(
    input: D,
    normalize: fn(Map<String, Value>) -> Option<Value>,
) -> Result<String, D::Error> {
    let is_json = input.is_human_readable();
    let value = match Value::deserialize(input)? {
        Value::Object(fields) if !is_json => normalize(fields),
        value => Some(value).filter(Value::is_object),
    };
    Ok(value.filter(|value| !is_empty(value)).map(|value| value.to_string()).unwrap_or_default())
}

#[derive(Serialize)]
struct Empty {}

/// Turns the floats without a fraction into integers, which is how Go prints them.
fn to_integers(value: &mut Value) {
    match value {
        Value::Number(number) => {
            let float =
                number.as_f64().filter(|float| number.is_f64() && float.fract() == 0.0 && float.abs() < EXACT_MAX);
            if let Some(float) = float {
                *value = (float as i64).into();
            }
        }
        Value::Array(list) => list.iter_mut().for_each(to_integers),
        Value::Object(map) => map.values_mut().for_each(to_integers),
        _ => {}
    }
}

fn for_msgpack(settings: &mut Value) {
    for name in SHOWN_DURATIONS {
        if let Some(value) = settings.get_mut(name)
            && let Some(span) = value.as_str().and_then(|text| duration::parse(text).ok())
        {
            *value = duration::to_nanos(span).into();
        }
    }
    to_floats(settings, false);
}

fn to_floats(value: &mut Value, is_open: bool) {
    match value {
        Value::Number(number) if is_open => {
            if let Some(float) = number.as_f64().filter(|float| float.abs() < EXACT_MAX) {
                *value = float.into();
            }
        }
        Value::Array(list) => list.iter_mut().for_each(|value| to_floats(value, is_open)),
        Value::Object(map) => map.iter_mut().for_each(|(name, value)| to_floats(value, is_open || name == OPEN_MAP)),
        _ => {}
    }
}
