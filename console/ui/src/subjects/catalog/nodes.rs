//! The nodes of the catalog. Unlike the members, they include external nodes, and nodes whose agent is gone.

use console_plan::document::ObjectType;
use shared_api::catalog::Node;
use shared_cluster::mark::Mark;
use shared_cluster::member::status_word;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, Value};
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::instances::kind::metadata;
use crate::subjects::members::detail::CATALOG_NODE;

pub static CATALOG_NODES: ObjectKind = ObjectKind {
    detail_request: Some(CATALOG_NODE),
    actions: &[KeySet::Maintenance, KeySet::CatalogNodes],
    lists_nodes: true,
    location: |model| Location::of_node(&resource::selected::<Node>(model)?.node),
    command: |_| Some(("catalog nodes", " -detailed".to_owned())),
    writable: Some(Writable::of::<Node>(ObjectType::Node)),
    verb: Some(ListVerb::new("catalog-nodes", "list the nodes of the catalog, also those without an agent")),
    ..ObjectKind::of_resource::<Node>(KindId::CatalogNodes, Screen::List(KindId::CatalogNodes), || {
        t!("catalog nodes, with or without an agent")
    })
};

impl Resource for Node {
    const PATH: &'static str = ObjectType::Node.list_path();
    const PERMISSION: &'static str = "node:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        Column::<Self>::new("AGENT", &["agent"], (8, 8), |model, row| agent(model, row).1.into())
            .order(|model, row| u64::from(matches!(agent(model, row).0, Mark::Good | Mark::Quiet)))
            .mark(|model, row| row.mark(model))
            .searched(),
        Column::<Self>::new("NODE", &["node", "name"], (8, 40), |_, row| row.node.as_str().into()).strong().searched(),
        Column::<Self>::new("ADDRESS", &["address"], (8, 40), |_, row| Value::Address(&row.address, 0)).searched(),
        Column::<Self>::new("META", &["meta"], (6, 6), |_, row| {
            row.meta.iter().flat_map(metadata).collect::<Vec<_>>().join(" ").into()
        })
        .more(|row, test| row.meta.iter().flat_map(metadata).any(|pair| test(&pair)))
        .grows()
        .rank(1),
    ];

    fn kind() -> &'static ObjectKind {
        &CATALOG_NODES
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Catalog nodes"), t!("enter instances"))
    }

    #[expect(clippy::misnamed_getters, reason = "a node is identified by its name; external ones have no ID")]
    fn id(&self) -> &str {
        &self.node
    }

    fn copied(&self) -> Vec<String> {
        vec![self.node.clone(), self.address.clone()]
    }

    fn detail(&self) -> Detail {
        Detail::new(&self.node, vec![Field::new(t!("address"), &self.address), Field::new("ID", &self.id)])
    }

    fn json(&self) -> JsonRequest {
        JsonRequest::new((CATALOG_NODE.path)(&self.node))
    }

    fn mark(&self, model: &Model) -> Option<Mark> {
        Some(agent(model, self).0)
    }
}

/// The state of the node's agent, as gossip has it.
fn agent(model: &Model, node: &Node) -> (Mark, &'static str) {
    let is_external = node.meta.as_ref().and_then(|meta| meta.get("external-node")).is_some_and(|it| it == "true");
    match model.cluster.members.find(Pool::Lan, &node.node).map(|member| member.state.status) {
        Some(MemberStatus::Left) => (Mark::Warning, status_word(MemberStatus::Left)),
        Some(status) => (status.into(), status_word(status)),
        None if is_external => (Mark::Quiet, "external"),
        None if model.cluster.members.known => (Mark::Warning, "none"),
        None => (Mark::Unknown, "?"),
    }
}
