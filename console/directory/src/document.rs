//! The normal form of policies, roles, binding rules and prepared queries, in which equal objects are equal values.
//!
//! A document has the fields of the API in a fixed order, without empty ones and those that servers assign. It refers
//! to policies by name, since their IDs differ between clusters.

use console_plan::document::is_default;
use console_plan::object::Kind;
use serde_json::{Map, Value, json};

use self::Shape::{Assigned, Bool, Link, List, Number, Record, Rules, Set, Text, TextMap};
use crate::error::ObjectError;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidField {
    #[error("unknown field {path}; the fields there are {}", .known.join(", "))]
    Unknown { path: String, known: Vec<&'static str> },
    #[error("{0} is given twice, in different cases")]
    Repeated(String),
    #[error("{} must be {expected}", if .path.is_empty() { "the content" } else { .path })]
    Type { path: String, expected: &'static str },
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A response of the API, which may have unknown fields of later versions.
    Api,
    /// A file, in which an unknown field is an error: it is a typing mistake, which could drop a grant.
    File,
}

#[derive(Clone, Copy)]
enum Shape {
    /// A field that the servers assign. It is dropped, so that a file may be a pasted response.
    Assigned,
    Text,
    /// A text of ACL rules, in which the kind of line ends does not count.
    Rules,
    Bool,
    Number,
    TextMap,
    /// A link to another object: its name, or a JSON object with that name.
    Link,
    List(&'static Shape),
    /// A list whose order does not count.
    Set(&'static Shape),
    Record(&'static [(&'static str, Shape)]),
}

const ASSIGNED: [&str; 5] = ["ID", "Hash", "CreateIndex", "ModifyIndex", "RaftIndex"];
const DATACENTERS: (&str, Shape) = ("Datacenters", Set(&Text));
const VARIABLES: Shape = Record(&[("Name", Text)]);

const POLICY: Shape = Record(&[("Name", Text), ("Description", Text), DATACENTERS, ("Rules", Rules)]);

const ROLE: Shape = Record(&[
    ("Name", Text),
    ("Description", Text),
    ("Policies", Set(&Link)),
    ("ServiceIdentities", Set(&Record(&[("ServiceName", Text), DATACENTERS]))),
    ("NodeIdentities", Set(&Record(&[("NodeName", Text), ("Datacenter", Text)]))),
    ("TemplatedPolicies", Set(&TEMPLATED_POLICY)),
]);

const TEMPLATED_POLICY: Shape =
    Record(&[("TemplateID", Assigned), ("TemplateName", Text), ("TemplateVariables", VARIABLES), DATACENTERS]);

const BINDING_RULE: Shape = Record(&[
    ("AuthMethod", Text),
    ("BindType", Text),
    ("BindName", Text),
    ("BindVars", VARIABLES),
    ("Selector", Text),
    ("Description", Text),
]);

const QUERY: Shape = Record(&[
    ("Name", Text),
    ("Template", Record(&[("Type", Text), ("Regexp", Text), ("RemoveEmptyTags", Bool)])),
    ("Service", SERVICE),
    ("DNS", Record(&[("TTL", Text)])),
]);

const SERVICE: Shape = Record(&[
    ("Service", Text),
    ("Failover", Record(&[("NearestN", Number), ("Datacenters", List(&Text)), ("Targets", List(&TARGET))])),
    ("OnlyPassing", Bool),
    ("IgnoreCheckIDs", List(&Text)),
    ("Near", Text),
    ("Tags", List(&Text)),
    ("NodeMeta", TextMap),
    ("ServiceMeta", TextMap),
    ("Connect", Bool),
    ("Peer", Text),
    ("SamenessGroup", Text),
]);

const TARGET: Shape = Record(&[("Datacenter", Text), ("Peer", Text)]);

/// The normal form of an object of any kind but keys.
pub(crate) fn normalize(kind: Kind, value: &Value, source: Source) -> Result<Value, InvalidField> {
    shape_of(kind).normalize(value, "", source)
}

/// Adds to a document the fields of the `stored` object that the normal form lacks, such as those of later versions
/// and the token of a query. Fails if one has no certain place in the document.
pub(crate) fn with_unknown_fields(kind: Kind, document: &Value, stored: &Value) -> Result<Value, ObjectError> {
    shape_of(kind).with_unknown_fields(document, stored, "")
}

fn shape_of(kind: Kind) -> Shape {
    match kind {
        Kind::Key | Kind::ById(_) => Record(&[]),
        Kind::Policy => POLICY,
        Kind::Role => ROLE,
        Kind::BindingRule => BINDING_RULE,
        Kind::PreparedQuery => QUERY,
    }
}

/// The body of the request that writes a document.
pub(crate) fn to_body(document: &Value) -> Map<String, Value> {
    let mut body = document.as_object().cloned().unwrap_or_default();
    if let Some(links) = body.get_mut("Policies") {
        *links = policy_names(document).map(|name| json!({ "Name": name })).collect();
    }
    body
}

/// The text of a field, which is empty if the document lacks it.
pub(crate) fn text<'a>(document: &'a Value, field: &str) -> &'a str {
    document[field].as_str().unwrap_or_default()
}

pub(crate) fn policy_names(role: &Value) -> impl Iterator<Item = &str> {
    role["Policies"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The name of a binding rule, made of its auth method and its grant, since the rule has none of its own. `is_used`
/// tells which names other rules have taken.
pub(crate) fn rule_name(rule: &Value, is_used: impl Fn(&str) -> bool) -> String {
    let first = format!("{} ({}:{})", text(rule, "AuthMethod"), text(rule, "BindType"), text(rule, "BindName"));
    let mut name = first.clone();
    let mut number = 1;
    while is_used(&name) {
        number += 1;
        name = format!("{first} #{number}");
    }
    name
}

impl Shape {
    fn normalize(self, value: &Value, path: &str, source: Source) -> Result<Value, InvalidField> {
        match (self, value) {
            (Assigned, _) => Ok(Value::Null),
            (Text | Link, Value::String(_)) | (Bool, Value::Bool(_)) => Ok(value.clone()),
            (Number, Value::Number(number)) if number.is_i64() => Ok(value.clone()),
            (Rules, Value::String(rules)) => Ok(with_unix_line_ends(rules).into()),
            (Link, Value::Object(_)) if value["Name"].is_string() => Ok(value["Name"].clone()),
            (TextMap, Value::Object(map)) if map.values().all(Value::is_string) => {
                let mut sorted = map.clone();
                sorted.sort_keys();
                Ok(sorted.into())
            }
            (List(shape) | Set(shape), Value::Array(items)) => {
                let normal = |(at, item)| shape.normalize(item, &format!("{path}[{at}]"), source);
                let mut items = items.iter().enumerate().map(normal).collect::<Result<Vec<_>, _>>()?;
                if matches!(self, Set(_)) {
                    items.sort_by_cached_key(|item| item.to_string().to_lowercase());
                    items.dedup();
                }
                Ok(items.into())
            }
            (Record(fields), Value::Object(given)) => normalize_record(fields, given, path, source),
            _ => Err(InvalidField::Type { path: path.to_owned(), expected: self.description() }),
        }
    }

    fn with_unknown_fields(self, new: &Value, stored: &Value, path: &str) -> Result<Value, ObjectError> {
        match (self, stored) {
            (Record(fields), Value::Object(stored)) => {
                let mut whole = new.as_object().cloned().unwrap_or_default();
                let is_default = |name: &str, value: &Value| value.as_str().is_some_and(|text| is_default(name, text));
                for (name, value) in stored.iter().filter(|(name, value)| !is_empty(value) && !is_default(name, value))
                {
                    let kept = match fields.iter().find(|(known, _)| known == name) {
                        Some((_, shape)) => shape.with_unknown_fields(&new[name], value, &path_to(path, name))?,
                        None if ASSIGNED.contains(&name.as_str()) => continue,
                        None => value.clone(),
                    };
                    whole.extend((!is_empty(&kept)).then(|| (name.clone(), kept)));
                }
                Ok(whole.into())
            }
            (List(shape) | Set(shape), Value::Array(stored)) => {
                let normal = |item| shape.normalize(item, path, Source::Api).unwrap_or_default();
                let mut rest: Vec<(Value, &Value)> = stored.iter().map(|item| (normal(item), item)).collect();
                let mut whole = Vec::new();
                let mut has_new_item = false;
                for item in new.as_array().into_iter().flatten() {
                    // The normal form of a set has one item for all that differ only in unknown fields.
                    let count = if matches!(self, Set(_)) { usize::MAX } else { 1 };
                    let same: Vec<_> = rest.extract_if(.., |(normal, _)| normal == item).take(count).collect();
                    has_new_item |= same.is_empty();
                    whole.extend(same.is_empty().then(|| item.clone()));
                    for (_, stored) in same {
                        whole.push(shape.with_unknown_fields(item, stored, path)?);
                    }
                }
                // An item that is gone may have been edited into a new one. Of equal items, it may be any.
                let is_in_doubt = |item: &Value| rest.iter().any(|(gone, _)| gone == item);
                for (normal, stored) in
                    stored.iter().map(|it| (normal(it), it)).filter(|(it, _)| has_new_item && is_in_doubt(it))
                {
                    let whole = shape.with_unknown_fields(&normal, stored, path)?;
                    let mut fields = whole.as_object().into_iter().flatten();
                    if let Some((name, _)) = fields.find(|(name, value)| normal[name.as_str()] != **value) {
                        return Err(ObjectError::UnknownField(format!("{path}[].{name}")));
                    }
                }
                Ok(whole.into())
            }
            _ => Ok(new.clone()),
        }
    }

    fn description(self) -> &'static str {
        match self {
            Assigned | Text | Rules => "a text in quotes",
            Link => "the name of a policy",
            Bool => "true or false",
            Number => "a whole number",
            TextMap => "an object of texts",
            List(_) | Set(_) => "a list",
            Record(_) => "an object",
        }
    }
}

/// The normal form of a JSON object. Consul: the names of fields match regardless of case.
fn normalize_record(
    fields: &[(&'static str, Shape)],
    given: &Map<String, Value>,
    path: &str,
    source: Source,
) -> Result<Value, InvalidField> {
    let path_of = |name: &str| path_to(path, name);
    let known = || fields.iter().map(|(name, _)| *name);
    let is_known = |name: &str| known().chain(ASSIGNED).any(|known| known.eq_ignore_ascii_case(name));
    let given = || given.iter().filter(|(_, value)| !is_empty(value));
    if source == Source::File
        && let Some((name, _)) = given().find(|(name, _)| !is_known(name))
    {
        return Err(InvalidField::Unknown { path: path_of(name), known: known().collect() });
    }
    let mut normal = Map::new();
    for (name, shape) in fields {
        let mut values = given().filter(|(spelling, _)| spelling.eq_ignore_ascii_case(name));
        let Some((_, value)) = values.next() else { continue };
        if values.next().is_some() {
            return Err(InvalidField::Repeated(path_of(name)));
        }
        let value = shape.normalize(value, &path_of(name), source)?;
        if !is_empty(&value) {
            normal.insert((*name).to_owned(), value);
        }
    }
    Ok(normal.into())
}

fn path_to(parent: &str, field: &str) -> String {
    if parent.is_empty() { field.to_owned() } else { format!("{parent}.{field}") }
}

/// Whether a value is one of Go's zero values, which mean the same as a missing field.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Also drops the byte-order mark with which the rules in a cluster may begin, since those of a file never have one.
fn with_unix_line_ends(text: &str) -> String {
    text.trim_start_matches('\u{feff}').lines().flat_map(|line| [line.trim_end_matches('\r'), "\n"]).collect()
}
