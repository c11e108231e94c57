//! Key handling of the Doctor screen's list.

use super::PaneHandler;

pub(super) static FINDINGS: PaneHandler = PaneHandler {
    height: |model| model.doctor.list_height(model.body_height()),
    // Borders and header.
    overhead: |_, _| 3,
    row: |model| {
        let row = model.doctor.selected()?;
        Some(vec![row.id.to_owned(), row.subject.clone(), row.evidence.clone(), row.fix.clone()])
    },
    ..PaneHandler::EMPTY
};
