//! The screen of changes, with notes on what it lacks.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;
use shared_text::format;

use super::kind::CHANGES;
use super::state::{Origin, Report, Subject};
use crate::model::Model;
use crate::msg::Source;
use crate::subjects::events::view::draw_notes;
use crate::theme::Part;
use crate::view::{Scene, filter_line, list, placeholder};
use crate::widget::panel::Panel;
use crate::widget::{piece, row};

/// The lines that hold no rows: filter line, borders, header and notes.
pub(super) fn overhead(model: &Model, _: u16) -> u16 {
    4 + notes(model).len() as u16
}

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let changes = &model.cluster.private.changes;
    filter_line::draw(scene, row(area, 0), buf, &CHANGES, &[]);
    let panel = draw_notes(scene, notes(model), area, buf);
    let mut title = vec![piece(t!("Changes"), theme.part(Part::Strong))];
    if let Some(report) = &changes.coverage {
        let count = format::count(changes.rows.len() as u64);
        let time = format::clock(report.recent.since, model.setup.utc_offset_s);
        title.push(piece(format!(" {}", t!("{count} since {time}", count, time)), theme.part(Part::Text)));
    }
    title.extend(list::order(scene, &CHANGES));
    let inner = Panel { title, note: Vec::new(), hint: "", focused: scene.focused(&CHANGES) }.draw(theme, panel, buf);
    if !changes.table.is_empty() {
        return list::draw(scene, &CHANGES, inner, buf);
    }
    let text = if model.playhead.is_some() {
        t!("not in the history: \\ returns to the present").to_owned()
    } else {
        let is_known = changes.coverage.is_some();
        placeholder::reason(scene, Source::List(&CHANGES), is_known, !changes.rows.is_empty(), t!("none"))
    };
    placeholder::draw(scene, inner, &text, buf);
}

fn notes(model: &Model) -> Vec<String> {
    let mut notes = Vec::new();
    if model.cluster.poll_errors.contains_key(&Source::List(&CHANGES)) {
        notes.push(t!("The last request failed: newer changes may be missing.").to_owned());
    }
    let Some(Report { origin, recent }) = &model.cluster.private.changes.coverage else { return notes };
    if let Origin::Comparison { unobserved } = origin {
        notes.push(t!("These servers keep no change history: times and counts are as seen here.").to_owned());
        if !unobserved.is_empty() {
            let lists: Vec<&str> = unobserved.iter().copied().map(subject_words).collect();
            notes.push(t!("Not watched (denied, failed or too large): {lists}.", lists = lists.join(t!(", "))));
        }
    }
    if recent.filtered {
        notes.push(t!("Only changes that your token may read; authors need acl:read.").to_owned());
    }
    if let Some(until) = recent.dropped_until {
        let time = format::clock(until, model.setup.utc_offset_s);
        notes.push(t!("Too many changes: some up to {time} were dropped.", time));
    }
    notes
}

fn subject_words(subject: Subject) -> &'static str {
    match subject {
        Subject::Registrations => t!("registrations"),
        Subject::KeyNames => t!("keys"),
        Subject::KeyUpdates => t!("key updates"),
        Subject::Tokens => t!("tokens"),
        Subject::Policies => t!("policies"),
        Subject::Roles => t!("roles"),
    }
}
