//! Serves the reads of the releases whose state has format 3 or lower. Frozen, like their wire format.

use agent_store::query::NodeMeta;
use futures_util::future::BoxFuture;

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
use crate::requests::wire::Response;
use crate::requests::wire::released::{AclQuery, Answer, Query};
use crate::requests::{Error, ReadOptions};
use crate::routing::call_table::Call;
use crate::routing::route::Origin;
use crate::routing::router::Router;

/// Serves a read of an agent whose release has format 3 or lower.
pub(super) struct Reader {
    pub(super) router: Router,
    pub(super) origin: Origin,
    pub(super) options: ReadOptions,
}

impl Reader {
    /// Executes the call that a query stands for.
    pub(super) fn answer(self, query: Query) -> BoxFuture<'static, Result<Response, Error>> {
        let (node_meta, query) = match query {
            Query::OnNodes { meta, of } => (meta, *of),
            query => (NodeMeta::new(), query),
        };
        match query {
            Query::Nodes => self.read(ListNodes { node_meta }, Answer::Nodes),
            Query::Services => self.read(ListServices { node_meta }, Answer::Services),
            Query::Node { node } => self.read(CatalogNode { node }, Answer::Node),
            Query::ServiceNodes { service, tag } => {
                self.read(ServiceNodes { service, tag, node_meta }, Answer::ServiceNodes)
            }
            Query::AtAddress { address } => self.read(AtAddress { address }, Answer::Node),
            Query::NodeHealth { node: Some(node) } => self.read(NodeInfo { node }, listed(Answer::NodeHealth)),
            Query::NodeHealth { node: None } => self.read(NodeDump, Answer::NodeHealth),
            Query::NodeChecks { node } => self.read(NodeChecks { node }, Answer::Checks),
            Query::ServiceChecks { service } => self.read(ServiceChecks { service, node_meta }, Answer::Checks),
            Query::StateChecks { state } => self.read(ChecksInState { state, node_meta }, Answer::Checks),
            Query::ServiceHealth { service, tag, passing_only } => {
                self.read(ServiceHealth { service, tag, passing_only, node_meta }, Answer::Health)
            }
            Query::KvGet { key } => self.read(KvGet { key }, Answer::KvPair),
            Query::KvList { prefix } => self.read(KvList { prefix }, Answer::KvPairs),
            Query::KvKeys { prefix, separator } => self.read(KvKeys { prefix, separator }, Answer::KvKeys),
            Query::Autopilot => self.read(AutopilotGet, Answer::Autopilot),
            Query::Sessions => self.read(SessionList, Answer::Sessions),
            Query::Session { id } => self.read(SessionGet { id }, listed(Answer::Sessions)),
            Query::NodeSessions { node } => self.read(NodeSessions { node }, Answer::Sessions),
            Query::Txn(reads) => self.read(ReadOnlyTxn { reads }, Answer::Txn),
            Query::PreparedQueries => self.read(QueryList, Answer::PreparedQueries),
            Query::PreparedQuery { id } => self.read(QueryGet { id }, listed(Answer::PreparedQueries)),
            Query::ResolvePreparedQuery { id_or_name } => {
                self.read(QueryResolve { id_or_name }, listed(Answer::PreparedQueries))
            }
            Query::List(list) => self.read(list, |page| Answer::List(Box::new(page))),
            Query::AclIdentity { secret, datacenter } => {
                self.read(ResolveToken { secret, datacenter }, Answer::AclIdentity)
            }
            Query::Acl(query) => self.answer_acl(query),
            Query::OnNodes { .. } => Box::pin(async { Err(Error::Refused("nested filters of nodes".to_owned())) }),
        }
    }

    fn answer_acl(self, query: AclQuery) -> BoxFuture<'static, Result<Response, Error>> {
        match query {
            AclQuery::Tokens { policy, role } => {
                self.read(TokenList { policy, role, ..TokenList::default() }, Answer::AclTokens)
            }
            AclQuery::Token { accessor } => self.read(TokenRead::Accessor(accessor), listed(Answer::AclTokens)),
            AclQuery::TokenWithSecret { secret } => self.read(TokenRead::Secret(secret), listed(Answer::AclTokens)),
            AclQuery::ExpiringTokens { until } => self.read(ExpiringTokens { until }, Answer::AclTokens),
            AclQuery::Policies => self.read(PolicyList, Answer::AclPolicies),
            AclQuery::Policy { id } => self.read(PolicyRead::Id(id), listed(Answer::AclPolicies)),
            AclQuery::PolicyNamed { name } => self.read(PolicyRead::Name(name), listed(Answer::AclPolicies)),
            AclQuery::Roles { policy } => self.read(RoleList { policy }, Answer::AclRoles),
            AclQuery::Role { id } => self.read(RoleRead::Id(id), listed(Answer::AclRoles)),
            AclQuery::RoleNamed { name } => self.read(RoleRead::Name(name), listed(Answer::AclRoles)),
        }
    }

    fn read<C: Call>(
        self,
        call: C,
        to_answer: impl FnOnce(C::Reply) -> Answer + Send + 'static,
    ) -> BoxFuture<'static, Result<Response, Error>> {
        Box::pin(async move { Ok(self.router.call_for(self.origin, call, self.options).await?.map(to_answer).into()) })
    }
}

fn listed<T>(to_answer: fn(Vec<T>) -> Answer) -> impl FnOnce(Option<T>) -> Answer {
    move |row| to_answer(row.into_iter().collect())
}
