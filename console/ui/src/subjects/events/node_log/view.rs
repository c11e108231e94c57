//! The screen of a node's log, with the reasons why it cannot be read.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;
use shared_text::format;

use super::{NODE_LOG, has_note_for};
use crate::cluster::event_log::level_word;
use crate::messages::node_agent::Attempt;
use crate::messages::node_log::Link;
use crate::model::scene::Scene;
use crate::model::{Model, node_agent, offer};
use crate::panes::{filter_line, list, offer_text, placeholder};
use crate::subjects::events::view::{draw_notes, follow_state, kinds_words};
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{piece, row};

/// The lines that hold no rows: filter line, borders, header and notes.
pub(super) fn overhead(model: &Model, _: u16) -> u16 {
    4 + notes(model).len() as u16
}

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let log = &model.cluster.private.node_log;
    let address = if let Link::Open { address } = &log.link { Some(address.as_str()) } else { None };
    let state = address.map(|_| follow_state(scene, &log.lines.view)).unwrap_or_default();
    filter_line::draw(scene, row(area, 0), buf, &NODE_LOG, &state);
    let panel = draw_notes(scene, notes(model), area, buf);
    let level = t!("level {level}+", level = level_word(log.lines.view.level));
    let mut title = vec![
        piece(t!("Log of {node}", node = log.node), theme.part(Part::Strong)),
        piece(format!("   {level}{}", kinds_words(log.lines.view.kinds)), theme.part(Part::Text)),
    ];
    title.extend(list::order(scene, &NODE_LOG));
    let hint = address.unwrap_or_default();
    let inner = Panel { title, note: Vec::new(), hint, focused: scene.focused(&NODE_LOG) }.draw(theme, panel, buf);
    let text = match log.link {
        _ if log.lines.view.shown() > 0 => return list::draw(scene, &NODE_LOG, inner, buf),
        _ if model.playhead.is_some() => t!("not in the history: \\ returns to the present"),
        _ if !log.lines.store().is_empty() => t!("no row matches the filter"),
        Link::Connecting => t!("connecting"),
        Link::Open { .. } => t!("no new line yet; l shows more levels"),
        Link::Failed(_) => t!("the agent of this node is unreachable"),
    };
    placeholder::draw(scene, inner, text, buf);
}

/// The wrapped notes on why the log cannot be read: the next step for the operator, then the failed attempts.
fn notes(model: &Model) -> Vec<String> {
    let log = &model.cluster.private.node_log;
    let Link::Failed(attempts) = &log.link else { return Vec::new() };
    let advice = match (offer::offer(model), node_agent::host(model, &log.node)) {
        (Some(offer), _) if has_note_for(model, &offer) => offer_text::paragraphs(model, &offer).join(" "),
        (Some(_), _) => return Vec::new(),
        (None, None) => t!("This node is not a member of the LAN pool, so its agent is unknown.").to_owned(),
        (None, Some(_)) if attempts.iter().any(Attempt::is_withheld) => {
            t!("You have refused the token and ssh for members. D asks again.").to_owned()
        }
        (None, Some(host)) => t!("The log needs agent:read, and the HTTP port of {host} or ssh.", host),
    };
    let attempts = attempts.iter().map(|attempt| attempt.error.text(&attempt.address, &log.node));
    let width = usize::from(model.width.saturating_sub(2));
    let lines = std::iter::once(advice).chain(attempts).flat_map(|note| text_width::wrap(&format::clean(&note), width));
    lines.take(usize::from(model.body_height() / 2)).collect()
}
