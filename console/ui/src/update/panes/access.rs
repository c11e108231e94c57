//! Key handling of the Access screen's panes.

use super::PaneHandler;
use crate::model::panes::{self, Pane};

pub(super) static SESSIONS: PaneHandler = PaneHandler {
    open: |model| model.access.selected_session(Pane::Sessions).is_some(),
    height: |model| panes::access(model, Pane::Sessions),
    // Borders and header.
    overhead: |_, _| 3,
    row: |model| {
        let row = model.access.selected_session(Pane::Sessions)?;
        Some(vec![row.id.clone(), row.name.clone(), row.node.clone()])
    },
    ..PaneHandler::EMPTY
};

pub(super) static TOKENS: PaneHandler = PaneHandler {
    open: |model| model.access.selected_token(Pane::Tokens).is_some(),
    height: |model| panes::access(model, Pane::Tokens),
    overhead: |_, _| 3,
    row: |model| {
        let row = model.access.selected_token(Pane::Tokens)?;
        Some(vec![row.accessor.clone(), row.description.clone()])
    },
    command: |_| Some(("acl token list", String::new())),
    ..PaneHandler::EMPTY
};

pub(super) static POLICIES: PaneHandler = PaneHandler {
    open: |model| model.access.selected_policy().is_some(),
    height: |model| panes::access(model, Pane::Policies),
    overhead: |_, _| 3,
    row: |model| model.access.selected_policy().map(|row| vec![row.id.clone(), row.name.clone()]),
    command: |_| Some(("acl policy list", String::new())),
    ..PaneHandler::EMPTY
};

pub(super) static AUTH_METHODS: PaneHandler = PaneHandler {
    open: |model| model.access.selected_method().is_some(),
    height: |model| panes::access(model, Pane::AuthMethods),
    overhead: |_, _| 3,
    row: |model| model.access.selected_method().map(|row| vec![row.name.clone(), row.kind.clone()]),
    command: |_| Some(("acl auth-method list", String::new())),
    ..PaneHandler::EMPTY
};
