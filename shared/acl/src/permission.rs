//! One permission as an operator names it, and the rule that decides it.

use std::fmt;

use super::rules::NamedRule;
use super::{Access, Authorizer, DefaultPolicy, Resource, Rules, Scope};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Permission {
    Named(Resource, String, Access),
    Scope(Scope, Access),
}

impl Permission {
    pub fn is_granted<'a>(&self, rules: impl IntoIterator<Item = &'a Rules>, default: DefaultPolicy) -> bool {
        let authorizer = Authorizer::new(rules, default);
        match self {
            Self::Named(resource, name, access) => authorizer.allows(*resource, name, *access),
            Self::Scope(scope, access) => authorizer.allows_scope(*scope, *access),
        }
    }

    /// The text of the narrowest rule that grants this permission.
    pub fn granting_rule(&self) -> String {
        match self {
            Self::Named(resource, name, access) => {
                MatchingRule::named(&NamedRule::new(*resource, name, false, *access)).text
            }
            Self::Scope(scope, access) => MatchingRule::of_scope(*scope, *access).text,
        }
    }

    /// The rule among `rules` that decides this permission. `None` if they leave the decision to the default policy.
    pub fn deciding_rule(&self, rules: &Rules) -> Option<MatchingRule> {
        match self {
            Self::Named(resource, name, _) => {
                let covers =
                    |rule: &&NamedRule| if rule.is_prefix { name.starts_with(&rule.name) } else { *name == rule.name };
                rules
                    .named
                    .iter()
                    .filter(|rule| rule.resource == *resource)
                    .filter(covers)
                    .map(MatchingRule::named)
                    .max()
            }
            Self::Scope(scope, _) => {
                let matching = rules.scopes.iter().filter(|(other, _)| other == scope);
                matching.map(|(_, access)| MatchingRule::of_scope(*scope, *access)).max()
            }
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(resource, name, access) => write!(out, "{}:{} {name:?}", resource.name(), access.name()),
            Self::Scope(scope, access) => write!(out, "{}:{}", scope.name(), access.name()),
        }
    }
}

/// A rule that applies to a permission. The fields are in the order of precedence, so the greatest rule decides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MatchingRule {
    is_exact: bool,
    name_length: usize,
    denies: bool,
    access: Access,
    /// The rule in HCL.
    pub text: String,
}

impl MatchingRule {
    /// Whether this rule denies access, and no other rule can take precedence over it.
    pub fn is_final_denial(&self) -> bool {
        self.is_exact && self.denies
    }

    fn named(rule: &NamedRule) -> Self {
        let NamedRule { resource, ref name, is_prefix, access } = *rule;
        let suffix = if is_prefix { "_prefix" } else { "" };
        let text = format!("{}{suffix} {name:?} {{ policy = {:?} }}", resource.name(), access.name());
        Self { is_exact: !is_prefix, name_length: name.len(), denies: access == Access::Deny, access, text }
    }

    fn of_scope(scope: Scope, access: Access) -> Self {
        let text = format!("{} = {:?}", scope.name(), access.name());
        Self { is_exact: true, name_length: 0, denies: access == Access::Deny, access, text }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_deciding_rule_alone_gives_the_verdict_of_all(
            text in r#"(key(_prefix)? "[ab]{0,2}" \{ policy = "(deny|read|list|write)" \}\n){0,8}"#,
            asked in "key:(read|list|write) [ab]{1,2}",
        ) {
            let all = Rules::parse_stored(&text).unwrap();
            let permission = Permission::parse(&asked).unwrap();
            let one = permission.deciding_rule(&all).map(|rule| Rules::parse(&rule.text).unwrap());
            for default in [DefaultPolicy::Allow, DefaultPolicy::Deny] {
                prop_assert_eq!(permission.is_granted(&one, default), permission.is_granted([&all], default));
            }
        }
    }
}
