//! Advice for a start at which no agent answers.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use crate::messages::connection::{ConnectionError, ConnectionState};
use crate::model::scene::Scene;
use crate::panes::popup::Popup;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

/// Draws the advice. It draws nothing once there are data, or if an agent is there and refuses this console.
pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let Some(agent) = model.cluster.agent().filter(|agent| agent.lost_at.is_some()) else { return };
    let error = match &agent.connection {
        ConnectionState::Lost { error, .. } => Some(error),
        ConnectionState::Connecting { after, .. } => after.as_ref(),
        _ => None,
    };
    let is_absent = error.is_some_and(|error| {
        use ConnectionError::{Refused, TimedOut, Unreachable, Unresolved};
        matches!(error, Refused | TimedOut | Unreachable(_) | Unresolved)
    });
    if model.cluster.has_data() || model.setup.demo || !is_absent {
        return;
    }
    let text = theme.part(Part::Text);
    let strong = theme.part(Part::Strong);
    let faint = theme.part(Part::Faint);
    let way = |what: &'static str, command: &'static str, more: &'static str| -> Vec<Piece<'_>> {
        vec![piece(what, text), piece(command, strong), piece(more, faint)]
    };
    let lines = vec![
        way(t!("another agent      "), "console --addr HOST:8500", t!("  or CONSUL_HTTP_ADDR")),
        way(t!("a cluster to try   "), "console demo", t!("  three servers, on this machine")),
        Vec::new(),
        vec![piece(t!("This console keeps trying and connects once an agent answers."), text)],
    ];
    let title = vec![piece(t!("No agent at {address}", address = agent.address), strong)];
    Popup { title, lines: &lines, footer: &[], hint: t!("q quits") }.draw_wide(scene, area, buf, 70);
}
