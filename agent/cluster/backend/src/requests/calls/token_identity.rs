//! Resolves a token from the replies of HashiCorp's servers about it, its roles and its policies.

use std::collections::BTreeSet;

use agent_store::query::{AclIdentity, AclTokenRow, templated_rules};
use shared_api::acl::{NodeIdentity, Policy, Role, ServiceIdentity, TemplatedPolicy, Token};
use uuid::Uuid;

use super::{ConsulMethod, Read};
use crate::requests::calls::acl::TokenRead;
use crate::requests::consul::{Caller, MethodCall, ReplyError, Server, reply};
use crate::requests::{AttemptError, ReadOptions};

/// A token while its roles and policies are read.
pub(crate) struct Identity {
    identity: AclIdentity,
    /// Whether the token is local, and so valid only in the datacenter that stores it.
    pub(crate) is_local: bool,
    roles: Vec<String>,
    policies: BTreeSet<String>,
    services: Vec<ServiceIdentity>,
    nodes: Vec<NodeIdentity>,
    templated: Vec<TemplatedPolicy>,
    rules: Vec<Policy>,
}

impl Identity {
    /// Decodes a server's reply about a token. None if no token has the secret.
    pub(crate) fn new(message: &[u8]) -> Result<Option<Self>, ReplyError> {
        let Some(token) = reply::field::<Option<Token>>(message, "Token")?.answer else { return Ok(None) };
        let row = AclTokenRow::try_from(token)?;
        let fields = &row.token.fields;
        Ok(Some(Self {
            identity: AclIdentity {
                accessor: fields.accessor,
                expires_at: fields.expires_at,
                description: fields.description.clone(),
                create_time: fields.create_time,
                ..AclIdentity::default()
            },
            is_local: fields.is_local,
            roles: fields.roles.iter().map(Uuid::to_string).collect(),
            // The converted token also has the policy that an old type of token implies.
            policies: fields.grants.policies.iter().map(Uuid::to_string).collect(),
            services: fields.grants.service_identities.clone(),
            nodes: fields.grants.node_identities.clone(),
            templated: fields.grants.templated_policies.clone(),
            rules: Vec::new(),
        }))
    }

    pub(crate) fn roles_call(&self, caller: Caller<'_>, options: ReadOptions) -> Option<MethodCall> {
        let arguments = caller.read_arguments(ReadOptions { min_index: 0, ..options }).field("RoleIDs", &self.roles);
        (!self.roles.is_empty()).then(|| MethodCall::new("ACL.RoleResolve", arguments))
    }

    pub(crate) fn add_roles(&mut self, message: &[u8]) -> Result<(), ReplyError> {
        for role in reply::field::<Vec<Role>>(message, "Roles")?.answer {
            self.policies.extend(role.policies.into_iter().map(|link| link.id));
            self.services.extend(role.service_identities);
            self.nodes.extend(role.node_identities);
            self.templated.extend(role.templated_policies);
        }
        Ok(())
    }

    pub(crate) fn policies_call(&self, caller: Caller<'_>, options: ReadOptions) -> Option<MethodCall> {
        let arguments =
            caller.read_arguments(ReadOptions { min_index: 0, ..options }).field("PolicyIDs", &self.policies);
        (!self.policies.is_empty()).then(|| MethodCall::new("ACL.PolicyResolve", arguments))
    }

    pub(crate) fn add_policies(&mut self, message: &[u8]) -> Result<(), ReplyError> {
        self.rules = reply::field(message, "Policies")?.answer;
        Ok(())
    }

    /// The permissions in a datacenter.
    pub(crate) fn resolve(self, datacenter: &str) -> AclIdentity {
        let counts = |datacenters: &[String]| datacenters.is_empty() || datacenters.iter().any(|one| one == datacenter);
        let rules = self.rules.into_iter().filter(|policy| counts(&policy.datacenters));
        let services = self.services.into_iter().filter(|identity| counts(&identity.datacenters));
        let nodes = self.nodes.into_iter().filter(|identity| identity.datacenter == datacenter);
        let templated = self.templated.iter().filter_map(|policy| templated_rules(policy, datacenter));
        AclIdentity {
            rules: rules.map(|policy| policy.rules).chain(templated).collect(),
            service_identities: services.map(|identity| identity.service).collect(),
            node_identities: nodes.map(|identity| identity.node).collect(),
            ..self.identity
        }
    }
}

impl Server<'_> {
    /// The permissions of a token: its own, those of its roles, and the rules of all policies. None if no token has the
    /// secret.
    pub(crate) async fn resolve_token(
        &self,
        secret: &str,
        datacenter: &str,
        options: ReadOptions,
    ) -> Result<Option<AclIdentity>, AttemptError> {
        let caller = Caller { token: secret, ..self.caller };
        let garbage = |reason| self.garbage(&reason);
        let arguments = TokenRead::Secret(secret.into()).arguments(caller.read_arguments(ReadOptions::STALE));
        let Some(mut identity) = self.ask(TokenRead::METHOD, arguments, Identity::new).await? else {
            return Ok(None);
        };
        if identity.is_local && datacenter != self.caller.datacenter {
            return Ok(None);
        }
        if let Some(call) = identity.roles_call(caller, options) {
            identity.add_roles(&self.call(call).await?).map_err(garbage)?;
        }
        if let Some(call) = identity.policies_call(caller, options) {
            identity.add_policies(&self.call(call).await?).map_err(garbage)?;
        }
        Ok(Some(identity.resolve(datacenter)))
    }
}
