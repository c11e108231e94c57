//! A token with everything that decides what it may do.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{Acl, hash};
use crate::record::{AclGrants, AclIdentity, AclToken, Secret, templated_rules};

impl Acl {
    /// The token with this secret, and what it may do in the datacenter. It may have expired.
    pub(crate) fn identity(&self, secret: &Secret, datacenter: &str) -> Option<AclIdentity> {
        let token = self.with_secret(secret)?;
        let roles = token.fields.roles.iter().filter_map(|id| self.roles.get(id));
        let grants: Vec<&AclGrants> =
            std::iter::once(&token.fields.grants).chain(roles.map(|role| &role.fields.grants)).collect();
        let is_here = |datacenters: &[String]| datacenters.is_empty() || datacenters.iter().any(|dc| dc == datacenter);
        let policies: BTreeSet<&Uuid> = grants.iter().flat_map(|grants| &grants.policies).collect();
        let policies = policies.into_iter().filter_map(|id| self.policies.get(id));
        let services = grants.iter().flat_map(|grants| &grants.service_identities);
        let services: BTreeSet<&String> =
            services.filter(|it| is_here(&it.datacenters)).map(|it| &it.service).collect();
        let nodes = grants.iter().flat_map(|grants| &grants.node_identities);
        let nodes: BTreeSet<&String> = nodes.filter(|it| it.datacenter == datacenter).map(|it| &it.node).collect();
        let templated = grants.iter().flat_map(|grants| &grants.templated_policies);
        Some(AclIdentity {
            accessor: token.fields.accessor,
            expires_at: token.fields.expires_at,
            description: token.fields.description.clone(),
            create_time: token.fields.create_time,
            rules: policies
                .filter(|policy| is_here(&policy.fields.datacenters))
                .map(|policy| policy.fields.rules.clone())
                .chain(templated.filter_map(|policy| templated_rules(policy, datacenter)))
                .collect(),
            service_identities: services.into_iter().cloned().collect(),
            node_identities: nodes.into_iter().cloned().collect(),
        })
    }

    pub(super) fn with_secret(&self, secret: &Secret) -> Option<&std::sync::Arc<AclToken>> {
        self.tokens.get(self.by_secret.get(&hash(secret))?)
    }
}
