//! The definition of the instances of a service.

use std::cmp::Ordering;
use std::sync::Arc;

use console_plan::document::ObjectType;
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::check::CheckRow;
use shared_lists::rows::instance::{Checks, InstanceRow};
use shared_lists::value::Value;

use super::detail;
use crate::messages::check_history::CELLS;
use crate::messages::connection::{AgentKind, Listing};
use crate::messages::instance::InstanceCheck;
use crate::messages::instance::{Instance, InstanceKey};
use crate::messages::json_request::JsonRequest;
use crate::messages::lookup::Lookup;
use crate::messages::node_agent::{NodeAgent, Purpose};
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen, Source};
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::{Location, Scope};
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::row_filter::{self, Definition};
use crate::model::kind::writable::Writable;
use crate::model::pane_layout::Layout;
use crate::model::{Model, Recording};
use crate::panes::navigation;
use crate::subjects::services::{self, layout};
use crate::subjects::target;
use crate::table::list::SelectionMode;
use crate::table::table_state::TableState;

pub static INSTANCES: ObjectKind = ObjectKind {
    sources: &[Source::Instances],
    watch: |model, watch| {
        watch.service = Some(model.cluster.instances.service.clone()).filter(|name| !name.is_empty());
        watch.agent = node_agent(model);
    },
    depends_on: |model, listing| match listing {
        Listing::Instances(service) => *service == model.cluster.instances.service,
        _ => false,
    },
    list: Some(&InstanceRows),
    scope: Scope::new(
        |model| &model.cluster.instances.service,
        |model, service| {
            model.cluster.services.table.settings.filter.wipe();
            model.cluster.services.table.list.selected = Some(service.to_owned());
            model.cluster.services.table.invalidate();
            model.cluster.instances.select_service(service);
        },
    ),
    detail: detail::of_selected,
    json: |model| {
        let instance = model.cluster.instances.selected()?;
        Some(instance_json(&model.cluster.instances.service, &instance.node, &instance.id))
    },
    lookup: |model| {
        if model.setup.recording == Recording::None {
            return None;
        }
        let instance = model.cluster.instances.selected()?;
        let checks = instance.checks.iter().map(|check| check.id.clone()).collect();
        Some(Lookup::CheckHistory { node: instance.node.clone(), checks })
    },
    actions: &[KeySet::Maintenance, KeySet::Instances, KeySet::CatalogNodes],
    location: |model| {
        let instance = model.cluster.instances.selected()?;
        Location::of_instance(&instance.node, &instance.id, &model.cluster.instances.service)
    },
    up: navigation::focus_first,
    row: |model| {
        let row = model.cluster.instances.selected()?;
        let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
        let check = row.deciding_check().map(|check| format!("{}: {}", check.name, first_line(&check.output)));
        let status = row.status().to_owned();
        let check = check.unwrap_or_default();
        Some(vec![
            model.cluster.instances.service.clone(),
            row.id.clone(),
            row.node.clone(),
            row.host_port(),
            status,
            check,
        ])
    },
    command: |model| {
        Some(("catalog services", format!(" -node={}", quoted(&model.cluster.instances.selected()?.node))))
    },
    writable: Some(Writable {
        object: ObjectType::Instance,
        chosen: |model| target::named_instances(model, &INSTANCES),
    }),
    pane: PaneSpec {
        draw: services::view::instances_alone,
        height: |model| match model.layout() {
            Layout::Wide => layout::services_body(model),
            _ => layout::services_body(model).saturating_sub(layout::stacked_height(model)),
        },
        // The lines that hold no rows: filter line, borders, header and the details of the selected instance.
        overhead: |model, height| 4 + layout::instance_lines(model, height.saturating_sub(1)),
        has_filter_line: true,
        selection_mode: |model| if model.focused() == &INSTANCES { SelectionMode::Pinned } else { SelectionMode::Free },
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Instances, Screen::Services, || t!("instances"))
};

pub(super) struct InstanceRows;

impl Rows for InstanceRows {
    type Row = Instance;
    type Key = InstanceKey;

    const COLUMNS: &'static [Column<Instance>] = &[
        shared_column!("NODE", InstanceRow::NODE, (6, 32), listed).strong(),
        // The ID column matters only if it tells instances apart: an ID that equals the service name adds nothing, but
        // several instances on one node differ only by it.
        shared_column!("ID", InstanceRow::ID, (4, 40), listed)
            .title(|model| model.cluster.instances.has_ids.then_some("ID".into()))
            .ranked(|model| if model.cluster.instances.shares_nodes { 1 } else { 4 }),
        shared_column!("ADDRESS", InstanceRow::ADDRESS, (8, 26), listed).rank(2),
        shared_column!("STATUS", InstanceRow::STATUS, (8, 8), listed).mark(|_, row| Some(mark(row))),
        shared_column!("CHECK", InstanceRow::CHECK, (6, 14), listed).grows().rank(6),
        Column::<Instance>::new("CHANGED", &["changed"], (7, 7), |model, row| {
            let checks = &model.cluster.checks;
            Value::since(model.cluster.now, row.since(checks), row.known_since(checks)).unwrap_or(Value::Unknown)
        })
        .age()
        .rank(3),
        Column::<Instance>::new("LAST 10m", &["history"], (CELLS as u16, CELLS as u16), |model, row| {
            Value::History(row.history(&model.cluster.checks, model.cluster.now).to_vec())
        })
        .unsearched()
        .rank(5),
        shared_column!("TAGS", InstanceRow::TAGS, (6, 24), listed).optional().rank(6),
        shared_column!("META", InstanceRow::META, (6, 32), listed).joined().optional().rank(6),
        shared_column!("ZONE", InstanceRow::ZONE, (4, 24), listed).optional().rank(1),
        shared_column!("REGION", InstanceRow::REGION, (6, 24), listed).optional().rank(1),
    ];
    const DEFINITION: Option<Definition<Instance>> = Some(Definition {
        fields: InstanceRow::fields,
        value: |model, row, at| listed(model, row).value(at),
        lacks: &[],
    });
    const SORT: Option<usize> = Some(3);

    fn prepare(model: &mut Model) {
        if model.cluster.instances.texts.len() != model.cluster.instances.count() {
            model.cluster.instances.texts = Arc::new(row_filter::search_texts::<Self>(model));
        }
    }

    fn search_text(model: &Model, at: usize) -> Option<&str> {
        model.cluster.instances.texts.row(at)
    }

    fn table(model: &Model) -> &TableState<InstanceKey> {
        &model.cluster.instances.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<InstanceKey> {
        &mut model.cluster.instances.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.instances.count()
    }

    fn row(model: &Model, at: usize) -> Option<&Instance> {
        model.cluster.instances.rows().get(at)
    }

    fn key(row: &Instance) -> InstanceKey {
        row.key()
    }

    fn is(row: &Instance, (node, id): &InstanceKey) -> bool {
        row.node == *node && row.id == *id
    }

    fn mark(_: &Model, row: &Instance) -> Option<Mark> {
        Some(mark(row))
    }

    fn tie(one: &Instance, other: &Instance) -> Ordering {
        (&one.node, &one.id).cmp(&(&other.node, &other.id))
    }
}

pub fn mark(instance: &Instance) -> Mark {
    // An instance in maintenance gets a milder mark, since maintenance is no failure.
    if instance.is_in_maintenance() { Mark::Suspect } else { wording::health_mark(instance.health()) }
}

pub(crate) fn instance_ref(service: &str, node: &str, id: &str) -> ObjectRef {
    ObjectRef { scope: service.to_owned(), ..INSTANCES.object((node, id)) }
}

pub(crate) fn instance_json(service: &str, node: &str, id: &str) -> JsonRequest {
    JsonRequest::new(format!("/v1/catalog/service/{service}")).with("Node", node).with("ServiceID", id)
}

fn listed<'a>(model: &'a Model, instance: &'a Instance) -> InstanceRow<'a> {
    InstanceRow {
        service: &model.cluster.instances.service,
        node: &instance.node,
        id: &instance.id,
        address: instance.has_registration().then_some(&instance.address),
        port: instance.port,
        tags: &instance.tags,
        meta: Some(&instance.meta),
        node_meta: Some(&instance.node_meta),
        locality: instance.locality.as_deref(),
        checks: instance,
    }
}

impl Checks for Instance {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>)) {
        for InstanceCheck { id, name, is_node_check, status, output, .. } in &self.checks {
            // An instance does not know the name of its service, which only tells its own checks from the node's.
            let service = if *is_node_check { "" } else { &self.id };
            see(CheckRow { node: &self.node, id, name, service, status, output });
        }
    }
}

/// The agent that knows the check definitions of the selected instance. Only Quorate agents report them.
fn node_agent(model: &Model) -> Option<Box<NodeAgent>> {
    let node = &model.cluster.instances.selected()?.node;
    let member = model.cluster.members.find(Pool::Lan, node)?;
    let is_ours = model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    // The active agent need not be asked, because its event stream has its check definitions.
    if !is_ours || member.state.status != MemberStatus::Alive || node == model.cluster.agent_node() {
        return None;
    }
    Some(Box::new(NodeAgent::of(model, node, Purpose::Read)))
}
