//! Reads the file that `kv export` writes.

use std::path::Path;

use console_plan::Wanted;
use console_plan::object::{Content, Name};
use serde::Deserialize;
use serde_json::{Map, Value};
use shared_files::input;
use shared_i18n::t;
use shared_text::encoding;

use crate::jobs::JobError;

/// The size limit of the file, which is the same as that of `kv import`.
const BYTES_MAX: u64 = 1 << 30;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    key: String,
    flags: Option<u64>,
    /// The value in Base64. It is optional because responses of the HTTP API have `null` for an empty value.
    value: Option<String>,
    namespace: Option<String>,
    partition: Option<String>,
}

/// Why the file is no valid export. No message quotes the file, which may contain secrets. Entries are counted from 1.
#[derive(Debug, thiserror::Error)]
enum FormatError {
    #[error(transparent)]
    Encoding(#[from] encoding::Error),
    #[error("{}", t!("invalid UTF-16 text"))]
    Utf16,
    #[error("{}", t!("not a JSON list of keys, as `kv export` writes it: see line {line}", line = .0))]
    NoList(usize),
    #[error("{}", t!("entry {number} needs a key, numeric flags and a value in base64", number = .0))]
    Entry(usize),
    #[error("{}", t!("{key} has a namespace or partition of Consul Enterprise: remove that field", key = .0))]
    Enterprise(String),
}

/// Reads the keys of an export file, blocking the thread. Of several entries with the same key the last one counts, as
/// in `kv import`.
pub fn read(path: &Path) -> Result<Wanted, JobError> {
    let shown = path.display().to_string();
    let data = input::read_file(path, BYTES_MAX).map_err(|cause| JobError::File { path: shown.clone(), cause })?;
    parse(data).map_err(|error| JobError::Refused(format!("{shown}: {error}")))
}

fn parse(data: Vec<u8>) -> Result<Wanted, FormatError> {
    let objects: Vec<Map<String, Value>> =
        serde_json::from_str(&text(data)?).map_err(|error| FormatError::NoList(error.line()))?;
    (1..).zip(objects).map(|(number, object)| entry(number, object)).collect()
}

fn entry(number: usize, object: Map<String, Value>) -> Result<(Name, Option<Content>), FormatError> {
    // Consul: the names of JSON fields match regardless of case.
    let object = object.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    let entry: Entry = serde_json::from_value(object).map_err(|_| FormatError::Entry(number))?;
    let mut scopes = entry.namespace.iter().chain(&entry.partition);
    if scopes.any(|name| !matches!(name.as_str(), "" | "default")) {
        return Err(FormatError::Enterprise(entry.key));
    }
    if entry.key.is_empty() {
        return Err(FormatError::Entry(number));
    }
    let encoded = entry.value.unwrap_or_default();
    let bytes = shared_go::base64::decode(encoded.as_bytes()).map_err(|_| FormatError::Entry(number))?.into();
    Ok((Name::key(entry.key), Some(Content::Value { bytes, flags: entry.flags.unwrap_or(0) })))
}

/// Decodes the file as UTF-8, or as UTF-16 with a byte order mark, which PowerShell writes when it redirects output.
fn text(data: Vec<u8>) -> Result<String, FormatError> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16(&units).map_err(|_| FormatError::Utf16)
    };
    match data.as_slice() {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        _ => Ok(encoding::decode(data)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_are_read_in_utf_8_and_utf_16() {
        let json = r#"[{"key":"é","flags":3,"value":"aG\nk="},{"Key":"b","Flags":null,"Value":null,"LockIndex":0}]"#;
        let wide = format!("\u{feff}{json}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let key = |key, text: &'static str, flags| (Name::key(key), Some(Content::Value { bytes: text.into(), flags }));
        for file in [json.into(), format!("\u{feff}{json}").into(), wide] {
            assert_eq!(parse(file).unwrap(), [key("é", "hi", 3), key("b", "", 0)].into());
        }
    }

    #[test]
    fn a_refusal_names_the_place_and_no_value() {
        for (file, reason) in [
            ("\n\"hunter2\"", "see line 2"),
            (r#"[["a",0,"hunter2"]]"#, "see line 1"),
            (r#"[{"key":"a"},{"key":"b","value":"hunter2!"}]"#, "entry 2"),
            (r#"[{"key":"a","flags":"hunter2"}]"#, "entry 1"),
            ("[{}]", "entry 1"),
            (r#"[{"key":"a","Namespace":"x"}]"#, "a has a namespace"),
        ] {
            let text = parse(file.into()).unwrap_err().to_string();
            assert!(text.contains(reason) && !text.contains("hunter2"), "{text}");
        }
    }
}
