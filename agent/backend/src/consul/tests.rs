//! Calls beside those of a client of Consul 1.8.7, and the recorded answers of its server.

use std::fmt::Debug;

use agent_rpc::document::{Json, decode};
use agent_store::command::{
    AclCommand, AclPolicyFields, AclRoleDraft, AclTokenDraft, AutopilotCommand, AutopilotFields, Command,
    Deregistration, KvCommand, LockFields, NodeFields, Outcome, PreparedQueryCommand, PreparedQueryFields,
    Registration, RestoreCommand, ServiceFields, SessionCommand, SessionFields, TxnOp, TxnRead,
};
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::{AclIdentity, AclQuery};
use serde_json::Value;
use uuid::Uuid;

use super::*;
use crate::query_execution::QueryExecution;
use crate::{Consistency, Operation, PeerSelector};

/// The arguments of a genuine client, by method.
const REQUESTS: &str = include_str!("../../../consul-rpc/src/golden/consul-1.8.7.txt");
const ANSWERS: &str = include_str!("golden/answers-1.8.7.txt");

const CALLER: Caller<'_> = Caller { datacenter: "dc1", token: "secret" };

fn recorded(all: &str, method: &str) -> Vec<u8> {
    let line = all.lines().find_map(|line| line.strip_prefix(method)?.strip_prefix(' '));
    let digits = line.unwrap_or_else(|| panic!("{method} was not recorded")).as_bytes();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).expect("ASCII"), 16).expect("hexadecimal");
    digits.chunks(2).map(byte).collect()
}

/// Checks that a genuine client sends every field of `own`, with the same type.
#[track_caller]
fn check_fields(own: &Value, genuine: &Value, path: &str) {
    match (own, genuine) {
        (Value::Object(own), Value::Object(genuine)) => {
            for (name, value) in own {
                // Names of metadata and addresses are free.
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
fn check_call(call: Result<Call, Error>, method: &str) {
    let call = call.unwrap_or_else(|error| panic!("{method}: {error}"));
    assert_eq!(call.method, method);
    let arguments = |document: &[u8]| decode::<Json>(document).expect("a document").0;
    let own = arguments(&call.arguments);
    assert_eq!((&own["Datacenter"], &own["Token"]), (&"dc1".into(), &"secret".into()), "{method}");
    check_fields(&own, &arguments(&recorded(REQUESTS, method)), method);
}

fn text(text: &str) -> String {
    text.to_owned()
}

#[test]
fn queries_have_the_arguments_of_a_genuine_client() {
    let id = Uuid::from_u128(5);
    let service = || text("web");
    let options = ReadOptions { consistency: Consistency::Stale, min_index: 7, wait: Duration::from_secs(5) };
    let check = |query: Query, method: &str| check_call(read::call(CALLER, &query, options), method);
    let on_nodes = Query::OnNodes { meta: [(text("a"), text("b"))].into(), of: Box::new(Query::Nodes) };
    check(Query::Nodes, "Catalog.ListNodes");
    check(on_nodes, "Catalog.ListNodes");
    check(Query::Node { node: text("n") }, "Catalog.NodeServices");
    check(Query::Services, "Catalog.ListServices");
    check(Query::ServiceNodes { service: service(), tag: Some(text("a")) }, "Catalog.ServiceNodes");
    check(Query::NodeChecks { node: text("n") }, "Health.NodeChecks");
    check(Query::ServiceChecks { service: service() }, "Health.ServiceChecks");
    check(Query::StateChecks { state: None }, "Health.ChecksInState");
    check(Query::ServiceHealth { service: service(), tag: None, passing_only: true }, "Health.ServiceNodes");
    check(Query::NodeHealth { node: Some(text("n")) }, "Internal.NodeInfo");
    check(Query::NodeHealth { node: None }, "Internal.NodeDump");
    check(Query::KvGet { key: text("k") }, "KVS.Get");
    check(Query::KvList { prefix: text("k") }, "KVS.List");
    check(Query::KvKeys { prefix: text("k"), separator: text("/") }, "KVS.ListKeys");
    check(Query::Autopilot, "Operator.AutopilotGetConfiguration");
    check(Query::Sessions, "Session.List");
    check(Query::Session { id }, "Session.Get");
    check(Query::NodeSessions { node: text("n") }, "Session.NodeSessions");
    check(Query::Txn(vec![TxnRead::Get { key: text("k") }]), "Txn.Read");
    check(Query::PreparedQueries, "PreparedQuery.List");
    check(Query::PreparedQuery { id }, "PreparedQuery.Get");
    check(Query::ResolvePreparedQuery { id_or_name: text("q") }, "PreparedQuery.Explain");
    check(Query::Acl(AclQuery::Tokens { policy: Some(id), role: None }), "ACL.TokenList");
    check(Query::Acl(AclQuery::Token { accessor: id }), "ACL.TokenRead");
    check(Query::Acl(AclQuery::TokenWithSecret { secret: "s".into() }), "ACL.TokenRead");
    check(Query::Acl(AclQuery::Policies), "ACL.PolicyList");
    check(Query::Acl(AclQuery::PolicyNamed { name: text("p") }), "ACL.PolicyRead");
    check(Query::Acl(AclQuery::Roles { policy: None }), "ACL.RoleList");
    check(Query::Acl(AclQuery::Role { id }), "ACL.RoleRead");
    let query =
        QueryExecution { id_or_name: text("q"), near: text("n"), client: [127, 0, 0, 1].into(), agent: text("a") };
    check_call(Ok(read::execution(CALLER, &query, options)), "PreparedQuery.Execute");
    check_call(Ok(write::renewal(CALLER, id)), "Session.Renew");
}

#[test]
fn commands_have_the_arguments_of_a_genuine_client() {
    let id = Uuid::from_u128(5);
    let check = |command: Command, method: &str| check_call(write::call(CALLER, &command), method);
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
    let refused = write::call(CALLER, &Command::Restore(RestoreCommand::Abort { id })).err().expect("an error");
    assert!(refused.to_string().contains("needs servers of Quorate"), "{refused}");
}

#[test]
fn operators_requests_are_calls_or_refused() {
    let check = |request: Request, method: &str| check_call(operator::call(CALLER, &request), method);
    check(Request::RaftPeers { stale: false }, "Operator.RaftGetConfiguration");
    check(Request::Health, "Operator.ServerHealth");
    for request in [Request::Operate(Operation::Transfer(None)), Request::OpenSnapshot { stale: false }] {
        let refused = operator::call(CALLER, &request).err().expect("an error");
        assert!(refused.to_string().contains("needs servers of Quorate"), "{refused}");
    }
    let removal = operator::call(CALLER, &Request::RemovePeer(PeerSelector::Id(text("a")))).expect("a call");
    assert_eq!(removal.method, "Operator.RaftRemovePeerByID");
}

#[track_caller]
fn check_text(found: &impl Debug, expected: &[&str]) {
    let found = format!("{found:?}");
    for part in expected {
        assert!(found.contains(part), "no {part} in {found}");
    }
}

#[test]
fn recorded_answers_are_understood() {
    let answer = |query: Query, method: &str, expected: &[&str]| {
        let response = read::response(&query, &recorded(ANSWERS, method), "dc1");
        check_text(&response.unwrap_or_else(|reason| panic!("{method}: {reason}")), expected);
    };
    let web = || text("web");
    answer(Query::Nodes, "Catalog.ListNodes", &[r#"name: "cli1""#, r#"name: "srv1""#, "known_leader: true"]);
    answer(Query::Node { node: text("cli1") }, "Catalog.NodeServices", &[r#"id: "web1""#, "port: 21000", "index: 26"]);
    answer(Query::Services, "Catalog.ListServices", &[r#""consul": []"#]);
    answer(
        Query::ServiceNodes { service: web(), tag: None },
        "Catalog.ServiceNodes",
        &["ServiceFields", "port: 21000"],
    );
    answer(Query::NodeChecks { node: web() }, "Health.NodeChecks", &["serfHealth", "Agent alive and reachable"]);
    answer(Query::ServiceChecks { service: web() }, "Health.ServiceChecks", &[r#"service_name: "web""#]);
    let health = |passing_only| Query::ServiceHealth { service: web(), tag: None, passing_only };
    answer(health(false), "Health.ServiceNodes", &["InstanceHealth", "serfHealth"]);
    answer(Query::NodeHealth { node: None }, "Internal.NodeInfo", &[r#"datacenter: "dc1""#, r#"id: "web1""#]);
    answer(Query::KvGet { key: web() }, "KVS.Get", &["KvPair(Some(", "lock_index"]);
    answer(Query::KvList { prefix: web() }, "KVS.List", &["KvPairs([KvEntry"]);
    answer(Query::KvKeys { prefix: web(), separator: web() }, "KVS.ListKeys", &["KvKeys([\""]);
    answer(Query::Autopilot, "Operator.AutopilotGetConfiguration", &["last_contact_threshold: 200ms"]);
    answer(Query::Sessions, "Session.List", &["Sessions([Session", "lock_delay: 15s"]);
    answer(Query::Txn(Vec::new()), "Txn.Read", &["Txn(Ok([Kv(KvEntry", r#"value: b"hi""#]);
    answer(Query::PreparedQueries, "PreparedQuery.List", &[r#"name: "q1""#]);
    answer(Query::ResolvePreparedQuery { id_or_name: web() }, "PreparedQuery.Explain", &[r#"service: "web""#]);
    answer(Query::Acl(AclQuery::Tokens { policy: None, role: None }), "ACL.TokenList", &["AclTokens([AclTokenRow"]);
    answer(Query::Acl(AclQuery::PolicyNamed { name: web() }), "ACL.PolicyRead", &["AclPolicies([AclPolicy"]);
    answer(Query::Acl(AclQuery::Roles { policy: None }), "ACL.RoleList", &[r#"name: "r1""#]);
    check_text(&read::executed(&recorded(ANSWERS, "PreparedQuery.Execute")), &["instances: [InstanceHealth", "srv1"]);
    check_text(&read::session(&recorded(ANSWERS, "Session.Renew")), &["Session(Some(", r#"ttl: "30s""#]);
    for (request, method, expected) in [
        (Request::RaftPeers { stale: false }, "Operator.RaftGetConfiguration", "is_leader: true"),
        (Request::Health, "Operator.ServerHealth", r#"stable_since: "2026-12-18T"#),
    ] {
        check_text(&operator::response(&request, &recorded(ANSWERS, method)), &[expected]);
    }
}

#[test]
fn a_page_of_a_list_is_made_of_what_the_server_has() {
    let list = |of: ListOf| ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 10 };
    let sources = |of: &ListOf, method: &str| -> Vec<Response> {
        let document = recorded(ANSWERS, method);
        let responses = lists::sources(of).into_iter().take(1).map(|query| read::response(&query, &document, "dc1"));
        responses.map(|response| response.expect("understood")).collect()
    };
    let check = |of: ListOf, method: &str, expected: &[&str]| {
        let found = sources(&of, method);
        check_text(&lists::response(&list(of), found), expected);
    };
    check(ListOf::Services, "Internal.NodeInfo", &["ListedService { name: \"web\"", "total: "]);
    check(ListOf::Problems, "Internal.NodeInfo", &["Problems([Check", "critical: "]);
    check(ListOf::Keys { prefix: String::new() }, "KVS.List", &["Keys([ListedKey"]);
    check(ListOf::Sessions, "Session.List", &["Sessions([ListedSession"]);
}

#[test]
fn recorded_outcomes_are_understood() {
    let check = |command: Command, method: &str, expected: &[&str]| {
        check_text(&write::outcome(&command, &recorded(ANSWERS, method)), expected);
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
    assert!(write::outcome(&Command::Txn(Vec::new()), b"\xa5wrong").is_err());
    let gone = Error::Remote(Box::new(Error::Refused(text("Unknown service 'w'"))));
    let deregistration = Command::Deregister(Deregistration::Service { node: text("n"), service_id: text("w") });
    assert_eq!(write::outcome_of_error(&deregistration, &gone), Some(Outcome::Done));
}

#[test]
fn the_rights_of_a_token_come_from_its_policies_and_roles() {
    let mut identity = access_control::Identity::new(&recorded(ANSWERS, "ACL.TokenRead")).expect("understood").unwrap();
    let options = ReadOptions::default();
    check_call(identity.roles_call(CALLER, options).ok_or(Error::NoServers), "ACL.RoleResolve");
    identity.add_roles(&recorded(ANSWERS, "ACL.RoleResolve")).expect("understood");
    check_call(identity.policies_call(CALLER, options).ok_or(Error::NoServers), "ACL.PolicyResolve");
    identity.add_policies(&recorded(ANSWERS, "ACL.PolicyResolve")).expect("understood");
    let AclIdentity { accessor, rules, .. } = identity.resolve("dc1");
    assert_eq!(accessor.to_string(), "837dd3a8-4cde-b2ea-a1f2-c028f623b064");
    assert!(rules.len() == 1 && rules[0].contains("key_prefix"), "{rules:?}");
    // `Token` is null for a secret that no token has.
    assert!(access_control::Identity::new(b"\x81\xa5Token\xc0").expect("understood").is_none());
}

#[test]
fn a_read_names_its_consistency() {
    for (consistency, name) in [(Consistency::Consistent, "RequireConsistent"), (Consistency::Stale, "AllowStale")] {
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let call = read::call(CALLER, &Query::Nodes, options).expect("a call");
        assert_eq!(decode::<Json>(&call.arguments).expect("a document").0[name], true);
    }
}

#[test]
fn a_change_of_a_token_leaves_its_expiration_time_to_the_server() {
    let draft = AclTokenDraft { expires_at: Some(1), ..AclTokenDraft::default() };
    let call = write::call(CALLER, &AclCommand::UpdateToken(draft).into()).expect("a call");
    assert_eq!(decode::<Json>(&call.arguments).expect("a document").0["ACLToken"]["ExpirationTime"], Value::Null);
}
