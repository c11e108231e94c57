//! The policies, roles and identities that a token or a role has.

use serde::{Deserialize, Serialize};
use shared_api::acl::{Link, NodeIdentity, ServiceIdentity, TemplatedPolicy};
use shared_text::t;

use super::policies::POLICIES;
use super::roles::ROLES;
use crate::kind::ObjectKind;
use crate::kind::detail::Field;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Grants {
    policies: Option<Vec<Link>>,
    roles: Option<Vec<Link>>,
    service_identities: Option<Vec<ServiceIdentity>>,
    node_identities: Option<Vec<NodeIdentity>>,
    templated_policies: Option<Vec<TemplatedPolicy>>,
}

impl Grants {
    /// The policies, then the roles and identities with their kinds. Each has the kind and the key of its object.
    fn all(&self) -> impl Iterator<Item = (String, Option<(&'static ObjectKind, &String)>)> {
        let policies = self.policies.iter().flatten().map(|it| (it.name.clone(), Some((&POLICIES, &it.id))));
        let roles = self.roles.iter().flatten().map(|it| (format!("role:{}", it.name), Some((&ROLES, &it.id))));
        let services = self.service_identities.iter().flatten().map(|it| format!("service:{}", it.service));
        let nodes = self.node_identities.iter().flatten().map(|it| format!("node:{}", it.node));
        let templates = self.templated_policies.iter().flatten().map(TemplatedPolicy::label);
        let identities = services.chain(nodes).chain(templates).map(|label| (label, None));
        policies.chain(roles).chain(identities)
    }

    pub(super) fn text(&self) -> String {
        self.all().map(|(label, _)| label).collect::<Vec<_>>().join(" ")
    }

    /// Whether a name without its kind passes the test of a filter.
    pub(super) fn any_name(&self, test: &dyn Fn(&str) -> bool) -> bool {
        self.all().any(|(label, _)| test(label.rsplit(':').next().unwrap_or(&label)))
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = Field> {
        self.all()
            .map(|(label, target)| Field::new(t!("grants"), label).linked(target.map(|(kind, id)| kind.object(id))))
    }
}
