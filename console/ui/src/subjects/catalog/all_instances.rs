//! The instances of all services in one list, to be filtered by node, tag and metadata.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use console_plan::document::ObjectType;
use serde::{Deserialize, Deserializer, Serialize};
use shared_api::service_options::Locality;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::field::Row;
use shared_lists::rows::check::CheckRow;
use shared_lists::rows::instance::{Checks, InstanceRow as Listed};
use shared_lists::rows::service::Placement;

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::instances::kind::{instance_json, instance_ref};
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
    tags: Vec<String>,
    meta: BTreeMap<String, String>,
    node_meta: Arc<BTreeMap<String, String>>,
    /// The locality of the instance, or else that of its node.
    #[serde(default)]
    locality: Option<Box<Locality>>,
    /// The checks of the instance and of its node.
    checks: Vec<Arc<CheckDump>>,
}

impl InstanceRow {
    fn new(node: &NodeDump, service: ServiceDump) -> Self {
        let checks = node.checks.iter().flatten().filter(|it| it.service_id.is_empty() || it.service_id == service.id);
        Self {
            key: format!("{}/{}", node.node, service.id),
            checks: checks.cloned().collect(),
            service: service.service,
            service_id: service.id,
            node: node.node.clone(),
            address: if service.address.is_empty() { node.address.clone() } else { service.address },
            port: service.port,
            tags: service.tags.unwrap_or_default(),
            meta: service.meta.unwrap_or_default(),
            node_meta: node.meta.clone().unwrap_or_default(),
            locality: service.locality.or_else(|| node.locality.clone()),
        }
    }

    pub(crate) fn placement(&self) -> Placement<'_> {
        let row = self.listed();
        Placement {
            node: row.node,
            node_meta: row.node_meta,
            meta: row.meta,
            locality: row.locality,
            health: row.health(),
        }
    }

    fn listed(&self) -> Listed<'_> {
        Listed {
            service: &self.service,
            node: &self.node,
            id: &self.service_id,
            address: Some(&self.address),
            port: self.port,
            tags: &self.tags,
            meta: Some(&self.meta),
            node_meta: Some(&self.node_meta),
            locality: self.locality.as_deref(),
            checks: self,
        }
    }

    fn object(&self) -> ObjectRef {
        instance_ref(&self.service, &self.node, &self.service_id)
    }
}

impl Checks for InstanceRow {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>)) {
        for CheckDump { check_id, name, service_id, status, output } in self.checks.iter().map(Arc::as_ref) {
            let service = if service_id.is_empty() { "" } else { &self.service };
            see(CheckRow { node: &self.node, id: check_id, name, service, status, output });
        }
    }
}

fn listed<'a>(_: &Model, row: &'a InstanceRow) -> Listed<'a> {
    row.listed()
}

impl Resource for InstanceRow {
    const PATH: &'static str = ObjectType::Instance.list_path();
    const PERMISSION: &'static str = "service:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        shared_column!("STATUS", Listed::STATUS, (8, 8), listed).mark(|model, row| Resource::mark(row, model)),
        shared_column!("SERVICE", Listed::SERVICE, (12, 40), listed).strong().shrinks(),
        shared_column!("NODE", Listed::NODE, (6, 32), listed),
        shared_column!("ID", Listed::ID, (4, 32), listed).rank(3),
        shared_column!("ADDRESS", Listed::ADDRESS, (8, 26), listed).rank(1),
        shared_column!("TAGS", Listed::TAGS, (6, 24), listed).rank(2),
        shared_column!("META", Listed::META, (12, 12), listed).grows().rank(2),
        shared_column!("NODE META", Listed::NODE_META, (9, 32), listed).optional(),
        shared_column!("ZONE", Listed::ZONE, (4, 24), listed).optional(),
        shared_column!("REGION", Listed::REGION, (6, 24), listed).optional(),
    ];
    const DEFINITION: Option<Definition<Self>> =
        Some(Definition { fields: Listed::fields, value: |model, row, at| listed(model, row).value(at), lacks: &[] });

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
        Some(self.listed().deciding_check().map_or(Mark::Good, |check| wording::check_mark(check.id, check.health())))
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
    meta: Option<Arc<BTreeMap<String, String>>>,
    locality: Option<Box<Locality>>,
    services: Option<Vec<ServiceDump>>,
    checks: Option<Vec<Arc<CheckDump>>>,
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
    locality: Option<Box<Locality>>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CheckDump {
    #[serde(rename = "CheckID")]
    check_id: String,
    name: String,
    #[serde(deserialize_with = "masked_output")]
    output: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    status: String,
}

fn masked_output<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map(|output| check_output::masked(&output))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_in_an_output_is_masked() {
        let check = serde_json::json!({"Output": "HTTP GET http://me:hush@a/?key=hush: 200 OK"});
        let check: CheckDump = serde_json::from_value(check).expect("a check");
        assert_eq!(check.output, "HTTP GET http://***@a/?key=***: 200 OK");
    }
}
