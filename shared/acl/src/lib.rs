//! ACLs as pure functions: `rules` parses the text of a policy, `compiled` sorts rules into tables, and `authorizer`
//! decides by them what a token may do.
//!
//! The package knows no requests and no storage, so that the agent enforces permissions and the console explains them
//! with the same code.

mod authorizer;
mod compiled;
mod denial;
mod permission;
mod permission_text;
mod read_filter;
mod rules;
mod templates;
mod tokens;
mod translate;
mod validation;

pub use self::authorizer::{Authorizer, DefaultPolicy, DownPolicy, TokenInfo};
pub use self::compiled::CompiledRules;
pub use self::denial::{Denial, Holder};
pub use self::permission::{MatchingRule, Permission};
pub use self::permission_text::Quoting;
pub use self::read_filter::ReadFilter;
pub use self::rules::{Rules, RulesError, SyntaxError};
pub use self::templates::{TEMPLATES, Template};
pub use self::tokens::AclTokens;
pub use self::translate::translate;
pub use self::validation::{InvalidRules, validate};

/// Whether two secrets are equal. The time that it takes depends on their lengths alone.
pub fn is_same_secret(one: &str, other: &str) -> bool {
    let differing = one.bytes().zip(other.bytes()).fold(0, |differing, (a, b)| differing | (a ^ b));
    one.len() == other.len() && std::hint::black_box(differing) == 0
}

/// Whether an auth method may have this name.
pub fn is_method_name(name: &str) -> bool {
    (1..=128).contains(&name.len()) && is_word(name)
}

pub fn is_role_name(name: &str) -> bool {
    (1..=256).contains(&name.len()) && is_word(name)
}

/// Whether a new policy may have this name. It may have one slash, as in `team/read`.
pub fn is_policy_name(name: &str) -> bool {
    let (first, second) = name.split_once('/').unwrap_or((name, ""));
    let is_reserved = name.starts_with("builtin/");
    name.len() <= 128 && !is_reserved && !first.is_empty() && is_word(first) && is_word(second)
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Whether a service or node with this name can be an identity, or the variable of a template.
pub fn is_identity_name(name: &str) -> bool {
    let is_end = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    name.len() <= 256
        && name.bytes().all(|byte| is_end(byte) || b"-_".contains(&byte))
        && name.bytes().next().is_some_and(is_end)
        && name.bytes().next_back().is_some_and(is_end)
}

/// A kind of resource whose rules name single resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource {
    Agent,
    Event,
    Key,
    Node,
    Query,
    Service,
    Session,
}

/// A kind of resource with one rule for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scope {
    Acl,
    Keyring,
    Operator,
}

/// The access that a rule grants. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Access {
    /// Grants nothing, and overrides what other policies of the same token grant for this name.
    Deny,
    Read,
    /// Only for keys: to list all below a prefix, if `acl.enable_key_list_policy` is set.
    List,
    Write,
}

impl Resource {
    pub const ALL: [Self; 7] =
        [Self::Agent, Self::Event, Self::Key, Self::Node, Self::Query, Self::Service, Self::Session];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|resource| resource.name() == name)
    }

    /// The name in rules and in error texts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Agent => "agent",
            Self::Event => "event",
            Self::Key => "key",
            Self::Node => "node",
            Self::Query => "query",
            Self::Service => "service",
            Self::Session => "session",
        }
    }
}

impl Scope {
    pub const ALL: [Self; 3] = [Self::Acl, Self::Keyring, Self::Operator];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scope| scope.name() == name)
    }

    /// The name in rules and in error texts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Acl => "acl",
            Self::Keyring => "keyring",
            Self::Operator => "operator",
        }
    }
}

impl Access {
    const ALL: [Self; 4] = [Self::Deny, Self::Read, Self::List, Self::Write];

    fn of(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|access| access.name().eq_ignore_ascii_case(text))
    }

    /// The word in rules.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deny => "deny",
            Self::Read => "read",
            Self::List => "list",
            Self::Write => "write",
        }
    }
}
