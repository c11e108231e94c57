//! The JSON of an agent's journal of registrations in format 1, whose services have the fields of the positional
//! format.

use serde::Deserialize;
use serde_json::Value;

use crate::schema::packed::ServiceFields;

/// Translates the JSON of one line. Everything but the fields of services stays as it is.
pub fn upgrade(text: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut line: Value = serde_json::from_slice(text)?;
    for service in line.get_mut("services").and_then(Value::as_array_mut).into_iter().flatten() {
        upgrade_service(service)?;
    }
    serde_json::to_vec(&line)
}

pub fn upgrade_service(service: &mut Value) -> serde_json::Result<()> {
    let fields = serde_json::to_value(ServiceFields::deserialize(&*service)?)?;
    if let (Value::Object(service), Value::Object(fields)) = (service, fields) {
        service.extend(fields);
    }
    Ok(())
}
