//! The `Config` of an auth method or a CA: a map that is stored as given, and read as loosely as Consul reads it.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use shared_go::{duration, strconv};

/// A map of options whose keys are looked up in any letter case. `Debug` shows no values, since some are secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options(pub BTreeMap<String, Value>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error decoding config: '{key}' must be {expected}")]
pub struct OptionError {
    key: &'static str,
    expected: &'static str,
}

impl Options {
    /// The value of an option. `None` if it is absent, null or an empty text.
    pub fn get(&self, key: &str) -> Option<&Value> {
        let found = self.0.get(key).or_else(|| Some(self.0.iter().find(|(it, _)| it.eq_ignore_ascii_case(key))?.1));
        found.filter(|value| !value.is_null() && *value != "")
    }

    /// Replaces the value of an option, in every letter case in which the map has its key.
    pub fn replace(&mut self, key: &str, value: &Value) {
        self.0.iter_mut().filter(|(it, _)| it.eq_ignore_ascii_case(key)).for_each(|(_, old)| old.clone_from(value));
    }

    fn read<T>(
        &self,
        key: &'static str,
        expected: &'static str,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, OptionError> {
        self.get(key).map(|value| convert(value).ok_or(OptionError { key, expected })).transpose()
    }

    pub fn text(&self, key: &'static str) -> Result<Option<String>, OptionError> {
        self.read(key, "a string", scalar)
    }

    pub fn flag(&self, key: &'static str) -> Result<bool, OptionError> {
        Ok(self.read(key, "true or false", |value| strconv::parse_bool(&scalar(value)?).ok())?.unwrap_or(false))
    }

    pub fn number(&self, key: &'static str) -> Result<Option<f64>, OptionError> {
        self.read(key, "a number", |value| scalar(value)?.parse().ok().filter(|number: &f64| number.is_finite()))
    }

    /// A duration in Go's notation or in nanoseconds. Returns nanoseconds, which may be negative.
    pub fn duration(&self, key: &'static str) -> Result<Option<i64>, OptionError> {
        self.read(key, "a duration such as \"90s\"", |value| match value {
            Value::String(text) => match text.strip_prefix('-') {
                Some(rest) => duration::parse(rest).ok().map(|span| -duration::to_nanos(span)),
                None => duration::parse(text).ok().map(duration::to_nanos),
            },
            other => other.as_f64().map(|nanos| nanos as i64),
        })
    }

    /// Reads an option as a list of strings. A single string counts as a list with one element.
    pub fn texts(&self, key: &'static str) -> Result<Vec<String>, OptionError> {
        let list = |value: &Value| items(value).iter().map(scalar).collect();
        Ok(self.read(key, "a list of strings", list)?.unwrap_or_default())
    }

    /// Reads an option as a map of strings. A list of maps counts as their union, because HCL's blocks arrive as a
    /// list, and so does an empty map from PHP or Lua.
    pub fn map(&self, key: &'static str) -> Result<BTreeMap<String, String>, OptionError> {
        let map = |value: &Value| {
            let maps: Vec<_> = items(value).iter().map(Value::as_object).collect::<Option<_>>()?;
            maps.into_iter().flatten().map(|(key, value)| Some((key.clone(), scalar(value)?))).collect()
        };
        Ok(self.read(key, "a map of strings", map)?.unwrap_or_default())
    }
}

fn items(value: &Value) -> &[Value] {
    match value {
        Value::Array(list) => list,
        Value::Object(map) if map.is_empty() => &[],
        one => std::slice::from_ref(one),
    }
}

/// The text of a string, a number or a boolean. A whole number has no fraction, however it was written.
pub fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => number.as_f64().map(|number| number.to_string()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.0.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_read_in_any_case_and_form() {
        let given =
            json!({"ttl": "-1m", "Nanos": 2e9, "One": "a", "On": "true", "Rate": "2.5", "Empty": "", "Map": {"a": 1}});
        let options: Options = serde_json::from_value(given).expect("a map");
        assert_eq!(
            [options.duration("TTL"), options.duration("nanos")],
            [Ok(Some(-60_000_000_000)), Ok(Some(2_000_000_000))]
        );
        assert_eq!((options.texts("One"), options.flag("On")), (Ok(vec!["a".to_owned()]), Ok(true)));
        assert_eq!((options.number("Rate"), options.text("Empty")), (Ok(Some(2.5)), Ok(None)));
        assert_eq!(options.map("Map").expect("a map")["a"], "1");
        let error = options.text("Map").expect_err("no text");
        assert_eq!(error.to_string(), "error decoding config: 'Map' must be a string");
    }
}
