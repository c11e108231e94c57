//! Decides which rows a read may see, for the answers that are counted or paged inside the store.

use shared_acl::{Access, ReadFilter, Resource};

use super::record::Check;

#[derive(Clone, Copy)]
pub(super) struct Viewer<'a>(Option<&'a ReadFilter<'a>>);

impl<'a> Viewer<'a> {
    pub(super) const ALL: Self = Self(None);

    pub(super) fn of(token: &'a ReadFilter<'a>) -> Self {
        Self(Some(token))
    }

    pub(super) fn reads_node(self, name: &str) -> bool {
        self.reads(Resource::Node, name)
    }

    pub(super) fn reads_service(self, name: &str) -> bool {
        self.reads(Resource::Service, name)
    }

    /// ACL rules name a session by its node.
    pub(super) fn reads_sessions_of(self, node: &str) -> bool {
        self.reads(Resource::Session, node)
    }

    /// Whether a check is visible, given that its node is.
    pub(super) fn reads_owner_of(self, check: &Check) -> bool {
        check.service_name.is_empty() || self.reads_service(&check.service_name)
    }

    pub(super) fn lists_key(self, key: &str) -> bool {
        self.0.is_none_or(|token| token.lists(Resource::Key, key))
    }

    pub(super) fn reads_key(self, key: &str) -> bool {
        self.reads(Resource::Key, key)
    }

    pub(super) fn reads_all_keys_below(self, prefix: &str) -> bool {
        self.0.is_none_or(|token| token.token().allows_all_below(Resource::Key, prefix, Access::Read))
    }

    pub(super) fn reads_all_nodes(self) -> bool {
        self.0.is_none_or(|token| token.token().reads_all(Resource::Node))
    }

    pub(super) fn reads_all_services(self) -> bool {
        self.0.is_none_or(|token| token.token().reads_all(Resource::Service))
    }

    fn reads(self, resource: Resource, name: &str) -> bool {
        self.0.is_none_or(|token| token.reads(resource, name))
    }
}
