//! The text of an [`Offer`], and whether the terminal has room for it.

use shared_api::address;
use shared_i18n::t;

use super::popup::{self, WIDTH_MAX};
use crate::model::Model;
use crate::model::offer::Offer;
use crate::text::text_width;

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
