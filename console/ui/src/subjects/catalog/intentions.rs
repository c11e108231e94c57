//! The intentions of a Consul cluster.

use std::io::Read;

use console_plan::document::{Fields, ObjectType, intention_side, text_of};
use serde::{Deserialize, Serialize};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::services::kind::SERVICES;

const IDENTITY: [&str; 7] = [
    "SourceName",
    "SourceNS",
    "SourcePartition",
    "SourcePeer",
    "SourceSamenessGroup",
    "DestinationName",
    "DestinationNS",
];

pub static INTENTIONS: ObjectKind = ObjectKind {
    verb: Some(ListVerb::new("intentions", "list the intentions of a Consul cluster")),
    writable: Some(Writable::of::<Intention>(ObjectType::Intention)),
    ..ObjectKind::of_resource::<Intention>(KindId::Intentions, Screen::List(KindId::Intentions), || t!("intentions"))
};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Intention {
    /// The identity of the intention, made of its source and destination: since Consul 1.9, an intention has no ID.
    key: String,
    /// The services with their peers, partitions and namespaces.
    source: String,
    destination: String,
    /// The fields that tell the intention from others.
    identity: Vec<(String, String)>,
    /// The action of the intention; empty if rules for HTTP requests decide instead.
    action: String,
    description: String,
    precedence: u64,
}

impl Intention {
    fn action(&self) -> &str {
        if self.action.is_empty() { "L7 rules" } else { &self.action }
    }
}

impl Resource for Intention {
    const PATH: &'static str = ObjectType::Intention.list_path();
    const PERMISSION: &'static str = "intention:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("SOURCE", &["source"], (8, 32), |_, row| row.source.as_str().into()).strong(),
        Column::<Self>::new("DESTINATION", &["destination"], (11, 32), |_, row| row.destination.as_str().into())
            .strong(),
        Column::<Self>::new("ACTION", &["action"], (8, 8), |_, row| row.action().into()),
        Column::<Self>::new("PRECEDENCE", &["precedence"], (10, 10), |_, row| Value::Count(row.precedence))
            .number()
            .rank(2),
        Column::<Self>::new("DESCRIPTION", &["description"], (11, 11), |_, row| row.description.as_str().into())
            .grows()
            .rank(1),
    ];

    fn kind() -> &'static ObjectKind {
        &INTENTIONS
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Intentions"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.key
    }

    fn copied(&self) -> Vec<String> {
        vec![self.key.clone(), self.action.clone()]
    }

    fn detail(&self) -> Detail {
        let service = |name: &str| (!name.contains(['*', '/'])).then(|| SERVICES.object(name));
        let fields = vec![
            Field::new("source", &self.source).linked(service(&self.source)),
            Field::new("destination", &self.destination).linked(service(&self.destination)),
            Field::new("action", self.action()),
            Field::new(t!("description"), &self.description),
        ];
        Detail::new(&self.key, fields)
    }

    fn json(&self) -> JsonRequest {
        self.identity.iter().fold(JsonRequest::new(Self::PATH), |request, (field, value)| request.with(field, value))
    }

    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let row = |fields: Fields| {
            let [source, destination] = ["Source", "Destination"].map(|side| intention_side(&fields, side));
            let identity = IDENTITY.map(|name| (name.to_owned(), text_of(&fields, name).to_owned())).into();
            let key = ObjectType::Intention.id_in(&fields).unwrap_or_default();
            Ok(Self { key, source, destination, identity, ..serde_json::from_value(fields.into())? })
        };
        resource::decode_list(body)?.into_iter().map(row).collect()
    }
}
