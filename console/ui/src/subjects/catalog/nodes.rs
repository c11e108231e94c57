//! The nodes of the catalog. Unlike the members, they include external nodes, and nodes whose agent is gone.

use std::io::Read;

use console_plan::document::ObjectType;
use shared_api::catalog::Node;
use shared_cluster::mark::Mark;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::filter::Filter;
use shared_lists::rows::node::{NodeRow, Presence, Registration};

use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::members;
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
        shared_column!("AGENT", NodeRow::AGENT_STATUS, (8, 8), listed).mark(|model, row| Resource::mark(row, model)),
        shared_column!("NODE", NodeRow::NAME, (8, 40), listed).strong(),
        shared_column!("ADDRESS", NodeRow::ADDRESS, (8, 40), listed),
        shared_column!("ZONE", NodeRow::ZONE, (4, 24), listed).optional(),
        shared_column!("REGION", NodeRow::REGION, (6, 24), listed).optional(),
        shared_column!("META", NodeRow::META, (6, 6), listed).joined().grows().rank(1),
    ];
    const DEFINITION: Option<Definition<Self>> = Some(Definition {
        fields: NodeRow::fields,
        value: |model, row, at| listed(model, row).value(at),
        lacks: &[NodeRow::SERVICE_COUNT.field, NodeRow::SERVICE_NAMES.field, NodeRow::CHECKS.field],
    });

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
        let row = listed(model, self);
        Some(match row.presence {
            Presence::Member { status: MemberStatus::Left, .. } => Mark::Warning,
            Presence::Member { status, .. } => status.into(),
            _ if self.meta.iter().flatten().any(|(key, value)| key == "external-node" && value == "true") => {
                Mark::Quiet
            }
            Presence::NoAgent => Mark::Warning,
            Presence::Unknown => Mark::Unknown,
        })
    }

    /// Sorts the nodes by name, for [`find`].
    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let mut nodes: Vec<Self> = resource::decode_list(body)?;
        nodes.sort_by(|one, other| one.node.cmp(&other.node));
        Ok(nodes)
    }
}

/// The node with this name, as of the last time that a screen watched the catalog.
pub(crate) fn find<'a>(model: &'a Model, name: &str) -> Option<&'a Node> {
    let nodes = model.cluster.resources.rows::<Node>();
    nodes.binary_search_by(|it| it.node.as_str().cmp(name)).ok().map(|at| &nodes[at])
}

/// The nodes without an agent that a filter admits.
pub(crate) fn without_agent<'a>(model: &'a Model, filter: &str) -> impl Iterator<Item = &'a Node> + use<'a> {
    let filter = Filter::of::<NodeRow<'_>>(filter);
    model.cluster.resources.rows::<Node>().iter().filter(move |node| {
        let row = listed(model, node);
        matches!(row.presence, Presence::NoAgent) && filter.admits(&row)
    })
}

/// The node with what gossip knows about its agent.
fn listed<'a>(model: &'a Model, node: &'a Node) -> NodeRow<'a> {
    let members = &model.cluster.members;
    let of_gossip = match members.find(Pool::Lan, &node.node) {
        Some(member) => members::kind::listed(model, member),
        None if members.known => {
            NodeRow { presence: Presence::NoAgent, registration: Registration::NotExpected, ..NodeRow::default() }
        }
        None => NodeRow::default(),
    };
    NodeRow {
        name: &node.node,
        address: &node.address,
        port: 0,
        id: Some(&node.id),
        meta: node.meta.as_ref(),
        locality: node.locality.as_deref(),
        ..of_gossip
    }
}
