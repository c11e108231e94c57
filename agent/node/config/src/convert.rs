//! Checks values against the kinds of their keys, with the error texts of Go's mapstructure, as Consul prints them.

use serde_json::{Map, Value};

use super::errors::BadFile;
use super::key::Kind;

/// The notation of a configuration text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Hcl,
}

/// Unwraps a list with a single item. Both notations may write a block that way.
pub(super) fn single(value: &Value) -> &Value {
    match value {
        Value::Array(list) => match list.as_slice() {
            [one] if !one.is_array() => one,
            _ => value,
        },
        _ => value,
    }
}

/// The Go type that a value is decoded to, for error texts.
pub(super) fn go_type(value: &Value, format: Format) -> &'static str {
    match value {
        Value::Null => "nil",
        Value::Bool(_) => "bool",
        Value::Number(n) if format == Format::Hcl && n.is_i64() => "int",
        Value::Number(_) => "float64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) if format == Format::Hcl => "[]map[string]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// Returns the value if it has the wanted kind. `bad` gets Consul's error texts, and the keys that lose a fraction.
pub(super) fn convert(kind: Kind, value: &Value, path: &str, format: Format, bad: &mut BadFile) -> Option<Value> {
    // Consul: a list with one item stands for the item, wherever no list is wanted.
    let takes_list = matches!(kind, Kind::TextList | Kind::Hosts | Kind::Block | Kind::Blocks);
    let value = if takes_list { value } else { single(value) };
    if value.is_null() && !takes_list {
        return None;
    }
    let converted = to_kind(kind, value, path, format).map_err(|errors| bad.add_type_errors(path, errors)).ok()?;
    if has_fraction(value) && !has_fraction(&converted) {
        bad.truncated.push(path.to_owned());
    }
    Some(converted)
}

fn has_fraction(value: &Value) -> bool {
    value.as_f64().is_some_and(|number| number.fract() != 0.0)
}

fn to_kind(kind: Kind, value: &Value, path: &str, format: Format) -> Result<Value, Vec<String>> {
    let wrong = |expected: &str| {
        let found = go_type(value, format);
        Err(vec![format!("'{path}' expected type '{expected}', got unconvertible type '{found}'")])
    };
    match (kind, value) {
        (Kind::Block, value) => Ok(value.clone()),
        (Kind::Blocks, Value::Array(list)) => {
            let errors: Vec<String> = (list.iter().enumerate().filter(|(_, v)| !v.is_object()))
                .map(|(i, v)| format!("'{path}[{i}]' expected a map, got '{}'", go_type(v, format)))
                .collect();
            if errors.is_empty() { Ok(value.clone()) } else { Err(errors) }
        }
        // HCL writes a list with one entry as a block.
        (Kind::Blocks, Value::Object(_)) if format == Format::Hcl => Ok(Value::Array(vec![value.clone()])),
        (Kind::Bool, Value::Bool(_))
        | (Kind::Text | Kind::Duration | Kind::Address | Kind::Addresses, Value::String(_))
        | (Kind::Float, Value::Number(_)) => Ok(value.clone()),
        // A fraction is refused for `bootstrap_expect`: Consul turns 1.5 into 1, with which each server elects itself.
        (Kind::Int, _) if has_fraction(value) && path.eq_ignore_ascii_case("bootstrap_expect") => wrong("int"),
        (Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Uint64, Value::Number(n)) => match to_integer(n) {
            n if n < 0 && kind != Kind::Int => Err(vec![format!("cannot parse '{path}', {n} overflows uint")]),
            n => Ok(n.into()),
        },
        (Kind::TextList | Kind::Hosts, Value::Array(list)) => {
            let errors: Vec<String> = (list.iter().enumerate().filter(|(_, v)| !is_text(v)))
                .map(|(i, v)| {
                    let found = go_type(v, format);
                    format!("'{path}[{i}]' expected type 'string', got unconvertible type '{found}'")
                })
                .collect();
            if errors.is_empty() { Ok(list.iter().map(to_text).collect()) } else { Err(errors) }
        }
        (Kind::TextList, Value::Null) => Ok(Value::Array(Vec::new())),
        (Kind::TextList | Kind::Hosts, Value::Object(_)) => {
            let found = go_type(&Value::Object(Map::new()), Format::Json);
            Err(vec![format!("'{path}[0]' expected type 'string', got unconvertible type '{found}'")])
        }
        (Kind::TextList | Kind::Hosts | Kind::Blocks, other) => {
            let found = if other.is_object() { "map" } else { go_type(other, format) };
            Err(vec![format!("'{path}': source data must be an array or slice, got {found}")])
        }
        (Kind::TextMap, Value::Object(map)) => {
            let errors: Vec<String> = (map.iter().filter(|(_, v)| !is_text(v)))
                .map(|(name, v)| {
                    let found = go_type(v, format);
                    format!("'{path}[{name}]' expected type 'string', got unconvertible type '{found}'")
                })
                .collect();
            let texts = map.iter().map(|(name, value)| (name.clone(), to_text(value)));
            if errors.is_empty() { Ok(texts.collect()) } else { Err(errors) }
        }
        (Kind::TextMap, Value::Array(_)) => Err(vec![format!("'{path}' expected a map, got 'slice'")]),
        (Kind::TextMap, other) => Err(vec![format!("'{path}' expected a map, got '{}'", go_type(other, format))]),
        (kind, _) => wrong(go_type_of_kind(kind)),
    }
}

/// Consul: `null` in a list or a map is the empty string.
fn is_text(value: &Value) -> bool {
    single(value).is_string() || single(value).is_null()
}

fn to_text(value: &Value) -> Value {
    single(value).as_str().unwrap_or_default().into()
}

fn go_type_of_kind(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int => "int",
        Kind::Uint => "uint",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Float => "float64",
        Kind::TextList | Kind::Hosts => "[]string",
        Kind::TextMap => "map[string]string",
        Kind::Block | Kind::Blocks => "interface {}",
        Kind::Text | Kind::Duration | Kind::Address | Kind::Addresses => "string",
    }
}

/// Drops a fraction, as Consul does. A number beyond the range becomes the nearest one in it.
fn to_integer(number: &serde_json::Number) -> i64 {
    number.as_i64().unwrap_or_else(|| number.as_f64().unwrap_or_default() as i64)
}
