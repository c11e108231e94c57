//! The smallest screen: verdict, member counts and the newest events.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_text::format;

use super::verdict::{self, Brevity};
use crate::model::pane_layout::LEAST;
use crate::model::place::Overlay;
use crate::model::scene::Scene;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, piece, row};

/// From this height on, the leader can have its own line.
const TWO_LINES_FROM: u16 = 6;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let ellipsis = scene.ellipsis();
    let pieces = if model.has_live_verdict() {
        verdict::verdict(scene, area.width, Brevity::ShortWords)
    } else {
        verdict::banner(scene, area.width)
    };
    // Moves the leader to a second line if the verdict fills the first.
    let verdict_width: usize = pieces.iter().map(|(text, _)| text_width::of(text)).sum();
    let leader_at = pieces.iter().position(|(text, _)| text == theme.glyph(Mark::Leader));
    let takes_two_lines = verdict_width > usize::from(area.width) && area.height >= TWO_LINES_FROM;
    let split = match leader_at {
        Some(at) if takes_two_lines => at,
        _ => pieces.len(),
    };
    let mut lines = vec![pieces[..split].to_vec()];
    if split < pieces.len() {
        lines.push(pieces[split..].to_vec());
    }
    lines.push(counts(scene));
    // Fills the remaining lines with the newest events. The last line names the key to leave.
    let room = usize::from(area.height).saturating_sub(lines.len() + 1).max(1);
    let mut events: Vec<_> =
        model.cluster.event_log.newest().filter(|entry| entry.level >= Level::Info).take(room).collect();
    events.reverse();
    for entry in events {
        let at = format::clock(entry.at, model.setup.utc_offset_s);
        lines.push(vec![
            piece(format!("{at} "), faint),
            piece(theme.glyph(entry.mark), theme.mark(entry.mark)),
            piece(format!(" {} {}", entry.node, entry.text), text),
        ]);
    }
    for (at, pieces) in (0..).zip(&lines) {
        line(buf, row(area, at), pieces, ellipsis);
    }
    let is_open = model.is_typing() || model.place.overlay != Overlay::None;
    let key_hint = if is_open { t!("esc goes back") } else { t!("q quits") };
    let (width, height) = LEAST;
    let words = t!("{key_hint}; enlarge to {width}x{height} to see more", key_hint, width, height);
    let last = area.height.saturating_sub(1).max(u16::try_from(lines.len()).unwrap_or(u16::MAX));
    line(buf, row(area, last), &[piece(words, faint)], ellipsis);
}

/// The counts of members by status, such as `members  alive 4  failed 1`.
fn counts(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let mut pieces = vec![piece(t!("members"), theme.part(Part::Faint))];
    if !model.cluster.members.known || model.cluster.sees_no_members() {
        pieces.push(piece("  ?", theme.part(Part::Text)));
        return pieces;
    }
    let counts = model.cluster.members.counts;
    for (status, count) in counts.by_status() {
        if count > 0 {
            pieces.push(piece(format!("  {} {count}", status_word(status)), theme.mark(status.into())));
        }
    }
    pieces
}
