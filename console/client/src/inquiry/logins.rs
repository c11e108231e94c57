//! Finds the grants that a login can get by one binding rule, with any claims. The rule's selector is not evaluated.

use shared_acl::{Permission, TEMPLATES, is_identity_name};
use shared_api::acl::{Link, Token};
use shared_api::login::BindingRule;
use shared_cluster::dependents::{AclRecords, bind_name_literals, can_bind};

use super::grants::{Grant, Identity};

/// The identity of a service also has rules for the name with this suffix.
const SIDECAR_SUFFIX: &str = "-sidecar-proxy";
/// The value that stands for any claim when a bind name is filled in. Servers accept a binding rule only if such a
/// value gives a valid name.
const SAMPLE_CLAIM: &str = "a";

/// One token for each role or policy that the rule can bind.
pub(super) fn linked_tokens(rule: &BindingRule, records: &AclRecords) -> Vec<Token> {
    let link = |id: &String| vec![Link { id: id.clone(), name: String::new() }];
    match rule.bind_type.as_str() {
        "role" => {
            let roles = records.roles.iter().filter(|role| can_bind(&rule.bind_name, &role.name));
            roles.map(|role| Token { roles: link(&role.id), ..Token::default() }).collect()
        }
        "policy" => {
            let policies = records.policies.iter().filter(|policy| can_bind(&rule.bind_name, &policy.name));
            policies.map(|policy| Token { policies: link(&policy.id), ..Token::default() }).collect()
        }
        _ => Vec::new(),
    }
}

/// The grants of the service identities, node identities or templated policies that the binding rule can bind. Names
/// that make no difference to this permission share one grant.
pub(super) fn identities(rule: &BindingRule, permission: &Permission) -> Vec<Grant> {
    match rule.bind_type.as_str() {
        "service" => instances(Identity::Service, &rule.bind_name, permission),
        "node" => instances(Identity::Node, &rule.bind_name, permission),
        "templated-policy" => {
            let variable = rule.bind_vars.as_ref().map_or("", |variables| &variables.name);
            let known = TEMPLATES.iter().map(|template| template.name);
            let mut templates: Vec<&str> = known.filter(|name| can_bind(&rule.bind_name, name)).collect();
            if templates.is_empty() {
                // A template of a later Consul becomes a grant with unknown rules.
                templates.push(&rule.bind_name);
            }
            templates.into_iter().flat_map(|name| instances(Identity::Template(name), variable, permission)).collect()
        }
        _ => Vec::new(),
    }
}

/// The grants of the identities that a pattern of a binding rule can bind. Two names get a grant of their own, because
/// only their identities can have a rule for the name in the permission: that name itself, and the same without
/// `-sidecar-proxy`. One more grant, with a sample name, stands for all other identities that the pattern can bind.
fn instances(identity: Identity<'_>, pattern: &str, permission: &Permission) -> Vec<Grant> {
    let special = match permission {
        Permission::Named(_, name, _) => [Some(name.as_str()), name.strip_suffix(SIDECAR_SUFFIX)],
        Permission::Scope(..) => [None, None],
    };
    let bindable = special.into_iter().flatten().filter(|name| is_identity_name(name) && can_bind(pattern, name));
    let sample = bind_name_literals(pattern).join(SAMPLE_CLAIM);
    let other = Grant::new(identity.label(pattern), identity.rules(&sample), true);
    bindable.map(|name| identity.grant(name, true)).chain([other]).collect()
}
