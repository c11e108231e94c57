//! Draws an [`Offer`]. A dialog has it in its footer, which does not scroll, and a screen in a popup.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::messages::node_agent::Attempt;
use crate::model::actions::dialog_view::{DialogView, Line};
use crate::model::offer::{self, Offer};
use crate::model::scene::Scene;
use crate::panes::offer_text::{fits, paragraphs};
use crate::panes::popup::Popup;
use crate::subjects::events::node_log;

pub(super) fn lines(view: &DialogView<'_>) -> Vec<Line> {
    let model = view.model();
    let Some(offer) = offer::offer(model) else { return Vec::new() };
    if !fits(model, &offer) {
        return view.marked(Mark::Warning, t!("Your token is withheld: enlarge the terminal"));
    }
    let marks = [Mark::Warning, Mark::Unknown];
    marks.into_iter().zip(paragraphs(model, &offer)).flat_map(|(mark, text)| view.marked(mark, &text)).collect()
}

/// Draws the offer of a screen, below the failures that have led to it.
pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let Some(offer) = offer::offer(model).filter(|offer| !node_log::has_note_for(model, offer)) else { return };
    let view = DialogView::new(scene, area);
    let (node, attempts) = offer::failed_search(model);
    let tried = attempts.iter().filter(|attempt| offer != Offer::Consent || !attempt.is_withheld());
    let failure = |Attempt { address, error }: &Attempt| view.marked(Mark::Failed, &error.text(address, node));
    let failures: Vec<Line> = tried.flat_map(failure).collect();
    let title = vec![view.text(t!("The agent of {node}", node))];
    Popup { title, lines: &failures, footer: &lines(&view), hint: "" }.draw(scene, area, buf);
}
