//! Key handling of the Services screen's panes.

use shared_cluster::change_request::quoted;

use super::PaneHandler;
use crate::model::Model;
use crate::model::list::SelectionMode;
use crate::model::panes::{self, Layout};
use crate::msg::Screen;

pub(super) static SERVICES: PaneHandler = PaneHandler {
    // The details of a service are its instances.
    open: |model| {
        if model.services.selected().is_some() {
            model.focus.insert(Screen::Services, 1);
        }
        false
    },
    refreshed: |model, _, mode| {
        let selected = model.services.selected().map(|row| row.name.clone());
        // A removed service may come back.
        if selected.is_some() || mode != SelectionMode::Held || model.moment.is_some() {
            model.instances.select_service(&selected.unwrap_or_default());
        }
        if let Some(service) = model.services.selected().filter(|_| model.moment.is_some()) {
            model.instances.rebuild(service, &model.checks);
        }
    },
    height: |model| {
        if model.layout() == Layout::Wide { panes::services_body(model) } else { services_height(model) + 1 }
    },
    // Filter line, borders and header.
    overhead: |_, _| 4,
    row: |model| {
        let row = model.services.selected()?;
        let count = row.counts.map_or("?".to_owned(), |counts| counts.total().to_string());
        let health = row.health.map_or("?", |health| health.word()).to_owned();
        Some(vec![row.name.clone(), count, health, row.tags.join(",")])
    },
    command: |model| Some(("catalog nodes", format!(" -service={}", quoted(&model.services.selected()?.name)))),
    ..PaneHandler::EMPTY
};

pub(super) static INSTANCES: PaneHandler = PaneHandler {
    open: |model| model.instances.selected().is_some(),
    height: |model| match model.layout() {
        Layout::Wide => panes::services_body(model),
        _ => panes::services_body(model).saturating_sub(services_height(model)),
    },
    // Filter line, borders, header and the details of the selected instance.
    overhead: |_, height| 4 + panes::instance_lines(height.saturating_sub(1)),
    row: |model| {
        let row = model.instances.selected()?;
        let first_line = |text: &str| text.lines().next().unwrap_or_default().to_owned();
        let check = row.deciding_check().map(|check| format!("{}: {}", check.name, first_line(&check.output)));
        let status = row.status().to_owned();
        let check = check.unwrap_or_default();
        Some(vec![model.instances.service.clone(), row.id.clone(), row.node.clone(), row.host_port(), status, check])
    },
    command: |model| Some(("catalog services", format!(" -node={}", quoted(&model.instances.selected()?.node)))),
    ..PaneHandler::EMPTY
};

pub(super) static CHECKS: PaneHandler = PaneHandler {
    open: |model| model.checks.selected().is_some(),
    height: |model| panes::checks_height(model),
    row: |model| {
        let check = model.checks.selected()?;
        Some(vec![check.node.clone(), check.id.clone(), check.status.clone(), check.output.clone()])
    },
    command: |model| Some(("catalog services", format!(" -node={}", quoted(&model.checks.selected()?.node)))),
    ..PaneHandler::EMPTY
};

/// Height of the service table above the instances, without the filter line.
fn services_height(model: &Model) -> u16 {
    panes::services_height(panes::services_body(model).saturating_sub(1), model.services.count())
}
