//! The `audit` block.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use super::values::Values;

const KEY: &str = "audit.sink";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The destinations of the audit log; empty if it is off.
    pub sinks: Vec<Sink>,
    pub records_rpc: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sink {
    pub path: PathBuf,
    pub mode: u32,
    pub rotate_bytes: u64,
    pub rotate_duration: Duration,
    pub rotate_max_files: i64,
}

#[derive(Debug, thiserror::Error)]
enum SinkError {
    #[error("{field} must be {expected}")]
    Invalid { field: String, expected: &'static str },
    #[error(
        "unknown option {0}: use type, format, path, delivery_guarantee, mode, rotate_bytes, rotate_duration and rotate_max_files"
    )]
    Unknown(String),
    #[error("path must name a file, as in sink \"NAME\" {{ path = \"/var/log/quorate/audit.json\" }}")]
    NoFile,
    #[error("another sink has the same path")]
    SharedFile,
}

pub(super) fn read(v: &mut Values<'_>) -> Settings {
    if !v.bool("audit.enabled") {
        return Settings::default();
    }
    let named = v.settings.value(KEY).map(fields).unwrap_or_default();
    if named.is_empty() {
        v.warn("audit.enabled", "nothing is audited: add a sink with a path");
    }
    let mut sinks = Vec::new();
    for (name, block) in named {
        match sink(block, &sinks) {
            Ok(sink) => sinks.push(sink),
            Err(error) => v.refuse(KEY, format!("{KEY} {name:?}: {error}")),
        }
    }
    Settings { sinks, records_rpc: v.bool("audit.rpc_enabled") }
}

/// Returns the fields of a block, which HCL represents as a list of maps.
fn fields(block: &Value) -> BTreeMap<&str, &Value> {
    let maps = block.as_array().map_or(std::slice::from_ref(block), Vec::as_slice);
    let pairs = maps.iter().filter_map(Value::as_object).flatten().filter(|(_, value)| !value.is_null());
    let mut fields = BTreeMap::new();
    fields.extend(pairs.map(|(name, value)| (name.as_str(), value)));
    fields
}

fn sink(block: &Value, others: &[Sink]) -> Result<Sink, SinkError> {
    let mut sink = Sink { mode: 0o600, ..Sink::default() };
    for (field, value) in fields(block) {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let invalid = |expected| SinkError::Invalid { field: field.to_owned(), expected };
        let only = |expected| if text == expected { Ok(()) } else { Err(invalid(expected)) };
        match field {
            "type" => only("file")?,
            "format" => only("json")?,
            "delivery_guarantee" => only("best-effort")?,
            "path" => sink.path = value.as_str().filter(|path| !path.ends_with('/')).ok_or(SinkError::NoFile)?.into(),
            "mode" => {
                let mode = value.as_str().and_then(|octal| u32::from_str_radix(octal, 8).ok());
                sink.mode = mode.filter(|mode| *mode <= 0o777).ok_or_else(|| invalid("a text such as \"0640\""))?;
            }
            "rotate_bytes" => sink.rotate_bytes = text.parse().map_err(|_| invalid("a number of bytes"))?,
            "rotate_duration" => {
                sink.rotate_duration =
                    shared_go::duration::parse(&text).map_err(|_| invalid("a duration such as 24h"))?;
            }
            "rotate_max_files" => sink.rotate_max_files = text.parse().map_err(|_| invalid("a number"))?,
            _ => return Err(SinkError::Unknown(field.to_owned())),
        }
    }
    if sink.path.file_name().is_none() {
        return Err(SinkError::NoFile);
    }
    if others.iter().any(|other| other.path == sink.path) {
        return Err(SinkError::SharedFile);
    }
    Ok(sink)
}
