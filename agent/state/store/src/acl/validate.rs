//! Names and identities in requests.

use std::collections::{BTreeMap, BTreeSet};

use shared_acl::{Template, is_identity_name, is_method_name, is_policy_name, is_role_name};
use shared_api::acl::{NodeIdentity, ServiceIdentity, TemplatedPolicy};

use super::error::{AclError, Kind};

/// Validates the name of a policy, role or auth method.
pub(super) fn name(kind: Kind, name: &str) -> Result<(), AclError> {
    if name.is_empty() {
        return Err(AclError::NoName(kind));
    }
    match kind {
        Kind::Policy => is_policy_name(name).then_some(()).ok_or(AclError::InvalidPolicyName),
        Kind::Role => is_role_name(name).then_some(()).ok_or(AclError::InvalidName(kind)),
        _ => is_method_name(name).then_some(()).ok_or(AclError::InvalidName(kind)),
    }
}

/// Validates service identities, merges those of one service and sorts them by name.
pub(super) fn service_identities(
    identities: Vec<ServiceIdentity>,
    of: Kind,
    is_local: bool,
) -> Result<Vec<ServiceIdentity>, AclError> {
    let mut merged: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for ServiceIdentity { service, datacenters } in identities {
        if service.is_empty() {
            return Err(AclError::ServiceIdentityWithoutName(of));
        }
        if is_local && !datacenters.is_empty() {
            return Err(AclError::LocalServiceIdentityWithDatacenters(service));
        }
        if !is_identity_name(&service) {
            return Err(AclError::InvalidServiceIdentity(service));
        }
        // Merge the datacenters of the identities of one service. An empty list means all datacenters, so it wins.
        match merged.get_mut(&service) {
            Some(merged) if merged.is_empty() || datacenters.is_empty() => merged.clear(),
            Some(merged) => merged.extend(datacenters),
            None => drop(merged.insert(service, datacenters.into_iter().collect())),
        }
    }
    let identity = |(service, datacenters): (String, BTreeSet<String>)| ServiceIdentity {
        service,
        datacenters: datacenters.into_iter().collect(),
    };
    Ok(merged.into_iter().map(identity).collect())
}

/// Validates node identities, drops repeated ones and sorts them.
pub(super) fn node_identities(identities: Vec<NodeIdentity>, of: Kind) -> Result<Vec<NodeIdentity>, AclError> {
    let mut distinct = BTreeSet::new();
    for NodeIdentity { node, datacenter } in identities {
        if node.is_empty() {
            return Err(AclError::NodeIdentityWithoutName(of));
        }
        if datacenter.is_empty() {
            return Err(AclError::NodeIdentityWithoutDatacenter(of));
        }
        if !is_identity_name(&node) {
            return Err(AclError::InvalidNodeIdentity);
        }
        distinct.insert((node, datacenter));
    }
    Ok(distinct.into_iter().map(|(node, datacenter)| NodeIdentity { node, datacenter }).collect())
}

/// Validates templated policies, adds the IDs of their templates and drops repeated ones.
pub(super) fn templated_policies(mut policies: Vec<TemplatedPolicy>) -> Result<Vec<TemplatedPolicy>, AclError> {
    for policy in &mut policies {
        let name = || policy.template_name.clone();
        let template = Template::named(&policy.template_name).ok_or_else(|| AclError::UnknownTemplate(name()))?;
        if template.render(policy.name()).is_none() {
            return Err(AclError::InvalidTemplateName(name()));
        }
        policy.template_id = template.id();
        if !template.needs_name() {
            policy.template_variables = None;
        }
    }
    let mut seen = BTreeSet::new();
    policies.retain(|it| seen.insert((it.template_name.clone(), it.name().to_owned(), it.datacenters.clone())));
    Ok(policies)
}
