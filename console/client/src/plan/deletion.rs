//! Plans the deletion of the rows of a search, and finds out what depends on each.

use std::collections::{BTreeMap, BTreeSet};

use console_plan::Plan;
use console_plan::document::{ObjectType, node_and_id, text_of};
use console_plan::object::{Content, Kind, Name, State, Stored};
use console_ui::messages::answer::Found;
use console_ui::messages::key_plan::Review;
use console_ui::subjects::object::acl_object;
use shared_client::Client;
use shared_cluster::dependents::AclObject;
use shared_cluster::mark::Mark;
use shared_cluster::service_impact::{Disruption, Visibility};
use shared_cluster::wording::{NAMES_MAX, names};
use shared_i18n::t;
use shared_lists::shown;
use shared_text::format;

use super::keys;
use super::proposal::{Notes, outdated_note};
use crate::base::job_error::JobError;
use crate::base::own_token::{OWN_TOKEN, own_accessor};
use crate::inquiry::inventory::{self, Inventory, Listed};
use crate::inquiry::{dependents, service_impact};

/// The order of deletions. Each object goes before those whose deletion would change or remove it. ACLs are last, since
/// the token in use needs its own, and an agent needs the token of an instance to deregister that.
const ORDER: [Kind; 12] = [
    Kind::ById(ObjectType::Intention),
    Kind::ById(ObjectType::ConfigEntry),
    Kind::ById(ObjectType::Query),
    Kind::Key,
    Kind::ById(ObjectType::Session),
    Kind::ById(ObjectType::Instance),
    Kind::ById(ObjectType::Node),
    Kind::ById(ObjectType::Token),
    Kind::ById(ObjectType::BindingRule),
    Kind::ById(ObjectType::AuthMethod),
    Kind::ById(ObjectType::Role),
    Kind::ById(ObjectType::Policy),
];

/// A reference outside of ACLs: a `dependent` has the value of the `target`'s `field`.
struct Reference {
    target: ObjectType,
    field: &'static str,
    dependent: ObjectType,
    value: fn(&Listed) -> Option<&str>,
}

const REFERENCES: [Reference; 4] = [
    Reference { target: ObjectType::Node, field: "Node", dependent: ObjectType::Instance, value: node },
    Reference { target: ObjectType::Node, field: "Node", dependent: ObjectType::Session, value: node },
    Reference {
        target: ObjectType::Session,
        field: "ID",
        dependent: ObjectType::Query,
        value: |query| query.fields.get("Session")?.as_str(),
    },
    Reference {
        target: ObjectType::Instance,
        field: "Service",
        dependent: ObjectType::Query,
        value: |query| query.fields.get("Service")?["Service"].as_str(),
    },
];

type Inventories = BTreeMap<ObjectType, Inventory>;
pub(super) type Reviews = BTreeMap<Name, Review>;

pub(super) async fn plan(client: &Client, found: &[Found], notes: &mut Notes) -> Result<(Plan, Reviews), JobError> {
    let inventories = read_inventories(client, found).await?;
    let current = read_state(client, found, &inventories).await?;
    let is_unchanged = |it: &&Found| current.get(&it.name).is_some_and(|stored| stored.index == it.index);
    let (mut targets, outdated): (Vec<&Found>, Vec<&Found>) = found.iter().partition(is_unchanged);
    notes.extend(outdated_note(outdated.into_iter().map(label).collect()));
    if inventories.contains_key(&ObjectType::Token) {
        let own = Name::by_id(ObjectType::Token, own_accessor(client.get(OWN_TOKEN)).await?);
        if targets.extract_if(.., |it| it.name == own).count() > 0 {
            notes.push((Mark::Warning, t!("Left out: the token in use.").to_owned()));
        }
    }
    // Within a kind, names descend: Consul deletes a `service-router` only before the `service-defaults` that it needs.
    targets.sort_by(|one, other| other.name.cmp(&one.name));
    targets.sort_by_key(|it| ORDER.iter().position(|kind| *kind == it.name.kind));

    let review = |it: &&Found| (it.name.clone(), Review { label: label(it), cautions: Vec::new() });
    let mut reviews: Reviews = targets.iter().map(review).collect();
    add_references(&inventories, &mut reviews, notes);
    add_acl_dependents(client, &mut reviews, notes).await?;
    let count = reviews.values().filter(|review| !review.cautions.is_empty()).count();
    notes.extend((count > 0).then(|| (Mark::Warning, t!("Objects that others depend on: {count}.", count))));
    add_mentions(&targets, &mut reviews, notes);
    notes.extend(effect_on_services(client, &reviews).await);
    notes.extend(undo_note(&targets));
    Ok((Plan::of_groups(&current, targets.iter().map(|it| [(it.name.clone(), None)])), reviews))
}

fn node(listed: &Listed) -> Option<&str> {
    listed.fields.get("Node")?.as_str()
}

fn label(found: &Found) -> String {
    format!("{} {}", found.name.kind.word(), shown::name(&found.label))
}

/// Lists the types of these objects, and the types that can refer to them.
async fn read_inventories(client: &Client, found: &[Found]) -> Result<Inventories, JobError> {
    let types: BTreeSet<ObjectType> = found.iter().filter_map(|it| it.name.kind.object_type()).collect();
    let referring = REFERENCES.iter().filter(|it| types.contains(&it.target)).map(|it| it.dependent);
    let all: BTreeSet<ObjectType> = referring.chain(types.iter().copied()).collect();
    let mut inventories = Inventories::new();
    for object in all {
        let inventory = inventory::read(client, object).await?;
        if let Visibility::Unreadable(cause) = &inventory.visibility
            && types.contains(&object)
        {
            return Err(JobError::Refused(format!("{}: {cause}", object.plural())));
        }
        inventories.insert(object, inventory);
    }
    Ok(inventories)
}

async fn read_state(client: &Client, found: &[Found], inventories: &Inventories) -> Result<State, JobError> {
    let wanted: BTreeSet<&Name> = found.iter().map(|it| &it.name).collect();
    let keys: Vec<&str> = wanted.iter().filter(|it| it.kind == Kind::Key).map(|it| it.text.as_str()).collect();
    let mut state = keys::named(client, &keys).await?;
    for (object, inventory) in inventories {
        let named = inventory.objects.iter().map(|listed| (Name::by_id(*object, &listed.id), listed));
        for (name, listed) in named.filter(|(name, _)| wanted.contains(name)) {
            state.insert(name, Stored::new(Content::Document(object.editable(&listed.fields).into()), listed.index()));
        }
    }
    Ok(state)
}

fn add_references(inventories: &Inventories, reviews: &mut Reviews, notes: &mut Notes) {
    for Reference { target, field, dependent, value } in REFERENCES {
        let (Some(targets), Some(dependents)) = (inventories.get(&target), inventories.get(&dependent)) else {
            continue;
        };
        let mut labels: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for listed in dependents.objects.iter().filter(|it| !reviews.contains_key(&Name::by_id(dependent, &it.id))) {
            // Consul: the catalog ignores the case of names.
            labels.entry(value(listed).unwrap_or_default().to_lowercase()).or_default().push(&listed.label);
        }
        let kinds = dependent.plural();
        for listed in &targets.objects {
            let Some(review) = reviews.get_mut(&Name::by_id(target, &listed.id)) else { continue };
            if dependents.visibility != Visibility::Complete {
                add_once(notes, (Mark::Unknown, t!("ACLs may hide {kinds} that depend on these objects.", kinds)));
            }
            let Some(labels) = labels.get(&text_of(&listed.fields, field).to_lowercase()) else { continue };
            let names = format::clean(&names(labels.iter().copied())).into_owned();
            let text = t!("affected {kinds} ({count}): {names}", kinds, count = labels.len(), names);
            review.cautions.push((Mark::Warning, text));
        }
    }
}

async fn add_acl_dependents(client: &Client, reviews: &mut Reviews, notes: &mut Notes) -> Result<(), JobError> {
    let of_name = |name: &Name| acl_object(name.kind.object_type()?, &name.text);
    let deleted: Vec<AclObject> = reviews.keys().filter_map(of_name).collect();
    if deleted.is_empty() {
        return Ok(());
    }
    let rules = reviews.keys().filter(|name| name.kind == Kind::ById(ObjectType::BindingRule));
    let rules: BTreeSet<&str> = rules.map(|name| name.text.as_str()).collect();
    let remaining = dependents::remaining(client, &deleted, &rules).await?;
    let of_acls = reviews.iter_mut().filter(|(name, _)| of_name(name).is_some());
    for ((name, review), dependents) in of_acls.zip(remaining) {
        for line in dependents.lines(NAMES_MAX) {
            match line.0 {
                Mark::Good => {}
                Mark::Unknown => add_once(notes, line),
                _ => review.cautions.push(line),
            }
        }
        if dependents.has_own_token {
            add_once(notes, (Mark::Failed, t!("your own token is affected").to_owned()));
        }
        match name.kind.object_type() {
            Some(ObjectType::Token) => {
                add_once(
                    notes,
                    (Mark::Unknown, t!("the cluster does not know which applications hold a token").to_owned()),
                );
            }
            Some(ObjectType::AuthMethod) if !review.cautions.is_empty() => {
                let text = t!("Its binding rules and its tokens are deleted too. There is no undo.");
                review.cautions.push((Mark::Warning, text.to_owned()));
            }
            _ => {}
        }
    }
    Ok(())
}

fn add_mentions(targets: &[&Found], reviews: &mut Reviews, notes: &mut Notes) {
    let mut count = 0;
    for found in targets.iter().filter(|it| it.is_mention) {
        let caution = (Mark::Warning, t!("only mentions the text, and may belong to others").to_owned());
        reviews.entry(found.name.clone()).or_default().cautions.push(caution);
        count += 1;
    }
    notes.extend((count > 0).then(|| (Mark::Warning, t!("Objects that only mention the text: {count}.", count))));
}

/// The joint effect on services, and on the locks whose keys stay.
async fn effect_on_services(client: &Client, reviews: &Reviews) -> Notes {
    let disruption = |name: &Name| match name.kind.object_type()? {
        ObjectType::Node => Some(Disruption::NodeLoss(name.text.clone())),
        ObjectType::Session => Some(Disruption::SessionEnd(name.text.clone())),
        ObjectType::Instance => {
            let (node, id) = node_and_id(&name.text);
            Some(Disruption::Deregistration { node, id: id.to_owned() })
        }
        _ => None,
    };
    let disruptions: Vec<Disruption> = reviews.keys().filter_map(disruption).collect();
    if disruptions.is_empty() {
        return Notes::new();
    }
    let mut impact = service_impact::read(client, &disruptions).await;
    impact.locks.retain(|lock| !reviews.contains_key(&Name::key(&lock.key)));
    impact.lines(1).into_iter().filter(|(mark, _)| !matches!(mark, Mark::Good | Mark::Quiet)).collect()
}

fn undo_note(targets: &[&Found]) -> Option<(Mark, String)> {
    let keys = targets.iter().filter(|it| it.name.kind == Kind::Key).count();
    let text = match keys {
        _ if keys == targets.len() => return None,
        0 => t!("There is no undo."),
        _ => t!("U restores only the keys; the other objects have no undo."),
    };
    Some((Mark::Warning, text.to_owned()))
}

fn add_once(notes: &mut Notes, note: (Mark, String)) {
    if !notes.contains(&note) {
        notes.push(note);
    }
}
