//! The tokens, roles, binding rules and agents that depend on a token, a policy or a role.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use shared_api::acl::{Link, Role, Token};
use shared_api::login::BindingRule;
use shared_i18n::t;
use shared_text::format;

use crate::mark::Mark;
use crate::wording::first_names;

/// The accessor of the anonymous token, which applies to requests without a token.
pub const ANONYMOUS: &str = "00000000-0000-0000-0000-000000000002";

/// A token by its accessor, a policy or role by its ID, or an auth method by its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AclObject {
    Token(String),
    Policy(String),
    Role(String),
    AuthMethod(String),
}

/// The ACL records of one datacenter.
#[derive(Clone, Debug, Default)]
pub struct AclRecords {
    pub tokens: Vec<Token>,
    pub roles: Vec<Role>,
    pub policies: Vec<Link>,
    pub binding_rules: Vec<BindingRule>,
}

/// Everything that depends on some ACL objects. The lists hold labels to show to an operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependents {
    /// The affected tokens. A token that is itself being changed is among them.
    pub tokens: Vec<String>,
    pub roles: Vec<String>,
    pub binding_rules: Vec<String>,
    /// The agents that probably use the tokens. Agents do not reveal their tokens, so these are the tokens' node
    /// identities.
    pub agents: Vec<String>,
    /// The service identities of the tokens.
    pub services: Vec<String>,
    pub has_own_token: bool,
    pub has_anonymous_token: bool,
    /// Other datacenters may have local tokens that link to the policy or role.
    pub has_unseen_local_tokens: bool,
    /// The reason why the records could not be read.
    pub unreadable: Option<String>,
}

impl Dependents {
    pub fn of(changed: &[AclObject], records: &AclRecords, own_accessor: &str) -> Self {
        let is_changed_policy = |link: &Link| changed.contains(&AclObject::Policy(link.id.clone()));
        let has_changed_policy = |role: &&Role| role.policies.iter().any(is_changed_policy);
        let is_affected =
            |role: &&Role| has_changed_policy(role) || changed.contains(&AclObject::Role(role.id.clone()));
        let roles: Vec<&Role> = records.roles.iter().filter(is_affected).collect();
        let is_changed_method = |name: &String| changed.contains(&AclObject::AuthMethod(name.clone()));
        let depends = |token: &&Token| {
            changed.contains(&AclObject::Token(token.accessor_id.clone()))
                || is_changed_method(&token.auth_method)
                || token.policies.iter().any(is_changed_policy)
                || token.roles.iter().any(|link| roles.iter().any(|role| role.id == link.id))
        };
        let tokens: Vec<&Token> = records.tokens.iter().filter(depends).collect();
        let binds = |rule: &&BindingRule| match rule.bind_type.as_str() {
            _ if is_changed_method(&rule.auth_method) => true,
            "role" => roles.iter().any(|role| can_bind(&rule.bind_name, &role.name)),
            "policy" => records.policies.iter().any(|it| is_changed_policy(it) && can_bind(&rule.bind_name, &it.name)),
            _ => false,
        };
        let (agents, services) = identities(&tokens, &records.roles);
        Self {
            tokens: tokens.iter().map(|token| token_label(token)).collect(),
            roles: records.roles.iter().filter(has_changed_policy).map(|role| role.name.clone()).collect(),
            binding_rules: records.binding_rules.iter().filter(binds).map(rule_label).collect(),
            agents: agents.into_iter().collect(),
            services: services.into_iter().collect(),
            has_own_token: tokens.iter().any(|token| token.accessor_id == own_accessor),
            has_anonymous_token: tokens.iter().any(|token| token.accessor_id == ANONYMOUS),
            ..Self::default()
        }
    }

    /// Whether anything depends on the objects, or may do so.
    pub fn is_severe(&self) -> bool {
        *self != Self::default()
    }

    /// Returns at least one line, worst first. Each has up to `named_max` names.
    pub fn lines(&self, named_max: usize) -> Vec<(Mark, String)> {
        let mut lines = Vec::new();
        if self.has_own_token {
            lines.push((Mark::Failed, t!("your own token is affected").to_owned()));
        }
        if self.has_anonymous_token {
            lines.push((Mark::Warning, t!("requests without a token are affected, which may include DNS").to_owned()));
        }
        let lists = [
            (t!("affected tokens"), &self.tokens),
            (t!("affected roles"), &self.roles),
            (t!("affected binding rules"), &self.binding_rules),
            (t!("agents, by node identity"), &self.agents),
            (t!("services, by service identity"), &self.services),
        ];
        for (title, labels) in lists.into_iter().filter(|(_, labels)| !labels.is_empty()) {
            let names = first_names(labels.iter().map(String::as_str), named_max.max(1));
            lines.push((Mark::Warning, format!("{title} ({}): {}", labels.len(), format::clean(&names))));
        }
        if let Some(cause) = &self.unreadable {
            lines.push((Mark::Unknown, t!("the dependents are unknown: {cause}", cause = format::clean(cause))));
        }
        if lines.is_empty() {
            lines.push((Mark::Good, t!("no token, role or binding rule here depends on it").to_owned()));
        }
        if !self.tokens.is_empty() {
            lines.push((Mark::Unknown, t!("the cluster does not know which applications hold a token").to_owned()));
        }
        if self.has_unseen_local_tokens {
            lines.push((Mark::Unknown, t!("local tokens of other datacenters are not listed").to_owned()));
        }
        lines
    }
}

/// Returns the nodes and the services that these tokens or their roles name as identities.
fn identities(tokens: &[&Token], roles: &[Role]) -> (BTreeSet<String>, BTreeSet<String>) {
    let linked: BTreeSet<&String> = tokens.iter().flat_map(|token| &token.roles).map(|link| &link.id).collect();
    let roles = roles.iter().filter(|role| linked.contains(&role.id));
    let of_roles = roles.map(|it| (&it.node_identities, &it.service_identities, &it.templated_policies));
    let of_tokens = tokens.iter().map(|it| (&it.node_identities, &it.service_identities, &it.templated_policies));
    let mut nodes = BTreeSet::new();
    let mut services = BTreeSet::new();
    for (of_nodes, of_services, templated) in of_tokens.chain(of_roles) {
        let names = |template: &'static str| {
            templated.iter().filter(move |it| it.template_name == template).map(|it| it.name().to_owned())
        };
        nodes.extend(of_nodes.iter().map(|it| it.node.clone()).chain(names("builtin/node")));
        services.extend(of_services.iter().map(|it| it.service.clone()).chain(names("builtin/service")));
    }
    (nodes, services)
}

/// `deploy job (5f0c11a2)`, or the whole accessor of a token without a name or a description.
pub fn token_label(token: &Token) -> String {
    match [&token.name, &token.description].into_iter().find(|text| !text.is_empty()) {
        Some(text) => format!("{text} ({:.8})", token.accessor_id),
        None => token.accessor_id.clone(),
    }
}

/// `sso (role:ops)`.
pub fn rule_label(rule: &BindingRule) -> String {
    format!("{} ({})", rule.auth_method, rule.target())
}

/// Whether some login can turn a bind name such as `team-${value.team}` into this name.
///
/// Servers find roles and policies without regard to case. Each variable stands for any text, also a repeated one.
pub fn can_bind(bind_name: &str, name: &str) -> bool {
    // Consul: a claim cannot supply the slash of a policy's name.
    if name.contains('/') && !bind_name.contains('/') {
        return false;
    }
    let bind_name = bind_name.to_ascii_lowercase();
    let name = name.to_ascii_lowercase();
    match bind_name_literals(&bind_name)[..] {
        [start, ref middle @ .., end] => {
            let rest = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
            rest.and_then(|rest| middle.iter().try_fold(rest, |rest, it| Some(rest.split_once(it)?.1))).is_some()
        }
        _ => bind_name == name,
    }
}

/// The texts before, between and after the variables of a bind name.
pub fn bind_name_literals(bind_name: &str) -> Vec<&str> {
    let mut parts = bind_name.split("${");
    let start = parts.next();
    start.into_iter().chain(parts.map(|part| part.split_once('}').map_or("", |(_, after)| after))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn lines(changed: AclObject) -> Vec<String> {
        let records = AclRecords {
            tokens: from_value(json!([
                {"AccessorID": "me", "Policies": [{"ID": "p"}]},
                {"AccessorID": "agent", "Roles": [{"ID": "r"}], "NodeIdentities": [{"NodeName": "n1"}]},
                {"AccessorID": ANONYMOUS, "Description": "Anonymous", "Policies": [{"ID": "dns"}]},
            ]))
            .unwrap(),
            roles: from_value(json!([{"ID": "r", "Name": "team-a", "Policies": [{"ID": "p"}]}])).unwrap(),
            policies: from_value(json!([{"ID": "p", "Name": "app"}])).unwrap(),
            binding_rules: from_value(json!([
                {"AuthMethod": "sso", "BindType": "role", "BindName": "team-${x}"},
                {"AuthMethod": "ci", "BindType": "policy", "BindName": "app"},
                {"AuthMethod": "ci", "BindType": "service", "BindName": "app"},
            ]))
            .unwrap(),
        };
        Dependents::of(&[changed], &records, "me").lines(3).into_iter().map(|(_, text)| text).collect()
    }

    #[test]
    fn dependents_are_found_through_roles_and_logins() {
        let expected = [
            "your own token is affected",
            "affected tokens (2): me, agent",
            "affected roles (1): team-a",
            "affected binding rules (2): sso (role:team-${x}), ci (policy:app)",
            "agents, by node identity (1): n1",
        ];
        assert_eq!(lines(AclObject::Policy("p".into()))[..5], expected);
        assert_eq!(lines(AclObject::Role("r".into()))[0], "affected tokens (1): agent");
        assert_eq!(lines(AclObject::Token("agent".into()))[1], expected[4]);
        assert!(lines(AclObject::Policy("dns".into()))[0].starts_with("requests without a token"));
        assert_eq!(lines(AclObject::Policy("unused".into())), ["no token, role or binding rule here depends on it"]);
    }

    #[test]
    fn a_variable_of_a_bind_name_stands_for_any_text() {
        for (bind_name, can) in [
            ("a-b-c", true),
            ("a", false),
            ("${x}", true),
            ("a-${x}-${y}", true),
            ("${x}-b", false),
            ("${x}_${y}", false),
            ("A-${x}", true),
            ("a-b${x}b-c", false),
        ] {
            assert_eq!(can_bind(bind_name, "a-b-c"), can, "{bind_name}");
        }
        assert!(can_bind("team/${x}", "Team/A") && !can_bind("${x}", "team/a"));
    }
}
