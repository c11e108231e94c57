//! The policies, roles and identities that a token or a role has.

use shared_acl::{Template, is_identity_name};
use shared_api::acl::{Link, NodeIdentity, PolicyStub, ServiceIdentity, TemplateVariables, TemplatedPolicy};
use shared_i18n::t;

use super::policies::POLICIES;
use super::roles::{ROLES, RoleRow};
use crate::messages::field::Field;
use crate::messages::token_draft::Grants;
use crate::model::Model;
use crate::model::kind::ObjectKind;

#[derive(Debug, thiserror::Error)]
#[error("{}", t!("{label} is not a policy, role, identity or template", label = .0))]
pub(super) struct UnknownGrant(String);

impl Grants {
    /// The labels of all grants: the policies, then the roles and identities. Each comes with the kind and the key of
    /// the object that it links to, if any.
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

    /// Returns a copy with exactly the grants that have the given labels. Grants that stay keep their datacenters,
    /// which no label shows.
    pub(super) fn changed_to(&self, model: &Model, labels: &[&str]) -> Result<Self, UnknownGrant> {
        let mut changed = self.clone();
        // The lists below must be filtered in the order of `all`, because they consume this one iterator.
        let mut is_kept = self.all().map(|(label, _)| labels.contains(&label.as_str()));
        retain(&mut changed.policies, &mut is_kept);
        retain(&mut changed.roles, &mut is_kept);
        retain(&mut changed.service_identities, &mut is_kept);
        retain(&mut changed.node_identities, &mut is_kept);
        retain(&mut changed.templated_policies, &mut is_kept);
        for label in labels {
            if changed.all().all(|(known, _)| known != *label) {
                changed.add(model, label).ok_or_else(|| UnknownGrant((*label).to_owned()))?;
            }
        }
        Ok(changed)
    }

    fn add(&mut self, model: &Model, label: &str) -> Option<()> {
        let resources = &model.cluster.resources;
        if let Some(policy) = resources.rows::<PolicyStub>().iter().find(|policy| policy.name == label) {
            self.policies.get_or_insert_default().push(Link { id: policy.id.clone(), name: policy.name.clone() });
            return Some(());
        }
        let (kind, name) = label.split_once(':').unwrap_or((label, ""));
        let name = name.to_owned();
        match kind {
            "role" => {
                let id = resources.rows::<RoleRow>().iter().find(|role| role.name == name)?.id.clone();
                self.roles.get_or_insert_default().push(Link { id, name });
            }
            "service" if is_identity_name(&name) => {
                let identity = ServiceIdentity { service: name, datacenters: Vec::new() };
                self.service_identities.get_or_insert_default().push(identity);
            }
            "node" if is_identity_name(&name) => {
                let datacenter = model.cluster.datacenter.clone()?;
                self.node_identities.get_or_insert_default().push(NodeIdentity { node: name, datacenter });
            }
            _ => {
                Template::named(kind)?.render(&name)?;
                self.templated_policies.get_or_insert_default().push(TemplatedPolicy {
                    template_name: kind.to_owned(),
                    template_variables: (!name.is_empty()).then_some(TemplateVariables { name }),
                    ..TemplatedPolicy::default()
                });
            }
        }
        Some(())
    }

    /// The names of the grants, without the prefix for their kind.
    pub(super) fn names(&self) -> Vec<&str> {
        let links = self.policies.iter().chain(&self.roles).flatten().map(|it| &*it.name);
        let services = self.service_identities.iter().flatten().map(|it| &*it.service);
        let nodes = self.node_identities.iter().flatten().map(|it| &*it.node);
        let templates = self.templated_policies.iter().flatten().flat_map(|it| [&*it.template_name, it.name()]);
        links.chain(services).chain(nodes).chain(templates).filter(|name| !name.is_empty()).collect()
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = Field> {
        self.all()
            .map(|(label, target)| Field::new(t!("grants"), label).linked(target.map(|(kind, id)| kind.object(id))))
    }
}

fn retain<T>(list: &mut Option<Vec<T>>, is_kept: &mut impl Iterator<Item = bool>) {
    if let Some(list) = list {
        list.retain(|_| is_kept.next() == Some(true));
    }
}
