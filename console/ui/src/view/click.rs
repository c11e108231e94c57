//! Finds what a mouse click means. Draws the model once more into a buffer that nobody sees, where tabs and rows
//! register their places.

use std::cell::Cell;

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};

use crate::messages::Action;
use crate::model::Model;
use crate::model::place::Overlay;
use crate::model::scene::Places;

/// The action of a click at a column and row of the terminal.
pub fn action(model: &Model, (column, row): (u16, u16)) -> Option<Action> {
    let model = model.shown();
    if model.place.overlay != Overlay::None {
        return None;
    }
    let places = Places::default();
    let area = Rect::new(0, 0, model.width, model.height);
    super::paint(model, &Cell::new(0), Some(&places), area, &mut Buffer::empty(area));
    let places = places.into_inner();
    places.into_iter().rev().find(|(place, _)| place.contains(Position::new(column, row))).map(|(_, action)| action)
}
