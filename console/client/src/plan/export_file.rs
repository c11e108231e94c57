//! Reads the file that `kv export` writes.

use std::io;
use std::path::Path;

use console_plan::Wanted;
use console_plan::object::{Content, Name};
use shared_files::{input, memory};
use shared_i18n::t;
use shared_kv_export::{BYTES_MAX, Entry, Error, Export};
use shared_text::encoding;

use crate::base::job_error::JobError;

/// The memory that a plan takes for each key, apart from its value, as measured.
const KEY_MEMORY_BYTES: u64 = 1_000;
/// The memory that reading takes for each byte of the file, as measured.
const MEMORY_PER_BYTE: u64 = 3;

/// Why the file is refused. No message quotes the file, which may contain secrets. Entries are counted from 1.
#[derive(Debug, thiserror::Error)]
enum FormatError {
    #[error(transparent)]
    Memory(#[from] io::Error),
    #[error(transparent)]
    Encoding(#[from] encoding::Error),
    #[error("{}", t!("not a JSON list of keys, as `kv export` writes it: see line {line}", line = .0))]
    NoList(usize),
    #[error("{}", t!("entry {number} needs a key, numeric flags and a value in base64", number = .0))]
    Entry(usize),
    #[error("{}", t!("{key} has a namespace or partition of Consul Enterprise: remove that field", key = .0))]
    Enterprise(String),
}

impl From<Error> for FormatError {
    fn from(error: Error) -> Self {
        match error {
            Error::NoList(error) => Self::NoList(error.line()),
            Error::Entry { number, .. } => Self::Entry(number),
            Error::Enterprise { key, .. } => Self::Enterprise(key),
        }
    }
}

/// Reads the keys of an export file, blocking the thread. Of several entries with the same key the last one counts, as
/// in `kv import`.
pub fn read(path: &Path) -> Result<Wanted, JobError> {
    let shown = path.display().to_string();
    let read = || {
        require_memory(0, path.metadata()?.len().min(BYTES_MAX) * MEMORY_PER_BYTE)?;
        input::read_file(path, BYTES_MAX)
    };
    let data = read().map_err(|cause| JobError::File { path: shown.clone(), cause })?;
    parse(&data).map_err(|error| JobError::Refused(format!("{shown}: {error}")))
}

/// Fails if this process lacks the memory for a plan of this many keys, and for this many bytes besides.
pub fn require_memory(keys: usize, bytes: u64) -> io::Result<()> {
    memory::require(keys as u64 * KEY_MEMORY_BYTES + bytes)
}

fn parse(data: &[u8]) -> Result<Wanted, FormatError> {
    let bytes = data.len() as u64;
    let text = encoding::decode(data)?;
    let export = Export::parse(&text)?;
    require_memory(export.count(), bytes * MEMORY_PER_BYTE)?;
    (1..).zip(export.entries()).map(|(number, entry)| wanted(number, entry?)).collect()
}

fn wanted(number: usize, entry: Entry) -> Result<(Name, Option<Content>), FormatError> {
    if entry.key.is_empty() {
        return Err(FormatError::Entry(number));
    }
    let encoded = entry.value.unwrap_or_default();
    let bytes = shared_go::base64::decode(encoded.as_bytes()).map_err(|_| FormatError::Entry(number))?.into();
    Ok((Name::key(entry.key), Some(Content::Value { bytes, flags: entry.flags.unwrap_or(0) })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_are_read_in_utf_8_and_utf_16() {
        let json = r#"[{"key":"é","flags":3,"value":"aG\nk="},{"Key":"b","Flags":null,"Value":null,"LockIndex":0}]"#;
        let wide: Vec<u8> = format!("\u{feff}{json}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let key = |key, text: &'static str, flags| (Name::key(key), Some(Content::Value { bytes: text.into(), flags }));
        for file in [json.into(), format!("\u{feff}{json}").into(), wide] {
            assert_eq!(parse(&file).unwrap(), [key("é", "hi", 3), key("b", "", 0)].into());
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
            let text = parse(file.as_bytes()).unwrap_err().to_string();
            assert!(text.contains(reason) && !text.contains("hunter2"), "{text}");
        }
    }
}
