//! The queries of the state and their answers.
//!
//! Answers share the store's records; the edges convert them to JSON or DNS. Both are sent between agents, so the names of
//! their variants and fields stay.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::command::{TxnOutcome, TxnRead};
use super::list::{ListPage, ListQuery};
pub use super::record::{
    AclGrants, AclIdentity, AclLink, AclPolicy, AclRole, AclRoleFields, AclRoleRow, AclToken, AclTokenFields,
    AclTokenRow, AutopilotEntry, Check, InstanceHealth, KvEntry, Node, NodeHealth, PreparedQuery, Service, Session,
};
use super::record::{CheckStatus, Secret};

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Query {
    Nodes,
    /// A node with its services.
    Node {
        node: String,
    },
    /// All service names, each with the union of its instances' tags.
    Services,
    /// The instances of a service, with their nodes.
    ServiceNodes {
        service: String,
        tag: Option<String>,
    },
    /// The checks of a node.
    NodeChecks {
        node: String,
    },
    /// The checks of a service's instances.
    ServiceChecks {
        service: String,
    },
    /// The checks in a state. None: in any.
    StateChecks {
        state: Option<CheckStatus>,
    },
    /// The instances of a service with their nodes and checks.
    ServiceHealth {
        service: String,
        tag: Option<String>,
        passing_only: bool,
    },
    /// One node or all, with their services and checks. Anti-entropy reads one, which lacks the metadata of its agent
    /// until that has registered it.
    NodeHealth {
        node: Option<String>,
    },
    KvGet {
        key: String,
    },
    KvList {
        prefix: String,
    },
    KvKeys {
        prefix: String,
        separator: String,
    },
    /// The autopilot configuration.
    Autopilot,
    /// Restricts another query to the nodes that have all of this metadata.
    OnNodes {
        meta: BTreeMap<String, String>,
        of: Box<Query>,
    },
    /// The first node with this address, or else the first service with it. The answer is a [`Answer::Node`] without
    /// services, or with that service alone.
    AtAddress {
        address: IpAddr,
    },
    Sessions,
    Session {
        id: Uuid,
    },
    NodeSessions {
        node: String,
    },
    /// A transaction that changes nothing.
    Txn(Vec<TxnRead>),
    PreparedQueries,
    PreparedQuery {
        id: Uuid,
    },
    /// The query to execute for this ID or name: the one that has it, otherwise the template with the longest prefix
    /// of the name.
    ResolvePreparedQuery {
        id_or_name: String,
    },
    /// A page of a list.
    List(ListQuery),
    /// The token with this secret, and what it may do in the datacenter.
    AclIdentity {
        secret: Secret,
        datacenter: String,
    },
    Acl(AclQuery),
}

/// The queries that administer access control.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AclQuery {
    /// The tokens with this policy and this role. None: with any.
    Tokens {
        policy: Option<Uuid>,
        role: Option<Uuid>,
    },
    Token {
        accessor: Uuid,
    },
    TokenWithSecret {
        secret: Secret,
    },
    /// The tokens that expire until this time, in microseconds, first the earliest.
    ExpiringTokens {
        until: i64,
    },
    Policies,
    Policy {
        id: Uuid,
    },
    PolicyNamed {
        name: String,
    },
    /// The roles with this policy. None: all.
    Roles {
        policy: Option<Uuid>,
    },
    Role {
        id: Uuid,
    },
    RoleNamed {
        name: String,
    },
}

impl Query {
    /// The format of the state that a server must read to answer this query.
    pub fn format(&self) -> u32 {
        match self {
            Self::Sessions
            | Self::Session { .. }
            | Self::NodeSessions { .. }
            | Self::Txn(_)
            | Self::PreparedQueries
            | Self::PreparedQuery { .. }
            | Self::ResolvePreparedQuery { .. }
            | Self::List(_) => 2,
            Self::AclIdentity { .. } | Self::Acl(_) => 3,
            _ => 1,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    Nodes(Vec<Arc<Node>>),
    /// None when the node does not exist.
    Node(Option<NodeServices>),
    Services(BTreeMap<String, Vec<String>>),
    ServiceNodes(Vec<(Arc<Node>, Arc<Service>)>),
    Checks(Vec<Arc<Check>>),
    Health(Vec<InstanceHealth>),
    NodeHealth(Vec<NodeHealth>),
    KvPair(Option<Arc<KvEntry>>),
    KvPairs(Vec<Arc<KvEntry>>),
    KvKeys(Vec<String>),
    /// None until the first leader has written it.
    Autopilot(Option<Arc<AutopilotEntry>>),
    /// Ordered by ID.
    Sessions(Vec<Arc<Session>>),
    Txn(TxnOutcome),
    /// Ordered by ID.
    PreparedQueries(Vec<Arc<PreparedQuery>>),
    List(Box<ListPage>),
    /// None if no token has the secret.
    AclIdentity(Option<Arc<AclIdentity>>),
    /// Ordered by accessor.
    AclTokens(Vec<AclTokenRow>),
    /// Ordered by ID.
    AclPolicies(Vec<Arc<AclPolicy>>),
    /// Ordered by ID.
    AclRoles(Vec<AclRoleRow>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeServices {
    pub node: Arc<Node>,
    pub services: Vec<Arc<Service>>,
}
