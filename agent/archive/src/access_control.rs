//! Tokens, policies and roles in an archive.
//!
//! Tokens of the API before Consul 1.4, which have rules of their own, and those of authentication methods are not
//! converted: the state keeps their records for the next archive.

use agent_store::Store;
use agent_store::command::{
    AclPolicyFields, AdoptedAcl, MANAGEMENT_POLICY, NodeIdentity, ServiceIdentity, upper_case_spelling,
};
use agent_store::query::{
    AclGrants, AclLink, AclPolicy, AclRole, AclRoleFields, AclRoleRow, AclToken, AclTokenFields, AclTokenRow,
};
use bytes::Bytes;
use uuid::Uuid;

use super::record::{self, to_uuid};
use super::state_file::{Record, decode_record};

/// Seconds from the year 1, with which Go begins, to 1970.
const UNIX_EPOCH: i64 = 62_135_596_800;
/// The name of the table index with the last command that created a first token.
pub(super) const BOOTSTRAP_INDEX: &str = "acl-token-bootstrap";

/// Returns the command for the access control that an earlier version restored without using it. None if there is
/// none.
pub fn adoption(view: &Store) -> Option<AdoptedAcl> {
    let mut adopted = AdoptedAcl { restore: view.restore_id(), ..AdoptedAcl::default() };
    for (at, (kind, value)) in (0..).zip(view.unused_records()) {
        adopted.unused = at + 1;
        // A record that does not decode stays where it is.
        let is_adopted = match decode_record(*kind, value) {
            Ok(Record::AclPolicy(policy)) if policy.is_used() => {
                to_policy(policy).map(|policy| adopted.policies.push(policy))
            }
            Ok(Record::AclRole(role)) => to_role(role).map(|role| adopted.roles.push(role)),
            Ok(Record::AclToken(token)) if token.is_used() => to_token(*token).map(|token| adopted.tokens.push(token)),
            Ok(Record::TableIndex(index)) if index.key == BOOTSTRAP_INDEX => {
                adopted.bootstrap_index = index.value;
                Ok(())
            }
            Ok(Record::TableIndex(index)) if index.key.starts_with("acl-") => Ok(()),
            _ => continue,
        };
        if is_adopted.is_ok() {
            adopted.records.push(at);
        }
    }
    (!adopted.records.is_empty()).then_some(adopted)
}

impl record::AclToken {
    /// Whether this version knows the kind of token.
    pub(super) fn is_used(&self) -> bool {
        self.auth_method.is_empty() && self.rules.is_empty() && self.kind != "client"
    }
}

impl record::AclPolicy {
    /// Whether the rules have the present syntax.
    pub(super) fn is_used(&self) -> bool {
        self.syntax == 0
    }
}

pub fn to_policy(policy: record::AclPolicy) -> Result<AclPolicy, String> {
    let fields = AclPolicyFields {
        id: to_uuid(&policy.id, "policy")?,
        name: policy.name,
        description: policy.description,
        rules: policy.rules,
        datacenters: policy.datacenters.unwrap_or_default(),
    };
    Ok(AclPolicy { fields, create_index: policy.create_index, modify_index: policy.modify_index })
}

pub fn to_role(role: record::AclRole) -> Result<AclRole, String> {
    let grants = to_grants(role.policies, role.service_identities, role.node_identities)?;
    let fields =
        AclRoleFields { id: to_uuid(&role.id, "role")?, name: role.name, description: role.description, grants };
    Ok(AclRole { fields, create_index: role.create_index, modify_index: role.modify_index })
}

pub fn to_token(token: record::AclToken) -> Result<AclToken, String> {
    let mut grants = to_grants(token.policies, token.service_identities, token.node_identities)?;
    // Consul: tokens of this type may do everything, whatever their policies.
    if token.kind == "management" && !grants.policies.contains(&MANAGEMENT_POLICY) {
        grants.policies.push(MANAGEMENT_POLICY);
    }
    let expires_at = token.expiration_time.as_deref().map(to_micros).transpose()?;
    let fields = AclTokenFields {
        accessor: to_uuid(&token.accessor_id, "token")?,
        spelling: upper_case_spelling(&token.accessor_id),
        secret: token.secret_id,
        description: token.description,
        grants,
        roles: to_ids(token.roles, "role")?,
        is_local: token.local,
        create_time: to_micros(&token.create_time)?,
        expires_at,
    };
    Ok(AclToken { fields, create_index: token.create_index, modify_index: token.modify_index })
}

fn to_ids(links: Option<Vec<record::AclLink>>, what: &str) -> Result<Vec<Uuid>, String> {
    links.unwrap_or_default().iter().map(|link| to_uuid(&link.id, what)).collect()
}

fn to_grants(
    policies: Option<Vec<record::AclLink>>,
    services: Option<Vec<record::ServiceIdentity>>,
    nodes: Option<Vec<record::NodeIdentity>>,
) -> Result<AclGrants, String> {
    let service = |identity: record::ServiceIdentity| ServiceIdentity {
        service: identity.service_name,
        datacenters: identity.datacenters.unwrap_or_default(),
    };
    let node =
        |identity: record::NodeIdentity| NodeIdentity { node: identity.node_name, datacenter: identity.datacenter };
    Ok(AclGrants {
        policies: to_ids(policies, "policy")?,
        service_identities: services.unwrap_or_default().into_iter().map(service).collect(),
        node_identities: nodes.unwrap_or_default().into_iter().map(node).collect(),
    })
}

pub fn from_policy(policy: &AclPolicy) -> record::AclPolicy {
    let fields = &policy.fields;
    record::AclPolicy {
        create_index: policy.create_index,
        datacenters: none_if_empty(&fields.datacenters, String::clone),
        description: fields.description.clone(),
        hash: Bytes::copy_from_slice(&fields.hash()),
        id: fields.id.to_string(),
        modify_index: policy.modify_index,
        name: fields.name.clone(),
        rules: fields.rules.clone(),
        syntax: 0,
    }
}

pub fn from_role(row: &AclRoleRow) -> record::AclRole {
    let fields = &row.role.fields;
    record::AclRole {
        create_index: row.role.create_index,
        description: fields.description.clone(),
        hash: Bytes::copy_from_slice(&fields.hash()),
        id: fields.id.to_string(),
        modify_index: row.role.modify_index,
        name: fields.name.clone(),
        node_identities: none_if_empty(&fields.grants.node_identities, from_node_identity),
        policies: none_if_empty(&row.policies, from_link),
        service_identities: none_if_empty(&fields.grants.service_identities, from_service_identity),
    }
}

pub fn from_token(row: &AclTokenRow) -> record::AclToken {
    let fields = &row.token.fields;
    record::AclToken {
        accessor_id: fields.accessor_id(),
        create_index: row.token.create_index,
        create_time: from_micros(fields.create_time),
        description: fields.description.clone(),
        expiration_time: fields.expires_at.map(from_micros),
        hash: Bytes::copy_from_slice(&fields.hash()),
        local: fields.is_local,
        modify_index: row.token.modify_index,
        node_identities: none_if_empty(&fields.grants.node_identities, from_node_identity),
        policies: none_if_empty(&row.policies, from_link),
        roles: none_if_empty(&row.roles, from_link),
        secret_id: fields.secret.clone(),
        service_identities: none_if_empty(&fields.grants.service_identities, from_service_identity),
        ..record::AclToken::default()
    }
}

fn none_if_empty<T, U>(list: &[T], convert: impl Fn(&T) -> U) -> Option<Vec<U>> {
    (!list.is_empty()).then(|| list.iter().map(convert).collect())
}

fn from_link(link: &AclLink) -> record::AclLink {
    record::AclLink { id: link.id.to_string(), name: link.name.clone() }
}

fn from_service_identity(identity: &ServiceIdentity) -> record::ServiceIdentity {
    let datacenters = none_if_empty(&identity.datacenters, String::clone);
    record::ServiceIdentity { datacenters, service_name: identity.service.clone() }
}

fn from_node_identity(identity: &NodeIdentity) -> record::NodeIdentity {
    record::NodeIdentity { datacenter: identity.datacenter.clone(), node_name: identity.node.clone() }
}

/// Decodes Go's binary time: version 1, seconds, nanoseconds, and the zone, which says nothing about the moment.
pub fn to_micros(time: &[u8]) -> Result<i64, String> {
    let [1, seconds @ .., n0, n1, n2, n3, _, _] = time else { return Err("a time does not decode".to_owned()) };
    let seconds = i64::from_be_bytes(seconds.try_into().map_err(|_| "a time does not decode".to_owned())?);
    let nanos = i64::from(u32::from_be_bytes([*n0, *n1, *n2, *n3]));
    Ok(seconds.saturating_sub(UNIX_EPOCH).saturating_mul(1_000_000).saturating_add(nanos / 1_000))
}

/// The same, in UTC, for which Go has the zone -1.
pub fn from_micros(micros: i64) -> Bytes {
    let seconds = micros.div_euclid(1_000_000) + UNIX_EPOCH;
    let nanos = u32::try_from(micros.rem_euclid(1_000_000) * 1_000).unwrap_or(0);
    [&[1], &seconds.to_be_bytes()[..], &nanos.to_be_bytes(), &[0xff, 0xff]].concat().into()
}
