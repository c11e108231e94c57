//! Draws the model. Only reads it: views cannot change it, send messages or start tasks.
//!
//! ```text
//! header   agent, connection, clock
//! tabs     the screens
//! verdict  leader, quorum and how many servers may fail; or the connection error
//! body     the current screen, or one pane of it
//! status   result of the last action, or a note about the screen
//! footer   keys
//! ```

mod choices;
pub mod click;
mod detail;
pub(crate) mod dialog;
mod footer;
mod header;
mod help;
mod impact;
mod no_agent;
pub(crate) mod offer;
mod palette;
mod tiny;
mod trail;
mod verdict;

use std::cell::Cell;

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::messages::Screen;
use crate::model::Model;
use crate::model::pane_layout::{ABOVE, Layout};
use crate::model::place::Overlay;
use crate::model::scene::{Places, Scene};
use crate::subjects::keys::{self, restore};
use crate::subjects::raft::{self, recovery};
use crate::subjects::{access, doctor, events, members, metrics, network, overview, services};
use crate::widget::row;
use crate::widget::theme::Theme;

/// Draws the whole terminal. The model's derived state must have been refreshed. Returns how many lines of the popup
/// are out of sight, which depends on how its text wraps.
///
/// The layout uses the size in the model. Right after a resize, the terminal can differ; then the part that fits is
/// drawn.
pub fn draw(model: &Model, frame: &mut Frame<'_>) -> usize {
    let model = model.shown();
    let hidden_lines = Cell::new(0);
    let area = Rect::new(0, 0, model.width, model.height);
    if area == frame.area() {
        paint(model, &hidden_lines, None, area, frame.buffer_mut());
        return hidden_lines.get();
    }
    let mut full = Buffer::empty(area);
    paint(model, &hidden_lines, None, area, &mut full);
    let visible = area.intersection(frame.area());
    for position in visible.positions() {
        frame.buffer_mut()[position] = full[position].clone();
    }
    hidden_lines.get()
}

fn paint(model: &Model, hidden_lines: &Cell<usize>, places: Option<&Places>, area: Rect, buf: &mut Buffer) {
    let theme = Theme::new(model.setup.capabilities);
    let scene = Scene { model, theme: &theme, hidden_lines, places };
    if model.layout() == Layout::Tiny {
        return tiny::draw(scene, area, buf);
    }
    header::draw(scene, row(area, 0), buf);
    header::tabs(scene, row(area, 1), buf);
    verdict::draw(scene, row(area, 2), buf);
    let body = Rect { y: area.y + ABOVE, height: model.body_height().min(area.height), ..area };
    screen(scene, body, buf);
    if model.place.overlay == Overlay::None {
        trail::draw(scene, body, buf);
    }
    if !model.cluster.is_live() && model.cluster.has_data() {
        // Old data are dimmed. The banner above names their time.
        buf.set_style(body, theme.stale());
    }
    footer::tour(scene, row(area, area.height - 3), buf);
    footer::status(scene, row(area, area.height - 2), buf);
    footer::draw(scene, row(area, area.height - 1), buf);
    if model.place.overlay == Overlay::None {
        offer::draw(scene, area, buf);
    }
    match model.place.overlay {
        Overlay::None if model.place.screen == Screen::Backup => {}
        Overlay::None => no_agent::draw(scene, body, buf),
        Overlay::Help => help::draw(scene, area, buf),
        Overlay::Detail => detail::draw(scene, area, buf),
        Overlay::Json => detail::json(scene, area, buf),
        Overlay::Impact => impact::draw(scene, area, buf),
        Overlay::Recovery => recovery::view::draw(scene, area, buf),
        Overlay::Dialog => dialog::draw(scene, area, buf),
        Overlay::Palette => palette::draw(scene, area, buf),
        Overlay::Columns => choices::columns(scene, area, buf),
        Overlay::Export => choices::export(scene, area, buf),
    }
}

fn screen(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    if scene.model.is_single() {
        return (scene.model.focused().pane.draw)(scene, area, buf);
    }
    match scene.model.place.screen {
        Screen::Overview => overview::view::draw(scene, area, buf),
        Screen::Members => members::view::draw(scene, area, buf),
        Screen::Raft => raft::view::draw(scene, area, buf),
        Screen::Services => services::view::draw(scene, area, buf),
        Screen::Events => events::view::draw(scene, area, buf),
        Screen::List(_) | Screen::Changes | Screen::Log => (scene.model.focused().pane.draw)(scene, area, buf),
        Screen::Network => network::view::draw(scene, area, buf),
        Screen::Doctor => doctor::view::draw(scene, area, buf),
        Screen::Metrics => metrics::view::draw(scene, area, buf),
        Screen::Access => access::view::draw(scene, area, buf),
        Screen::KeyHistory | Screen::Backup => restore::view::draw(scene, area, buf),
        Screen::Keys => keys::view::draw(scene, area, buf),
    }
}
