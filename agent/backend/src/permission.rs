//! PURE: the permissions that reads need, and how much of a reply a token gets by them.

use shared_acl::{Access, Authorizer, Resource, Scope};

/// The permission that a read needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// Anybody may read, even with a token that does not exist.
    Public,
    /// Any token may read. The reply is filtered unless the token may read all of these resources.
    Rows(&'static [Resource]),
    /// As [`Self::CATALOG`], for the instances of this service. A prepared query for it lends its token.
    Instances(&'a str),
    /// Any token may read, and the reply is always filtered.
    PerOperation,
    Key(&'a str),
    /// The keys under this prefix, filtered. With `acl.enable_key_list_policy`, the prefix needs `list`.
    KeyPrefix(&'a str),
    /// `operator:read`.
    Operator,
    /// `acl:read`. The reply is filtered without `acl:write`.
    Acl,
    /// Any token may read. The reply has secrets, and is filtered without `acl:write`.
    Secrets,
}

/// How much of a reply a token gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// All such tokens may share the reply.
    Whole,
    Part,
    Denied,
}

impl Permission<'_> {
    pub(crate) const CATALOG: Self = Self::Rows(&[Resource::Node, Resource::Service]);

    /// `needs_list` is `acl.enable_key_list_policy`.
    pub(crate) fn extent(self, token: &Authorizer, needs_list: bool) -> Extent {
        let part_unless = |is_whole: bool| if is_whole { Extent::Whole } else { Extent::Part };
        let denied_unless = |is_allowed: bool| if is_allowed { Extent::Whole } else { Extent::Denied };
        match self {
            Self::Public => Extent::Whole,
            Self::Rows(resources) => part_unless(resources.iter().all(|resource| token.reads_all(*resource))),
            Self::Instances(_) => Self::CATALOG.extent(token, needs_list),
            Self::PerOperation => Extent::Part,
            Self::Key(key) => denied_unless(token.allows(Resource::Key, key, Access::Read)),
            Self::KeyPrefix(prefix) if needs_list && !token.allows(Resource::Key, prefix, Access::List) => {
                Extent::Denied
            }
            Self::KeyPrefix(prefix) => part_unless(token.allows_all_below(Resource::Key, prefix, Access::Read)),
            Self::Operator => denied_unless(token.allows_scope(Scope::Operator, Access::Read)),
            Self::Acl if !token.allows_scope(Scope::Acl, Access::Read) => Extent::Denied,
            Self::Acl | Self::Secrets => part_unless(token.allows_scope(Scope::Acl, Access::Write)),
        }
    }
}

pub(crate) fn reads_node(token: &Authorizer, name: &str) -> bool {
    token.allows(Resource::Node, name, Access::Read)
}

pub(crate) fn reads_service(token: &Authorizer, name: &str) -> bool {
    token.allows(Resource::Service, name, Access::Read)
}

pub(crate) fn reads_key(token: &Authorizer, key: &str) -> bool {
    token.allows(Resource::Key, key, Access::Read)
}

/// A session is read by the name of its node.
pub(crate) fn reads_session(token: &Authorizer, node: &str) -> bool {
    token.allows(Resource::Session, node, Access::Read)
}
