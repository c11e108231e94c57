//! The text of an [`Offer`]. A dialog has it in its footer, which does not scroll, and a screen in a popup.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_api::address;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::Scene;
use super::dialog::{DialogView, Line};
use super::popup::{self, Popup, WIDTH_MAX};
use crate::model::Model;
use crate::node_agent::Attempt;
use crate::subjects::events::node_log;
use crate::text_width;
use crate::update::reach::{self, Offer};

/// The most lines of a dialog's footer without the offer: a repeated field, a blank line, typed words, and the buttons.
const FOOTER_LINES_MAX: usize = 5;
/// The columns that hold no text of the offer: the borders, their margins and the mark.
const INDENT: u16 = 6;

/// Whether the whole offer is in sight. Only then does a key take it.
pub(crate) fn fits(model: &Model, offer: &Offer) -> bool {
    let columns = usize::from(model.width.min(WIDTH_MAX).saturating_sub(INDENT));
    let room = popup::lines_max(model.height).saturating_sub(FOOTER_LINES_MAX);
    let lines = paragraphs(model, offer).into_iter().map(|text| text_width::wrap(&text, columns).len());
    lines.sum::<usize>() <= room
}

pub(super) fn lines(view: &DialogView<'_>) -> Vec<Line> {
    let model = view.model();
    let Some(offer) = reach::offer(model) else { return Vec::new() };
    if !fits(model, &offer) {
        return view.marked(Mark::Warning, t!("Your token is withheld: enlarge the terminal"));
    }
    let marks = [Mark::Warning, Mark::Unknown];
    marks.into_iter().zip(paragraphs(model, &offer)).flat_map(|(mark, text)| view.marked(mark, &text)).collect()
}

/// Draws the offer of a screen, below the failures that have led to it.
pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let Some(offer) = reach::offer(model).filter(|offer| !node_log::has_note_for(model, offer)) else { return };
    let view = DialogView::new(scene, area);
    let (node, attempts) = reach::failed_search(model);
    let tried = attempts.iter().filter(|attempt| offer != Offer::Consent || !attempt.is_withheld());
    let failure = |Attempt { address, error }: &Attempt| view.marked(Mark::Failed, &error.text(address, node));
    let failures: Vec<Line> = tried.flat_map(failure).collect();
    let title = vec![view.text(t!("The agent of {node}", node))];
    Popup { title, lines: &failures, footer: &lines(&view), hint: "" }.draw(scene, area, buf);
}

pub(crate) fn paragraphs(model: &Model, offer: &Offer) -> Vec<String> {
    match offer {
        Offer::Consent => {
            let datacenter = model.cluster.datacenter.as_deref().unwrap_or(t!("unknown datacenter"));
            let meaning = t!(
                "May the console send your token to members of {datacenter}, and log in to them by ssh? Any host may join, so this covers later members only if TLS or ssh proves them.",
                datacenter
            );
            vec![meaning, t!("ctrl-t yes, ctrl-x no; remembered for this cluster").to_owned()]
        }
        Offer::Newcomer { node, host } => vec![
            t!("{node} at {host} is new since your consent, and neither TLS nor ssh proves it.", node, host),
            t!("ctrl-t allows your token and ssh for this member too").to_owned(),
        ],
        Offer::Accept(address) if address::is_ssh(address) => {
            vec![t!("Your token is withheld. ctrl-t logs in by ssh, and sends it to {addresses}", addresses = address)]
        }
        Offer::Accept(address) => {
            vec![t!("Your token is withheld. ctrl-t sends it to {addresses}", addresses = address)]
        }
        Offer::LogIn(address) => {
            vec![t!("ctrl-t lets ssh ask for the host key or password of {host}", host = address::host(address))]
        }
    }
}
