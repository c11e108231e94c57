//! Names and identities in requests. The texts are Consul's.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::acl::{NodeIdentity, ServiceIdentity};

const NAME_LEN_MAX: usize = 128;
const IDENTITY_LEN_MAX: usize = 256;

/// Validates the name of a policy or role.
pub(super) fn name(kind: &str, name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err(format!("Invalid {kind}: no Name is set"));
    }
    let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    match is_valid && name.len() <= NAME_LEN_MAX {
        true => Ok(()),
        false => Err(format!("Invalid {kind}: invalid Name. Only alphanumeric characters, '-' and '_' are allowed")),
    }
}

/// Validates service identities, merges those of one service and sorts them by name.
pub(super) fn service_identities(
    identities: Vec<ServiceIdentity>,
    of: &str,
    is_local: bool,
) -> Result<Vec<ServiceIdentity>, String> {
    let mut merged: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for ServiceIdentity { service, datacenters } in identities {
        if service.is_empty() {
            return Err(format!("Service identity is missing the service name field on this {of}"));
        }
        if is_local && !datacenters.is_empty() {
            return Err(format!("Service identity {service:?} cannot specify a list of datacenters on a local token"));
        }
        if !is_identity_name(&service) {
            return Err(format!(
                "Service identity {service:?} has an invalid name. Only alphanumeric characters, '-' and '_' are allowed"
            ));
        }
        // An identity without datacenters is valid in all.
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
pub(super) fn node_identities(identities: Vec<NodeIdentity>, of: &str) -> Result<Vec<NodeIdentity>, String> {
    let mut distinct = BTreeSet::new();
    for NodeIdentity { node, datacenter } in identities {
        if node.is_empty() {
            return Err(format!("Node identity is missing the node name field on this {of}"));
        }
        if datacenter.is_empty() {
            return Err(format!("Node identity is missing the datacenter field on this {of}"));
        }
        if !is_identity_name(&node) {
            let reason = "Only alphanumeric characters, '-' and '_' are allowed";
            return Err(format!("Node identity has an invalid name. {reason}"));
        }
        distinct.insert((node, datacenter));
    }
    Ok(distinct.into_iter().map(|(node, datacenter)| NodeIdentity { node, datacenter }).collect())
}

fn is_identity_name(name: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    let is_end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    name.len() <= IDENTITY_LEN_MAX
        && name.bytes().all(is_inner)
        && is_end(name.bytes().next())
        && is_end(name.bytes().next_back())
}
