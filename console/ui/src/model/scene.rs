//! The input of every view: the model and the theme.

use std::cell::{Cell, RefCell};

use ratatui::layout::Rect;

use super::kind::ObjectKind;
use crate::messages::Action;
use crate::model::Model;
use crate::model::place::Overlay;
use crate::widget::theme::Theme;

#[derive(Clone, Copy)]
pub(crate) struct Scene<'a> {
    pub(crate) model: &'a Model,
    pub(crate) theme: &'a Theme,
    /// Set by the popup: how many of its lines are out of sight.
    pub(crate) hidden_lines: &'a Cell<usize>,
    /// Where tabs and rows register their places. It is set only while a click is being resolved.
    pub(crate) places: Option<&'a Places>,
}

impl Scene<'_> {
    pub(crate) fn focused(&self, kind: &'static ObjectKind) -> bool {
        self.model.focused() == kind && self.model.place.overlay == Overlay::None
    }

    /// Registers what a click on an area does.
    pub(crate) fn on_click(&self, area: Rect, action: Action) {
        if let Some(places) = self.places {
            places.borrow_mut().push((area, action));
        }
    }

    pub(crate) fn ellipsis(&self) -> &'static str {
        self.theme.lines().ellipsis
    }

    pub(crate) fn dot(&self) -> &'static str {
        self.theme.lines().middle_dot
    }
}

/// Places on screen and what a click on them does. Later places cover earlier ones.
pub(crate) type Places = RefCell<Vec<(Rect, Action)>>;
