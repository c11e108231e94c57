//! PURE: tokens, policies and roles, as calls and as their answers.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_archive::record::{self, AclLink as Link};
use agent_archive::{from_micros, to_policy, to_role, to_token};
use agent_rpc::msgpack::{StructWriter, decode};
use agent_store::command::{
    AclCommand, AclDraft, AclOutcome, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft, Outcome,
};
use agent_store::query::{AclIdentity, AclLink, AclRoleRow, AclTokenRow};
use uuid::Uuid;

use super::{Caller, MethodCall, ReplyError, reply, unsupported};
use crate::{Error, ReadOptions};

/// A token while its roles and policies are read.
pub(super) struct Identity {
    identity: AclIdentity,
    roles: Vec<String>,
    policies: BTreeSet<String>,
    services: Vec<record::ServiceIdentity>,
    nodes: Vec<record::NodeIdentity>,
    rules: Vec<record::AclPolicy>,
}

fn ids(links: Option<Vec<Link>>) -> impl Iterator<Item = String> {
    links.into_iter().flatten().map(|link| link.id)
}

impl Identity {
    /// None: no token has the secret.
    pub(super) fn new(document: &[u8]) -> Result<Option<Self>, ReplyError> {
        let Some(token) = reply::field::<Option<record::AclToken>>(document, "Token")?.answer else { return Ok(None) };
        let fields = to_token(token.clone()).map_err(ReplyError::record)?.fields;
        Ok(Some(Self {
            identity: AclIdentity {
                accessor: fields.accessor,
                expires_at: fields.expires_at,
                ..AclIdentity::default()
            },
            roles: ids(token.roles).collect(),
            // The converted token also has the policy that an old type of token implies.
            policies: fields.grants.policies.iter().map(Uuid::to_string).collect(),
            services: token.service_identities.unwrap_or_default(),
            nodes: token.node_identities.unwrap_or_default(),
            rules: Vec::new(),
        }))
    }

    pub(super) fn roles_call(&self, caller: Caller<'_>, options: ReadOptions) -> Option<MethodCall> {
        let arguments = caller.read_arguments(ReadOptions { min_index: 0, ..options }).field("RoleIDs", &self.roles);
        (!self.roles.is_empty()).then(|| MethodCall::new("ACL.RoleResolve", arguments))
    }

    pub(super) fn add_roles(&mut self, document: &[u8]) -> Result<(), ReplyError> {
        for role in reply::field::<Vec<record::AclRole>>(document, "Roles")?.answer {
            self.policies.extend(ids(role.policies));
            self.services.extend(role.service_identities.unwrap_or_default());
            self.nodes.extend(role.node_identities.unwrap_or_default());
        }
        Ok(())
    }

    pub(super) fn policies_call(&self, caller: Caller<'_>, options: ReadOptions) -> Option<MethodCall> {
        let arguments =
            caller.read_arguments(ReadOptions { min_index: 0, ..options }).field("PolicyIDs", &self.policies);
        (!self.policies.is_empty()).then(|| MethodCall::new("ACL.PolicyResolve", arguments))
    }

    pub(super) fn add_policies(&mut self, document: &[u8]) -> Result<(), ReplyError> {
        self.rules = reply::field(document, "Policies")?.answer;
        Ok(())
    }

    /// The permissions in a datacenter.
    pub(super) fn resolve(self, datacenter: &str) -> AclIdentity {
        let counts = |datacenters: &Option<Vec<String>>| {
            datacenters.as_ref().is_none_or(|all| all.is_empty() || all.iter().any(|one| one == datacenter))
        };
        let rules = self.rules.into_iter().filter(|policy| counts(&policy.datacenters));
        let services = self.services.into_iter().filter(|identity| counts(&identity.datacenters));
        let nodes = self.nodes.into_iter().filter(|identity| identity.datacenter == datacenter);
        AclIdentity {
            rules: rules.map(|policy| policy.rules).collect(),
            service_identities: services.map(|identity| identity.service_name).collect(),
            node_identities: nodes.map(|identity| identity.node_name).collect(),
            ..self.identity
        }
    }
}

fn links(links: Option<&Vec<Link>>) -> Result<Vec<AclLink>, ReplyError> {
    let link = |link: &Link| {
        let id = Uuid::try_parse(&link.id).map_err(|_| ReplyError::Id(link.id.clone()))?;
        Ok(AclLink { id, name: link.name.clone() })
    };
    links.into_iter().flatten().map(link).collect()
}

pub(crate) fn token_row(token: record::AclToken) -> Result<AclTokenRow, ReplyError> {
    let (policies, roles) = (links(token.policies.as_ref())?, links(token.roles.as_ref())?);
    Ok(AclTokenRow { policies, roles, token: Arc::new(to_token(token).map_err(ReplyError::record)?) })
}

pub(crate) fn role_row(role: record::AclRole) -> Result<AclRoleRow, ReplyError> {
    Ok(AclRoleRow {
        policies: links(role.policies.as_ref())?,
        role: Arc::new(to_role(role).map_err(ReplyError::record)?),
    })
}

/// Adds a change.
pub(super) fn change(out: StructWriter, command: &AclCommand) -> Result<(&'static str, StructWriter), Error> {
    Ok(match command {
        AclCommand::CreateToken(draft) => ("ACL.TokenSet", out.field("ACLToken", &token(draft)).field("Create", &true)),
        // Consul: a change without a time keeps the token's. Ours lacks the nanoseconds and would be refused.
        AclCommand::UpdateToken(draft) => {
            ("ACL.TokenSet", out.field("ACLToken", &record::AclToken { expiration_time: None, ..token(draft) }))
        }
        AclCommand::DeleteToken { accessor } => ("ACL.TokenDelete", out.field("TokenID", &accessor.to_string())),
        // The server chooses the ID.
        AclCommand::CreatePolicy(fields) => ("ACL.PolicySet", out.field("Policy", &policy(fields, ""))),
        AclCommand::UpdatePolicy(fields) => {
            ("ACL.PolicySet", out.field("Policy", &policy(fields, &fields.id.to_string())))
        }
        AclCommand::DeletePolicy { id } => ("ACL.PolicyDelete", out.field("PolicyID", &id.to_string())),
        AclCommand::CreateRole(draft) => ("ACL.RoleSet", out.field("Role", &role(draft, ""))),
        AclCommand::UpdateRole(draft) => ("ACL.RoleSet", out.field("Role", &role(draft, &draft.id.to_string()))),
        AclCommand::DeleteRole { id } => ("ACL.RoleDelete", out.field("RoleID", &id.to_string())),
        AclCommand::Bootstrap { .. } => ("ACL.BootstrapTokens", out),
        AclCommand::ExpireTokens { .. } | AclCommand::AddBuiltin(_) | AclCommand::Adopt(_) => {
            return Err(unsupported("this change of access control"));
        }
    })
}

fn references(references: &[AclReference]) -> Option<Vec<Link>> {
    let link = |reference: &AclReference| match reference {
        AclReference::Id(id) => Link { id: id.to_string(), ..Link::default() },
        AclReference::Name(name) => Link { name: name.clone(), ..Link::default() },
    };
    Some(references.iter().map(link).collect())
}

fn service_identities(draft: &AclDraft) -> Option<Vec<record::ServiceIdentity>> {
    let identity = |of: &agent_store::command::ServiceIdentity| record::ServiceIdentity {
        datacenters: Some(of.datacenters.clone()),
        service_name: of.service.clone(),
    };
    Some(draft.service_identities.iter().map(identity).collect())
}

fn node_identities(draft: &AclDraft) -> Option<Vec<record::NodeIdentity>> {
    let identity = |of: &agent_store::command::NodeIdentity| record::NodeIdentity {
        datacenter: of.datacenter.clone(),
        node_name: of.node.clone(),
    };
    Some(draft.node_identities.iter().map(identity).collect())
}

fn token(draft: &AclTokenDraft) -> record::AclToken {
    record::AclToken {
        accessor_id: draft.accessor_id(),
        // A time that does not decode would refuse the whole call.
        create_time: from_micros(0),
        description: draft.grants.description.clone(),
        expiration_time: draft.expires_at.map(from_micros),
        expiration_ttl: draft.ttl,
        local: draft.is_local,
        node_identities: node_identities(&draft.grants),
        policies: references(&draft.grants.policies),
        roles: references(&draft.roles),
        secret_id: draft.secret.clone(),
        service_identities: service_identities(&draft.grants),
        ..record::AclToken::default()
    }
}

fn policy(fields: &AclPolicyFields, id: &str) -> record::AclPolicy {
    record::AclPolicy {
        datacenters: Some(fields.datacenters.clone()),
        description: fields.description.clone(),
        id: id.to_owned(),
        name: fields.name.clone(),
        rules: fields.rules.clone(),
        ..record::AclPolicy::default()
    }
}

fn role(draft: &AclRoleDraft, id: &str) -> record::AclRole {
    record::AclRole {
        description: draft.grants.description.clone(),
        id: id.to_owned(),
        name: draft.name.clone(),
        node_identities: node_identities(&draft.grants),
        policies: references(&draft.grants.policies),
        service_identities: service_identities(&draft.grants),
        ..record::AclRole::default()
    }
}

/// The outcome that a server answered. An error: the answer is not understood.
pub(super) fn outcome(command: &AclCommand, document: &[u8]) -> Result<Outcome, ReplyError> {
    let outcome = match command {
        AclCommand::CreateToken(_) | AclCommand::UpdateToken(_) | AclCommand::Bootstrap { .. } => {
            AclOutcome::Token(token_row(decode(document)?)?)
        }
        AclCommand::CreatePolicy(_) | AclCommand::UpdatePolicy(_) => {
            AclOutcome::Policy(Arc::new(to_policy(decode(document)?).map_err(ReplyError::record)?))
        }
        AclCommand::CreateRole(_) | AclCommand::UpdateRole(_) => AclOutcome::Role(role_row(decode(document)?)?),
        _ => return Ok(Outcome::Done),
    };
    Ok(Outcome::Acl(Box::new(outcome)))
}

/// Consul: only this error has the index that permits another first token.
pub(super) fn outcome_of_error(command: &AclCommand, text: &str) -> Option<Outcome> {
    let AclCommand::Bootstrap { .. } = command else { return None };
    let index = text.strip_prefix("ACL bootstrap no longer allowed (reset index: ")?.strip_suffix(')')?;
    Some(Outcome::Acl(Box::new(AclOutcome::Bootstrapped { reset_index: index.parse().ok()? })))
}
