//! The reads of the releases whose state has format 3 or lower, and the calls that they stand for. Frozen: a new call
//! adds nothing here, and is refused while it would go to such a server. `agent_legacy` translates these enums by the
//! names of their variants and fields.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_store::command::{CheckStatus, Secret, TxnOutcome, TxnRead};
use agent_store::list::{ListPage, ListQuery};
use agent_store::query::{
    AclIdentity, AclPolicy, AclRoleRow, AclTokenRow, AutopilotEntry, Check, InstanceHealth, KvEntry, Node, NodeHealth,
    NodeMeta, NodeServices, PreparedQuery, Service, Session,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::requests::calls::acl::{
    ExpiringTokens, PolicyList, PolicyRead, ResolveToken, RoleList, RoleRead, TokenList, TokenRead,
};
use crate::requests::calls::catalog::{
    AtAddress, CatalogNode, ListNodes, ListServices, NodeDump, NodeInfo, ServiceNodes,
};
use crate::requests::calls::health::{ChecksInState, NodeChecks, ServiceChecks, ServiceHealth};
use crate::requests::calls::kv::{KvGet, KvKeys, KvList};
use crate::requests::calls::operator::AutopilotGet;
use crate::requests::calls::prepared_query::{QueryGet, QueryList, QueryResolve};
use crate::requests::calls::session::{NodeSessions, SessionGet, SessionList};
use crate::requests::calls::txn::ReadOnlyTxn;

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(clippy::enum_variant_names, reason = "the names are the format")]
pub(crate) enum Query {
    Nodes,
    Node { node: String },
    Services,
    ServiceNodes { service: String, tag: Option<String> },
    NodeChecks { node: String },
    ServiceChecks { service: String },
    StateChecks { state: Option<CheckStatus> },
    ServiceHealth { service: String, tag: Option<String>, passing_only: bool },
    NodeHealth { node: Option<String> },
    KvGet { key: String },
    KvList { prefix: String },
    KvKeys { prefix: String, separator: String },
    Autopilot,
    OnNodes { meta: BTreeMap<String, String>, of: Box<Query> },
    AtAddress { address: IpAddr },
    Sessions,
    Session { id: Uuid },
    NodeSessions { node: String },
    Txn(Vec<TxnRead>),
    PreparedQueries,
    PreparedQuery { id: Uuid },
    ResolvePreparedQuery { id_or_name: String },
    List(ListQuery),
    AclIdentity { secret: Secret, datacenter: String },
    Acl(AclQuery),
}

/// The queries that administer access control.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum AclQuery {
    Tokens { policy: Option<Uuid>, role: Option<Uuid> },
    Token { accessor: Uuid },
    TokenWithSecret { secret: Secret },
    ExpiringTokens { until: i64 },
    Policies,
    Policy { id: Uuid },
    PolicyNamed { name: String },
    Roles { policy: Option<Uuid> },
    Role { id: Uuid },
    RoleNamed { name: String },
}

impl Query {
    /// The format of the state that a server must read to answer this query.
    pub(crate) fn format(&self) -> u32 {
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
pub(crate) enum Answer {
    Nodes(Vec<Arc<Node>>),
    Node(Option<NodeServices>),
    Services(BTreeMap<String, Vec<String>>),
    ServiceNodes(Vec<(Arc<Node>, Arc<Service>)>),
    Checks(Vec<Arc<Check>>),
    Health(Vec<InstanceHealth>),
    NodeHealth(Vec<NodeHealth>),
    KvPair(Option<Arc<KvEntry>>),
    KvPairs(Vec<Arc<KvEntry>>),
    KvKeys(Vec<String>),
    Autopilot(Option<Arc<AutopilotEntry>>),
    Sessions(Vec<Arc<Session>>),
    Txn(TxnOutcome),
    PreparedQueries(Vec<Arc<PreparedQuery>>),
    List(Box<ListPage>),
    AclIdentity(Option<Arc<AclIdentity>>),
    AclTokens(Vec<AclTokenRow>),
    AclPolicies(Vec<Arc<AclPolicy>>),
    AclRoles(Vec<AclRoleRow>),
}

/// Returns the query that stands for a call in the releases up to format 3. None if those releases lack the call.
pub(crate) fn query(call: &dyn Any) -> Option<Query> {
    let is_later = |read: &TxnRead| matches!(read, TxnRead::GetOrEmpty { .. });
    if call.downcast_ref::<ReadOnlyTxn>().is_some_and(|txn| txn.reads.iter().any(is_later))
        || call.downcast_ref::<TokenList>().is_some_and(|list| !list.auth_method.is_empty())
    {
        return None;
    }
    let on = |meta: NodeMeta, of| if meta.is_empty() { of } else { Query::OnNodes { meta, of: Box::new(of) } };
    of(call, |ListNodes { node_meta }| on(node_meta, Query::Nodes))
        .or_else(|| of(call, |ListServices { node_meta }| on(node_meta, Query::Services)))
        .or_else(|| of(call, |CatalogNode { node }| Query::Node { node }))
        .or_else(|| of(call, |c: ServiceNodes| on(c.node_meta, Query::ServiceNodes { service: c.service, tag: c.tag })))
        .or_else(|| of(call, |AtAddress { address }| Query::AtAddress { address }))
        .or_else(|| of(call, |NodeInfo { node }| Query::NodeHealth { node: Some(node) }))
        .or_else(|| of(call, |NodeDump| Query::NodeHealth { node: None }))
        .or_else(|| of(call, |NodeChecks { node }| Query::NodeChecks { node }))
        .or_else(|| of(call, |ServiceChecks { service, node_meta }| on(node_meta, Query::ServiceChecks { service })))
        .or_else(|| of(call, |ChecksInState { state, node_meta }| on(node_meta, Query::StateChecks { state })))
        .or_else(|| {
            of(call, |ServiceHealth { service, tag, passing_only, node_meta }| {
                on(node_meta, Query::ServiceHealth { service, tag, passing_only })
            })
        })
        .or_else(|| of(call, |KvGet { key }| Query::KvGet { key }))
        .or_else(|| of(call, |KvList { prefix }| Query::KvList { prefix }))
        .or_else(|| of(call, |KvKeys { prefix, separator }| Query::KvKeys { prefix, separator }))
        .or_else(|| of(call, |AutopilotGet| Query::Autopilot))
        .or_else(|| of(call, |SessionList| Query::Sessions))
        .or_else(|| of(call, |SessionGet { id }| Query::Session { id }))
        .or_else(|| of(call, |NodeSessions { node }| Query::NodeSessions { node }))
        .or_else(|| of(call, |ReadOnlyTxn { reads }| Query::Txn(reads)))
        .or_else(|| of(call, |QueryList| Query::PreparedQueries))
        .or_else(|| of(call, |QueryGet { id }| Query::PreparedQuery { id }))
        .or_else(|| of(call, |QueryResolve { id_or_name }| Query::ResolvePreparedQuery { id_or_name }))
        .or_else(|| of(call, Query::List))
        .or_else(|| of(call, |ResolveToken { secret, datacenter }| Query::AclIdentity { secret, datacenter }))
        .or_else(|| acl_query(call).map(Query::Acl))
}

/// Converts the call if it is a `C`.
fn of<C: Clone + 'static, Q>(call: &dyn Any, convert: impl FnOnce(C) -> Q) -> Option<Q> {
    call.downcast_ref().cloned().map(convert)
}

fn acl_query(call: &dyn Any) -> Option<AclQuery> {
    let token = |call| match call {
        TokenRead::Accessor(accessor) => AclQuery::Token { accessor },
        TokenRead::Secret(secret) => AclQuery::TokenWithSecret { secret },
    };
    let policy = |call| match call {
        PolicyRead::Id(id) => AclQuery::Policy { id },
        PolicyRead::Name(name) => AclQuery::PolicyNamed { name },
    };
    let role = |call| match call {
        RoleRead::Id(id) => AclQuery::Role { id },
        RoleRead::Name(name) => AclQuery::RoleNamed { name },
    };
    of(call, token)
        .or_else(|| of(call, policy))
        .or_else(|| of(call, role))
        .or_else(|| of(call, |TokenList { policy, role, .. }| AclQuery::Tokens { policy, role }))
        .or_else(|| of(call, |ExpiringTokens { until }| AclQuery::ExpiringTokens { until }))
        .or_else(|| of(call, |PolicyList| AclQuery::Policies))
        .or_else(|| of(call, |RoleList { policy }| AclQuery::Roles { policy }))
}

/// The reply of type `R` in an answer. None if it has another type.
pub(crate) fn reply<R: 'static>(answer: Answer) -> Option<R> {
    fn whole<T: 'static>(value: T) -> Box<dyn Any> {
        Box::new(value)
    }
    /// Converts rows to a reply. The releases up to format 3 answer even a read of one row with a list.
    fn rows<T: 'static, R: 'static>(rows: Vec<T>) -> Box<dyn Any> {
        if TypeId::of::<R>() == TypeId::of::<Option<T>>() { whole(rows.into_iter().next()) } else { whole(rows) }
    }
    let reply = match answer {
        Answer::Nodes(nodes) => whole(nodes),
        Answer::Node(node) => whole(node),
        Answer::Services(services) => whole(services),
        Answer::ServiceNodes(instances) => whole(instances),
        Answer::Checks(checks) => whole(checks),
        Answer::Health(instances) => whole(instances),
        Answer::NodeHealth(nodes) => rows::<_, R>(nodes),
        Answer::KvPair(entry) => whole(entry),
        Answer::KvPairs(entries) => whole(entries),
        Answer::KvKeys(keys) => whole(keys),
        Answer::Autopilot(entry) => whole(entry),
        Answer::Sessions(sessions) => rows::<_, R>(sessions),
        Answer::Txn(outcome) => whole(outcome),
        Answer::PreparedQueries(queries) => rows::<_, R>(queries),
        Answer::List(page) => page,
        Answer::AclIdentity(identity) => whole(identity),
        Answer::AclTokens(tokens) => rows::<_, R>(tokens),
        Answer::AclPolicies(policies) => rows::<_, R>(policies),
        Answer::AclRoles(roles) => rows::<_, R>(roles),
    };
    reply.downcast().ok().map(|reply| *reply)
}
