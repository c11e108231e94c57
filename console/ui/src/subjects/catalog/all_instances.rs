//! The instances of all services in one list, to be filtered by node, tag and metadata.

use std::collections::BTreeMap;
use std::io::Read;

use console_plan::document::ObjectType;
use serde::{Deserialize, Serialize};
use shared_cluster::health::Health;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::column::{Column, Value};
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::instances::kind::{instance_json, instance_ref, metadata};
use crate::subjects::target;

pub static ALL_INSTANCES: ObjectKind = ObjectKind {
    actions: &[KeySet::Maintenance, KeySet::Instances, KeySet::CatalogNodes],
    location: |model| {
        let row = resource::selected::<InstanceRow>(model)?;
        Location::of_instance(&row.node, &row.service_id, &row.service)
    },
    open: Open::With(|model| match resource::selected::<InstanceRow>(model).map(InstanceRow::object) {
        Some(instance) => navigation::follow(model, &instance),
        None => Vec::new(),
    }),
    writable: Some(Writable {
        object: ObjectType::Instance,
        chosen: |model| target::named_instances(model, &ALL_INSTANCES),
    }),
    verb: Some(ListVerb::new("instances", "list the instances of all services")),
    ..ObjectKind::of_resource::<InstanceRow>(KindId::AllInstances, Screen::List(KindId::AllInstances), || {
        t!("all instances")
    })
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct InstanceRow {
    /// The identity of the row, made of the node and the instance's ID.
    key: String,
    pub(crate) service: String,
    pub(crate) service_id: String,
    pub(crate) node: String,
    address: String,
    port: u64,
    health: Health,
    tags: Vec<String>,
    meta: Vec<String>,
    node_meta: Vec<String>,
}

impl InstanceRow {
    fn new(node: &NodeDump, service: ServiceDump) -> Self {
        let checks = node.checks.iter().flatten().filter(|it| it.service_id.is_empty() || it.service_id == service.id);
        Self {
            key: format!("{}/{}", node.node, service.id),
            health: checks.map(|check| Health::parse(&check.status)).min().unwrap_or(Health::Passing),
            service: service.service,
            service_id: service.id,
            node: node.node.clone(),
            address: if service.address.is_empty() { node.address.clone() } else { service.address },
            port: service.port,
            tags: service.tags.unwrap_or_default(),
            meta: service.meta.iter().flat_map(metadata).collect(),
            node_meta: node.meta.iter().flat_map(metadata).collect(),
        }
    }

    fn object(&self) -> ObjectRef {
        instance_ref(&self.service, &self.node, &self.service_id)
    }
}

impl Resource for InstanceRow {
    const PATH: &'static str = ObjectType::Instance.list_path();
    const PERMISSION: &'static str = "service:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("STATUS", &["status"], (8, 8), |_, row| row.health.word().into())
            .order(|_, row| row.health as u64)
            .mark(|model, row| row.mark(model)),
        Column::<Self>::new("SERVICE", &["service"], (12, 40), |_, row| row.service.as_str().into())
            .strong()
            .shrinks()
            .searched(),
        Column::<Self>::new("NODE", &["node"], (6, 32), |_, row| row.node.as_str().into()).searched(),
        Column::<Self>::new("ID", &["id"], (4, 32), |_, row| row.service_id.as_str().into()).searched().rank(3),
        Column::<Self>::new("ADDRESS", &["address"], (8, 26), |_, row| Value::Address(&row.address, row.port)).rank(1),
        Column::<Self>::new("TAGS", &["tags", "tag"], (6, 24), |_, row| Value::Texts(&row.tags)).searched().rank(2),
        Column::<Self>::new("META", &["meta"], (12, 12), |_, row| Value::Texts(&row.meta)).searched().grows().rank(2),
        Column::<Self>::new("NODE META", &["nodemeta"], (9, 32), |_, row| Value::Texts(&row.node_meta)).optional(),
    ];

    fn kind() -> &'static ObjectKind {
        &ALL_INSTANCES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("All instances"), t!("/node=NAME tag=TAG meta=KEY=VALUE"))
    }

    fn id(&self) -> &str {
        &self.key
    }

    fn copied(&self) -> Vec<String> {
        vec![self.service.clone(), self.service_id.clone(), self.node.clone()]
    }

    fn detail(&self) -> Detail {
        Detail::new(&self.key, vec![Field::new(t!("instance"), &self.service_id).linked(self.object())])
    }

    fn json(&self) -> JsonRequest {
        instance_json(&self.service, &self.node, &self.service_id)
    }

    fn mark(&self, _: &Model) -> Option<Mark> {
        Some(wording::health_mark(self.health))
    }

    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let mut rows = Vec::new();
        for mut node in resource::decode_list::<NodeDump>(body)? {
            let services = node.services.take().unwrap_or_default();
            rows.extend(services.into_iter().map(|service| Self::new(&node, service)));
        }
        Ok(rows)
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NodeDump {
    node: String,
    address: String,
    meta: Option<BTreeMap<String, String>>,
    services: Option<Vec<ServiceDump>>,
    checks: Option<Vec<CheckDump>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ServiceDump {
    #[serde(rename = "ID")]
    id: String,
    service: String,
    address: String,
    port: u64,
    tags: Option<Vec<String>>,
    meta: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CheckDump {
    #[serde(rename = "ServiceID")]
    service_id: String,
    status: String,
}
