//! Names and identities in requests.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::acl::{NodeIdentity, ServiceIdentity};

use super::error::{AclError, Kind};

const NAME_LEN_MAX: usize = 128;
const IDENTITY_LEN_MAX: usize = 256;

/// Validates the name of a policy or role.
pub(super) fn name(kind: Kind, name: &str) -> Result<(), AclError> {
    if name.is_empty() {
        return Err(AclError::NoName(kind));
    }
    let is_valid = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    match is_valid && name.len() <= NAME_LEN_MAX {
        true => Ok(()),
        false => Err(AclError::InvalidName(kind)),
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

fn is_identity_name(name: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
    let is_end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    name.len() <= IDENTITY_LEN_MAX
        && name.bytes().all(is_inner)
        && is_end(name.bytes().next())
        && is_end(name.bytes().next_back())
}
