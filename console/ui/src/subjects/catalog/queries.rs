//! Prepared queries, without their tokens.

use console_plan::document::ObjectType;
use serde::{Deserialize, Serialize};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::messages::field::Field;
use crate::messages::{KindId, Screen};
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::Resource;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::services::kind::SERVICES;

pub static QUERIES: ObjectKind = ObjectKind {
    verb: Some(ListVerb::new("queries", "list the prepared queries")),
    writable: Some(Writable::of::<QueryRow>(ObjectType::Query)),
    ..ObjectKind::of_resource::<QueryRow>(KindId::Queries, Screen::List(KindId::Queries), || t!("prepared queries"))
};

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct QueryRow {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    service: ServiceQuery,
    modify_index: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ServiceQuery {
    service: String,
    tags: Option<Vec<String>>,
    only_passing: bool,
    near: String,
    failover: Failover,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Failover {
    nearest_n: u64,
    datacenters: Option<Vec<String>>,
    targets: Option<Vec<FailoverTarget>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct FailoverTarget {
    datacenter: String,
    peer: String,
}

impl Failover {
    /// The failover targets of a query as text, in the order in which they are tried.
    fn text(&self) -> String {
        let nearest = (self.nearest_n > 0).then(|| format!("nearest {}", self.nearest_n));
        let targets =
            self.targets.iter().flatten().map(|it| if it.peer.is_empty() { &it.datacenter } else { &it.peer });
        let all = nearest.iter().chain(self.datacenters.iter().flatten()).chain(targets);
        all.map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

impl Resource for QueryRow {
    const PATH: &'static str = ObjectType::Query.list_path();
    const PERMISSION: &'static str = "query:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("NAME", &["name"], (8, 32), |_, row| row.name.as_str().into()).strong(),
        Column::<Self>::new("SERVICE", &["service"], (8, 32), |_, row| row.service.service.as_str().into()),
        Column::<Self>::new("TAGS", &["tags", "tag"], (6, 24), |_, row| {
            Value::names(row.service.tags.as_deref().unwrap_or_default())
        })
        .rank(1),
        Column::<Self>::new("FAILOVER", &["failover"], (16, 16), |_, row| row.service.failover.text().into()).grows(),
        Column::<Self>::new("ID", &["id"], (8, 36), |_, row| row.id.as_str().into()).faint().rank(2),
    ];

    fn kind() -> &'static ObjectKind {
        &QUERIES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Prepared queries"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn copied(&self) -> Vec<String> {
        vec![self.id.clone(), self.name.clone()]
    }

    fn index(&self) -> Option<u64> {
        Some(self.modify_index)
    }

    fn detail(&self) -> Detail {
        let ServiceQuery { service, tags, only_passing, near, failover } = &self.service;
        let is_template = service.contains("${");
        let fields = vec![
            Field::new(t!("service"), service).linked((!is_template).then(|| SERVICES.object(service))),
            Field::new(t!("tags"), tags.as_deref().unwrap_or_default().join("  ")),
            Field::new("only passing", only_passing.to_string()),
            Field::new("near", near),
            Field::new("failover", failover.text()),
            Field::new("ID", &self.id),
        ];
        Detail::new(&self.name, fields)
    }
}
