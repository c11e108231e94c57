//! Arranges the model of a verb, which has no terminal and gets no keys.

use crate::messages::object::RowId;
use crate::messages::{CatalogPurpose, Screen};
use crate::model::kind::{ObjectKind, lists};
use crate::model::{Model, Setup};
use crate::table::filter::Filter;
use crate::table::list::SelectionMode;
use crate::table::table_state::Grouping;

/// The size that a headless model assumes, at which no value is shortened.
const SIZE: (u16, u16) = (200, 60);

/// Makes a model that asks for the data of a screen.
pub fn open(setup: Setup, screen: Screen, purpose: CatalogPurpose, is_consistent: bool) -> Model {
    let mut model = Model::new(Setup { is_headless: true, ..setup });
    (model.width, model.height) = SIZE;
    model.place.screen = screen;
    model.cluster.event_log.view.has_routine = true;
    model.cluster.catalog_watch.purpose = purpose;
    model.cluster.catalog_watch.is_consistent = is_consistent;
    model
}

pub fn show(model: &mut Model, screen: Screen) {
    model.place.screen = screen;
}

/// Gives a list its filter, and brings its rows in order as before a frame.
pub fn set_filter(model: &mut Model, kind: &'static ObjectKind, filter: Filter) {
    if let Some(list) = kind.list {
        list.change(model).filter = filter;
    }
    arrange(model, kind);
}

/// Groups a list by a field. It keeps the grouping when it gets its filter.
pub fn set_grouping(model: &mut Model, kind: &'static ObjectKind, field: Option<&str>) {
    if let Some(list) = kind.list {
        list.change(model).grouping = field.map(Grouping::by);
    }
}

/// The rows that the filter of a list admits, in their order.
pub fn row_ids(model: &mut Model, kind: &'static ObjectKind) -> Vec<RowId> {
    let Some(list) = kind.list else { return Vec::new() };
    let positions = 0..list.len(model);
    let id = |at| {
        list.select(model, at);
        list.selected_id(model)
    };
    positions.filter_map(id).collect()
}

/// Shows the columns that scripts rely on, and brings the rows in order as before a frame.
pub fn arrange(model: &mut Model, kind: &'static ObjectKind) {
    for column in kind.verb.iter().flat_map(|verb| verb.extra_columns) {
        lists::reveal_column(model, kind, column);
    }
    if let Some(list) = kind.list {
        list.refresh(model, usize::from(u16::MAX), SelectionMode::Free);
    }
}
