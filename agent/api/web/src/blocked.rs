//! `http_config.block_endpoints` for the pages, which read the state without the HTTP API.
//!
//! A page gets nothing that the API would give it only at a blocked path. A blocked key is also left out wherever keys
//! are listed, and so are the events of a blocked object.

use agent_backend::Call;
use agent_backend::calls::acl::{PolicyList, PolicyRead, RoleList, RoleRead, TokenList, TokenRead};
use agent_backend::calls::catalog::CatalogNode;
use agent_backend::calls::health::{NodeChecks, ServiceHealth};
use agent_backend::calls::kv::{KvGet, KvKeys};
use agent_backend::calls::login::{MethodList, RuleList};
use agent_backend::calls::operator::AutopilotGet;
use agent_backend::calls::session::{NodeSessions, SessionGet};
use agent_store::history::{HistoryQuery, RestoreTarget, Selection};
use agent_store::list::{ListOf, ListQuery};
use shared_events::{Body, Event, LockEvent};

use super::failure::Failure;

/// The prefixes of the blocked paths. The methods say whether their subject is blocked.
pub(super) struct Blocked(pub(super) Vec<String>);

impl Blocked {
    /// `endpoint` is a path without `/v1/`.
    pub(super) fn path(&self, endpoint: &str) -> bool {
        self.named(&[endpoint], "")
    }

    fn named(&self, endpoints: &[&str], name: &str) -> bool {
        let covers = |prefix: &String| endpoints.iter().any(|it| format!("/v1/{it}{name}").starts_with(prefix));
        self.0.iter().any(covers)
    }

    /// Whether any name with this prefix is blocked.
    fn any_below(&self, endpoint: &str, prefix: &str) -> bool {
        let path = format!("/v1/{endpoint}{prefix}");
        self.0.iter().any(|blocked| path.starts_with(blocked) || blocked.starts_with(&path))
    }

    pub(super) fn key(&self, key: &str) -> bool {
        self.named(&["kv/"], key)
    }

    pub(super) fn any_key_below(&self, prefix: &str) -> bool {
        self.any_below("kv/", prefix)
    }

    /// Whether a list may have rows of blocked keys.
    pub(super) fn rows_of(&self, list: &ListOf) -> bool {
        match list {
            ListOf::Keys { prefix } => self.any_key_below(prefix),
            ListOf::Locks => self.any_key_below(""),
            _ => false,
        }
    }

    /// As in the API, the history of a folder is blocked as a whole if one of its keys is.
    fn history(&self, endpoint: &str, keys: &Selection) -> bool {
        let has_blocked_key = match keys {
            Selection::Key(key) => self.key(key),
            Selection::Prefix(prefix) => self.any_key_below(prefix),
        };
        has_blocked_key || self.named(&[endpoint], keys.name())
    }

    pub(super) fn service(&self, name: &str) -> bool {
        self.named(&["catalog/service/", "health/service/", "health/checks/"], name)
    }

    fn node(&self, name: &str) -> bool {
        self.named(&["catalog/node/", "catalog/node-services/", "health/node/", "internal/ui/node/"], name)
    }

    pub(super) fn members(&self) -> bool {
        self.path("agent/members")
    }

    /// Leader, elections and replication, which the pages work out from these three sources.
    pub(super) fn servers(&self) -> bool {
        self.members() || self.named(&["agent/events", "operator/raft/configuration"], "")
    }

    pub(super) fn event(&self, event: &Event) -> bool {
        let session = || self.path("session/list") || self.named(&["session/node/"], &event.node);
        let is_subject_blocked = match &event.body {
            Body::Member(_) => self.members(),
            Body::Service(service) => self.service(&service.state().service),
            Body::Check(check) => match &*check.state().service {
                "" => self.node(&event.node),
                service => self.node(&event.node) || self.service(service),
            },
            Body::Session(_) => session(),
            Body::Lock(
                LockEvent::Acquired { key, .. } | LockEvent::Released { key, .. } | LockEvent::Invalidated { key, .. },
            ) => session() || self.key(key),
            Body::User(_) => self.path("event/list"),
            Body::Log(_) => self.path("agent/monitor"),
            Body::Raft(_) | Body::Election(_) | Body::Replication(_) | Body::Agent(_) => false,
        };
        is_subject_blocked || self.path("agent/events")
    }

    pub(super) fn admit(&self, call: &impl PageRead) -> Result<(), Failure> {
        if call.is_blocked(self) { Err(Failure::Blocked) } else { Ok(()) }
    }
}

/// A call that pages may make, because it is known at which paths the API has its answer.
pub(super) trait PageRead: Call {
    fn is_blocked(&self, blocked: &Blocked) -> bool;
}

macro_rules! page_reads {
    ($($call:ty: |$it:pat_param, $blocked:ident| $is_blocked:expr,)*) => {
        $(impl PageRead for $call {
            fn is_blocked(&self, $blocked: &Blocked) -> bool {
                let $it = self;
                $is_blocked
            }
        })*
    };
}

page_reads! {
    AutopilotGet: |_, blocked| blocked.path("operator/autopilot/configuration"),
    CatalogNode: |it, blocked| blocked.node(&it.node),
    HistoryQuery: |it, blocked| blocked.history("kv-history/", &it.keys),
    KvGet: |it, blocked| blocked.key(&it.key),
    KvKeys: |it, blocked| blocked.key(&it.prefix),
    ListQuery: |it, blocked| match &it.of {
        ListOf::Services => blocked.named(&["catalog/services", "internal/ui/services"], ""),
        ListOf::Instances { service } => blocked.service(service),
        ListOf::Nodes { .. } => blocked.named(&["catalog/nodes", "internal/ui/nodes"], ""),
        ListOf::Node { node } => blocked.node(node),
        ListOf::Problems => blocked.any_below("health/state/", ""),
        ListOf::Keys { prefix } => blocked.key(prefix),
        ListOf::Sessions | ListOf::Locks => blocked.path("session/list"),
    },
    MethodList: |_, blocked| blocked.path("acl/auth-methods"),
    NodeChecks: |it, blocked| blocked.node(&it.node),
    NodeSessions: |it, blocked| blocked.named(&["session/node/"], &it.node),
    PolicyList: |_, blocked| blocked.path("acl/policies"),
    PolicyRead: |it, blocked| match it {
        PolicyRead::Id(id) => blocked.named(&["acl/policy/"], &id.to_string()),
        PolicyRead::Name(name) => blocked.named(&["acl/policy/name/"], name),
    },
    RestoreTarget: |it, blocked| blocked.history("kv-restore/", &it.keys),
    RoleList: |_, blocked| blocked.path("acl/roles"),
    RoleRead: |it, blocked| match it {
        RoleRead::Id(id) => blocked.named(&["acl/role/"], &id.to_string()),
        RoleRead::Name(name) => blocked.named(&["acl/role/name/"], name),
    },
    RuleList: |_, blocked| blocked.path("acl/binding-rules"),
    ServiceHealth: |it, blocked| blocked.service(&it.service),
    SessionGet: |it, blocked| blocked.named(&["session/info/"], &it.id.to_string()),
    TokenList: |_, blocked| blocked.path("acl/tokens"),
    TokenRead: |it, blocked| match it {
        TokenRead::Accessor(id) => blocked.named(&["acl/token/"], &id.to_string()),
        TokenRead::Secret(_) => blocked.path("acl/token/self"),
    },
}
