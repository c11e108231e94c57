//! Resolves tokens to their rules as the servers do, and keeps the origin of each rule.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use shared_acl::{Authorizer, DefaultPolicy, MatchingRule, Permission, Resource, Rules, Template};
use shared_api::acl::{Link, NodeIdentity, Policy, Role, ServiceIdentity, TemplatedPolicy, Token};
use shared_client::{Client, Error};
use shared_cluster::debug_config::DebugConfig;
use shared_cluster::dependents::ANONYMOUS;
use shared_i18n::t;

use super::reader::{own_datacenter, read_all};
use crate::base::inquiry_error::InquiryError;

/// A policy or identity of a token.
#[derive(Clone)]
pub(super) struct Grant {
    pub(crate) name: String,
    /// The role through which the token has this policy or identity.
    pub(super) role: Option<String>,
    /// The rules of the grant, or `None` if they cannot be parsed.
    pub(super) rules: Option<Arc<Rules>>,
    /// Whether the grant is valid in the datacenter that the question is about.
    pub(super) is_valid: bool,
}

impl Grant {
    pub(crate) fn new(name: String, rules: Option<Rules>, is_valid: bool) -> Self {
        Self { name, role: None, rules: rules.map(Arc::new), is_valid }
    }

    /// The name of the grant, with the role through which the token has it.
    pub(super) fn origin(&self) -> String {
        match &self.role {
            Some(role) => t!("{name} of the role {role}", name = self.name, role),
            None => self.name.clone(),
        }
    }

    /// Whether the rules of this grant alone give the permission, regardless of the datacenters in which it is valid.
    pub(super) fn grants(&self, permission: &Permission) -> bool {
        permission.is_granted(self.rules.as_deref(), DefaultPolicy::Deny)
    }

    /// A sentence on whether this grant gives the permission, and if not, why.
    pub(super) fn describe(&self, permission: &Permission) -> String {
        let name = &self.name;
        if !self.is_valid {
            t!("{name} is not valid in this datacenter", name)
        } else if self.grants(permission) {
            t!("{name} grants it", name)
        } else if self.rules.as_ref().is_some_and(|rules| permission.deciding_rule(rules).is_some()) {
            t!("{name} has a rule for it that grants less or denies", name)
        } else {
            t!("{name} has no rule for it", name)
        }
    }
}

/// A service identity, node identity or templated policy: a grant whose rules are generated from a name.
#[derive(Clone, Copy)]
pub(super) enum Identity<'a> {
    Service,
    Node,
    Template(&'a str),
}

impl Identity<'_> {
    pub(super) fn grant(self, name: &str, is_valid: bool) -> Grant {
        Grant::new(self.label(name), self.rules(name), is_valid)
    }

    pub(super) fn label(self, name: &str) -> String {
        match self {
            Self::Service => t!("the service identity {name}", name),
            Self::Node => t!("the node identity {name}", name),
            Self::Template(template) if name.is_empty() => t!("the policy {name}", name = template),
            Self::Template(template) => t!("the policy {name}", name = format!("{template}:{name}")),
        }
    }

    pub(super) fn rules(self, name: &str) -> Option<Rules> {
        match self {
            Self::Service => Some(Rules::of_service(name)),
            Self::Node => Some(Rules::of_node(name)),
            Self::Template(template) => Rules::parse_stored(&Template::named(template)?.render(name)?).ok(),
        }
    }
}

pub(super) struct Decision<'a> {
    pub(super) is_granted: bool,
    /// The deciding rule with its origin. None if the default policy decides.
    pub(super) rule: Option<(MatchingRule, &'a Grant)>,
}

pub(super) fn decide<'a>(
    permission: &Permission,
    grants: &'a [Grant],
    default: DefaultPolicy,
) -> Result<Decision<'a>, InquiryError> {
    let is_granted = permission.is_granted(valid_rules(grants)?, default);
    let valid = grants.iter().filter(|grant| grant.is_valid);
    let matching = valid.filter_map(|grant| Some((permission.deciding_rule(grant.rules.as_ref()?)?, grant)));
    let rule = matching.max_by(|(one, _), (other, _)| one.cmp(other));
    Ok(Decision { is_granted, rule })
}

fn valid_rules(grants: &[Grant]) -> Result<Vec<&Rules>, InquiryError> {
    let valid = grants.iter().filter(|grant| grant.is_valid);
    valid.map(|grant| grant.rules.as_deref().ok_or_else(|| InquiryError::UnknownRules(grant.name.clone()))).collect()
}

/// Whether the token may read every object of these resource types, so that no list of them is filtered. Finding that
/// out needs `acl:read`.
pub(super) async fn reads_all(
    client: &Client,
    token: &Token,
    resources: &[Resource],
    datacenter: Option<&str>,
) -> Result<bool, InquiryError> {
    let resolver = Resolver::for_token(client, token, datacenter).await?;
    let authorizer = resolver.authorizer(token)?;
    Ok(resources.iter().all(|resource| authorizer.reads_all(*resource)))
}

/// The roles and policies that some tokens link to, by ID.
pub(super) struct Resolver {
    pub(super) datacenter: String,
    pub(super) default: DefaultPolicy,
    roles: BTreeMap<String, Role>,
    policies: BTreeMap<String, Grant>,
}

impl Resolver {
    pub(crate) fn new(datacenter: String, default: DefaultPolicy, roles: Vec<Role>) -> Self {
        let roles = roles.into_iter().map(|role| (role.id.clone(), role)).collect();
        Self { datacenter, default, roles, policies: BTreeMap::new() }
    }

    pub(super) async fn for_token(client: &Client, token: &Token, datacenter: Option<&str>) -> Result<Self, Error> {
        let roles = if token.roles.is_empty() { Vec::new() } else { client.get("/v1/acl/roles").json().await? };
        let datacenter = match datacenter {
            Some(name) => name.to_owned(),
            None => own_datacenter(client).await?,
        };
        Self::read(client, &[token], roles, datacenter).await
    }

    /// Reads the roles and policies that the tokens link to. Consul: the list of policies lacks their rules, so each
    /// policy is read separately.
    pub(super) async fn read(
        client: &Client,
        tokens: &[&Token],
        roles: Vec<Role>,
        datacenter: String,
    ) -> Result<Self, Error> {
        let resolver = Self::new(datacenter, default_policy(client).await?, roles);
        let mut paths = BTreeSet::new();
        for token in tokens {
            let links = resolver.roles_of(token).flat_map(|role| &role.policies).chain(&token.policies);
            paths.extend(links.map(|link| format!("/v1/acl/policy/{}", link.id)));
        }
        let reads = paths.iter().map(|path| client.get(path).json::<Policy>()).collect();
        Ok(resolver.with_policies(&read_all(reads).await?))
    }

    pub(super) fn with_policies(mut self, policies: &[Policy]) -> Self {
        for policy in policies {
            let name = t!("the policy {name}", name = policy.name);
            let grant = Grant::new(name, Rules::parse_stored(&policy.rules).ok(), self.is_in(&policy.datacenters));
            self.policies.insert(policy.id.clone(), grant);
        }
        self
    }

    pub(super) fn authorizer(&self, token: &Token) -> Result<Authorizer, InquiryError> {
        Ok(Authorizer::new(valid_rules(&self.grants(token))?, self.default))
    }

    pub(super) fn grants(&self, token: &Token) -> Vec<Grant> {
        let mut grants =
            self.expand(&token.policies, &token.service_identities, &token.node_identities, &token.templated_policies);
        for role in self.roles_of(token) {
            let of_role =
                self.expand(&role.policies, &role.service_identities, &role.node_identities, &role.templated_policies);
            grants.extend(of_role.into_iter().map(|grant| Grant { role: Some(role.name.clone()), ..grant }));
        }
        if !token.rules.is_empty() {
            let rules = shared_acl::translate(&token.rules).ok().and_then(|text| Rules::parse_stored(&text).ok());
            grants.push(Grant::new(t!("the legacy token").to_owned(), rules, true));
        }
        grants
    }

    fn roles_of<'a>(&'a self, token: &'a Token) -> impl Iterator<Item = &'a Role> {
        token.roles.iter().filter_map(|link| self.roles.get(&link.id))
    }

    fn expand(
        &self,
        policies: &[Link],
        services: &[ServiceIdentity],
        nodes: &[NodeIdentity],
        templated: &[TemplatedPolicy],
    ) -> Vec<Grant> {
        let policies = policies.iter().filter_map(|link| self.policies.get(&link.id).cloned());
        let services = services.iter().map(|it| Identity::Service.grant(&it.service, self.is_in(&it.datacenters)));
        let nodes = nodes.iter().map(|it| Identity::Node.grant(&it.node, it.datacenter == self.datacenter));
        let templated = templated
            .iter()
            .map(|it| Identity::Template(&it.template_name).grant(it.name(), self.is_in(&it.datacenters)));
        policies.chain(services).chain(nodes).chain(templated).collect()
    }

    fn is_in(&self, datacenters: &[String]) -> bool {
        datacenters.is_empty() || datacenters.contains(&self.datacenter)
    }
}

/// The default policy of the servers. Consul before 1.12 reports only that of the agent.
pub(super) async fn default_policy(client: &Client) -> Result<DefaultPolicy, Error> {
    let expanded: Value = client.get(&format!("/v1/acl/token/{ANONYMOUS}")).query("expanded", true).json().await?;
    let denies = match expanded["AgentACLDefaultPolicy"].as_str().filter(|policy| !policy.is_empty()) {
        Some(policy) => policy == "deny",
        None => DebugConfig::of(&client.get("/v1/agent/self").json::<Value>().await?).acls.denies_by_default,
    };
    Ok(if denies { DefaultPolicy::Deny } else { DefaultPolicy::Allow })
}
