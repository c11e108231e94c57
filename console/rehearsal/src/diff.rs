//! Compares two responses row by row, and tells differences from changes since the snapshot by their Raft indexes.
//!
//! The order of rows does not count, nor do absent, null and zero differ: both vary between releases of Consul.
//! A difference names its field. It has values only of the fields that cannot hold a secret.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use shared_go::json::is_blank;

use crate::query::{Response, items, text};

/// Fields that clients do not act on: each release hashes other fields, a namespace is a finding of its own, and
/// the ID of a template follows from its name.
const IGNORED: [&str; 4] = ["Hash", "Namespace", "Partition", "TemplateID"];
/// Fields of lists that earlier releases of Consul lack.
const ADDED_LATER: [&str; 3] = ["SecretID", "MaxTokenTTL", "TokenLocality"];
/// Maps whose keys are the user's.
const MAPS: [&str; 7] =
    ["Meta", "NodeMeta", "ServiceMeta", "TaggedAddresses", "ServiceTaggedAddresses", "Config", "Header"];
/// Fields that a response leaves out when they are empty. Any other field that the sandbox lacks is taken for one of a
/// later Consul.
#[rustfmt::skip]
const OPTIONAL: [&str; 25] = [
    "AuthMethod", "BindVars", "Checks", "Datacenters", "Description", "DisplayName", "ExpirationTime", "GRPC", "HTTP",
    "Interval", "Kind", "MaxTokenTTL", "NodeIdentities", "Policies", "Ports", "Roles", "Rules", "ServiceIdentities",
    "Session", "SocketPath", "TCP", "TemplateVariables", "TemplatedPolicies", "Timeout", "TokenLocality",
];
const TIMES: [&str; 2] = ["CreateTime", "ExpirationTime"];
/// The fields whose values may be printed in a difference, because they cannot hold a secret.
const PUBLIC: [&str; 6] = ["Address", "Behavior", "Code", "Datacenter", "Status", "TTL"];

/// How a body is split into rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// A list of rows, which these fields identify.
    List(&'static [&'static str]),
    /// A list of rows that these fields identify, and that include fields of other records, which the row's own index
    /// does not cover.
    Joined(&'static [&'static str]),
    /// A single record that a list has named. Whether the record exists is compared in that list.
    Record,
    /// Instances with their nodes and checks.
    Health,
    /// The result of a prepared query.
    Execution,
    /// Services with their tags.
    Tags,
    CaRoots,
    /// The records of a DNS response, as a map of rows.
    Dns,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Diff {
    pub same: u64,
    pub changed: u64,
    pub differences: Vec<String>,
    /// The fields of a later Consul that the sandbox's responses lack.
    pub unknown_fields: BTreeSet<String>,
}

struct Row<'a> {
    value: &'a Value,
    /// The Raft index of the last change that can have altered the row, or brought it into the response.
    index: u64,
}

pub(crate) fn diff(shape: Shape, live: &Response, ours: &Response, snapshot_index: u64) -> Diff {
    let mut diff = Diff::default();
    let has_rows = |response: &Response| matches!(response.status, 200 | 404);
    if shape == Shape::Record && live.is_gone() {
        diff.changed += 1;
    } else if has_rows(live) && has_rows(ours) {
        diff.compare_rows(shape, live, ours, snapshot_index);
    } else if live.status == ours.status {
        diff.same += 1;
    } else {
        diff.differences.push(format!("the status is {} now, and would be {}", live.status, ours.status));
    }
    diff
}

impl Diff {
    /// Counts all differences as changes since the snapshot, for a response that depends on data that have changed.
    pub(crate) fn count_as_changed(&mut self) {
        self.changed += std::mem::take(&mut self.differences).len() as u64;
    }

    fn compare_rows(&mut self, shape: Shape, live: &Response, ours: &Response, snapshot_index: u64) {
        let mut our_rows = rows(shape, ours);
        for (name, row) in rows(shape, live) {
            let difference = match our_rows.remove(&name) {
                Some(our_row) => self.compare_values("", row.value, our_row.value),
                None => Some("would be missing".to_owned()),
            };
            match difference {
                None => self.same += 1,
                Some(_) if row.index > snapshot_index => self.changed += 1,
                Some(difference) => self.differences.push(format!("{name}: {difference}")),
            }
        }
        // A deletion leaves no row behind, only a higher index of the list. So a missing row counts as a change if that
        // index has risen.
        if live.index > snapshot_index {
            self.changed += our_rows.len() as u64;
        } else {
            self.differences.extend(our_rows.into_keys().map(|name| format!("{name}: would be added")));
        }
    }

    /// Returns the first difference in the field of this name.
    fn compare_values(&mut self, field: &str, live: &Value, ours: &Value) -> Option<String> {
        match (live, ours) {
            _ if live == ours => None,
            _ if MAPS.contains(&field) => compare_maps(field, live, ours),
            (Value::Object(live), Value::Object(ours)) => {
                let mut names = live.keys().chain(ours.keys().filter(|name| !live.contains_key(*name)));
                names.find_map(|name| self.compare_fields(name, live.get(name), ours.get(name)))
            }
            (Value::Array(live), Value::Array(ours)) if live.len() == ours.len() => {
                live.iter().zip(ours).find_map(|(live, ours)| self.compare_values(field, live, ours))
            }
            _ if is_blank(live) && is_blank(ours) => None,
            _ if TIMES.contains(&field) && is_same_time(live, ours) => None,
            _ if is_public(field, live) && is_public(field, ours) => {
                Some(format!("{field} is {live} now, and would be {ours}"))
            }
            _ => Some(format!("{field} would differ")),
        }
    }

    fn compare_fields(&mut self, field: &str, live: Option<&Value>, ours: Option<&Value>) -> Option<String> {
        let is_optional = || OPTIONAL.contains(&field) || MAPS.contains(&field);
        match (live, ours) {
            _ if IGNORED.contains(&field) => None,
            (None, _) if ADDED_LATER.contains(&field) => None,
            (Some(live), None) if !is_blank(live) && !is_optional() => {
                self.unknown_fields.insert(field.to_owned());
                None
            }
            _ => self.compare_values(field, live.unwrap_or(&Value::Null), ours.unwrap_or(&Value::Null)),
        }
    }
}

/// Returns the first difference between two maps with user-defined keys. In such a map, a key with an empty value
/// differs from a missing key.
fn compare_maps(field: &str, live: &Value, ours: &Value) -> Option<String> {
    let mut keys = [live, ours].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys());
    keys.find(|key| live[key] != ours[key]).map(|key| format!("{field}.{key} would differ"))
}

/// Whether two timestamps name the same time. They differ as texts, because Consul has nanoseconds and the leader's
/// time zone.
fn is_same_time(live: &Value, ours: &Value) -> bool {
    let micros = |time| shared_go::time::parse(text(time));
    micros(live).is_some() && micros(live) == micros(ours)
}

fn is_public(field: &str, value: &Value) -> bool {
    value.is_number() || value.is_boolean() || PUBLIC.contains(&field)
}

fn modify_index(record: &Value) -> u64 {
    record["ModifyIndex"].as_u64().unwrap_or(0)
}

fn rows(shape: Shape, response: &Response) -> BTreeMap<String, Row<'_>> {
    let body = &response.body;
    let indexed = |value| Row { value, index: modify_index(value) };
    let derived = |value| Row { value, index: response.index };
    let name = |row: &Value, fields: &[&str]| {
        fields.iter().map(|field| text(&row[field])).filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
    };
    let entries = body.as_object().into_iter().flatten();
    match shape {
        _ if body.is_null() => BTreeMap::new(),
        Shape::List(fields) => items(body).iter().map(|row| (name(row, fields), indexed(row))).collect(),
        Shape::Joined(fields) => items(body).iter().map(|row| (name(row, fields), derived(row))).collect(),
        Shape::Record => [("the record".to_owned(), indexed(body))].into(),
        Shape::Health => items(body).iter().flat_map(instance_rows).collect(),
        Shape::Execution => {
            let head = ["Service", "DNS"].map(|field| (field.to_owned(), indexed(&body[field])));
            items(&body["Nodes"]).iter().flat_map(instance_rows).chain(head).collect()
        }
        Shape::Tags => {
            let names = entries.flat_map(|(service, tags)| {
                items(tags).iter().map(move |tag| format!("{service}, tag {}", text(tag))).chain([service.clone()])
            });
            names.map(|name| (name, derived(&Value::Null))).collect()
        }
        Shape::CaRoots => {
            let head = ["ActiveRootID", "TrustDomain"].map(|field| (field.to_owned(), derived(&body[field])));
            let roots = items(&body["Roots"]).iter().map(|root| (name(root, &["ID"]), derived(&root["RootCert"])));
            roots.chain(head).collect()
        }
        Shape::Dns => entries.map(|(name, row)| (name.clone(), derived(row))).collect(),
    }
}

/// The rows of one entry of a health response. A new instance brings its old node and that node's checks into the
/// response, so these count as changed with it.
fn instance_rows(entry: &Value) -> Vec<(String, Row<'_>)> {
    let service = &entry["Service"];
    let instance = format!("{} on {}", text(&service["ID"]), text(&entry["Node"]["Node"]));
    let row = |value| Row { value, index: modify_index(value).max(modify_index(service)) };
    let checks =
        items(&entry["Checks"]).iter().map(|it| (format!("{instance}, check {}", text(&it["CheckID"])), row(it)));
    checks.chain([(format!("{instance}, node"), row(&entry["Node"])), (instance.clone(), row(service))]).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SNAPSHOT: u64 = 10;
    const KEYS: Shape = Shape::List(&["Key"]);

    fn ok(index: u64, body: Value) -> Response {
        Response { status: 200, index, body }
    }

    fn status(status: u16) -> Response {
        Response { status, ..Response::default() }
    }

    #[track_caller]
    fn check(shape: Shape, live: Response, ours: Response, expected: (u64, u64, &[&str])) {
        let found = diff(shape, &live, &ours, SNAPSHOT);
        let differences: Vec<&str> = found.differences.iter().map(String::as_str).collect();
        assert_eq!((found.same, found.changed, differences.as_slice()), expected);
    }

    #[test]
    fn writes_after_the_snapshot_are_no_difference_and_hide_none() {
        let key = |name, value, index| json!({"Key": name, "Value": value, "ModifyIndex": index});
        let ours = || ok(99, json!([key("a", "x", 5), key("b", "x", 10)]));
        check(KEYS, ok(10, json!([key("b", "x", 10), key("a", "x", 5)])), ours(), (2, 0, &[]));
        check(KEYS, ok(13, json!([key("a", "y", 11), key("c", "x", 12)])), ours(), (0, 3, &[]));
        check(KEYS, ok(11, json!([key("a", "y", 11), key("b", "y", 10)])), ours(), (0, 1, &["b: Value would differ"]));
        check(KEYS, ok(10, json!([key("a", "x", 5)])), ours(), (1, 0, &["b: would be added"]));
        check(KEYS, ok(11, json!([key("c", "x", 5)])), status(404), (0, 0, &["c: would be missing"]));
        check(KEYS, status(403), ours(), (0, 0, &["the status is 403 now, and would be 200"]));
        check(KEYS, status(403), status(403), (1, 0, &[]));
        check(Shape::Record, status(403), ours(), (0, 1, &[]));
    }

    #[test]
    fn rows_without_an_index_of_their_own_take_that_of_their_cause() {
        let entry = |index| json!([{"Node": {"Node": "n"}, "Service": {"ID": "w", "ModifyIndex": index}}]);
        check(Shape::Health, ok(11, entry(11)), ok(0, json!([])), (0, 2, &[]));
        let missing = ["w on n: would be missing", "w on n, node: would be missing"];
        check(Shape::Health, ok(11, entry(9)), ok(0, json!([])), (0, 0, &missing));
        let tags = |index| ok(index, json!({"w": ["a", "b"]}));
        check(Shape::Tags, tags(11), ok(0, json!({"w": ["b"]})), (2, 1, &[]));
        check(Shape::Tags, tags(9), ok(0, json!({"w": ["b"]})), (2, 0, &["w, tag a: would be missing"]));
    }

    #[test]
    fn fields_differ_by_meaning_and_show_no_secret() {
        let time = |it| json!({"CreateTime": it});
        for (live, ours, expected) in [
            (json!({"Tags": [], "Meta": {}, "PeerName": ""}), json!({"Tags": null, "Meta": null, "Port": 0}), None),
            (json!({"Proxy": {"Mode": "", "AccessLogs": {}}}), json!({"Proxy": {"Expose": {}}}), None),
            (json!({"Namespace": "default"}), json!({"SecretID": "s"}), None),
            (time("2026-01-01T01:00:00.123456789+01:00"), time("2026-01-01T00:00:00.123456Z"), None),
            (time("2026-01-01T01:00:00Z"), time("2026-01-01T00:00:00Z"), Some("CreateTime would differ")),
            (json!({"SecretID": "a"}), json!({"SecretID": "b"}), Some("SecretID would differ")),
            (json!({"Session": "a"}), json!({}), Some("Session would differ")),
            (json!({}), json!({"Session": "a"}), Some("Session would differ")),
            (json!({"Meta": {"Hash": ""}}), json!({"Meta": null}), Some("Meta.Hash would differ")),
            (json!({"Port": 1}), json!({"Port": 2}), Some("Port is 1 now, and would be 2")),
        ] {
            let mut diff = Diff::default();
            assert_eq!(diff.compare_values("", &live, &ours).as_deref(), expected, "{live}");
            assert!(diff.unknown_fields.is_empty(), "{live}");
        }
    }

    #[test]
    fn a_field_of_a_later_consul_is_named_and_is_no_difference() {
        let found = diff(Shape::Record, &ok(0, json!({"Locality": {"Zone": "a"}})), &ok(0, json!({})), SNAPSHOT);
        assert_eq!(found, Diff { same: 1, unknown_fields: ["Locality".to_owned()].into(), ..Diff::default() });
    }
}
