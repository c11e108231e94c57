//! The commands `kv export` and `kv import`, with the JSON format of Consul's commands.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shared_go::base64::decode;
use shared_go::flags::{Flag, Kind};

use super::super::{Call, Command, Output, Target, argument};
use super::write::{check_key, put_request};
use super::{get_recursively, without_slash};

pub(super) const EXPORT: Command = Command {
    path: "kv export",
    synopsis: "Exports keys as JSON",
    arguments: "[KEY_OR_PREFIX]",
    description: "  Prints all keys that start with the argument as JSON, for \"{program} kv import\".\n\n      \
            $ {program} kv export vault",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(export(call).await) }),
};

pub(super) const IMPORT: Command = Command {
    path: "kv import",
    synopsis: "Imports keys from JSON",
    arguments: "[DATA]",
    description: "  Writes the keys of an export by \"{program} kv export\".\n\n  \
            From a file or from standard input:\n\n      $ {program} kv import @filename.json\n\n      \
            $ cat filename.json | {program} kv import -",
    flags: &[Flag::new("prefix", Kind::String, "Folder that the keys are written into.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(import(call).await) }),
};

/// The size limit of an import: twice the largest response that `kv export` reads.
const IMPORT_BYTES_MAX: u64 = 1 << 30;

/// An exported key.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    key: String,
    flags: Option<u64>,
    /// Responses of the HTTP API have `null` for an empty value.
    value: Option<String>,
    /// The key's namespace in an export of Consul Enterprise. It is checked because keys from several namespaces would
    /// overwrite each other here.
    #[serde(skip_serializing)]
    namespace: Option<String>,
    #[serde(skip_serializing)]
    partition: Option<String>,
}

/// Why the input is not a valid export. No key is imported after such an error.
#[derive(Debug, thiserror::Error)]
enum ImportError {
    #[error("invalid UTF-16 text")]
    Utf16,
    #[error(transparent)]
    Encoding(#[from] shared_text::encoding::Error),
    #[error("unexpected end of JSON input")]
    Truncated,
    #[error(transparent)]
    Json(serde_json::Error),
    #[error("entry {number}: {cause}")]
    Entry { number: usize, cause: EntryError },
}

#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// `kind` is `namespace` or `partition`.
    #[error("key {key} is in the {kind} {name}, a feature of Consul Enterprise: remove that field")]
    Enterprise { key: String, kind: &'static str, name: String },
}

async fn export(call: &Call) -> Result<Output, Output> {
    let prefix = without_slash(call.at_most_one()?.unwrap_or_default());
    let client = call.client()?;
    let mut entries = Vec::new();
    for pair in get_recursively(call, &client, prefix).await? {
        let value = Some(STANDARD.encode(&pair.value));
        entries.push(Entry { key: pair.key, flags: Some(pair.flags), value, ..Entry::default() });
    }
    let mut text = Vec::new();
    let style = serde_json::ser::PrettyFormatter::with_indent(b"\t");
    entries
        .serialize(&mut serde_json::Serializer::with_formatter(&mut text, style))
        .expect("plain data, written to memory");
    let text = String::from_utf8_lossy(&text).into_owned();
    Ok(Output::success(escape_like_go(&text) + "\n"))
}

/// Escapes the characters that Go escapes for HTML. In JSON they only occur inside strings.
fn escape_like_go(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for letter in json.chars() {
        match letter {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => text += &format!("\\u{:04x}", u32::from(letter)),
            letter => text.push(letter),
        }
    }
    text
}

async fn import(call: &Call) -> Result<Output, Output> {
    let data = match call.flags.rest() {
        [] => return Err(Output::failure("Error! Missing DATA argument")),
        [data] if data.is_empty() => return Err(Output::failure("Error! Empty DATA argument")),
        [data] => {
            argument::load_up_to(data, IMPORT_BYTES_MAX).map_err(|error| Output::failure(format!("Error! {error}")))?
        }
        more => return Err(Output::failure(format!("Error! Too many arguments (expected 1, got {})", more.len()))),
    };
    let client = call.client()?;
    let entries = entries(data).map_err(|reason| Output::failure(format!("Cannot unmarshal data: {reason}")))?;
    let mut output = Output::default();
    let prefix = call.flags.text("prefix").trim_matches('/');
    for Entry { key, flags, value, .. } in entries {
        let key = if prefix.is_empty() { key } else { format!("{prefix}/{}", without_slash(&key)) };
        let written = async {
            let error = |e| Output::failure(format!("Error base 64 decoding value for key {key}: {e}"));
            let data = decode(value.unwrap_or_default().as_bytes()).map_err(error)?;
            check_key(&key).map_err(|e| Output::failure(format!("Error! Failed writing data for key {key}: {e}")))?;
            let request = put_request(call, &client, &key, flags.unwrap_or(0)).body(data);
            request.send().await.map_err(|e| Output::failure(format!("Error! Failed writing data for key {key}: {e}")))
        };
        match written.await {
            Ok(_) => output.stdout.extend(format!("Imported: {key}\n").into_bytes()),
            // The output still lists the keys that were written before the error.
            Err(failure) => return Err(Output { stdout: output.stdout, ..failure }),
        }
    }
    Ok(output)
}

fn entries(data: Vec<u8>) -> Result<Vec<Entry>, ImportError> {
    let text = text(data)?;
    let error =
        |error: serde_json::Error| if error.is_eof() { ImportError::Truncated } else { ImportError::Json(error) };
    // Like Go, check the syntax of the whole text before the fields.
    serde_json::from_str::<serde::de::IgnoredAny>(&text).map_err(error)?;
    // Objects only: serde would also fill an entry from a list.
    let objects: Vec<Map<String, Value>> = serde_json::from_str(&text).map_err(error)?;
    (1..)
        .zip(objects)
        .map(|(number, object)| entry(object).map_err(|cause| ImportError::Entry { number, cause }))
        .collect()
}

fn entry(object: Map<String, Value>) -> Result<Entry, EntryError> {
    // Like Go, match names in any case.
    let object = object.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    let entry: Entry = serde_json::from_value(object)?;
    for (kind, name) in [("namespace", &entry.namespace), ("partition", &entry.partition)] {
        if let Some(name) = name.as_deref().filter(|name| !["", "default"].contains(name)) {
            return Err(EntryError::Enterprise { key: entry.key.clone(), kind, name: name.to_owned() });
        }
    }
    Ok(entry)
}

/// Decodes UTF-8, and UTF-16 with a byte order mark, which PowerShell writes when it redirects output.
fn text(data: Vec<u8>) -> Result<String, ImportError> {
    let wide = |rest: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = rest.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
        String::from_utf16(&units).map_err(|_| ImportError::Utf16)
    };
    match data.as_slice() {
        [0xff, 0xfe, rest @ ..] => wide(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => wide(rest, u16::from_be_bytes),
        _ => Ok(shared_text::encoding::decode(data)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exports_in_utf_8_and_utf_16_can_be_imported() {
        let json = r#"[{"key":"é","flags":3,"value":"aGk="},{"Key":"b","Flags":null,"Value":null,"LockIndex":0}]"#;
        let wide = |unit: fn(u16) -> [u8; 2]| format!("\u{feff}{json}\r\n").encode_utf16().flat_map(unit).collect();
        let files = [json.into(), format!("\u{feff}{json}").into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)];
        for file in files {
            let read = entries(file).expect("read");
            let [first, second] = read.as_slice() else { panic!("{} entries", read.len()) };
            assert_eq!((&*first.key, first.flags, first.value.as_deref()), ("é", Some(3), Some("aGk=")));
            assert_eq!((&*second.key, second.flags, &second.value), ("b", None, &None));
        }
    }

    #[track_caller]
    fn refused(data: &[u8], reason: &str) {
        assert_eq!(entries(data.to_vec()).map(|read| read.len()).expect_err(reason).to_string(), reason);
    }

    #[test]
    fn an_invalid_export_is_refused_with_the_position() {
        refused(b"[", "unexpected end of JSON input");
        refused(b"[{\"key\":\"\xe9\"}]", "it is Latin-1 or another encoding (byte 0xE9 in line 1): save it as UTF-8");
        refused(b"[{\"flags\":\"x\"}]", "entry 1: invalid type: string \"x\", expected u64");
        refused(br#"[["app/env",0,"prod"]]"#, "invalid type: sequence, expected a map at line 1 column 1");
        refused(
            br#"[{"key":"a","namespace":"default"},{"KEY":"a","Namespace":"x"}]"#,
            "entry 2: key a is in the namespace x, a feature of Consul Enterprise: remove that field",
        );
    }

    #[test]
    fn json_is_escaped_like_in_go() {
        assert_eq!(escape_like_go("[\"<a&b>é\"]"), "[\"\\u003ca\\u0026b\\u003eé\"]");
    }
}
