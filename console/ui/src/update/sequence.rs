//! Sends the operations of a batch one after the other: Raft changes by one server at a time, and a failure must not
//! be repeated on all nodes.

use std::ops::Range;

use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;

use super::operation;
use crate::cluster::event_log::{Kind, NewEntry};
use crate::messages::Effect;
use crate::messages::forecast::{Change, Forecast};
use crate::model::Model;
use crate::model::actions::progress::FOLLOW_US;
use crate::model::actions::{Confirmation, Plan};
use crate::model::operation::{Consent, Operation};
use crate::subjects::actions::AnyAction;

/// Queues the operations of a batch, and sends the first one.
pub(super) fn begin(
    model: &mut Model,
    batch: &AnyAction,
    actions: &[AnyAction],
    given: &Confirmation,
) -> Option<Effect> {
    let first = model.operations.next_id();
    let mut consent = Consent {
        datacenter: model.cluster.datacenter.clone(),
        may_lose_quorum: given.loses_quorum(),
        ..Consent::default()
    };
    if let Some(Forecast::Services(impact)) = batch.get().change(model).and_then(|change| model.forecast_of(&change)) {
        consent.accept(impact);
    }
    for action in actions {
        let Plan::Send(delivery) = action.get().plan(model)? else { return None };
        let operation = operation::unsent(model, action, delivery.requests.first()?);
        model.begin_operation(Operation { queued: Some(consent.clone()), ..operation });
    }
    send(model, first)
}

/// Sends or gives up the operations whose turn has come.
pub(super) fn advance(model: &mut Model) -> Vec<Effect> {
    let queued: Vec<u64> = model.operations.iter().filter(|it| it.queued.is_some()).map(|it| it.id).collect();
    queued.into_iter().filter_map(|id| take_turn(model, id)).collect()
}

/// The change that the next queued operation of a batch would make, once the operation before it has ended. A new
/// forecast of that change is read before it is sent.
pub(super) fn next_change(model: &Model) -> Option<Change> {
    let operations = &model.operations;
    let mut pairs = operations.iter().zip(operations.iter().skip(1));
    let (_, next) = pairs.find(|(before, next)| before.finished.is_some() && next.queued.is_some())?;
    next.action.get().change(model)
}

/// Whether the operation's effect on services is still within what the operator has confirmed; `None` while that effect
/// is being read.
fn is_effect_confirmed(model: &Model, id: u64) -> Option<bool> {
    let operation = model.operations.find(id)?;
    let consent = operation.queued.as_ref()?;
    let Some(change) = operation.action.get().change(model) else { return Some(true) };
    Some(matches!(model.forecast_of(&change)?, Forecast::Services(impact) if consent.covers(impact)))
}

pub(super) fn stop(model: &mut Model, ids: Range<u64>) {
    ids.for_each(|id| give_up(model, id, t!("stopped by you")));
}

fn take_turn(model: &mut Model, id: u64) -> Option<Effect> {
    let before = model.operations.find(id.checked_sub(1)?);
    if before.is_some_and(|before| before.finished.is_none()) {
        return None;
    }
    let has_succeeded = before.and_then(Operation::last).is_some_and(|step| step.mark == Mark::Good);
    // Go on only shortly after the previous change, since the console may have been suspended or in another datacenter
    // meanwhile.
    let is_recent = before.is_some_and(|before| model.cluster.now.micros_since(before.started) <= FOLLOW_US);
    if !has_succeeded {
        give_up(model, id, t!("the change before it has not succeeded"));
    } else if !is_recent {
        give_up(model, id, t!("the change before it was more than a minute ago"));
    } else if !is_effect_confirmed(model, id)? {
        give_up(model, id, t!("its impact is now worse than the one that you confirmed"));
    } else {
        return send(model, id);
    }
    None
}

fn send(model: &mut Model, id: u64) -> Option<Effect> {
    let mut operation = model.operations.find(id)?.clone();
    let consent = operation.queued.take()?;
    if let Some(why) = objection(model, &operation.action, &consent) {
        give_up(model, id, &why);
        return None;
    }
    let Plan::Send(mut delivery) = operation.action.get().plan(model)? else { return None };
    operation.request = delivery.requests.pop()?;
    operation.action.get_mut().begin(model);
    let effect = operation::send(model, &mut operation, &delivery);
    *model.operations.find_mut(id)? = operation;
    Some(effect)
}

/// Why the confirmation no longer covers the action, if it does not.
fn objection(model: &Model, action: &AnyAction, consent: &Consent) -> Option<String> {
    if model.cluster.datacenter != consent.datacenter || !model.cluster.is_live() {
        return Some(t!("the console is no longer connected to this datacenter").to_owned());
    }
    if Confirmation::of(model, action.get()).loses_quorum() && !consent.may_lose_quorum {
        return Some(t!("the quorum would be at risk now").to_owned());
    }
    action.get().blocked_reason(model)
}

fn give_up(model: &mut Model, id: u64, why: &str) {
    let at = model.cluster.now;
    let Some(operation) = model.operations.find_mut(id).filter(|it| it.queued.is_some()) else { return };
    let mark = Mark::Warning;
    let result = t!("not sent: {why}", why);
    let text = format!("{}: {result}", operation.title());
    operation.queued = None;
    operation.end(at, mark, result);
    model.cluster.event_log.push(NewEntry {
        at,
        node: "you".into(),
        kind: Kind::Action,
        level: Level::Warn,
        mark,
        text,
    });
}
