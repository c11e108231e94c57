//! Matches the objects of a declaration with those of a cluster, and refuses a plan that the cluster would refuse
//! halfway. Pure.

use std::collections::{BTreeMap, BTreeSet};

use console_plan::document::Fields;
use console_plan::object::{Content, Kind, Name};
use console_plan::{Action, Plan, Step, Wanted};
use serde_json::Value;
use shared_go::duration;

use crate::current::{Current, document_of};
use crate::declaration::Declaration;
use crate::document::{self, Source, text};
use crate::error::{Error, ObjectError};

/// The tests by which a declared binding rule is taken for an existing one, the most certain first.
const SAME_RULE: [fn(&Value, &Value) -> bool; 4] = [
    |one, other| one == other,
    |one, other| has_same_grant(one, other) && one["Selector"] == other["Selector"],
    |one, other| one["Description"].is_string() && one["Description"] == other["Description"],
    has_same_grant,
];

#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) plan: Plan,
    /// The objects of the scope that have no file, and that the plan keeps.
    pub(crate) extra: Vec<Name>,
    /// The request body of each object other than a key that the plan writes.
    pub(crate) bodies: BTreeMap<Name, Fields>,
}

pub(crate) fn compare(declaration: &Declaration, current: &Current, prunes: bool) -> Result<Comparison, Error> {
    let mut wanted = match_names(declaration, current)?;
    match_binding_rules(declaration, current, &mut wanted);
    let undeclared = current.managed(&declaration.scope).filter(|(name, _)| !wanted.contains_key(name));
    let undeclared: Vec<(&Name, &Content)> = undeclared.map(|(name, stored)| (name, &stored.content)).collect();
    let mut extra: Vec<Name> = undeclared.iter().map(|(name, _)| (*name).clone()).collect();
    if prunes {
        declaration.refuse_prune(&undeclared)?;
        wanted.extend(extra.drain(..).map(|name| (name, None)));
    }
    resolve_links(current, &mut wanted)?;
    let plan = Plan::between(&current.state, wanted);
    let mut bodies = BTreeMap::new();
    for step in &plan.steps {
        let Some(Content::Document(new)) = &step.after else { continue };
        validate(step, new, current).map_err(|cause| cause.of(&step.name))?;
        let stored = current.responses.get(&step.name).unwrap_or(&Value::Null);
        let whole = document::with_unknown_fields(step.name.kind, new, stored).map_err(|cause| cause.of(&step.name))?;
        bodies.insert(step.name.clone(), document::to_body(&whole));
    }
    Ok(Comparison { plan, extra, bodies })
}

/// Matches the declared objects that have names with those of the cluster. Consul: a name that differs only by case is
/// that of the same policy, role or query.
fn match_names(declaration: &Declaration, current: &Current) -> Result<Wanted, Error> {
    let folded = |name: &Name| (name.kind, name.text.to_lowercase());
    let documents = current.state.keys().filter(|name| name.kind != Kind::Key);
    let existing: BTreeMap<_, &Name> = documents.map(|name| (folded(name), name)).collect();
    let mut wanted = Wanted::new();
    for (name, content) in declaration.objects.iter().filter(|(name, _)| !current.is_locked(name)) {
        let name = existing.get(&folded(name)).copied().unwrap_or(name);
        if current.unmanaged.contains(name) {
            return Err(ObjectError::Unmanaged.of(name));
        }
        wanted.insert(name.clone(), Some(content.clone()));
    }
    Ok(wanted)
}

/// Matches the declared binding rules with those of the cluster. An edited rule must replace the old one, which would
/// otherwise go on granting until a prune.
fn match_binding_rules(declaration: &Declaration, current: &Current, wanted: &mut Wanted) {
    let mut unmatched: Vec<&Value> = declaration.binding_rules.iter().collect();
    let existing: Vec<_> =
        current.managed(&declaration.scope).filter(|(name, _)| name.kind == Kind::BindingRule).collect();
    for is_same in SAME_RULE {
        for (name, stored) in &existing {
            let old = document_of(&stored.content);
            let is_match = |new: &&Value| new["AuthMethod"] == old["AuthMethod"] && is_same(old, new);
            if !wanted.contains_key(*name)
                && let Some(at) = unmatched.iter().position(is_match)
            {
                wanted.insert((*name).clone(), Some(Content::Document(unmatched.remove(at).clone())));
            }
        }
    }
    let named = |text: &str| Name { kind: Kind::BindingRule, text: text.to_owned() };
    for rule in unmatched {
        let is_used = |text: &str| wanted.contains_key(&named(text)) || current.state.contains_key(&named(text));
        let name = named(&document::rule_name(rule, is_used));
        wanted.insert(name, Some(Content::Document(rule.clone())));
    }
}

fn has_same_grant(one: &Value, other: &Value) -> bool {
    ["BindType", "BindName", "BindVars"].into_iter().all(|field| one[field] == other[field])
}

/// Spells each link of a declared role as the policy will be spelled, and fails if there will be no such policy.
fn resolve_links(current: &Current, wanted: &mut Wanted) -> Result<(), Error> {
    let kept =
        current.state.iter().filter(|(name, _)| !wanted.contains_key(name)).map(|(name, it)| (name, &it.content));
    let written = wanted.iter().filter_map(|(name, content)| Some((name, content.as_ref()?)));
    let policies = kept.chain(written).filter(|(name, _)| name.kind == Kind::Policy);
    let spellings: BTreeMap<String, String> =
        policies.map(|(name, it)| (name.text.to_lowercase(), text(document_of(it), "Name").to_owned())).collect();
    for (name, content) in wanted.iter_mut().filter(|(name, _)| name.kind == Kind::Role) {
        let Some(Content::Document(role)) = content else { continue };
        let resolve = |link: &str| {
            spellings.get(&link.to_lowercase()).ok_or_else(|| ObjectError::MissingPolicy(link.to_owned()).of(name))
        };
        let links = document::policy_names(role).map(resolve).collect::<Result<BTreeSet<_>, _>>()?;
        role["Policies"] = links.into_iter().map(String::as_str).collect();
        *role = document::normalize(Kind::Role, role, Source::File)
            .map_err(|cause| Error::Response { kind: Kind::Role, cause })?;
    }
    Ok(())
}

/// Validates the fields that a step changes. Others are not checked, because the cluster may have names and rules that
/// this version would not accept.
fn validate(step: &Step, new: &Value, current: &Current) -> Result<(), ObjectError> {
    let old = step.before.as_ref().map_or(&Value::Null, |stored| document_of(&stored.content));
    let is_new = step.action() == Action::Create;
    let method = text(new, "AuthMethod");
    let ttl = text(&new["DNS"], "TTL");
    let is_valid_ttl = ttl.is_empty() || (!ttl.starts_with('-') && duration::parse_signed(ttl).is_ok());
    match step.name.kind {
        Kind::Policy if is_new && !shared_acl::is_policy_name(&step.name.text) => Err(ObjectError::InvalidName),
        Kind::Policy if old["Rules"] != new["Rules"] => {
            shared_acl::validate(text(new, "Rules")).map_err(ObjectError::Rules)
        }
        Kind::Role if is_new && !shared_acl::is_role_name(&step.name.text) => Err(ObjectError::InvalidName),
        Kind::BindingRule if new["BindType"].is_null() => Err(ObjectError::MissingField("BindType")),
        Kind::BindingRule if new["BindName"].is_null() => Err(ObjectError::MissingField("BindName")),
        Kind::BindingRule if !current.auth_methods.contains(&method.to_lowercase()) => {
            Err(ObjectError::MissingAuthMethod(method.to_owned()))
        }
        Kind::PreparedQuery if new["Service"]["Service"].is_null() => Err(ObjectError::MissingField("Service.Service")),
        Kind::PreparedQuery if !is_valid_ttl => Err(ObjectError::InvalidTtl(ttl.to_owned())),
        Kind::PreparedQuery if current.query_tokens.get(&step.name) == Some(&false) => {
            Err(ObjectError::HiddenQueryToken)
        }
        _ => Ok(()),
    }
}
