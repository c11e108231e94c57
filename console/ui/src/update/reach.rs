//! Searches for the own agents of nodes, and the operator's part in them: the consent, and logins that need a terminal.

use shared_api::address;
use shared_i18n::t;
use shared_time::WallTime;

use super::{compare, dialog};
use crate::messages::node_agent::{Attempt, NodeAgent, Reached};
use crate::messages::{Effect, Screen};
use crate::model::Model;
use crate::model::actions::own_agent::OwnAgent;
use crate::model::offer::{Offer, failed_search, offer};
use crate::panes::{offer_text, status};

/// Takes the offer.
pub(super) fn accept(model: &mut Model) -> Vec<Effect> {
    match readable_offer(model) {
        None => Vec::new(),
        Some(Offer::Consent) => answer(model, true),
        Some(Offer::Newcomer { host, .. }) => {
            model.cover(&host);
            search_with_new_ways(model)
        }
        Some(Offer::Accept(_)) => {
            dialog::with_agents(model, |agent, _| agent.accept());
            due_search(model)
        }
        Some(Offer::LogIn(address)) => {
            dialog::with_agents(model, |agent, _| agent.retry());
            let mut effects = vec![Effect::LogIn { like: model.cluster.active, address }];
            effects.extend(search_again(model));
            effects
        }
    }
}

pub(super) fn refuse(model: &mut Model) -> Vec<Effect> {
    if readable_offer(model) == Some(Offer::Consent) { answer(model, false) } else { Vec::new() }
}

/// Whether `D` concerns the node's log instead of the other servers.
pub(super) fn is_log_withheld(model: &Model) -> bool {
    model.place.screen == Screen::Log && failed_search(model).1.iter().any(Attempt::is_withheld)
}

/// Handles `D` in a log: it gives the consent, or takes back a refusal so that the question appears again.
pub(super) fn reconsider(model: &mut Model) -> Vec<Effect> {
    if model.consent() != Some(false) {
        return accept(model);
    }
    if model.consents.configured == Some(false) {
        return status::reject(model, t!("this context has trust_members = false").to_owned());
    }
    model.change_answer().trust_members = None;
    Vec::new()
}

/// The offer, unless the operator cannot have read it.
fn readable_offer(model: &mut Model) -> Option<Offer> {
    let offer = offer(model).filter(|offer| offer_text::fits(model, offer))?;
    if let Some(why) = model.form().and_then(|form| form.rejection(model)) {
        status::reject(model, why);
        return None;
    }
    Some(offer)
}

fn answer(model: &mut Model, is_given: bool) -> Vec<Effect> {
    model.answer_for_members(is_given);
    search_with_new_ways(model)
}

fn search_with_new_ways(model: &mut Model) -> Vec<Effect> {
    dialog::with_agents(model, |agent, model| *agent = OwnAgent::of(model, agent.node()));
    search_again(model)
}

fn search_again(model: &mut Model) -> Vec<Effect> {
    match model.place.screen {
        _ if model.form().is_some() => due_search(model),
        Screen::Network => compare::search(model),
        _ => {
            // The log's task starts again with the next watch.
            model.cluster.private.node_log.reconnect();
            Vec::new()
        }
    }
}

/// Starts the search for the agents of the open dialog, if one of them needs it.
pub(super) fn due_search(model: &mut Model) -> Vec<Effect> {
    let Some(form) = model.form_mut() else { return Vec::new() };
    let agents = form.action.get_mut().own_agents_mut();
    if !agents.iter().any(|agent| agent.is_due()) {
        return Vec::new();
    }
    let mut targets: Vec<NodeAgent> = agents.into_iter().filter_map(OwnAgent::begin_search).collect();
    targets.dedup();
    vec![Effect::Reach(targets)]
}

pub(super) fn due_save(model: &mut Model) -> Option<Effect> {
    let datacenter = model.consents.unsaved.take()?;
    let answer = model.consents.answers.get(&datacenter)?.clone();
    Some(Effect::SaveConsent { store: model.consents.store.clone()?, datacenter, answer })
}

/// Stores the result of a search, unless the node or its ways have changed since.
pub(super) fn reached(model: &mut Model, at: WallTime, target: &NodeAgent, result: Reached) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let offered = offer(model);
    let mut is_typed = false;
    dialog::with_agents(model, |agent, model| {
        if agent.target() == target {
            is_typed = agent.is_typed();
            agent.set_result(model, result.clone());
        }
    });
    let has_new_offer = offer(model).is_some_and(|offer| Some(offer) != offered);
    let now = model.cluster.now;
    if let Some(form) = model.form_mut() {
        form.follow_typed_words(form.focus);
        if has_new_offer {
            form.unread_since = now;
        }
    }
    match result {
        Ok(address) if is_typed && address::is_ssh(&address) => model.change_answer().ssh = Some(address),
        result => compare::reached(model, target, result),
    }
    true
}
