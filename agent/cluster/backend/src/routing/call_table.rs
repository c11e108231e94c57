//! The table of the calls that agents execute, and serve to each other.

use agent_store::history::{HistoryQuery, RestoreTarget};
use agent_store::list::ListQuery;
use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::calls::{
    AskConsul, acl, ca, catalog, coordinate, health, kv, login, operator, prepared_query, replication, session, trash,
    txn,
};
use crate::requests::wire::Response;
use crate::requests::{Error, ReadOptions, Reply};
use crate::routing::reading::{Reading, RequestedReuse};
use crate::routing::route::Origin;
use crate::routing::router::Router;

/// A read that is listed in the table of calls, and so can be executed on Quorate's servers and on HashiCorp's. Only
/// `calls!` implements it.
pub trait Call: AskConsul {
    /// Boxes the future in a function without type parameters. Otherwise each package that reads would compile the
    /// whole path of a request again, for each of its calls.
    fn execute<'a>(router: &'a Router, origin: Origin, reading: Reading<'a, Self>) -> BoxFuture<'a, Executed<Self>>;
}

type Executed<R> = Result<Reply<LazyAnswer<R>>, Error>;

/// A call as a server finds it by its method.
pub(crate) struct Row {
    pub(crate) method: &'static str,
    pub(crate) serve: Serve,
}

/// Serves a call of another Quorate agent.
type Serve = fn(Router, Origin, Bytes, ReadOptions, RequestedReuse) -> BoxFuture<'static, Result<Response, Error>>;

impl Row {
    const fn new<C: Call>() -> Self {
        Self {
            method: C::METHOD,
            serve: |router, origin, arguments, options, requested| {
                Box::pin(router.serve::<C>(origin, arguments, options, requested))
            },
        }
    }
}

pub(crate) fn find(method: &str) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.method == method)
}

macro_rules! calls {
    ($($call:ty,)*) => {
        $(impl Call for $call {
            fn execute<'a>(
                router: &'a Router,
                origin: Origin,
                reading: Reading<'a, Self>,
            ) -> BoxFuture<'a, Executed<Self>> {
                Box::pin(reading.run(router, origin))
            }
        })*

        static ROWS: &[Row] = &[$(Row::new::<$call>()),*];
    };
}

calls! {
    acl::TokenRead,
    acl::TokenList,
    acl::PolicyRead,
    acl::PolicyList,
    acl::RoleRead,
    acl::RoleList,
    acl::ExpiringTokens,
    acl::ResolveToken,
    ca::RootList,
    ca::ConfigurationRead,
    catalog::ListNodes,
    catalog::ListServices,
    catalog::ServiceNodes,
    catalog::NodeInfo,
    catalog::NodeDump,
    catalog::AtAddress,
    catalog::CatalogNode,
    catalog::MatchingServices,
    catalog::MatchingNodes,
    coordinate::ListCoordinates,
    coordinate::NodeCoordinate,
    health::NodeChecks,
    health::ServiceChecks,
    health::ChecksInState,
    health::ServiceHealth,
    health::ConnectHealth,
    health::ListChangedChecks,
    health::ListCheckAges,
    health::ListHealthChanges,
    kv::KvGet,
    kv::KvList,
    kv::KvKeys,
    HistoryQuery,
    RestoreTarget,
    ListQuery,
    login::MethodRead,
    login::MethodList,
    login::RuleRead,
    login::RuleList,
    operator::AutopilotGet,
    operator::Usage,
    prepared_query::QueryGet,
    prepared_query::QueryList,
    prepared_query::QueryResolve,
    replication::PolicyBatch,
    replication::TokenBatch,
    replication::MeshRecords,
    replication::LastRestore,
    session::SessionGet,
    session::SessionList,
    session::NodeSessions,
    trash::ReadLedger,
    trash::HistoryWithTrash,
    txn::ReadOnlyTxn,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_calls_have_the_same_method() {
        let mut methods = BTreeSet::new();
        for row in ROWS {
            assert!(methods.insert(row.method), "{}", row.method);
        }
    }
}
