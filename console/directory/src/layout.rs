//! The files of each kind of object, by their logical paths.
//!
//! | file | content |
//! |---|---|
//! | `keys/KEY` | the bytes of the value |
//! | `policies/NAME.hcl`, `policies/NAME.json` | the rules; description and datacenters, if it has any |
//! | `roles/NAME.json`, `queries/NAME.json` | the document without its name |
//! | `binding-rules/METHOD.json` | the list of the rules of one auth method |

use std::collections::BTreeMap;

use bytes::Bytes;
use console_plan::document::secrets::HIDDEN;
use console_plan::object::{Content, Kind, Name};
use serde_json::{Map, Value};

use crate::current::Current;
use crate::document::{self, Source};
use crate::error::FileError;
use crate::scope::{Scope, folder_name, kind_named};
use crate::tree::Files;

pub(crate) const RULES: &str = ".hcl";
pub(crate) const JSON: &str = ".json";
/// The only hidden file that an export writes.
pub(crate) const GIT_ATTRIBUTES: &str = "keys/.gitattributes";

/// The kind of a file, and the name of its key, object or auth method.
pub(crate) fn owner(logical: &str) -> Result<Name, FileError> {
    let (folder, rest) = logical.split_once('/').unwrap_or_default();
    let kind = kind_named(folder).ok_or_else(|| FileError::UnknownKind(folder.to_owned()))?;
    let text = match kind {
        Kind::Key => rest,
        Kind::Policy => rest.strip_suffix(RULES).or(rest.strip_suffix(JSON)).ok_or(FileError::Extension(RULES))?,
        _ => rest.strip_suffix(JSON).ok_or(FileError::Extension(JSON))?,
    };
    Ok(Name { kind, text: text.to_owned() })
}

pub(crate) fn logical_path(kind: Kind, name: &str, extension: &str) -> String {
    format!("{}/{name}{extension}", folder_name(kind))
}

/// The files of the objects in a scope.
pub(crate) fn files(current: &Current, scope: &Scope) -> Files {
    let mut files = Files::new();
    let mut rules: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for (name, stored) in current.managed(scope) {
        let path = |extension| logical_path(name.kind, &name.text, extension);
        match (&stored.content, name.kind) {
            (Content::Value { bytes, .. }, _) => {
                files.insert(path(""), bytes.clone());
            }
            (Content::Recorded, _) => {}
            (Content::Document(rule), Kind::BindingRule) => {
                rules
                    .entry(document::text(rule, "AuthMethod"))
                    .or_default()
                    .push(without(rule, &["AuthMethod"]).into());
            }
            (Content::Document(policy), Kind::Policy) => {
                files.insert(path(RULES), document::text(policy, "Rules").to_owned().into());
                let details = without(policy, &["Name", "Rules"]);
                if !details.is_empty() {
                    files.insert(path(JSON), json_file(&details.into()));
                }
            }
            (Content::Document(object), _) => {
                let mut fields = without(object, &["Name"]);
                if current.query_tokens.contains_key(name) {
                    fields.insert("Token".to_owned(), HIDDEN.into());
                }
                files.insert(path(JSON), json_file(&fields.into()));
            }
        }
    }
    for (method, rules) in rules {
        files.insert(logical_path(Kind::BindingRule, method, JSON), json_file(&rules.into()));
    }
    files
}

pub(crate) fn json_file(value: &Value) -> Bytes {
    format!("{value:#}\n").into()
}

pub(crate) fn parse_text(bytes: &[u8]) -> Result<String, FileError> {
    let text = shared_text::encoding::decode(bytes)?;
    shared_files::memory::require_for_tree(text.as_bytes())?;
    Ok(text.into_owned())
}

pub(crate) fn parse_json(bytes: &[u8]) -> Result<Value, FileError> {
    Ok(serde_json::from_str(&parse_text(bytes)?)?)
}

/// Builds the document of an object from the fields in its file, and adds the name that the file's name gives. Fails if
/// the fields have another name.
pub(crate) fn to_document(owner: &Name, fields: &Value) -> Result<Value, FileError> {
    let field = if owner.kind == Kind::BindingRule { "AuthMethod" } else { "Name" };
    let mut document = document::normalize(owner.kind, fields, Source::File)?;
    if document.get(field).is_some_and(|found| found != owner.text.as_str()) {
        return Err(FileError::OtherName { field, found: document[field].to_string(), expected: owner.text.clone() });
    }
    document[field] = owner.text.as_str().into();
    Ok(document::normalize(owner.kind, &document, Source::File)?)
}

fn without(document: &Value, names: &[&str]) -> Map<String, Value> {
    let mut fields = document.as_object().cloned().unwrap_or_default();
    fields.retain(|name, _| !names.contains(&name.as_str()));
    fields
}
