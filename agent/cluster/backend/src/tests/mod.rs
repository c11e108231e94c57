//! The backend on a Raft cluster of one server.

mod calls;
mod check_and_set;
mod consul;
mod many_requests;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_store::command::{CheckFields, Command, Deregistration, NodeFields, Outcome, Registration};
use agent_store::query::KvEntry;
use shared_api::operator::OperatorHealth;

use crate::acl::resolver::AccessControl;
use crate::backend::Backend;
use crate::requests::calls::Read;
use crate::requests::calls::catalog::{CatalogNode, ListNodes};
use crate::requests::calls::kv::{KvGet, KvList};
use crate::requests::operations::Operation as _;
use crate::requests::operations::acl::ReplicationStatus;
use crate::requests::operations::changes::ListChanges;
use crate::requests::operations::snapshot::DownloadSnapshot;
use crate::requests::wire::{Envelope, Request, Response};
use crate::requests::{Consistency, ETag, Error, Options, PeerSelector, ReadOptions, Reply};
use crate::routing::call_table::Call;
use crate::routing::route::Origin;
use crate::routing::server_pool::ServerPool;
use crate::testing::{Server, set, soon};

fn get(key: &str) -> KvGet {
    KvGet { key: key.to_owned() }
}

fn list(prefix: &str) -> KvList {
    KvList { prefix: prefix.to_owned() }
}

fn value(reply: &Reply<Option<Arc<KvEntry>>>) -> Option<&[u8]> {
    reply.answer.as_ref().map(|entry| &entry.value[..])
}

#[tokio::test]
async fn a_write_is_visible_at_every_consistency() {
    let server = Server::alone().await;
    let (index, outcome) = server.backend.write(set("a", "1")).await.expect("written");
    assert_eq!(outcome, Outcome::Done);
    for consistency in [Consistency::Default, Consistency::Consistent, Consistency::Stale] {
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let reply = server.backend.call(get("a"), options).await.expect("read");
        assert_eq!((reply.index, value(&reply)), (index, Some(&b"1"[..])));
        assert_eq!((reply.known_leader, reply.last_contact_ms), (true, 0));
    }
    let status = server.backend.status();
    assert_eq!((status.leader.as_str(), &status.peers[..]), ("127.0.0.1:8300", &["127.0.0.1:8300".to_owned()][..]));
    server.end().await;
}

#[tokio::test]
async fn a_hold_timeout_of_zero_still_allows_one_attempt() {
    let server = Server::open(true, Options { rpc_hold_timeout: Duration::ZERO, ..Options::default() }).await;
    soon(server.raft.state().wait_for(|state| state.confirmed)).await.expect("a leader");
    server.backend.write(set("a", "1")).await.expect("written");
    let reply = server.backend.call(get("a"), ReadOptions::default()).await.expect("read");
    assert_eq!(value(&reply), Some(&b"1"[..]));
    server.end().await;
}

#[tokio::test]
async fn a_write_that_gets_no_permit_is_refused_and_the_agents_own_needs_none() {
    let server = Server::open(true, Options::default()).await;
    server
        .backend
        .set_call_limits(crate::CallLimits { timeout: Some(Duration::from_millis(50)), ..Default::default() });
    soon(server.raft.state().wait_for(|state| state.confirmed)).await.expect("a leader");
    let local = server.backend.local_server().expect("a server");
    let client = server.backend.with_sent_token("");
    let mut turns = Vec::new();
    while let Ok(turn) = local.write_permit(agent_runtime::clock::now()).await {
        turns.push(turn);
    }
    assert!(client.write(set("a", "1")).await.is_err_and(|error| error.is_throttled_by_one()));
    assert_eq!(value(&client.call(get("a"), ReadOptions::default()).await.expect("read")), None);
    server.backend.as_agent().write(set("b", "1")).await.expect("written");
    turns.pop();
    client.write(set("a", "1")).await.expect("written");
    drop(turns);
    server.end().await;
}

#[test]
fn the_maximum_wait_does_not_limit_the_default() {
    let default = Duration::from_secs(3);
    let ceiling = Duration::from_secs(1);
    let options = Options { default_query_time: default, max_query_time: ceiling, ..Options::default() };
    assert_eq!([0, 2000, 500].map(|ms| options.wait(Duration::from_millis(ms)).as_millis()), [3000, 1000, 500]);
}

#[tokio::test]
async fn the_first_read_and_write_wait_for_the_election() {
    let server = Server::alone().await;
    let reply = server.backend.call(get("a"), ReadOptions::default()).await.expect("read");
    assert_eq!((reply.index, value(&reply)), (1, None));
    server.end().await;
}

/// Runs a blocking query beside `commands`, which must wake `woken` watches.
async fn check_blocking(query: impl Call, commands: &[Command], woken: u64) {
    let server = Server::alone().await;
    let (index, _) = server.backend.write(set("x/y", "1")).await.expect("written");
    let options = ReadOptions { min_index: index, ..ReadOptions::default() };
    let written = async {
        server.waiting(1).await;
        for command in commands {
            server.backend.write(command.clone()).await.expect("written");
        }
        assert_eq!(server.watches.counts().woken_total, woken, "after {commands:?}");
        server.backend.write(set("x/y", "last")).await.expect("written").0
    };
    let (reply, last) = soon(async { tokio::join!(server.backend.call(query, options), written) }).await;
    let reply = reply.expect("read");
    assert!(reply.index > index && reply.index <= last, "{} of {index}..={last}", reply.index);
    server.waiting(0).await;
    server.end().await;
}

#[tokio::test]
async fn a_blocking_query_is_woken_by_changes_of_its_topic_alone() {
    let other = [set("x/z", "1"), set("x/y", "1"), set("x", "1")];
    check_blocking(get("x/y"), &other, 0).await;
    check_blocking(list("x/y"), &other, 0).await;
    check_blocking(list("x/"), &other[1..], 0).await;
    check_blocking(list("x/"), &other[..1], 1).await;
    check_blocking(list(""), &other[2..], 1).await;
}

#[tokio::test]
async fn a_blocking_query_for_a_prefix_without_keys_returns_when_the_nearest_keys_change() {
    let farther = [set("x", "1"), set("other/y", "1")];
    check_blocking(list("x/absent/"), &farther, 0).await;
    check_blocking(list("x/y,profile/"), &[set("x/z", "1")], 0).await;
    check_blocking(list("absent/"), &[], 0).await;
}

#[tokio::test]
async fn a_blocking_query_for_a_node_returns_when_the_node_is_deregistered() {
    let server = Server::alone().await;
    let node = NodeFields { name: "n".to_owned(), ..NodeFields::default() };
    let (index, _) = server.backend.write(Registration { node, ..Default::default() }.into()).await.expect("written");
    let options = ReadOptions { min_index: index, ..ReadOptions::default() };
    let gone = async {
        server.waiting(1).await;
        let gone = Command::Deregister(Deregistration::Node { node: "n".to_owned() });
        server.backend.write(gone).await.expect("written")
    };
    let query = CatalogNode { node: "n".to_owned() };
    let (reply, _) = soon(async { tokio::join!(server.backend.call(query, options), gone) }).await;
    let reply = reply.expect("read");
    assert_eq!((reply.index > index, reply.answer), (true, None));
    server.end().await;
}

#[tokio::test]
async fn a_blocking_query_for_an_absent_node_returns_when_it_is_registered() {
    let server = Server::alone().await;
    let node = || NodeFields { name: "n".to_owned(), ..NodeFields::default() };
    let there = || Registration { node: node(), ..Default::default() }.into();
    server.backend.write(there()).await.expect("written");
    let gone = Command::Deregister(Deregistration::Node { node: "n".to_owned() });
    server.backend.write(gone).await.expect("written");
    let options = ReadOptions { min_index: 1, ..ReadOptions::default() };
    let comes = async {
        server.waiting(1).await;
        server.backend.write(there()).await.expect("written").0
    };
    let query = CatalogNode { node: "n".to_owned() };
    let (reply, index) = soon(async { tokio::join!(server.backend.call(query, options), comes) }).await;
    let reply = reply.expect("read");
    assert!(reply.index == index && reply.answer.is_some(), "{reply:?}");
    server.end().await;
}

fn register(node: &str) -> Command {
    Registration { node: NodeFields { name: node.to_owned(), ..NodeFields::default() }, ..Default::default() }.into()
}

#[tokio::test]
async fn an_answer_revalidates_until_its_index_changes() {
    let server = Server::alone().await;
    let nodes = ListNodes::default();
    server.backend.write(register("one")).await.expect("written");
    let etag = server.backend.call(nodes.clone(), ReadOptions::STALE).await.expect("read").etag.expect("a tag");
    assert_eq!(server.backend.revalidate(&nodes, etag), Some(0));
    assert_eq!(server.backend.revalidate(&nodes, ETag(0)), None);
    server.backend.write(set("other", "1")).await.expect("written");
    assert_eq!(server.backend.revalidate(&nodes, etag), Some(0));
    server.backend.write(register("two")).await.expect("written");
    assert_eq!(server.backend.revalidate(&nodes, etag), None);
    server.end().await;
}

#[tokio::test]
async fn another_agent_gets_no_rows_while_it_knows_their_tag() {
    let server = Server::alone().await;
    let read = async |known: &[ETag]| {
        let arguments = payload::encode(&ListNodes::default());
        let request = Request::conditional_call(
            ListNodes::METHOD,
            arguments,
            ReadOptions::default(),
            crate::requests::Reuse::of_cache(known),
        );
        match server.backend.clone().dispatch(Origin::Client, request).1.await.expect("a response") {
            Response::Reply { answer, etag, .. } => (!answer.is_empty(), etag.expect("a tag")),
            other => panic!("{other:?}"),
        }
    };
    server.backend.write(register("one")).await.expect("written");
    let (has_rows, first) = read(&[]).await;
    assert!(has_rows);
    assert_eq!(read(&[ETag(0), first]).await, (false, first));
    assert_eq!(read(&[ETag(0)]).await, (true, first));
    server.backend.write(register("two")).await.expect("written");
    let (has_rows, second) = read(&[first]).await;
    assert!(has_rows && second != first);
    server.end().await;
}

#[tokio::test]
async fn removing_an_unknown_peer_is_refused() {
    let server = Server::alone().await;
    for (peer, text) in [
        (PeerSelector::Id("x".to_owned()), "id \"x\" was not found in the Raft configuration"),
        (PeerSelector::Address(String::new()), "address \"\" was not found in the Raft configuration"),
    ] {
        let refused = server.backend.remove_peer(peer).await.expect_err("refused");
        assert_eq!(refused.to_string(), text);
    }
    server.end().await;
}

#[tokio::test]
async fn health_waits_for_the_first_report_of_the_current_term() {
    let server = Server::alone().await;
    server.backend.write(set("a", "1")).await.expect("it leads");
    let term = server.raft.state().borrow().term;
    let health = |tolerance| OperatorHealth { healthy: true, failure_tolerance: tolerance, servers: Vec::new() };
    server.backend.publish_health(term - 1, health(7));
    let publishes = async {
        tokio::task::yield_now().await;
        server.backend.publish_health(term, health(1));
    };
    let (told, ()) = soon(async { tokio::join!(server.backend.health(), publishes) }).await;
    assert_eq!(told.expect("told"), health(1));
    server.end().await;
}

#[tokio::test]
async fn a_blocking_query_ends_with_its_wait() {
    let server = Server::alone().await;
    let (index, _) = server.backend.write(set("a", "1")).await.expect("written");
    let wait = Duration::from_millis(20);
    for min_index in [index, index + 100] {
        let options = ReadOptions { min_index, wait, ..ReadOptions::default() };
        let reply = soon(server.backend.call(get("a"), options)).await.expect("read");
        assert_eq!((reply.index, value(&reply)), (index, Some(&b"1"[..])));
    }
    // A query for an older index returns at once, whatever the wait.
    let options = ReadOptions { min_index: index - 1, ..ReadOptions::default() };
    assert_eq!(soon(server.backend.call(get("a"), options)).await.expect("read").index, index);
    assert_eq!(server.watches.counts().waiting, 0);
    server.end().await;
}

#[tokio::test]
async fn a_cancelled_blocking_query_leaves_the_registry() {
    let server = Server::alone().await;
    let (index, _) = server.backend.write(set("a", "1")).await.expect("written");
    let options = ReadOptions { min_index: index, ..ReadOptions::default() };
    tokio::select! {
        reply = server.backend.call(get("a"), options) => panic!("answered {reply:?}"),
        () = server.waiting(1) => {}
    }
    server.waiting(0).await;
    server.end().await;
}

#[tokio::test]
async fn a_server_that_never_joined_a_cluster_has_no_leader_for_any_request() {
    let server = Server::leaderless().await;
    for consistency in [Consistency::Default, Consistency::Consistent, Consistency::Stale] {
        let options = ReadOptions { consistency, ..ReadOptions::default() };
        let error = soon(server.backend.call(get("a"), options)).await.expect_err("no leader");
        assert_eq!(error.to_string(), "No cluster leader");
    }
    let error = soon(server.backend.write(set("a", "1"))).await.expect_err("no leader");
    assert_eq!(error.to_string(), "No cluster leader");
    assert_eq!(server.backend.status().leader, "");
    server.end().await;
}

#[tokio::test]
async fn a_refused_write_is_an_error_with_the_reason() {
    let server = Server::alone().await;
    let registration = Registration {
        node: NodeFields { name: "n".to_owned(), ..NodeFields::default() },
        checks: vec![CheckFields { service_id: "gone".to_owned(), ..CheckFields::default() }],
        ..Registration::default()
    };
    match server.backend.write(registration.into()).await {
        Err(Error::Refused(text)) => {
            assert_eq!(text, "failed inserting check: Missing service registration on node \"n\"");
        }
        other => panic!("not refused: {other:?}"),
    }
    server.end().await;
}

#[tokio::test]
async fn a_client_without_servers_fails_at_once() {
    let tasks = agent_runtime::tasks::Tasks::new();
    let client = Backend::client(ServerPool::empty(&tasks), Options::default(), AccessControl::off(&tasks));
    let error = client.call(get("a"), ReadOptions::default()).await.expect_err("no servers");
    assert_eq!(error.to_string(), "No known Consul servers");
    assert!(matches!(client.write(set("a", "1")).await, Err(Error::NoServers)));
    assert!(client.status().raft.is_none());
}

#[test]
fn deeply_nested_requests_are_refused() {
    let decodes = |tokens: usize| {
        // Builds a request inside `tokens` levels of `WithToken`.
        let bytes = [
            &b"\x82\xabfrom_server\xc2\xa7request"[..],
            &b"\x81\xa9WithToken\x82\xa5token\xa0\xa7request".repeat(tokens),
            b"\xa6Health",
        ];
        payload::decode_untrusted::<Envelope>(&bytes.concat()).is_ok()
    };
    assert_eq!([decodes(100_000), decodes(1)], [false, true]);
}

#[tokio::test]
async fn there_is_no_path_to_an_unknown_datacenter() {
    let server = Server::alone().await;
    let client =
        Backend::client(ServerPool::empty(&server.tasks), Options::default(), AccessControl::off(&server.tasks));
    for (backend, text) in [(server.backend.clone(), "No path to datacenter"), (client, "No known Consul servers")] {
        let elsewhere = backend.in_datacenter("dc2");
        let errors = [
            elsewhere.call(get("a"), ReadOptions::STALE).await.err(),
            elsewhere.write(set("a", "1")).await.err(),
            elsewhere.raft_peers(Consistency::Stale).await.err(),
            elsewhere.perform(DownloadSnapshot { stale: true }).await.err(),
            elsewhere.perform(ReplicationStatus).await.err(),
        ];
        for error in errors {
            assert_eq!(error.expect("an error").to_string(), text);
        }
    }
    let here = server.backend.clone().in_datacenter("dc1").call(get("a"), ReadOptions::default()).await;
    assert_eq!(value(&here.expect("read")), None);
    server.end().await;
}

#[tokio::test]
async fn a_command_that_no_server_could_decode_is_refused() {
    let server = Server::alone().await;
    let nested = (0..70).fold(serde_json::json!(1), |inner, _| serde_json::json!([inner]));
    let mut authority = shared_api::ca::Authority::default();
    authority.config.config.0.insert("RotationPeriod".to_owned(), nested);
    let command = Command::Ca(agent_store::command::CaCommand::Set { authority: Box::new(authority), index: 0 });
    let error = soon(server.backend.write(command)).await.expect_err("too deep");
    assert_eq!(error.to_string(), "lists and maps are nested too deeply");
    server.end().await;
}

#[tokio::test]
async fn another_agent_gets_the_changes_after_its_index() {
    let server = Server::alone().await;
    server.backend.write(set("a", "1")).await.expect("written");
    let after = server.backend.perform(ListChanges { after: 0 }).await.expect("changes").index;
    server.backend.write(set("b", "1")).await.expect("written");
    let encoding = ListChanges::ENCODING.expect("it travels on our wire");
    let response = server.backend.clone().dispatch(Origin::Client, (encoding.request)(&ListChanges { after })).1.await;
    let recent = response.and_then(encoding.reply).expect("changes");
    assert!(recent.changes.iter().map(|change| &change.object.id).eq(["b"]));
    server.end().await;
}
