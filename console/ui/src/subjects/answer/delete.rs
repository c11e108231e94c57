//! Deletes the marked or selected rows of a search as one plan.

use console_plan::document::{ObjectType, node_and_id};
use console_plan::object::Kind;
use shared_i18n::t;
use shared_lists::health::SERVER_SERVICE;

use super::kind::{ANSWER, AnswerRows};
use crate::cluster::inquiry::RowKey;
use crate::messages::answer::{Found, Subject};
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::actions::{Definition, Marks, Opening, Refusal, marks};
use crate::model::kind::lists;
use crate::subjects::instances::actions::deregister;
use crate::subjects::keys::actions::change::ChangeKeys;
use crate::subjects::members::actions::remove_node;
use crate::subjects::object::check_not_built_in;

pub(crate) const DEFINITION: Definition = Definition {
    marks: Marks::Of(|kind| kind == &ANSWER),
    offered_if: Some(|model| {
        lists::selected::<AnswerRows>(model).is_some_and(|row| matches!(row.subject, Subject::Found(_)))
    }),
    ..Definition::new(|| t!("Delete"), open)
};

/// Leaves out the rows that cannot be deleted, so that all rows can be marked at once.
fn open(model: &Model) -> Result<Opening, Refusal> {
    let mut targets = Vec::new();
    let mut refusals = Vec::new();
    for found in chosen(model) {
        match check(model, &found) {
            Ok(()) => targets.push(found),
            Err(refusal) => refusals.push(refusal),
        }
    }
    if targets.is_empty() {
        return Err(refusals.into_iter().next().unwrap_or(Refusal::NothingFound));
    }
    let instances = targets.iter().filter(|found| found.name.kind == Kind::ById(ObjectType::Instance));
    let nodes: Vec<String> = instances.map(|found| node_and_id(&found.name.text).0).collect();
    let agents = deregister::running_agents(model, nodes.iter().map(String::as_str));
    let left_out = refusals.iter().map(Refusal::to_string).collect();
    Ok(ChangeKeys::of_found(&model.cluster.private.inquiry.text, targets, agents, left_out).into())
}

fn chosen(model: &Model) -> Vec<Found> {
    let marked: Vec<RowKey> = marks::keys(model, &ANSWER);
    let mut subjects: Vec<Subject> = marked.into_iter().map(|(_, subject)| subject).collect();
    if subjects.is_empty() {
        subjects.extend(lists::selected::<AnswerRows>(model).map(|row| row.subject.clone()));
    }
    let found = |subject| if let Subject::Found(found) = subject { Some(found) } else { None };
    subjects.into_iter().filter_map(found).collect()
}

fn check(model: &Model, found: &Found) -> Result<(), Refusal> {
    let is_remote = model.cluster.agent().is_some_and(|agent| agent.is_remote());
    match found.name.kind.object_type() {
        Some(ObjectType::Node | ObjectType::Instance) if is_remote => Err(Refusal::OtherDatacenter),
        Some(ObjectType::Node) => remove_node::check_ghost(model, &found.name.text),
        Some(ObjectType::Instance) if found.service == SERVER_SERVICE => Err(Refusal::ServiceOfServers),
        Some(ObjectType::Instance) if !model.cluster.members.known => Err(Refusal::MembersUnknown),
        Some(ObjectType::Token | ObjectType::Policy) => check_not_built_in(&Named::new(&found.name.text, &found.label)),
        _ => Ok(()),
    }
}
