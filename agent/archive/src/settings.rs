//! The settings that the state stores as JSON: of proxies, and of checks that external monitors run.
//!
//! In an archive every number inside an open map (`Config`) is a float, because it came from JSON, and durations are
//! in nanoseconds.

use std::time::Duration;

use serde_json::{Map, Value};

use crate::normal_form::{self, SHOWN_DURATIONS, default_proxy};

/// The name of open maps, in proxies and in their upstreams.
const OPEN_MAP: &str = "Config";

/// The JSON of `Proxy`; empty for the default.
pub(super) fn proxy(archived: &Value) -> String {
    let Some(fields) = archived.as_object() else { return String::new() };
    let mut fields = fields.clone();
    fields.values_mut().for_each(to_integers);
    let proxy = normal_form::proxy(&fields, "");
    if proxy == default_proxy() { String::new() } else { proxy.to_string() }
}

/// The JSON of `Connect`; empty for the default.
pub(super) fn connect(archived: &Value) -> String {
    if archived["Native"] == true { r#"{"Native":true}"#.to_owned() } else { String::new() }
}

/// The JSON of a check's `Definition`; empty if no field is set.
pub(super) fn check_definition(archived: &Value) -> String {
    let fields = archived.as_object().map(normal_form::check_definition).unwrap_or_default();
    if fields.is_empty() { String::new() } else { Value::Object(fields).to_string() }
}

/// Go shows a float without a fraction as an integer.
fn to_integers(value: &mut Value) {
    match value {
        Value::Number(number) => {
            let float = number.as_f64().filter(|float| number.is_f64() && float.fract() == 0.0 && float.abs() < 1e15);
            if let Some(float) = float {
                *value = (float as i64).into();
            }
        }
        Value::Array(list) => list.iter_mut().for_each(to_integers),
        Value::Object(map) => map.values_mut().for_each(to_integers),
        _ => {}
    }
}

/// The fields of stored JSON as an archive has them.
pub(super) fn to_archived(json: &str) -> Value {
    let mut value = serde_json::from_str(json).unwrap_or_else(|_| Value::Object(Map::new()));
    if let Value::Object(fields) = &mut value {
        for name in SHOWN_DURATIONS {
            if let Some(value) = fields.get_mut(name)
                && let Some(duration) = value.as_str().and_then(|text| shared_go::duration::parse(text).ok())
            {
                *value = nanos(duration).into();
            }
        }
    }
    to_floats(&mut value, false);
    value
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

fn to_floats(value: &mut Value, is_open: bool) {
    match value {
        Value::Number(number) if is_open => {
            if let Some(float) = number.as_f64() {
                *value = float.into();
            }
        }
        Value::Array(list) => list.iter_mut().for_each(|value| to_floats(value, is_open)),
        Value::Object(map) => map.iter_mut().for_each(|(name, value)| to_floats(value, is_open || name == OPEN_MAP)),
        _ => {}
    }
}
