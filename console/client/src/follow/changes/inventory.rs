//! Reduces Consul's lists to names, versions and definitions, and compares them. The values of keys and the secrets of
//! tokens are skipped while decoding.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{BufReader, Read};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_api::changes::{Action, Difference, Kind, Object};
use shared_lists::health::SERF_HEALTH;
use shared_time::WallTime;

use super::locks::Holding;

/// The most bytes that are read of one list. A longer list fails to decode.
const BODY_BYTES_MAX: u64 = 64 << 20;

pub(super) type Decode = fn(&mut dyn Read) -> serde_json::Result<Inventory>;

/// The objects of one list, each with its name and version. The name is not part of the map's key, so that a renamed
/// object counts as updated.
#[derive(Debug, Default)]
pub(super) struct Inventory(HashMap<Object, State>);

#[derive(Debug, Default)]
struct State {
    name: String,
    /// A number that changes with each update of the object. For a key, it is the index up to which its writes have
    /// been reported.
    version: u64,
    /// The time of the object's creation. Consul tells it only of tokens.
    created: Option<WallTime>,
    /// The JSON of an instance, policy or role. That of a policy takes a request of its own.
    definition: Option<Box<str>>,
    /// The lock of a key that has had one.
    holding: Option<Box<Holding>>,
}

impl FromIterator<(Object, u64)> for Inventory {
    fn from_iter<I: IntoIterator<Item = (Object, u64)>>(objects: I) -> Self {
        Self(
            objects.into_iter().map(|(object, version)| entry(object, State { version, ..State::default() })).collect(),
        )
    }
}

/// Moves the name of an object into its state.
fn entry(mut object: Object, state: State) -> (Object, State) {
    let name = std::mem::take(&mut object.name);
    (object, State { name, ..state })
}

impl Inventory {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The objects that are known to have been created after `start`, oldest first.
    pub(super) fn created_after(&self, start: WallTime) -> Vec<(Object, WallTime)> {
        let dated = |(object, state): (&Object, &State)| {
            let time = state.created.filter(|time| *time > start)?;
            Some((Object { name: state.name.clone(), ..object.clone() }, time))
        };
        let mut created: Vec<_> = self.0.iter().filter_map(dated).collect();
        created.sort_by_key(|(_, time)| *time);
        created
    }

    pub(super) fn differences(&self, later: &Self) -> Vec<(Object, Action)> {
        let mut found = Vec::new();
        let mut add = |object: &Object, state: &State, action| {
            found.push((Object { name: state.name.clone(), ..object.clone() }, action));
        };
        for (object, state) in &later.0 {
            match self.0.get(object) {
                None if object.kind == Kind::Key => add(object, state, Action::Written),
                None => add(object, state, Action::Created),
                Some(before) if before.version != state.version || before.name != state.name => {
                    add(object, state, Action::Updated)
                }
                Some(_) => {}
            }
        }
        for (object, state) in self.0.iter().filter(|(object, _)| !later.0.contains_key(object)) {
            add(object, state, Action::Deleted);
        }
        found.sort_by(|(a, _), (b, _)| (&a.node, a.kind, &a.id).cmp(&(&b.node, b.kind, &b.id)));
        found
    }

    /// The difference of an object to its version in `later`, if both definitions are known.
    pub(super) fn difference(&self, later: &Self, object: &Object) -> Option<Difference> {
        let unnamed = Object { name: String::new(), ..object.clone() };
        let [before, after] = [self, later].map(|inventory| inventory.0.get(&unnamed)?.definition.as_deref());
        Difference::between(before?.as_bytes(), after?.as_bytes())
    }

    /// Takes the definitions of the objects that have not changed since `earlier`.
    pub(super) fn inherit_definitions(&mut self, earlier: &Self) {
        for (object, state) in self.0.iter_mut().filter(|(_, state)| state.definition.is_none()) {
            let unchanged = earlier.0.get(object).filter(|known| known.version == state.version);
            state.definition = unchanged.and_then(|known| known.definition.clone());
        }
    }

    /// The objects without a definition, the last changed one first.
    pub(super) fn undefined(&self) -> Vec<Object> {
        let mut found: Vec<_> = self.0.iter().filter(|(_, state)| state.definition.is_none()).collect();
        found.sort_by_key(|(_, state)| Reverse(state.version));
        found.into_iter().map(|(object, _)| object.clone()).collect()
    }

    /// Stores the definition of an object, unless it is of another version than the listed one.
    pub(super) fn define(&mut self, object: &Object, definition: &Value) {
        if let Some(state) = self.0.get_mut(object).filter(|state| definition["ModifyIndex"] == state.version) {
            state.definition = Some(definition.to_string().into());
        }
    }

    /// Takes the locks out of a list of keys.
    pub(super) fn take_holdings(&mut self) -> BTreeMap<String, Holding> {
        self.0.iter_mut().filter_map(|(key, state)| Some((key.id.clone(), *state.holding.take()?))).collect()
    }

    /// Completes a list of key names, which has no versions: a known key keeps its version from `earlier`, and a new
    /// key gets `index`.
    pub(super) fn inherit_versions(&mut self, earlier: Option<&Self>, index: u64) {
        for (object, state) in &mut self.0 {
            state.version = earlier.and_then(|earlier| earlier.0.get(object)).map_or(index, |known| known.version);
        }
    }

    /// Raises the version of each known key to that in `current`. Returns the keys whose version has risen, in
    /// ascending order.
    pub(super) fn raise_versions(&mut self, current: Self) -> Vec<(Object, u64)> {
        let mut raised = Vec::new();
        for (object, State { version, .. }) in current.0 {
            if let Some(known) = self.0.get_mut(&object).filter(|known| known.version < version) {
                known.version = version;
                raised.push((object, version));
            }
        }
        raised.sort_by_key(|(_, version)| *version);
        raised
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Node {
    node: String,
    address: String,
    meta: Option<BTreeMap<String, String>>,
    services: Option<Vec<Defined>>,
    checks: Option<Vec<Row>>,
}

/// An instance, check, key, token, policy or role.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Row {
    #[serde(rename = "ID", alias = "CheckID", alias = "AccessorID", alias = "Key")]
    id: String,
    #[serde(alias = "ServiceName")]
    service: String,
    name: String,
    description: String,
    modify_index: u64,
    create_time: Option<String>,
    session: Option<String>,
    lock_index: u64,
}

/// A row with all of its JSON.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct Defined(Row, Box<str>);

impl TryFrom<Value> for Defined {
    type Error = serde_json::Error;

    fn try_from(value: Value) -> serde_json::Result<Self> {
        Ok(Self(Row::deserialize(&value)?, value.to_string().into()))
    }
}

fn rows<T: DeserializeOwned>(body: &mut dyn Read) -> serde_json::Result<std::vec::IntoIter<T>> {
    let rows: Option<Vec<T>> = serde_json::from_reader(BufReader::new(body.take(BODY_BYTES_MAX)))?;
    Ok(rows.unwrap_or_default().into_iter())
}

pub(super) fn nodes(body: &mut dyn Read) -> serde_json::Result<Inventory> {
    let mut objects = Vec::new();
    let mut instances = Vec::new();
    for Node { node, address, meta, services, checks } in rows(body)? {
        // Consul: this list has no index for a node, so a hash of its address and metadata serves as its version.
        objects.push((Object::node(&node), BuildHasherDefault::<DefaultHasher>::new().hash_one((address, meta))));
        let object = |kind, row: &Row| Object::on_node(kind, &node, &row.id, &row.service);
        instances.extend(services.into_iter().flatten().map(|Defined(row, json)| {
            entry(
                object(Kind::Service, &row),
                State { version: row.modify_index, definition: Some(json), ..State::default() },
            )
        }));
        // Checks get a constant version, because their index grows with each new result, and a result is no change of
        // the catalog.
        let checks = checks.iter().flatten().filter(|row| row.id != SERF_HEALTH);
        objects.extend(checks.map(|row| (object(Kind::Check, row), 0)));
    }
    let mut inventory: Inventory = objects.into_iter().collect();
    inventory.0.extend(instances);
    Ok(inventory)
}

pub(super) fn acl(kind: Kind, body: &mut dyn Read) -> serde_json::Result<Inventory> {
    let of_row = |row: Row, definition| {
        let name = if kind == Kind::Token { row.description } else { row.name };
        let created = row.create_time.and_then(|text| serde_json::from_value(text.into()).ok());
        entry(
            Object::of_acl(kind, row.id, &name),
            State { version: row.modify_index, created, definition, ..State::default() },
        )
    };
    Ok(Inventory(match kind {
        Kind::Role => rows(body)?.map(|Defined(row, json)| of_row(row, Some(json))).collect(),
        _ => rows(body)?.map(|row| of_row(row, None)).collect(),
    }))
}

pub(super) fn key_names(body: &mut dyn Read) -> serde_json::Result<Inventory> {
    Ok(rows(body)?.map(|key: String| (Object::key(&key), 0)).collect())
}

pub(super) fn key_versions(body: &mut dyn Read) -> serde_json::Result<Inventory> {
    let of_key = |Row { id, modify_index, session, lock_index, .. }| {
        let holding = Holding { session: session.unwrap_or_default(), lock_index, index: modify_index };
        let holding = (lock_index > 0 || !holding.session.is_empty()).then(|| Box::new(holding));
        (Object::key(&id), State { version: modify_index, holding, ..State::default() })
    };
    Ok(Inventory(rows(body)?.map(of_key).collect()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn decoded(decode: Decode, body: &Value) -> Inventory {
        decode(&mut body.to_string().as_bytes()).expect("a list")
    }

    #[track_caller]
    fn check(decode: Decode, before: &Value, after: &Value, expected: &[&str]) {
        let found = decoded(decode, before).differences(&decoded(decode, after));
        let lines: Vec<_> =
            found.iter().map(|(object, action)| format!("{action:?} {}:{}", object.id, object.name)).collect();
        assert_eq!(lines, expected);
    }

    #[test]
    fn registrations_differ_and_results_of_checks_do_not() {
        let node = |address: &str, service: u64, check: u64| {
            let checks =
                json!([{"CheckID": "c", "ServiceName": "web", "ModifyIndex": check}, {"CheckID": "serfHealth"}]);
            let services = json!([{"ID": "w", "Service": "web", "ModifyIndex": service}]);
            json!([{"Node": "n", "Address": address, "Services": services, "Checks": checks}])
        };
        check(nodes, &json!(null), &node("a", 1, 1), &["Created n:", "Created w:web", "Created c:web"]);
        check(nodes, &node("a", 1, 1), &node("a", 1, 2), &[]);
        check(nodes, &node("a", 1, 1), &node("b", 2, 1), &["Updated n:", "Updated w:web"]);
        check(nodes, &node("a", 1, 1), &json!([]), &["Deleted n:", "Deleted w:web", "Deleted c:web"]);
    }

    #[test]
    fn a_renamed_token_is_updated() {
        let token = |description: &str| json!([{"AccessorID": "t", "SecretID": "s", "Description": description}]);
        check(|body| acl(Kind::Token, body), &token("old"), &token("new"), &["Updated t:new"]);
    }

    #[test]
    fn tokens_are_dated_by_their_creation() {
        let tokens = json!([
            {"AccessorID": "new", "CreateTime": "1970-01-01T01:00:09.123456789+01:00"},
            {"AccessorID": "old", "CreateTime": "1970-01-01T00:00:01Z"},
            {"AccessorID": "legacy", "CreateTime": "0001-01-01T00:00:00Z"},
            {"AccessorID": "undated"},
        ]);
        let created = decoded(|body| acl(Kind::Token, body), &tokens).created_after(WallTime::from_micros(5_000_000));
        assert_eq!(created, [(Object::of_acl(Kind::Token, "new".to_owned(), ""), WallTime::from_micros(9_123_456))]);
    }

    #[test]
    fn each_write_of_a_key_is_reported_once() {
        let mut first = decoded(key_names, &json!(["idle", "updated"]));
        first.inherit_versions(None, 10);
        let mut second = decoded(key_names, &json!(["idle", "new", "updated"]));
        second.inherit_versions(Some(&first), 20);
        assert_eq!(first.differences(&second), [(Object::key("new"), Action::Written)]);
        let versions =
            [("idle", 5), ("new", 20), ("updated", 15)].map(|(key, at)| json!({"Key": key, "ModifyIndex": at}));
        assert_eq!(second.raise_versions(decoded(key_versions, &json!(versions))), [(Object::key("updated"), 15)]);
        assert_eq!(second.raise_versions(decoded(key_versions, &json!(versions))), []);
    }
}
