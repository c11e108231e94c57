//! Decides what a token may do, by the rules of all its policies together.
//!
//! A rule for the exact name counts before those for prefixes, and a longer prefix before a shorter one. Of several rules
//! with the same name, `deny` wins, then the greatest access.

use std::cmp::max_by_key;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::compiled::{CompiledRules, NamedRules, Table, precedence};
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

/// The combined rules of a token. It is immutable. Two are equal if they have the same rules, in whichever layers.
#[derive(Clone, Debug)]
pub struct Authorizer {
    /// The rules, in layers that other tokens may share. Their order has no meaning, and a check visits each.
    layers: Box<[Arc<CompiledRules>]>,
    default: DefaultPolicy,
    /// The access with which the token sees a key in a list.
    key_listing: Access,
    /// Whether the token may list all resources of a kind, in the order of [`Resource`]. Computed once, because every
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

impl PartialEq for Authorizer {
    fn eq(&self, other: &Self) -> bool {
        let merged = |token: &Self| CompiledRules::merge(&token.layers);
        (self.default, self.key_listing) == (other.default, other.key_listing)
            && (&self.holder, &self.token) == (&other.holder, &other.token)
            && (self.layers == other.layers || merged(self) == merged(other))
    }
}

impl Eq for Authorizer {}

impl Authorizer {
    pub fn new<'a>(rules: impl IntoIterator<Item = &'a Rules>, default: DefaultPolicy) -> Self {
        Self::of_layers(vec![Arc::new(CompiledRules::new(rules))], default)
    }

    /// Decides as if the rules of all layers were compiled together.
    pub fn of_layers(layers: Vec<Arc<CompiledRules>>, default: DefaultPolicy) -> Self {
        let layers = layers.into_boxed_slice();
        let holder = Holder::Unnamed;
        let key_listing = Access::Read;
        let mut all = Self { layers, default, key_listing, reads_all: Default::default(), holder, token: None };
        all.reads_all = Resource::ALL.map(|resource| all.allows_all_below(resource, "", Access::Read));
        all
    }

    /// Applies `acl.enable_key_list_policy`, under which a key is in a list only if the token has `list` for it.
    #[must_use]
    pub fn under_key_list_policy(mut self) -> Self {
        self.key_listing = Access::List;
        self.reads_all[Resource::Key as usize] = self.allows_all_below(Resource::Key, "", Access::List);
        self
    }

    /// The access that the token needs to learn a name that it has not asked for.
    pub fn access_to_list(&self, resource: Resource) -> Access {
        if resource == Resource::Key { self.key_listing } else { Access::Read }
    }

    /// An authorizer that allows everything, including the management of ACLs.
    pub fn unrestricted() -> Self {
        let scopes = Scope::ALL.map(|scope| (scope, Access::Write)).to_vec();
        Self::new([&Rules { named: Vec::new(), scopes }], DefaultPolicy::Allow)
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
        let exact = self.access_in(resource, |rules| &rules.exact, name);
        self.is_enough(exact.or_else(|| self.access_by_prefix(resource, name)), access)
    }

    /// Whether the token has this access to every resource whose name starts with `prefix`.
    pub fn allows_all_below(&self, resource: Resource, prefix: &str, access: Access) -> bool {
        let all_suffice = |table: fn(&NamedRules) -> &Table| {
            // A rule that grants too little may be raised by one of the same name in another layer.
            self.named(resource).flat_map(|rules| table(rules).below(prefix)).all(|(name, granted)| {
                self.is_enough(Some(granted), access) || self.is_enough(self.access_in(resource, table, name), access)
            })
        };
        self.is_enough(self.access_by_prefix(resource, prefix), access)
            && all_suffice(|rules| &rules.exact)
            && all_suffice(|rules| &rules.prefixes)
    }

    /// Whether the token may read and list every resource of a kind.
    pub fn reads_all(&self, resource: Resource) -> bool {
        self.reads_all[resource as usize]
    }

    /// Whether the token has this access to the keyring, the operator's endpoints or access control itself.
    pub fn allows_scope(&self, scope: Scope, access: Access) -> bool {
        match (self.rule_of(scope), scope) {
            // Consul: the default policy never opens access control itself.
            (None, Scope::Acl) => false,
            (granted, _) => self.is_enough(granted, access),
        }
    }

    /// The rules for a kind of resource in the form of Consul before 1.4, where every name is a prefix. A rule for an
    /// exact name therefore becomes a prefix rule.
    pub fn as_prefixes(&self, resource: Resource) -> BTreeMap<&str, Access> {
        let mut all = BTreeMap::new();
        for (name, access) in self.named(resource).flat_map(|rules| rules.prefixes.iter().chain(rules.exact.iter())) {
            let combined = all.entry(name).or_insert(access);
            *combined = max_by_key(*combined, access, precedence);
        }
        all
    }

    pub fn rule_of(&self, scope: Scope) -> Option<Access> {
        self.layers.iter().filter_map(|layer| layer.scopes[scope as usize]).max_by_key(precedence)
    }

    fn named(&self, resource: Resource) -> impl Iterator<Item = &NamedRules> {
        self.layers.iter().map(move |layer| &layer.named[resource as usize])
    }

    /// The access that the rules with this name grant, in one table of each layer.
    fn access_in(&self, resource: Resource, table: fn(&NamedRules) -> &Table, name: &str) -> Option<Access> {
        self.named(resource).filter_map(|rules| table(rules).get(name)).max_by_key(precedence)
    }

    /// The access that the rules for the longest prefix of `name` grant.
    fn access_by_prefix(&self, resource: Resource, name: &str) -> Option<Access> {
        let longest = self.named(resource).filter_map(|rules| rules.prefixes.longest_prefix(name));
        longest.max_by_key(|(prefix, access)| (prefix.len(), precedence(access))).map(|(_, access)| access)
    }

    fn is_enough(&self, granted: Option<Access>, access: Access) -> bool {
        match granted {
            Some(granted) => granted != Access::Deny && granted >= access,
            None => self.default == DefaultPolicy::Allow,
        }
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
        fn layers_decide_as_their_rules_together(
            texts in prop::collection::vec(
                r#"(key(_prefix)? "[ab]{0,2}" \{ policy = "(deny|read|list|write)" \}\n){0,5}(acl = "(deny|read|write)")?"#,
                0..4,
            ),
            name in "[ab]{0,3}",
            default in prop_oneof![Just(DefaultPolicy::Allow), Just(DefaultPolicy::Deny)],
        ) {
            let rules: Vec<_> = texts.iter().map(|text| Rules::parse_stored(text).unwrap()).collect();
            let layers = rules.iter().map(|rules| Arc::new(CompiledRules::new([rules])));
            let layered = Authorizer::of_layers(layers.collect(), default);
            let together = Authorizer::new(&rules, default);
            for access in [Access::Read, Access::List, Access::Write] {
                let verdicts = |token: &Authorizer| [
                    token.allows(Resource::Key, &name, access),
                    token.allows_all_below(Resource::Key, &name, access),
                    token.allows_scope(Scope::Acl, access),
                    token.reads_all(Resource::Key),
                ];
                prop_assert_eq!(verdicts(&layered), verdicts(&together));
            }
            prop_assert_eq!(layered.as_prefixes(Resource::Key), together.as_prefixes(Resource::Key));
            prop_assert_eq!(&layered, &together);
            let more = Authorizer::new(rules.iter().chain([&Rules::of_node("one")]), default);
            prop_assert_ne!(&layered, &more);
        }
    }
}
