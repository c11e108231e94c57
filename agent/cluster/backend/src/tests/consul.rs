//! Compares our calls with those of a client of Consul 1.8.7, and decodes the recorded answers of its server.

use std::fmt::Debug;
use std::time::Duration;

use agent_rpc::msgpack::{Json, decode, encode};
use agent_runtime::tasks::Tasks;
use agent_store::command::{
    AclCommand, AclPolicyFields, AclRoleDraft, AclTokenDraft, AutopilotCommand, AutopilotFields, Command,
    Deregistration, KvCommand, LockFields, NodeFields, Outcome, PreparedQueryCommand, PreparedQueryFields,
    Registration, RestoreCommand, ServiceFields, SessionCommand, SessionFields, TxnOp, TxnRead,
};
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::AclIdentity;
use serde_json::Value;
use uuid::Uuid;

use crate::requests::calls::acl::{PolicyList, PolicyRead, RoleList, RoleRead, TokenList, TokenRead};
use crate::requests::calls::catalog::{CatalogNode, ListNodes, ListServices, NodeDump, NodeInfo, ServiceNodes};
use crate::requests::calls::health::{ChecksInState, NodeChecks, ServiceChecks, ServiceHealth};
use crate::requests::calls::kv::{KvGet, KvKeys, KvList};
use crate::requests::calls::list::Sources;
use crate::requests::calls::operator::AutopilotGet;
use crate::requests::calls::prepared_query::{QueryGet, QueryList, QueryResolve};
use crate::requests::calls::session::{NodeSessions, SessionGet, SessionList, decode_sessions};
use crate::requests::calls::txn::ReadOnlyTxn;
use crate::requests::calls::{ConsulMethod, Read, token_identity as identity};
use crate::requests::consul::{Caller, MethodCall, Server, transaction};
use crate::requests::operations::prepared_query::QueryExecution;
use crate::requests::operations::raft::{
    GET_CONFIGURATION, Reconfigure, RemovePeer, SERVER_HEALTH, decode_configuration, decode_health,
};
use crate::requests::operations::session::RENEW;
use crate::requests::operations::snapshot::OpenSnapshot;
use crate::requests::operations::{Operation, execution};
use crate::requests::writes::{Change, change};
use crate::requests::{Consistency, Error, PeerSelector, ReadOptions, Reply};
use crate::routing::consul_transport::ConsulTransport;

/// The arguments that a real Consul client sends, by method.
const REQUESTS: &str = include_str!("../../../../api/consul-rpc/src/golden/consul-1.8.7.txt");
const ANSWERS: &str = include_str!("golden/answers-1.8.7.txt");

const CALLER: Caller<'_> = Caller { datacenter: "dc1", token: "secret" };

fn recorded(all: &str, method: &str) -> Vec<u8> {
    let line = all.lines().find_map(|line| line.strip_prefix(method)?.strip_prefix(' '));
    let digits = line.unwrap_or_else(|| panic!("{method} was not recorded"));
    hex::decode(digits).expect("hexadecimal")
}

/// Checks that a genuine client sends every field of `own`, with the same type.
#[track_caller]
fn check_fields(own: &Value, genuine: &Value, path: &str) {
    match (own, genuine) {
        (Value::Object(own), Value::Object(genuine)) => {
            for (name, value) in own {
                // The keys of metadata and tagged addresses are arbitrary, so they are not compared.
                let is_free = path.ends_with("Meta") || path.ends_with("Addresses") || path.ends_with("Filters");
                match genuine.get(name) {
                    Some(genuine) => check_fields(value, genuine, &format!("{path}.{name}")),
                    None => assert!(is_free, "{path} has no {name}"),
                }
            }
        }
        (Value::Array(own), Value::Array(genuine)) => {
            if let Some(genuine) = genuine.first() {
                own.iter().for_each(|own| check_fields(own, genuine, path));
            }
        }
        (_, Value::Null) | (Value::Null, _) => {}
        (own, genuine) => {
            assert_eq!(std::mem::discriminant(own), std::mem::discriminant(genuine), "{path}: {own} and {genuine}");
        }
    }
}

#[track_caller]
fn check_call(call: Result<MethodCall, Error>, method: &str) {
    let call = call.unwrap_or_else(|error| panic!("{method}: {error}"));
    assert_eq!(call.method, method);
    let arguments = |message: &[u8]| decode::<Json>(message).expect("MessagePack").0;
    let own = arguments(&call.arguments);
    assert_eq!((&own["Datacenter"], &own["Token"]), (&"dc1".into(), &"secret".into()), "{method}");
    check_fields(&own, &arguments(&recorded(REQUESTS, method)), method);
}

fn method_of<R: Read>(_: &R) -> &'static str {
    R::METHOD
}

fn text(text: &str) -> String {
    text.to_owned()
}

#[test]
fn queries_have_the_arguments_of_a_genuine_client() {
    let id = Uuid::from_u128(5);
    let service = || text("web");
    let options = ReadOptions { consistency: Consistency::Stale, min_index: 7, wait: Duration::from_secs(5) };
    macro_rules! check {
        ($($call:expr => $method:literal,)*) => {$(
            let call = $call;
            check_call(Ok(MethodCall::new(method_of(&call), call.arguments(CALLER.read_arguments(options)))), $method);
        )*};
    }
    check! {
        ListNodes::default() => "Catalog.ListNodes",
        ListNodes { node_meta: [(text("a"), text("b"))].into(), ..Default::default() } => "Catalog.ListNodes",
        ListServices::default() => "Catalog.ListServices",
        ServiceNodes { service: service(), tag: Some(text("a")), ..Default::default() } => "Catalog.ServiceNodes",
        NodeChecks { node: text("n") } => "Health.NodeChecks",
        ServiceChecks { service: service(), ..Default::default() } => "Health.ServiceChecks",
        ChecksInState::default() => "Health.ChecksInState",
        ServiceHealth::of("web") => "Health.ServiceNodes",
        NodeInfo { node: text("n") } => "Internal.NodeInfo",
        NodeDump => "Internal.NodeDump",
        KvGet { key: text("k") } => "KVS.Get",
        KvList { prefix: text("k") } => "KVS.List",
        KvKeys { prefix: text("k"), separator: text("/") } => "KVS.ListKeys",
        AutopilotGet => "Operator.AutopilotGetConfiguration",
        SessionList => "Session.List",
        SessionGet { id } => "Session.Get",
        NodeSessions { node: text("n") } => "Session.NodeSessions",
        ReadOnlyTxn { reads: vec![TxnRead::Get { key: text("k") }] } => "Txn.Read",
        QueryList => "PreparedQuery.List",
        QueryGet { id } => "PreparedQuery.Get",
        QueryResolve { id_or_name: text("q") } => "PreparedQuery.Explain",
        TokenList { policy: Some(id), ..TokenList::default() } => "ACL.TokenList",
        TokenRead::Accessor(id) => "ACL.TokenRead",
        TokenRead::Secret("s".into()) => "ACL.TokenRead",
        PolicyList => "ACL.PolicyList",
        PolicyRead::Name(text("p")) => "ACL.PolicyRead",
        RoleList::default() => "ACL.RoleList",
        RoleRead::Id(id) => "ACL.RoleRead",
    }
    let query =
        QueryExecution { id_or_name: text("q"), near: text("n"), client: [127, 0, 0, 1].into(), agent: text("a") };
    check_call(
        Ok(MethodCall::new(execution::METHOD, execution::arguments(CALLER, &query, options))),
        "PreparedQuery.Execute",
    );
    check_call(Ok(MethodCall::new(RENEW, SessionGet { id }.arguments(CALLER.arguments()))), "Session.Renew");
}

#[test]
fn commands_have_the_arguments_of_a_genuine_client() {
    let id = Uuid::from_u128(5);
    let check = |command: Command, method: &str| check_call(change(&command).consul_call(CALLER), method);
    let node = NodeFields { name: text("n"), meta: [(text("a"), text("b"))].into(), ..NodeFields::default() };
    let service = ServiceFields { id: text("w"), name: text("web"), ..ServiceFields::default() };
    let registration = Registration { node: node.clone(), service: Some(service.clone()), ..Registration::default() };
    check(registration.into(), "Catalog.Register");
    check(Command::Deregister(Deregistration::Check { node: text("n"), check_id: text("c") }), "Catalog.Deregister");
    let lock = LockFields { key: text("k"), value: "v".into(), flags: 1, session: id };
    for command in [KvCommand::DeleteTree { prefix: text("k") }, KvCommand::Lock(Box::new(lock.clone()))] {
        check(Command::Kv(command), "KVS.Apply");
    }
    let session = Box::new(SessionFields { node: text("n"), ..SessionFields::default() });
    check(Command::Session(SessionCommand::Create(session)), "Session.Apply");
    check(Command::Session(SessionCommand::Destroy { id }), "Session.Apply");
    check(Command::PreparedQuery(PreparedQueryCommand::Create(Box::default())), "PreparedQuery.Apply");
    check(Command::PreparedQuery(PreparedQueryCommand::Delete { id }), "PreparedQuery.Apply");
    let fields = AutopilotFields::default();
    check(AutopilotCommand::Cas { fields, index: 5 }.into(), "Operator.AutopilotSetConfiguration");
    let operations = vec![
        TxnOp::Kv(KvCommand::Unlock(Box::new(lock))),
        TxnOp::Node { node: Box::new(node), index: Some(3) },
        TxnOp::Service { node: text("n"), service: Box::new(service), index: None },
    ];
    check(Command::Txn(operations), "Txn.Apply");
    check(AclCommand::CreateToken(AclTokenDraft::default()).into(), "ACL.TokenSet");
    check(AclCommand::DeleteToken { accessor: id }.into(), "ACL.TokenDelete");
    check(AclCommand::CreatePolicy(AclPolicyFields::default()).into(), "ACL.PolicySet");
    check(AclCommand::UpdateRole(AclRoleDraft::default()).into(), "ACL.RoleSet");
    let refused = RestoreCommand::Abort { id }.consul_call(CALLER).err().expect("an error");
    assert!(refused.to_string().contains("needs servers of Quorate"), "{refused}");
}

#[test]
fn operations_have_the_arguments_of_a_genuine_client() {
    check_call(Ok(MethodCall::new(GET_CONFIGURATION, CALLER.arguments())), "Operator.RaftGetConfiguration");
    check_call(Ok(MethodCall::new(SERVER_HEALTH, CALLER.arguments())), "Operator.ServerHealth");
    assert_eq!(RemovePeer(PeerSelector::Id(text("a"))).consul_call(), ("Operator.RaftRemovePeerByID", "ID", "a"));
}

#[test]
fn the_services_of_a_node_are_read_as_a_list() {
    let arguments = CatalogNode { node: text("cli1") }.list_arguments(CALLER.read_arguments(ReadOptions::STALE));
    check_call(Ok(MethodCall::new(CatalogNode::LIST_METHOD, arguments)), "Catalog.NodeServiceList");

    // The recorded answer of `Catalog.NodeServices` has the same services, but in a map by ID, so they are turned into
    // a list.
    let Json(mut answer) = decode(&recorded(ANSWERS, "Catalog.NodeServices")).expect("MessagePack");
    let services = &mut answer["NodeServices"]["Services"];
    *services = services.as_object().expect("a map").values().cloned().collect();
    check_text(&CatalogNode::decode_list(&encode(&answer)), &[r#"id: "web1""#, "port: 21000", "index: 26"]);
}

#[tokio::test]
async fn operations_that_consul_lacks_are_refused() {
    let connections = &agent_rpc::Pool::new(None, &Tasks::new());
    let address = ([127, 0, 0, 1], 0).into();
    let transport =
        &ConsulTransport { connections, address, calls: agent_rpc::Calls::Repeatable, within: Duration::ZERO };
    let server = Server { transport, caller: CALLER, is_for_cache: false };
    let failures = [
        Reconfigure(agent_raft::Operation::Transfer(None)).ask_consul(&server).await.err(),
        OpenSnapshot { stale: false }.ask_consul(&server).await.err(),
    ];
    for failure in failures {
        check_text(&failure, &["Permanent", "needs servers of Quorate"]);
    }
}

#[track_caller]
fn check_text(found: &impl Debug, expected: &[&str]) {
    let found = format!("{found:?}");
    for part in expected {
        assert!(found.contains(part), "no {part} in {found}");
    }
}

fn answer<M: ConsulMethod>(call: &M) -> Reply<M::Reply> {
    call.decode(&recorded(ANSWERS, M::METHOD), "dc1").unwrap_or_else(|reason| panic!("{}: {reason}", M::METHOD))
}

#[test]
fn recorded_answers_are_understood() {
    let web = || text("web");
    let id = Uuid::nil();
    check_text(&answer(&ListNodes::default()), &[r#"name: "cli1""#, r#"name: "srv1""#, "known_leader: true"]);
    check_text(&answer(&ListServices::default()), &[r#""consul": []"#]);
    check_text(&answer(&ServiceNodes::default()), &["ServiceFields", "port: 21000"]);
    check_text(&answer(&NodeChecks { node: web() }), &["serfHealth", "Agent alive and reachable"]);
    check_text(&answer(&ServiceChecks::default()), &[r#"service_name: "web""#]);
    check_text(&answer(&ServiceHealth::of("web")), &["InstanceHealth", "serfHealth"]);
    check_text(&answer(&NodeInfo::default()), &[r#"datacenter: "dc1""#, r#"id: "web1""#]);
    check_text(&answer(&KvGet::default()), &["Some(KvEntry", "lock_index"]);
    check_text(&answer(&KvList::default()), &["[KvEntry"]);
    check_text(&answer(&KvKeys::default()), &["answer: [\""]);
    check_text(&answer(&AutopilotGet), &["last_contact_threshold: 200ms"]);
    check_text(&answer(&SessionList), &["[Session", "lock_delay: 15s"]);
    check_text(&transaction::decode_reply(&recorded(ANSWERS, "Txn.Read")), &["Ok([Kv(KvEntry", r#"value: b"hi""#]);
    check_text(&answer(&QueryList), &[r#"name: "q1""#]);
    check_text(&QueryResolve::decode(&recorded(ANSWERS, "PreparedQuery.Explain")), &[r#"service: "web""#]);
    check_text(&answer(&TokenList::default()), &["[AclTokenRow"]);
    check_text(&answer(&PolicyRead::Id(id)), &["Some(AclPolicy"]);
    check_text(&answer(&RoleList::default()), &[r#"name: "r1""#]);
    let executed = execution::decode_reply(&recorded(ANSWERS, "PreparedQuery.Execute"));
    check_text(&executed, &["instances: [InstanceHealth", "srv1"]);
    check_text(&decode_sessions(&recorded(ANSWERS, "Session.Renew")), &["[Session", r#"ttl: "30s""#]);
    check_text(&decode_configuration(&recorded(ANSWERS, "Operator.RaftGetConfiguration")), &["is_leader: true"]);
    check_text(&decode_health(&recorded(ANSWERS, "Operator.ServerHealth")), &[r#"stable_since: "2026-12-18T"#]);
}

#[test]
fn a_page_of_a_list_is_made_of_what_the_server_has() {
    let list = |of: ListOf| ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 10 };
    let sources = Sources {
        nodes: answer(&NodeInfo::default()).answer.into_iter().collect(),
        sessions: answer(&SessionList).answer,
        keys: answer(&KvList::default()).answer,
    };
    let check = |of: ListOf, expected: &[&str]| check_text(&sources.page(&list(of)), expected);
    check(ListOf::Services, &["ListedService { name: \"web\"", "total: "]);
    check(ListOf::Problems, &["Problems([Check", "critical: "]);
    check(ListOf::Keys { prefix: String::new() }, &["Keys([ListedKey"]);
    check(ListOf::Sessions, &["Sessions([ListedSession"]);
}

#[test]
fn recorded_outcomes_are_understood() {
    let check = |command: Command, method: &str, expected: &[&str]| {
        check_text(&change(&command).decode(&recorded(ANSWERS, method)), expected);
    };
    let set = KvCommand::Set { key: text("a"), value: "v".into(), flags: 0 };
    // Consul: a plain write answers false.
    check(Command::Kv(set), "KVS.Apply", &["Ok(Done)"]);
    check(Command::Kv(KvCommand::DeleteCas { key: text("a"), index: 1 }), "KVS.Apply", &["Cas(false)"]);
    let session = SessionCommand::Create(Box::default());
    check(Command::Session(session), "Session.Apply", &["Created(7d322384-4603-f9cb-72e3-416d3fe642b2)"]);
    let query = PreparedQueryCommand::Create(Box::<PreparedQueryFields>::default());
    check(Command::PreparedQuery(query), "PreparedQuery.Apply", &["Created(d5c6d787"]);
    check(Command::Txn(Vec::new()), "Txn.Apply", &["Txn(Ok([Kv(KvEntry"]);
    assert!(change(&Command::Txn(Vec::new())).decode(b"\xa5wrong").is_err());
    let deregistration = Command::Deregister(Deregistration::Service { node: text("n"), service_id: text("w") });
    assert_eq!(change(&deregistration).outcome_for_error("Unknown service 'w'"), Some(Outcome::Done));
}

#[test]
fn the_permissions_of_a_token_come_from_its_policies_and_roles() {
    let mut identity = identity::Identity::new(&recorded(ANSWERS, "ACL.TokenRead")).expect("understood").unwrap();
    let options = ReadOptions::default();
    check_call(identity.roles_call(CALLER, options).ok_or(Error::NoServers), "ACL.RoleResolve");
    identity.add_roles(&recorded(ANSWERS, "ACL.RoleResolve")).expect("understood");
    check_call(identity.policies_call(CALLER, options).ok_or(Error::NoServers), "ACL.PolicyResolve");
    identity.add_policies(&recorded(ANSWERS, "ACL.PolicyResolve")).expect("understood");
    let AclIdentity { accessor, rules, .. } = identity.resolve("dc1");
    assert_eq!(accessor.to_string(), "837dd3a8-4cde-b2ea-a1f2-c028f623b064");
    assert!(rules.len() == 1 && rules[0].contains("key_prefix"), "{rules:?}");
    // `Token` is null for a secret that no token has.
    assert!(identity::Identity::new(b"\x81\xa5Token\xc0").expect("understood").is_none());
}

#[test]
fn a_read_names_its_consistency() {
    for (consistency, name) in [(Consistency::Consistent, "RequireConsistent"), (Consistency::Stale, "AllowStale")] {
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let arguments = CALLER.read_arguments(options).finish();
        assert_eq!(decode::<Json>(&arguments).expect("MessagePack").0[name], true);
    }
}

#[test]
fn a_change_of_a_token_leaves_its_expiration_time_to_the_server() {
    let draft = AclTokenDraft { expires_at: Some(1), ..AclTokenDraft::default() };
    let call = AclCommand::UpdateToken(draft).consul_call(CALLER).expect("a call");
    assert_eq!(decode::<Json>(&call.arguments).expect("MessagePack").0["ACLToken"]["ExpirationTime"], Value::Null);
}
