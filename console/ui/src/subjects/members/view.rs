//! The Members screen: all members of a gossip pool.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_events::{MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::rows::node::status_word;

use super::kind::MEMBERS;
use crate::model::scene::Scene;
use crate::panes::{filter_line, list, placeholder};
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece, row};

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let members = &model.cluster.members;
    filter_line::draw(scene, row(area, 0), buf, &MEMBERS, &counts(scene));
    let area = Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area };
    let mut title = vec![piece(t!("Members"), theme.part(Part::Strong))];
    title.extend(pools(scene));
    title.extend(list::order(scene, &MEMBERS));
    let hint = if members.count(Pool::Wan) > 0 { t!("tab other pool") } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused: scene.focused(&MEMBERS) }.draw(theme, area, buf);
    if members.shown() == 0 {
        let text = match (members.known, members.table.settings.filter.is_active()) {
            (_, true) => t!("no member matches the filter").to_owned(),
            (true, false) => t!("none that your token may read").to_owned(),
            (false, false) => placeholder::waiting(scene),
        };
        return placeholder::draw(scene, inner, &text, buf);
    }
    list::draw(scene, &MEMBERS, inner, buf);
}

/// The pools with their sizes, such as `LAN 9   WAN 3`, with the current one in brackets. Empty if there is no WAN
/// pool.
fn pools(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let members = &scene.model.cluster.members;
    let theme = scene.theme;
    if members.count(Pool::Wan) == 0 {
        return Vec::new();
    }
    let one = |pool: Pool, word: &str| {
        if members.pool == pool {
            piece(format!("[{word} {}]", members.count(pool)), theme.part(Part::Strong))
        } else {
            piece(format!("{word} {}", members.count(pool)), theme.part(Part::Faint))
        }
    };
    let gap = |text: &'static str| piece(text, theme.part(Part::Text));
    vec![gap("   "), one(Pool::Lan, "LAN"), gap("  "), one(Pool::Wan, "WAN")]
}

/// The counts of members for the filter line, such as `6 of 9   alive 7  suspect 1  failed 1  left 0`.
fn counts(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let counts = model.cluster.members.shown_counts();
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    if !model.cluster.members.known {
        return Vec::new();
    }
    if model.cluster.sees_no_members() {
        return vec![piece("? ", text)];
    }
    let shown = t!("{shown} of {count}", shown = model.cluster.members.shown(), count = counts.total());
    let mut pieces = vec![piece(format!("{shown} "), text)];
    for (status, count) in counts.by_status() {
        if count == 0 && matches!(status, MemberStatus::Leaving | MemberStatus::Suspect) {
            continue;
        }
        let style = if count > 0 { theme.mark(status.into()) } else { faint };
        pieces.push(piece("  ", text));
        pieces.push(piece(format!("{} {count}", status_word(status)), style));
    }
    pieces
}
