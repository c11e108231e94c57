//! Compiles the rules of tokens, so that equal rules are compiled and kept once.
//!
//! A token's *parts* are its policies and its service and node identities. Parts that tokens have in common, such as
//! those of a role, form a *layer* that these tokens share. A client is not told which parts come from a role, so layers
//! are found by use: the first token gets all its parts in one layer, and a token that has only some parts of a layer
//! splits those off for itself and for later tokens. No text is kept, only fingerprints.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::sync::{Arc, Weak};

use agent_store::command::ANONYMOUS_TOKEN;
use agent_store::query::AclIdentity;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use shared_acl::{Authorizer, CompiledRules, DefaultPolicy, Holder, Rules, RulesError, TokenInfo};
use siphasher::sip128::{Hasher128, SipHasher13};

/// The most layers of a token, because each check of a permission visits all. The last one takes all remaining parts.
const LAYERS_MAX: usize = 8;
/// The description of a token is cut to this length, because each recorded write and each line of the audit log repeats
/// it.
const DESCRIPTION_CHARS_MAX: usize = 256;

/// A hash that stands for its input. Its key is random, so that nobody can write rules whose fingerprints collide.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Fingerprint([u8; 16]);

pub(super) struct Compiler {
    default: DefaultPolicy,
    /// `acl.enable_key_list_policy`
    needs_list: bool,
    key: [u8; 16],
    /// Locked during a compilation, so that tokens which arrive together wait for one.
    layers: Mutex<Layers>,
}

#[derive(Clone, Copy, Hash)]
enum Part<'a> {
    Policy(&'a str),
    Service(&'a str),
    Node(&'a str),
}

type Parts<'a> = BTreeMap<Fingerprint, Part<'a>>;

#[derive(Default)]
struct Layers {
    /// The layer into which each part was last compiled.
    by_part: HashMap<Fingerprint, Arc<Layer>>,
    /// The length of `by_part` after its unused layers were last removed.
    swept_len: usize,
}

struct Layer {
    parts: Box<[Fingerprint]>,
    /// The bytes of the parts' texts and names.
    weight: usize,
    /// The authorizers own the rules, which are freed with the last one.
    rules: Weak<CompiledRules>,
}

impl Compiler {
    pub(super) fn new(default: DefaultPolicy) -> Self {
        Self { default, needs_list: false, key: rand::make_rng::<SmallRng>().random(), layers: Mutex::default() }
    }

    pub(super) fn with_key_list_policy(self, needs_list: bool) -> Self {
        Self { needs_list, ..self }
    }

    /// Identities with equal fingerprints compile to equal authorizers.
    pub(super) fn fingerprint(&self, identity: &AclIdentity) -> Fingerprint {
        let AclIdentity {
            accessor,
            description,
            create_time,
            rules,
            service_identities,
            node_identities,
            expires_at: _,
        } = identity;
        self.hash((accessor, description, create_time, rules, service_identities, node_identities))
    }

    /// Combines the rules of a token. Rules that cannot be read deny everything, since they may have denied something.
    pub(super) fn compile(&self, identity: &AclIdentity) -> Arc<Authorizer> {
        let authorizer = match self.layers_of(identity) {
            Ok(layers) => Authorizer::of_layers(layers, self.default),
            Err(_) => {
                tracing::error!(target: "agent.acl", accessor = %identity.accessor, "the rules of a token are invalid: it may do nothing");
                Authorizer::new([], DefaultPolicy::Deny)
            }
        };
        let authorizer = if self.needs_list { authorizer.under_key_list_policy() } else { authorizer };
        let token = TokenInfo {
            accessor: identity.accessor.to_string(),
            description: identity.description.chars().take(DESCRIPTION_CHARS_MAX).collect(),
            create_time: identity.create_time,
        };
        let is_anonymous = identity.accessor == ANONYMOUS_TOKEN;
        let holder = if is_anonymous { Holder::Anonymous } else { Holder::Accessor(token.accessor.clone()) };
        Arc::new(authorizer.held_by(holder).described_as(token))
    }

    fn layers_of(&self, identity: &AclIdentity) -> Result<Vec<Arc<CompiledRules>>, RulesError> {
        let policies = identity.rules.iter().map(|text| Part::Policy(text));
        let services = identity.service_identities.iter().map(|name| Part::Service(name));
        let nodes = identity.node_identities.iter().map(|name| Part::Node(name));
        let parts = policies.chain(services).chain(nodes).map(|part| (self.hash(part), part)).collect();
        self.layers.lock().cover(parts)
    }

    fn hash(&self, value: impl Hash) -> Fingerprint {
        let mut hasher = SipHasher13::new_with_key(&self.key);
        value.hash(&mut hasher);
        Fingerprint(hasher.finish128().as_bytes())
    }
}

impl Part<'_> {
    fn rules(self) -> Result<Rules, RulesError> {
        match self {
            Self::Policy(text) => Rules::parse_stored(text),
            Self::Service(name) => Ok(Rules::of_service(name)),
            Self::Node(name) => Ok(Rules::of_node(name)),
        }
    }

    fn weight(self) -> usize {
        let (Self::Policy(text) | Self::Service(text) | Self::Node(text)) = self;
        text.len()
    }
}

impl Layers {
    /// Returns layers that together have exactly these parts.
    fn cover(&mut self, mut missing: Parts<'_>) -> Result<Vec<Arc<CompiledRules>>, RulesError> {
        let mut layers = Vec::new();
        while layers.len() + 1 < LAYERS_MAX
            && let Some(layer) = self.heaviest_with_any(&missing)
        {
            let common: Parts<'_> = layer.parts.iter().filter_map(|part| missing.remove_entry(part)).collect();
            let whole = layer.rules.upgrade().filter(|_| common.len() == layer.parts.len());
            layers.push(whole.map_or_else(|| self.compile(&common), Ok)?);
        }
        if !missing.is_empty() {
            layers.push(self.compile(&missing)?);
        }
        Ok(layers)
    }

    fn heaviest_with_any(&self, parts: &Parts<'_>) -> Option<Arc<Layer>> {
        let layers = parts.keys().filter_map(|part| self.by_part.get(part));
        layers.filter(|layer| layer.is_used()).max_by_key(|layer| layer.weight).cloned()
    }

    fn compile(&mut self, parts: &Parts<'_>) -> Result<Arc<CompiledRules>, RulesError> {
        let parsed: Vec<Rules> = parts.values().map(|part| part.rules()).collect::<Result<_, _>>()?;
        let rules = Arc::new(CompiledRules::new(&parsed));
        let layer = Arc::new(Layer {
            parts: parts.keys().copied().collect(),
            weight: parts.values().map(|part| part.weight()).sum(),
            rules: Arc::downgrade(&rules),
        });
        self.by_part.extend(parts.keys().map(|part| (*part, Arc::clone(&layer))));
        self.sweep();
        Ok(rules)
    }

    /// Removes the unused layers whenever the table has doubled, which costs a constant time for each new part.
    fn sweep(&mut self) {
        if self.by_part.len() > 2 * self.swept_len {
            self.by_part.retain(|_, layer| layer.is_used());
            self.swept_len = self.by_part.len();
        }
    }
}

impl Layer {
    fn is_used(&self) -> bool {
        self.rules.strong_count() > 0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use shared_acl::{Access, Resource};

    use super::*;

    fn policy(name: impl std::fmt::Display) -> String {
        format!(r#"key "{name}" {{ policy = "write" }} "#)
    }

    fn token(rules: impl IntoIterator<Item = String>, services: impl IntoIterator<Item = String>) -> AclIdentity {
        let service_identities = services.into_iter().collect();
        AclIdentity { rules: rules.into_iter().collect(), service_identities, ..AclIdentity::default() }
    }

    /// Checks how many compiled copies of the rule for the key `0` a hundred tokens have, and that each has its own rules.
    #[track_caller]
    fn check(compiler: &Compiler, identity: impl Fn(String) -> AclIdentity, expected: usize) {
        let identities: Vec<_> = (0..100).map(|number| identity(format!("own-{number}"))).collect();
        let tokens: Vec<_> = identities.iter().map(|identity| compiler.layers_of(identity).expect("rules")).collect();
        let authorizer = |layers: &[_]| Authorizer::of_layers(layers.to_vec(), DefaultPolicy::Deny);
        for (identity, layers) in identities.iter().zip(&tokens) {
            let policies = identity.rules.iter().map(|text| Rules::parse(text).expect("rules"));
            let services = identity.service_identities.iter().map(|name| Rules::of_service(name));
            let rules: Vec<_> = policies.chain(services).collect();
            assert_eq!(authorizer(layers), Authorizer::new(&rules, DefaultPolicy::Deny));
            assert!(layers.len() <= LAYERS_MAX);
        }
        let has_rule =
            |layer: &&Arc<_>| authorizer(std::slice::from_ref(*layer)).allows(Resource::Key, "0", Access::Write);
        let copies: BTreeSet<_> = tokens.iter().flatten().filter(has_rule).map(Arc::as_ptr).collect();
        assert!(copies.len() <= expected, "{} copies", copies.len());
    }

    #[test]
    fn tokens_of_one_role_share_its_rules_whatever_else_they_have() {
        let one_policy = vec![(0..30).map(policy).collect::<String>()];
        let many_policies: Vec<_> = (0..30).map(policy).collect();
        for role in [one_policy, many_policies] {
            let compiler = Compiler::new(DefaultPolicy::Deny);
            check(&compiler, |_| token(role.clone(), []), 1);
            // The first token keeps the layer from which the second splits off the role.
            check(&compiler, |own| token(role.clone(), [own]), 2);
            check(&compiler, |own| token(role.iter().cloned().chain([policy(own)]), []), 2);
        }
    }

    #[test]
    fn a_role_whose_policies_are_also_used_alone_is_shared_in_few_layers() {
        let compiler = Compiler::new(DefaultPolicy::Deny);
        let _alone: Vec<_> = (0..30).map(|name| compiler.compile(&token([policy(name)], []))).collect();
        check(&compiler, |own| token((0..30).map(policy), [own]), 3);
    }

    #[test]
    fn a_service_and_a_node_of_one_name_share_no_rules() {
        let compiler = Compiler::new(DefaultPolicy::Deny);
        let service = compiler.compile(&token([], ["a".to_owned()]));
        let node = compiler.compile(&AclIdentity { node_identities: vec!["a".to_owned()], ..AclIdentity::default() });
        let writes =
            |token: &Authorizer| [Resource::Service, Resource::Node].map(|it| token.allows(it, "a", Access::Write));
        assert_eq!([writes(&service), writes(&node)], [[true, false], [false, true]]);
    }

    #[test]
    fn rules_that_no_token_has_are_forgotten() {
        let compiler = Compiler::new(DefaultPolicy::Deny);
        for version in 0..100 {
            compiler.compile(&token([policy(version)], []));
        }
        assert!(compiler.layers.lock().by_part.len() <= 2);
    }
}
