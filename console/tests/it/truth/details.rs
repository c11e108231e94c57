//! The true parts of the page of a node, and of that of a key.

use super::lists::{Row, address, row};
use super::model::Truth;

/// The columns that identify a part.
pub(super) const KEY: &[&str] = &["part", "name"];

#[derive(Clone, Debug)]
pub(super) enum Subject {
    Node(String),
    Key(String),
}

impl Subject {
    pub(super) fn parts(&self, truth: &Truth) -> Vec<Row> {
        match self {
            Self::Node(node) => node_parts(truth, node),
            Self::Key(key) => key_parts(truth, key),
        }
    }
}

pub(super) fn fact(name: &str, text: &str) -> Row {
    row([("part", &"fact"), ("name", &name), ("text", &text)])
}

fn node_parts(truth: &Truth, node: &str) -> Vec<Row> {
    let mut parts = vec![fact("title", node), fact("status", truth.state(node)), fact("Address", truth.address(node))];
    let meta = truth.nodes().filter(|it| it.name == node).flat_map(|it| &it.meta);
    parts.extend(meta.map(|(key, value)| fact(&format!("meta.{key}"), value)));
    for instance in truth.instances().filter(|it| it.node == node) {
        let address = address(truth, instance);
        let tags = instance.tags.join(" ");
        parts.push(row([("part", &"instance"), ("name", &instance.service), ("address", &address), ("tags", &tags)]));
    }
    for check in truth.checks().filter(|it| it.node == node) {
        let name = truth.subject(check);
        let mut part = row([("part", &"check"), ("name", &name), ("status", &check.status.word())]);
        part.extend((!check.note.is_empty()).then(|| ("output".to_owned(), check.note.to_owned())));
        parts.push(part);
    }
    let sessions = truth.sessions.iter().filter(|it| it.node == node);
    parts.extend(sessions.map(|it| row([("part", &"session"), ("name", &it.name)])));
    parts
}

fn key_parts(truth: &Truth, key: &str) -> Vec<Row> {
    let value = truth.keys[key];
    let mut parts = vec![fact("title", key), fact("value", value), fact("Size", &format!("{} B", value.len()))];
    let holder = truth.sessions.iter().find(|session| session.keys.iter().any(|held| held == key));
    parts.extend(holder.map(|it| fact("Locked by", &format!("{} {}", it.name, it.node))));
    parts
}
