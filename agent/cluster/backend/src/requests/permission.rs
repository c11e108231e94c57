//! PURE: the permissions that reads need, and how much of a reply a token gets by them.

use agent_store::history::Selection;
use agent_store::query::{Node, Service};
use shared_acl::{Access, Authorizer, Denial, ReadFilter, Resource, Scope};

/// The permission that a read needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// Anybody may read, even with a token that does not exist.
    Public,
    /// Any token may read. The reply is filtered unless the token may read all of these resources.
    Rows(&'static [Resource]),
    /// Like [`Self::CATALOG`], for the instances of this service. If a prepared query for the service is being executed
    /// and has a token of its own, that token applies.
    Instances(&'a str),
    /// Any token may read, and the reply is always filtered.
    PerOperation,
    Key(&'a str),
    /// The keys under this prefix, filtered. With `acl.enable_key_list_policy`, the prefix needs `list`.
    KeyPrefix(&'a str),
    /// Like [`Self::Key`] or [`Self::KeyPrefix`]. The reply is also filtered unless the token may read the trash.
    KeyHistory(&'a Selection),
    /// The token needs `operator:read`.
    Operator,
    /// The token needs `operator:write`.
    OperatorWrite,
    /// The token needs `acl:read`. The reply is filtered without `acl:write`.
    Acl,
    /// Any token may read. The reply has secrets, and is filtered without `acl:write`.
    Secrets,
}

/// How much of a reply a token gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The token may read the whole reply, so all tokens with this extent may share the same reply.
    Whole,
    Part,
}

impl Permission<'_> {
    pub(crate) const CATALOG: Self = Self::Rows(&[Resource::Node, Resource::Service]);

    /// Whether answers under this permission get an `ETag`. That requires an answer to be determined by its index and
    /// by the rows that the token may not read. Reads under the other permissions depend on the time, or on more of the
    /// token.
    pub(crate) fn has_etag(self) -> bool {
        matches!(self, Self::Rows(_) | Self::Instances(_))
    }

    /// Decides whether a token gets the whole reply or a part, or refuses it. `needs_list` is
    /// `acl.enable_key_list_policy`.
    pub(crate) fn extent(self, token: &Authorizer, needs_list: bool) -> Result<Extent, Denial> {
        match self {
            Self::Key(key) => token.require(Resource::Key, key, Access::Read)?,
            Self::KeyPrefix(prefix) if needs_list => token.require(Resource::Key, prefix, Access::List)?,
            Self::Operator => token.require_scope(Scope::Operator, Access::Read)?,
            Self::OperatorWrite => token.require_scope(Scope::Operator, Access::Write)?,
            Self::Acl => token.require_scope(Scope::Acl, Access::Read)?,
            _ => {}
        }
        let is_whole = match self {
            Self::Public | Self::Key(_) | Self::Operator | Self::OperatorWrite => true,
            Self::Rows(resources) => resources.iter().all(|resource| token.reads_all(*resource)),
            Self::Instances(_) => return Self::CATALOG.extent(token, needs_list),
            Self::PerOperation => false,
            Self::KeyHistory(keys) => {
                let of_keys = match keys {
                    Selection::Key(key) => Self::Key(key),
                    Selection::Prefix(prefix) => Self::KeyPrefix(prefix),
                };
                of_keys.extent(token, needs_list)? == Extent::Whole && require_trash(token).is_ok()
            }
            Self::KeyPrefix(prefix) => token.allows_all_below(Resource::Key, prefix, Access::Read),
            Self::Acl | Self::Secrets => token.allows_scope(Scope::Acl, Access::Write),
        };
        Ok(if is_whole { Extent::Whole } else { Extent::Part })
    }
}

/// Checks that the token may use the trash. Deleted secrets linger there, so it needs what a snapshot needs.
pub(crate) fn require_trash(token: &Authorizer) -> Result<(), Denial> {
    token.require_scope(Scope::Acl, Access::Write)
}

pub(crate) fn reads_node(token: &ReadFilter<'_>, name: &str) -> bool {
    token.reads(Resource::Node, name)
}

pub(crate) fn reads_service(token: &ReadFilter<'_>, name: &str) -> bool {
    token.reads(Resource::Service, name)
}

pub(crate) fn reads_instance(token: &ReadFilter<'_>, node: &Node, service: &Service) -> bool {
    reads_node(token, &node.fields.name) && reads_service(token, &service.fields.name)
}

pub(crate) fn reads_key(token: &ReadFilter<'_>, key: &str) -> bool {
    token.reads(Resource::Key, key)
}

/// Whether the token may read a session. ACL rules name a session by its node.
pub(crate) fn reads_session(token: &ReadFilter<'_>, node: &str) -> bool {
    token.reads(Resource::Session, node)
}
