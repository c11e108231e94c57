//! Properties of every call of the table.

use std::fmt::Debug;

use agent_rpc::payload;
use agent_store::command::{
    AclCommand, AclPolicyFields, AclRoleDraft, AclTokenDraft, AutopilotCommand, AutopilotFields, CaCommand,
    CheckFields, CheckStatus, Command, Deregistration, KvCommand, LockFields, LoginCommand, NodeFields, Outcome,
    PreparedQueryCommand, PreparedQueryFields, Registration, ServiceFields, SessionCommand, SessionFields, TxnRead,
};
use agent_store::history::{HistoryCommand, HistoryQuery, Point, RestoreTarget, Selection};
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::NodeMeta;
use agent_store::{Store, Topic};
use bytes::Bytes;
use shared_api::ca::{Authority, Root};
use shared_api::coordinate::{Coordinate, CoordinateEntry};
use shared_api::kv_history::{Limits, View};
use shared_api::login::{AuthMethod, BindingRule};
use shared_time::WallTime;
use uuid::Uuid;

use crate::backend::Backend;
use crate::requests::ReadOptions;
use crate::requests::calls::FilterHint;
use crate::requests::calls::Read;
use crate::requests::calls::acl::{
    ExpiringTokens, PolicyList, PolicyRead, ResolveToken, RoleList, RoleRead, TokenList, TokenRead,
};
use crate::requests::calls::ca::{ConfigurationRead, RootList};
use crate::requests::calls::catalog::MatchingNodes;
use crate::requests::calls::catalog::{
    AtAddress, CatalogNode, ListNodes, ListServices, MatchingServices, NodeDump, NodeInfo, ServiceNodes,
};
use crate::requests::calls::coordinate::{ListCoordinates, NodeCoordinate};
use crate::requests::calls::health::{ChecksInState, ConnectHealth, NodeChecks, ServiceChecks, ServiceHealth};
use crate::requests::calls::kv::{KvGet, KvKeys, KvList};
use crate::requests::calls::login::{MethodList, MethodRead, RuleList, RuleRead};
use crate::requests::calls::operator::{AutopilotGet, Usage};
use crate::requests::calls::prepared_query::{QueryGet, QueryList, QueryResolve};
use crate::requests::calls::session::{NodeSessions, SessionGet, SessionList};
use crate::requests::calls::txn::ReadOnlyTxn;
use crate::requests::wire::Request;
use crate::routing::call_table::Call;
use crate::routing::exchange::Exchange;
use crate::routing::reading::Reading;
use crate::routing::route::Origin;
use crate::testing::{Server, set};

const ID: Uuid = Uuid::from_u128(1 << 100);
const PUBLIC_KEY: &str = "\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAErODwj6tLkX1qCoAotIv3REF6kYzj
Bk6Wml8S9fkjiH91SJy8ITEYvugCwRk4y5Jagn85mAKLk8k4qpJUbPv+TA==
-----END PUBLIC KEY-----
";
const SECRET: &str = "7ad0e208-d312-b39d-37b0-cb5a6d97cd16";

fn text(text: &str) -> String {
    text.to_owned()
}

fn zone(name: &str) -> NodeMeta {
    [(text("zone"), text(name))].into()
}

fn page(of: ListOf) -> ListQuery {
    ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 10 }
}

/// Returns commands that fill every table. The node, its check and a lock are each also changed by a command that
/// changes nothing else.
fn log() -> Vec<Command> {
    let node = |meta| NodeFields { name: text("n"), address: text("10.0.0.1"), meta, ..NodeFields::default() };
    let native = ServiceFields { connect: text(r#"{"Native":true}"#), ..ServiceFields::default() };
    let service = ServiceFields { id: text("w"), name: text("web"), tags: vec![text("t")], ..native };
    let checks = |status| vec![CheckFields { id: text("c"), service_id: text("w"), status, ..CheckFields::default() }];
    let registration = Registration { node: node(zone("x")), ..Registration::default() };
    let lock = || Box::new(LockFields { key: text("a/b"), session: ID, ..LockFields::default() });
    let session = SessionFields { id: ID, node: text("n"), ..SessionFields::default() };
    let query = PreparedQueryFields { id: ID, name: text("q"), ..PreparedQueryFields::default() };
    let token = AclTokenDraft { accessor: ID, secret: SECRET.into(), ttl: 3_600_000_000_000, ..Default::default() };
    let mut method = AuthMethod { name: text("m"), kind: text("jwt"), ..AuthMethod::default() };
    method.config = serde_json::from_value(serde_json::json!({"JWTValidationPubKeys": [PUBLIC_KEY]})).expect("options");
    let rule = BindingRule {
        id: ID.to_string(),
        auth_method: text("m"),
        bind_type: text("role"),
        bind_name: text("r"),
        ..BindingRule::default()
    };
    let authority = Box::new(Authority { roots: vec![Root::default()], ..Authority::default() });
    let coord = Coordinate { vec: [0.1; 8], error: 1.5, adjustment: 0.0, height: 0.001 };
    vec![
        Command::Ca(CaCommand::Set { authority, index: 1 }),
        LoginCommand::SetMethod(method).into(),
        LoginCommand::CreateRule(rule).into(),
        registration.clone().into(),
        Registration { service: Some(service), ..registration.clone() }.into(),
        Registration { checks: checks(CheckStatus::Critical), ..registration.clone() }.into(),
        Registration { checks: checks(CheckStatus::Warning), ..registration }.into(),
        Registration { node: node(zone("y")), ..Registration::default() }.into(),
        CoordinateEntry { node: text("n"), segment: String::new(), coord }.into(),
        HistoryCommand::Enable { prefix: text("a"), limits: Limits::DEFAULT }.into(),
        set("a/b", "1"),
        Command::Session(SessionCommand::Create(Box::new(session))),
        Command::Kv(KvCommand::Lock(lock())),
        Command::Kv(KvCommand::Unlock(lock())),
        Command::Kv(KvCommand::Lock(lock())),
        Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(query))),
        AutopilotCommand::Set { fields: AutopilotFields::default() }.into(),
        AclCommand::CreatePolicy(AclPolicyFields { id: ID, name: text("p"), ..AclPolicyFields::default() }).into(),
        AclCommand::CreateRole(AclRoleDraft { id: ID, name: text("r"), ..AclRoleDraft::default() }).into(),
        AclCommand::CreateToken(token).into(),
    ]
}

/// Evaluates `$check` for calls that each find something in [`log`].
macro_rules! for_each_call {
    (|$call:ident| $check:expr) => {
        for_each_call!(@each |$call| $check;
            ListNodes::default(), ListNodes { node_meta: zone("y"), filter: FilterHint(text("Meta.zone == y")) },
            ListServices::default(), ListServices { node_meta: zone("y") },
            MatchingServices { node_meta: zone("y"), filter: text("t in ServiceTags") },
            CatalogNode { node: text("N") }, NodeInfo { node: text("N") }, NodeDump,
            ServiceNodes { service: text("Web"), tag: Some(text("t")), node_meta: zone("y") },
            AtAddress { address: [10, 0, 0, 1].into() }, ListCoordinates, NodeCoordinate { node: text("N") },
            NodeChecks { node: text("N") },
            ServiceChecks { service: text("Web"), node_meta: NodeMeta::new() },
            ServiceChecks { service: text("Web"), node_meta: zone("y") },
            ChecksInState::default(), ChecksInState { state: Some(CheckStatus::Warning), node_meta: zone("y"), ..Default::default() },
            ChecksInState { filter: FilterHint(text("Status == warning")), ..Default::default() },
            MatchingNodes { filter: FilterHint(text("Meta.zone == y")) },
            ServiceHealth::of("Web"), ServiceHealth { node_meta: zone("y"), ..ServiceHealth::of("web") },
            KvGet { key: text("a/b") }, KvList { prefix: text("a") }, KvKeys { prefix: text("a"), separator: text("/") },
            HistoryQuery { keys: Selection::Prefix(text("a/")), view: View::Versions, offset: 0, limit: 10 },
            RestoreTarget { keys: Selection::Key(text("a/b")), point: Some(Point::Index(1)) },
            SessionGet { id: ID }, SessionList, NodeSessions { node: text("N") },
            QueryGet { id: ID }, QueryList, QueryResolve { id_or_name: text("q") },
            AutopilotGet, Usage, ConnectHealth { service: text("Web"), node_meta: zone("y") },
            TokenRead::Accessor(ID), TokenRead::Secret(SECRET.into()), TokenList::default(),
            ExpiringTokens { until: i64::MAX }, ResolveToken { secret: SECRET.into(), datacenter: text("dc1") },
            PolicyRead::Id(ID), PolicyRead::Name(text("p")), PolicyList,
            RoleRead::Id(ID), RoleRead::Name(text("r")), RoleList::default(),
            MethodRead(text("M")), MethodList, RuleRead(ID), RuleList(text("M")), RootList, ConfigurationRead,
            page(ListOf::Services), page(ListOf::Instances { service: text("Web") }), page(ListOf::Problems),
            page(ListOf::Node { node: text("N") }), page(ListOf::Keys { prefix: text("a/") }), page(ListOf::Sessions),
            ReadOnlyTxn { reads: vec![TxnRead::Get { key: text("a/b") }] }
        )
    };
    (@each |$call:ident| $check:expr; $($value:expr),*) => {{
        $(let $call = $value; $check;)*
    }};
}

#[test]
fn a_changed_reply_has_a_higher_index_and_wakes_its_topic() {
    fn check<C: Call<Reply: Debug + PartialEq>>(call: &C) {
        let mut store = Store::default();
        let leaves = Command::Deregister(Deregistration::Node { node: text("n") });
        for (index, command) in (2..).zip(log().into_iter().chain([leaves])) {
            let before = store.clone();
            let (outcome, changes) = store.apply(index, WallTime::from_micros(1), command.clone());
            assert!(!matches!(outcome, Outcome::Refused(_)), "{command:?}: {outcome:?}");
            // A transaction does not block.
            if call.run(&store) == call.run(&before) || C::METHOD == ReadOnlyTxn::METHOD {
                continue;
            }
            assert!(call.has_changed(&store, call.index(&before)), "{call:?} by {command:?}");
            let wakes = |touched: &Topic| match (touched, call.topic()) {
                (Topic::KvKey(key), Topic::KvPrefix(prefix)) => key.starts_with(&prefix),
                // The web UI watches the keys too, for the number of a session's locks.
                (Topic::KvKey(_), Topic::Sessions) => C::METHOD == ListQuery::METHOD,
                (touched, topic) => *touched == topic,
            };
            assert!(changes.topics.iter().any(wakes), "{call:?} by {command:?}: {changes:?}");
        }
    }
    for_each_call!(|call| check(&call));
}

#[tokio::test]
async fn another_agent_gets_the_same_reply() {
    async fn check<C: Call<Reply: Debug + PartialEq>>(backend: &Backend, call: &C) {
        let expected = backend.call(call.clone(), ReadOptions::default()).await.expect("read");
        assert_ne!(expected.answer, call.run(&Store::default()), "{call:?} finds nothing");
        let mut reading = Reading::new(call, ReadOptions::default());
        let request = reading.request().expect("a request");
        let request: Request = payload::decode(&payload::encode(&request)).expect("a request");
        let response = backend.clone().dispatch(Origin::Client, request).1.await.expect("a response");
        let response = payload::decode(&payload::encode(&response)).expect("a response");
        reading.accept(response).expect("its type");
        let reply = reading.into_reply();
        assert_eq!(
            (reply.index, &reply.answer.evaluate().expect("decoded")),
            (expected.index, &expected.answer),
            "{call:?}"
        );
    }
    let server = Server::alone().await;
    server.backend.raft_peers(crate::requests::Consistency::Default).await.expect("a leader");
    for command in log() {
        server.backend.local_server().expect("a server").write(command).await.expect("written");
    }
    for_each_call!(|call| Box::pin(check(&server.backend, &call)).await);
    server.end().await;
}

#[tokio::test]
async fn a_call_of_a_later_version_is_refused_by_name() {
    let server = Server::alone().await;
    let request = Request::call("Later.Method", Bytes::new(), ReadOptions::STALE);
    let error = server.backend.clone().dispatch(Origin::Client, request).1.await.expect_err("unknown");
    assert_eq!(error.to_string(), "a server runs an earlier version without Later.Method: upgrade it");
    server.end().await;
}
