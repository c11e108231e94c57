//! Everything that a token grants, as policies: `?expanded`, and the preview of a template.

use std::collections::BTreeSet;

use agent_store::command::AclPolicyFields;
use agent_store::query::{AclGrants, AclPolicy, AclTokenRow};
use shared_acl::Template;
use shared_api::acl::{Expansion, Policy, Role};
use uuid::Uuid;

use crate::acl::resolver::digest;
use crate::backend::Backend;
use crate::requests::calls::acl::{PolicyRead, RoleRead};
use crate::requests::{Error, ReadOptions};

/// Renders a policy template for the given name. None if there is no such template, or if it does not accept the name.
pub fn synthetic_policy(template: &str, name: &str, datacenters: &[String]) -> Option<Policy> {
    let rules = Template::named(template)?.render(name)?;
    let id = Uuid::from_slice(&digest(&rules)[..16]).ok()?;
    let fields = AclPolicyFields {
        id,
        name: format!("synthetic-policy-{}", id.simple()),
        description: format!("synthetic policy generated from templated policy: {template}"),
        rules,
        datacenters: datacenters.to_vec(),
    };
    Some((&AclPolicy { fields, ..AclPolicy::default() }).into())
}

fn synthetic_policies(grants: &AclGrants) -> impl Iterator<Item = Policy> {
    let services = grants.service_identities.iter().map(|it| ("builtin/service", &*it.service, &it.datacenters[..]));
    let nodes =
        grants.node_identities.iter().map(|it| ("builtin/node", &*it.node, std::slice::from_ref(&it.datacenter)));
    let templated = grants.templated_policies.iter().map(|it| (&*it.template_name, it.name(), &it.datacenters[..]));
    services
        .chain(nodes)
        .chain(templated)
        .filter_map(|(template, name, places)| synthetic_policy(template, name, places))
}

impl Backend {
    /// Reads the roles and policies of a token. The caller needs `acl:read`.
    pub async fn expand(&self, token: &AclTokenRow, options: ReadOptions) -> Result<Expansion, Error> {
        let mut roles = Vec::new();
        for role in &token.roles {
            roles.extend(self.call(RoleRead::Id(role.id), options).await?.answer);
        }
        let grants =
            || std::iter::once(&token.token.fields.grants).chain(roles.iter().map(|it| &it.role.fields.grants));
        let ids: BTreeSet<Uuid> = grants().flat_map(|grants| &grants.policies).copied().collect();
        let mut policies = Vec::new();
        for id in ids {
            policies.extend(self.call(PolicyRead::Id(id), options).await?.answer.as_deref().map(Policy::from));
        }
        policies.extend(grants().flat_map(synthetic_policies));
        let settings = self.access().settings();
        Ok(Expansion {
            expanded_policies: policies,
            expanded_roles: roles.iter().map(Role::from).collect(),
            default_policy: if self.denies_by_default() { "deny" } else { "allow" }.to_owned(),
            down_policy: settings.map(|settings| settings.down_policy.name().to_owned()).unwrap_or_default(),
            resolved_by_agent: self.access().node_name().to_owned(),
        })
    }
}
