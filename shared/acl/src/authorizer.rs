//! Decides what a token may do, by the rules of all its policies together.
//!
//! A rule for the exact name counts before those for prefixes, and a longer prefix before a shorter one. Of several rules
//! with the same name, `deny` wins, then the greatest access.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::rules::NamedRule;
use super::{Access, Denial, Holder, Resource, Rules, Scope};

/// The answer where no rule matches: `acl.default_policy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DefaultPolicy {
    #[default]
    Allow,
    Deny,
}

/// The answer of a client that reaches no server, for tokens that it does not remember: `acl.down_policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownPolicy {
    Allow,
    /// Denies everything, also to cached tokens once their cache entry has expired.
    Deny,
    /// Remembered tokens keep their permissions until a server answers again.
    ExtendCache,
    /// Like `ExtendCache`, but a request with a cached token never waits for a server: the token is refreshed in the
    /// background.
    AsyncCache,
}

impl DownPolicy {
    pub const ALL: [Self; 4] = [Self::Allow, Self::Deny, Self::ExtendCache, Self::AsyncCache];

    /// The value of `acl.down_policy` that selects this policy.
    pub fn name(self) -> &'static str {
        match self {
            Self::Allow => "allow",
            Self::Deny => "deny",
            Self::ExtendCache => "extend-cache",
            Self::AsyncCache => "async-cache",
        }
    }
}

/// The combined rules of a token. It is immutable, and checking a permission takes no longer with a thousand policies
/// than with one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authorizer {
    /// The rules for each kind of resource, in the order of [`Resource`].
    named: [NamedRules; Resource::ALL.len()],
    /// The access that the rules grant to each scope, in the order of [`Scope`].
    scopes: [Option<Access>; Scope::ALL.len()],
    default: DefaultPolicy,
    /// Whether the token may read all resources of a kind, in the order of [`Resource`]. Computed once, because every
    /// read of a list asks.
    reads_all: [bool; Resource::ALL.len()],
    holder: Holder,
    token: Option<TokenInfo>,
}

/// Names a token in the history of keys and in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenInfo {
    pub accessor: String,
    pub description: String,
    /// The time of the token's creation in microseconds; 0 if it is unknown.
    pub create_time: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NamedRules {
    exact: BTreeMap<String, Access>,
    prefixes: BTreeMap<String, Access>,
}

impl Authorizer {
    pub fn new<'a>(rules: impl IntoIterator<Item = &'a Rules>, default: DefaultPolicy) -> Self {
        let mut all = Self {
            named: Default::default(),
            scopes: Default::default(),
            default,
            reads_all: Default::default(),
            holder: Holder::Unnamed,
            token: None,
        };
        for rules in rules {
            for rule in &rules.named {
                all.named[rule.resource as usize].insert(rule);
            }
            for (scope, access) in &rules.scopes {
                let combined = &mut all.scopes[*scope as usize];
                *combined = Some(combine(*combined, *access));
            }
        }
        all.reads_all = Resource::ALL.map(|resource| all.allows_all_below(resource, "", Access::Read));
        all
    }

    /// An authorizer that allows everything, including the management of ACLs.
    pub fn unrestricted() -> Self {
        Self { scopes: [Some(Access::Write); Scope::ALL.len()], ..Self::new([], DefaultPolicy::Allow) }
    }

    #[must_use]
    pub fn held_by(self, holder: Holder) -> Self {
        Self { holder, ..self }
    }

    #[must_use]
    pub fn described_as(self, token: TokenInfo) -> Self {
        Self { token: Some(token), ..self }
    }

    /// The token that these rules belong to. `None` unless that is a stored token.
    pub fn token(&self) -> Option<&TokenInfo> {
        self.token.as_ref()
    }

    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Like [`Self::allows`], but a refusal is an error that names the missing permission.
    pub fn require(&self, resource: Resource, name: &str, access: Access) -> Result<(), Denial> {
        self.deny_unless(self.allows(resource, name, access), resource.name(), Some(name), access)
    }

    /// Like [`Self::allows_all_below`], but a refusal is an error that names the missing permission.
    pub fn require_all_below(&self, resource: Resource, prefix: &str, access: Access) -> Result<(), Denial> {
        self.deny_unless(self.allows_all_below(resource, prefix, access), resource.name(), Some(prefix), access)
    }

    /// Like [`Self::allows_scope`], but a refusal is an error that names the missing permission.
    pub fn require_scope(&self, scope: Scope, access: Access) -> Result<(), Denial> {
        self.deny_unless(self.allows_scope(scope, access), scope.name(), None, access)
    }

    fn deny_unless(&self, is_allowed: bool, kind: &str, name: Option<&str>, access: Access) -> Result<(), Denial> {
        if is_allowed { Ok(()) } else { Err(Denial::new(&self.holder, kind, name, access)) }
    }

    /// Whether the token has this access to the resource with this name.
    pub fn allows(&self, resource: Resource, name: &str, access: Access) -> bool {
        self.is_enough(self.named[resource as usize].access_to(name), access)
    }

    /// Whether the token has this access to every resource whose name starts with `prefix`.
    pub fn allows_all_below(&self, resource: Resource, prefix: &str, access: Access) -> bool {
        let rules = &self.named[resource as usize];
        self.is_enough(longest_prefix(&rules.prefixes, prefix), access)
            && below(&rules.exact, prefix).all(|granted| self.is_enough(Some(granted), access))
            && below(&rules.prefixes, prefix).all(|granted| self.is_enough(Some(granted), access))
    }

    /// Whether the token may read every resource of a kind.
    pub fn reads_all(&self, resource: Resource) -> bool {
        self.reads_all[resource as usize]
    }

    /// Whether the token has this access to the keyring, the operator's endpoints or access control itself.
    pub fn allows_scope(&self, scope: Scope, access: Access) -> bool {
        match (self.scopes[scope as usize], scope) {
            // Consul: the default policy never opens access control itself.
            (None, Scope::Acl) => false,
            (granted, _) => self.is_enough(granted, access),
        }
    }

    /// The rules for a kind of resource in the form of Consul before 1.4, where every name is a prefix. A rule for an
    /// exact name therefore becomes a prefix rule.
    pub fn as_prefixes(&self, resource: Resource) -> BTreeMap<&str, Access> {
        let rules = &self.named[resource as usize];
        let mut all = BTreeMap::new();
        for (name, access) in rules.prefixes.iter().chain(&rules.exact) {
            all.insert(name.as_str(), combine(all.get(name.as_str()).copied(), *access));
        }
        all
    }

    pub fn rule_of(&self, scope: Scope) -> Option<Access> {
        self.scopes[scope as usize]
    }

    fn is_enough(&self, granted: Option<Access>, access: Access) -> bool {
        match granted {
            Some(granted) => granted != Access::Deny && granted >= access,
            None => self.default == DefaultPolicy::Allow,
        }
    }
}

impl NamedRules {
    fn insert(&mut self, rule: &NamedRule) {
        let rules = if rule.is_prefix { &mut self.prefixes } else { &mut self.exact };
        let combined = combine(rules.get(&rule.name).copied(), rule.access);
        rules.insert(rule.name.clone(), combined);
    }

    fn access_to(&self, name: &str) -> Option<Access> {
        self.exact.get(name).copied().or_else(|| longest_prefix(&self.prefixes, name))
    }
}

fn combine(before: Option<Access>, access: Access) -> Access {
    match before {
        Some(Access::Deny) => Access::Deny,
        Some(before) if access != Access::Deny => before.max(access),
        _ => access,
    }
}

/// The rules for names that start with `prefix`.
fn below<'a>(rules: &'a BTreeMap<String, Access>, prefix: &'a str) -> impl Iterator<Item = Access> + 'a {
    let from = (Bound::Included(prefix), Bound::Unbounded);
    rules.range::<str, _>(from).take_while(move |(name, _)| name.starts_with(prefix)).map(|(_, access)| *access)
}

/// The value of the longest key that `name` starts with.
fn longest_prefix(rules: &BTreeMap<String, Access>, name: &str) -> Option<Access> {
    let mut end = name;
    loop {
        let (prefix, access) = rules.range::<str, _>((Bound::Unbounded, Bound::Included(end))).next_back()?;
        if end.starts_with(prefix.as_str()) {
            return Some(*access);
        }
        // Any other key that is a prefix of `name` sorts before the key just found, so it ends within the part that the
        // two have in common. The search continues with that part.
        let common = end.bytes().zip(prefix.bytes()).take_while(|(a, b)| a == b).count();
        end = &end[..end.floor_char_boundary(common)];
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn authorizer(policies: &[&str], default: DefaultPolicy) -> Authorizer {
        let rules: Vec<_> = policies.iter().map(|text| Rules::parse(text).expect("rules")).collect();
        Authorizer::new(&rules, default)
    }

    #[track_caller]
    fn check(authorizer: &Authorizer, resource: Resource, name: &str, expected: Access) {
        for access in [Access::Read, Access::Write] {
            assert_eq!(authorizer.allows(resource, name, access), expected >= access, "{access:?} {name:?}");
        }
    }

    #[test]
    fn exact_names_count_before_prefixes_and_longer_prefixes_before_shorter() {
        let keys = authorizer(
            &[
                r#"key_prefix "public/" { policy = "write" } key_prefix "public/secret/" { policy = "deny" }"#,
                r#"key "public/secret/c" { policy = "read" } key "a" { policy = "write" }"#,
            ],
            DefaultPolicy::Deny,
        );
        check(&keys, Resource::Key, "public/a", Access::Write);
        check(&keys, Resource::Key, "public/secret/b", Access::Deny);
        check(&keys, Resource::Key, "public/secret/c", Access::Read);
        check(&keys, Resource::Key, "a/b", Access::Deny);
        check(&keys, Resource::Key, "publi", Access::Deny);
        check(&keys, Resource::Node, "a", Access::Deny);
        assert!(!keys.allows_all_below(Resource::Key, "public/", Access::Read));
        assert!(keys.allows_all_below(Resource::Key, "public/x", Access::Write));
        assert!(!keys.allows_all_below(Resource::Key, "", Access::Read));
    }

    #[test]
    fn deny_wins_among_rules_with_the_same_name_then_the_greatest_access() {
        let rule = |policy: &str| format!(r#"service "web" {{ policy = "{policy}" }}"#);
        for (policies, expected) in [
            (["read", "write"], Access::Write),
            (["write", "read"], Access::Write),
            (["deny", "write"], Access::Deny),
            (["write", "deny"], Access::Deny),
        ] {
            let policies = policies.map(rule);
            let service = authorizer(&[&policies[0], &policies[1]], DefaultPolicy::Allow);
            check(&service, Resource::Service, "web", expected);
        }
    }

    #[test]
    fn the_default_policy_opens_everything_but_access_control() {
        let open = authorizer(&[], DefaultPolicy::Allow);
        check(&open, Resource::Key, "a", Access::Write);
        assert!(open.reads_all(Resource::Node));
        assert!(open.allows_scope(Scope::Operator, Access::Write) && open.allows_scope(Scope::Keyring, Access::Write));
        assert!(!open.allows_scope(Scope::Acl, Access::Read));
        let closed = authorizer(&[r#"operator = "read""#], DefaultPolicy::Deny);
        assert!(
            closed.allows_scope(Scope::Operator, Access::Read) && !closed.allows_scope(Scope::Operator, Access::Write)
        );
        assert!(!closed.allows_scope(Scope::Keyring, Access::Read) && !closed.reads_all(Resource::Node));
    }

    #[test]
    fn identities_write_their_own_and_read_the_rest() {
        let service = Authorizer::new([&Rules::of_service("db")], DefaultPolicy::Deny);
        check(&service, Resource::Service, "db", Access::Write);
        check(&service, Resource::Service, "db-sidecar-proxy", Access::Write);
        check(&service, Resource::Service, "web", Access::Read);
        check(&service, Resource::Node, "one", Access::Read);
        let node = Authorizer::new([&Rules::of_node("three")], DefaultPolicy::Deny);
        check(&node, Resource::Node, "three", Access::Write);
        check(&node, Resource::Node, "one", Access::Deny);
        check(&node, Resource::Service, "web", Access::Read);
    }

    proptest! {
        #[test]
        fn the_longest_prefix_is_found(
            prefixes in prop::collection::btree_map("[abé]{0,4}", prop_oneof![Just(Access::Read), Just(Access::Write)], 0..12),
            name in "[abcé]{0,6}",
        ) {
            let longest = prefixes.iter().filter(|(prefix, _)| name.starts_with(prefix.as_str()));
            let longest = longest.max_by_key(|(prefix, _)| prefix.len()).map(|(_, access)| *access);
            prop_assert_eq!(longest_prefix(&prefixes, &name), longest);
        }
    }
}
