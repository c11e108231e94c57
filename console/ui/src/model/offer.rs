//! The operator's next step towards a node's own agent: the consent, or a login that needs a terminal.

use shared_api::address;

use crate::messages::Screen;
use crate::messages::node_agent::Attempt;
use crate::model::Model;
use crate::model::place::Overlay;

/// The step that `ctrl-t` takes towards an agent that is out of reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Offer {
    /// Allows the token and ssh for the present members.
    Consent,
    /// Extends the consent to a member that has joined or moved since.
    Newcomer { node: String, host: String },
    /// Allows the token and ssh for the address in the dialog's field.
    Accept(String),
    /// Gives the terminal to `ssh`.
    LogIn(String),
}

/// The offer of the open dialog, or else of the screen.
pub(crate) fn offer(model: &Model) -> Option<Offer> {
    if let Some(form) = model.form() {
        let has_field = form.agent_with_field().is_some();
        let offers = form.action.get().own_agents().into_iter().filter_map(|agent| agent.offer(model, has_field));
        return offers.min_by_key(|offer| *offer != Offer::Consent);
    }
    let (_, attempts) = failed_search(model);
    question(model, attempts).or_else(|| login(attempts))
}

/// The node whose agent the screen needs, and the ways to it that have failed.
pub(crate) fn failed_search(model: &Model) -> (&str, &[Attempt]) {
    let is_in_sight = model.place.overlay == Overlay::None && model.playhead.is_none();
    let log = &model.cluster.private.node_log;
    let compare = &model.cluster.compare;
    match model.place.screen {
        Screen::Log if is_in_sight => (log.node(), log.attempts()),
        Screen::Network if is_in_sight => (compare.awaited.as_deref().unwrap_or_default(), &compare.attempts),
        _ => ("", &[]),
    }
}

/// Asks for consent if that could open a way, and the operator has not answered for that member yet.
pub(crate) fn question(model: &Model, attempts: &[Attempt]) -> Option<Offer> {
    // A login may have failed for want of a known host key, which only a member without consent needs.
    let mut closed = attempts.iter().filter(|attempt| attempt.is_withheld() || attempt.is_failed_login());
    if model.lacks_answer() {
        let has_tried_proof = model.consent().is_some();
        return closed.any(|attempt| attempt.is_withheld() || has_tried_proof).then_some(Offer::Consent);
    }
    closed.find_map(|attempt| {
        let host = address::host(&attempt.address);
        Some(Offer::Newcomer { node: model.newcomer_at(host)?.to_owned(), host: host.to_owned() })
    })
}

pub(crate) fn login(attempts: &[Attempt]) -> Option<Offer> {
    attempts.iter().rfind(|attempt| attempt.is_failed_login()).map(|attempt| Offer::LogIn(attempt.address.clone()))
}
