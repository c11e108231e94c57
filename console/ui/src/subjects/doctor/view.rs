//! The Doctor screen: the findings, evidence and fix of the selected one, and the checks that passed.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::kind::FINDINGS;
use crate::cluster::doctor::Doctor;
use crate::messages::Diagnosis;
use crate::messages::field::Field;
use crate::model::pane_heights::EMPTY_HEIGHT;
use crate::model::scene::Scene;
use crate::panes::{list, placeholder};
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, piece, row};

const LABEL_WIDTH: usize = 10;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let height = scene.model.cluster.doctor.list_height(area.height).min(area.height);
    findings(scene, Rect { height, ..area }, buf);
    let mut rest = Rect { y: area.y + height, height: area.height - height, ..area };
    if let Some(detail) = (FINDINGS.detail)(scene.model) {
        let labelled = |Field { label, value: text, .. }: &Field| {
            let gap = " ".repeat(LABEL_WIDTH.saturating_sub(text_width::of(label)));
            hanging(scene, piece(format!(" {label}{gap}"), scene.theme.part(Part::Faint)), text, area.width)
        };
        let lines: Vec<_> = detail.fields().flat_map(labelled).collect();
        let wanted = u16::try_from(lines.len() + 2).unwrap_or(u16::MAX);
        let height = if wanted.saturating_add(3) > rest.height { rest.height } else { wanted };
        text_panel(scene, &detail.title, &lines, Rect { height, ..rest }, buf);
        rest = Rect { y: rest.y + height, height: rest.height - height, ..rest };
    }
    if rest.height > 0 && !scene.model.cluster.doctor.well().is_empty() {
        let mark = piece(format!(" {} ", scene.theme.glyph(Mark::Good)), scene.theme.mark(Mark::Good));
        let lines: Vec<_> = scene
            .model
            .cluster
            .doctor
            .well()
            .iter()
            .flat_map(|text| hanging(scene, mark.clone(), text, area.width))
            .collect();
        text_panel(scene, t!("Checks passed"), &lines, rest, buf);
    }
}

pub(crate) fn findings(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let count = model.cluster.doctor.findings().len();
    let mut title = vec![piece(t!("Findings"), theme.part(Part::Strong))];
    if count > 0 {
        title.push(piece(format!(" {count}"), theme.part(Part::Text)));
        title.extend(list::order(scene, &FINDINGS));
    }
    let doctor = &model.cluster.doctor;
    let faint = theme.part(Part::Faint);
    let outdated = t!("outdated: the cluster has changed; r examines again");
    let note = match &doctor.last {
        None => None,
        Some(_) if count == 0 && (doctor.is_running || doctor.is_outdated) => None,
        Some(_) if doctor.is_running => Some(piece(t!("examining ..."), faint)),
        Some(_) if doctor.is_outdated => Some(piece(outdated, theme.mark(Mark::Warning))),
        Some((at, _)) => Some(piece(
            t!("{age} ago; r examines again", age = format::age_whole(model.cluster.now.micros_since(*at))),
            faint,
        )),
    };
    let note = note.into_iter().collect();
    let hint = if count > 0 { list::hint(scene, &FINDINGS, t!("enter opens the subject")) } else { "" };
    let inner = Panel { title, note, hint, focused: scene.focused(&FINDINGS) }.draw(theme, area, buf);
    let text = match &model.cluster.doctor.last {
        _ if count > 0 => return list::draw(scene, &FINDINGS, inner, buf),
        Some(_) if doctor.is_running => t!("examining ..."),
        Some(_) if doctor.is_outdated => outdated,
        Some((_, Diagnosis::Failed(why))) => why.as_str(),
        Some(_) => t!("none"),
        None if model.playhead.is_some() => t!("the doctor examines only the present"),
        None => t!("examining ..."),
    };
    placeholder::draw(scene, inner, text, buf);
}

/// Wraps a text with a hanging indent, for a panel of this width. `lead` precedes the first line.
fn hanging(scene: Scene<'_>, lead: Piece<'static>, text: &str, width: u16) -> Vec<[Piece<'static>; 2]> {
    let style = scene.theme.part(Part::Text);
    let indent = text_width::of(&lead.0);
    let leads = std::iter::once(lead).chain(std::iter::repeat(piece(" ".repeat(indent), style)));
    let parts = text_width::wrap(text, usize::from(width).saturating_sub(indent + 3));
    leads.zip(parts).map(|(lead, part)| [lead, piece(part, style)]).collect()
}

fn text_panel(scene: Scene<'_>, title: &str, lines: &[[Piece<'_>; 2]], area: Rect, buf: &mut Buffer) {
    let title = vec![piece(title, scene.theme.part(Part::Strong))];
    let is_cut = lines.len() + 2 > usize::from(area.height);
    let hint = if is_cut { t!("console doctor prints the rest") } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused: false }.draw(scene.theme, area, buf);
    for (at, pieces) in (0..inner.height).zip(lines) {
        line(buf, row(inner, at), pieces, scene.ellipsis());
    }
}

impl Doctor {
    /// Height of the list, which leaves at least half of the body to the selected finding.
    pub fn list_height(&self, body: u16) -> u16 {
        if self.findings().is_empty() {
            return EMPTY_HEIGHT;
        }
        // The list needs four lines beside its rows: two borders, the header and the filter.
        let wanted = u16::try_from(self.findings().len() + 4).unwrap_or(u16::MAX);
        wanted.min(body * 2 / 5).max(5)
    }
}
