//! The decoded fields of a JSON object, with a method for each type of value.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// Decoded fields. Fields that were null count as missing, except for [`Fields::is_null`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fields(Map<String, Value>);

impl From<Value> for Fields {
    fn from(value: Value) -> Self {
        match value {
            Value::Object(fields) => Self(fields),
            _ => Self::default(),
        }
    }
}

impl Fields {
    pub fn is_null(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(Value::is_null)
    }

    pub fn as_map(&self) -> &Map<String, Value> {
        &self.0
    }

    /// Deserializes the fields into `T`. Fields that are null count as absent.
    pub fn deserialize<T: DeserializeOwned>(self) -> Result<T, serde_json::Error> {
        let mut fields = Value::Object(self.0);
        remove_nulls(&mut fields);
        serde_json::from_value(fields)
    }

    pub fn text(&self, name: &str) -> String {
        self.str(name).to_owned()
    }

    pub fn str(&self, name: &str) -> &str {
        self.0.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// The number in a field; 0 if it is absent or out of range for `N`.
    pub fn number<N: TryFrom<i128> + Default>(&self, name: &str) -> N {
        let number = self.0.get(name);
        let number = number.and_then(|number| number.as_i64().map(i128::from).or(number.as_u64().map(i128::from)));
        number.and_then(|number| number.try_into().ok()).unwrap_or_default()
    }

    pub fn float(&self, name: &str) -> f64 {
        self.0.get(name).and_then(Value::as_f64).unwrap_or_default()
    }

    pub fn floats(&self, name: &str) -> Vec<f64> {
        self.list(name).filter_map(Value::as_f64).collect()
    }

    pub fn bool(&self, name: &str) -> bool {
        self.0.get(name).and_then(Value::as_bool).unwrap_or(false)
    }

    pub fn text_list(&self, name: &str) -> Vec<String> {
        self.optional_text_list(name).unwrap_or_default()
    }

    /// None if the list is absent, which is not the same as empty.
    pub fn optional_text_list(&self, name: &str) -> Option<Vec<String>> {
        self.get(name).map(to_texts)
    }

    /// Zero if the duration is absent or negative.
    pub fn duration(&self, name: &str) -> Duration {
        Duration::from_nanos(self.number(name))
    }

    pub fn text_map(&self, name: &str) -> BTreeMap<String, String> {
        self.map(name).map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect()
    }

    /// None if the map is absent, which is not the same as empty.
    pub fn optional_text_map(&self, name: &str) -> Option<BTreeMap<String, String>> {
        self.get(name).map(|_| self.text_map(name))
    }

    pub fn text_lists(&self, name: &str) -> BTreeMap<String, Vec<String>> {
        self.map(name).map(|(key, value)| (key.clone(), to_texts(value))).collect()
    }

    pub fn object(&self, name: &str) -> Option<Self> {
        self.0.get(name).and_then(Value::as_object).cloned().map(Self)
    }

    /// Like [`Fields::object`], but moves the object out instead of copying it.
    pub fn take_object(&mut self, name: &str) -> Option<Self> {
        match self.0.remove(name) {
            Some(Value::Object(fields)) => Some(Self(fields)),
            _ => None,
        }
    }

    pub fn objects(&self, name: &str) -> Vec<Self> {
        self.list(name).filter_map(Value::as_object).cloned().map(Self).collect()
    }

    pub fn object_map(&self, name: &str) -> Vec<(String, Self)> {
        self.map(name).map(|(key, one)| (key.clone(), Self(one.as_object().cloned().unwrap_or_default()))).collect()
    }

    /// Whether any number or duration is negative.
    pub fn has_negative(&self) -> bool {
        self.0.values().any(|value| value.as_i64().is_some_and(|number| number < 0))
    }

    pub fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    fn list(&self, name: &str) -> impl Iterator<Item = &Value> {
        self.0.get(name).and_then(Value::as_array).into_iter().flatten()
    }

    fn map(&self, name: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.0.get(name).and_then(Value::as_object).into_iter().flatten()
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(list) => {
            list.retain(|value| !value.is_null());
            list.iter_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

fn to_texts(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}
