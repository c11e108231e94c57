//! The duties on a server that is a cluster of its own, with made-up members.

use std::collections::BTreeMap;

use agent_backend::ReadOptions;
use agent_backend::calls::acl::TokenList;
use agent_backend::calls::catalog::NodeDump;
use agent_backend::calls::session::SessionGet;
use agent_backend::operations::session::RenewSession;
use agent_backend::server::session_timers::SessionTimers;
use agent_backend::testing::{SERVER_ID, Server, soon};
use agent_store::command::{
    CheckStatus, Command, NodeFields, Outcome, Registration, RestoreCommand, SessionCommand, SessionFields,
};
use agent_store::query::NodeHealth;
use shared_events::{MemberStatus, Pool};

use super::*;

pub(crate) fn member(name: &str, role: &str, status: MemberStatus) -> MemberState {
    let tags = [("role", role), ("dc", "dc1"), ("port", "8300"), ("vsn", "2"), ("build", "1.8.7:")];
    MemberState {
        pool: Pool::Lan,
        name: name.to_owned(),
        address: "127.0.0.1".to_owned(),
        port: 8301,
        status,
        incarnation: 1,
        protocol: 2,
        versions: [1, 5, 2, 2, 5, 4],
        tags: tags.into_iter().map(|(k, v)| (k.to_owned(), v.to_owned())).collect::<BTreeMap<_, _>>(),
    }
}

/// Waits until the catalog has the `expected` nodes with these statuses of `serfHealth`.
async fn catalog(backend: &Backend, expected: &[(&str, CheckStatus)]) -> Vec<NodeHealth> {
    let mut options = ReadOptions::default();
    loop {
        let reply = soon(backend.call(NodeDump, options)).await.expect("read");
        let nodes = reply.answer;
        let seen: Vec<_> =
            nodes.iter().map(|n| (&*n.node.fields.name, n.checks.first().map(|c| c.fields.status))).collect();
        if seen.len() == expected.len() && seen.iter().zip(expected).all(|(s, e)| s.0 == e.0 && s.1 == Some(e.1)) {
            return nodes;
        }
        options.min_index = reply.index;
    }
}

#[tokio::test]
async fn the_catalog_follows_the_members_while_this_server_leads() {
    use CheckStatus::{Critical, Passing};
    let server = Server::alone().await;
    let (gossip, members) = watch::channel(Arc::new(vec![member("one", "consul", MemberStatus::Alive)]));
    let duties = Duties {
        node_name: "one".to_owned(),
        server_id: SERVER_ID.to_string(),
        datacenter: "dc1".to_owned(),
        backend: server.backend.clone(),
        raft: server.raft.state(),
        members,
        session_timers: SessionTimers::default(),
        is_restored: false,
        autopilot: None,
        acl: None,
    };
    duties.start(&server.tasks);
    let nodes = catalog(&server.backend, &[("one", Passing)]).await;
    assert_eq!(nodes[0].services[0].fields.name, "consul");
    for (status, expected) in [
        (MemberStatus::Alive, &[("one", Passing), ("two", Passing)][..]),
        (MemberStatus::Failed, &[("one", Passing), ("two", Critical)]),
        (MemberStatus::Left, &[("one", Passing)]),
    ] {
        let both = vec![member("one", "consul", MemberStatus::Alive), member("two", "node", status)];
        gossip.send_replace(Arc::new(both));
        catalog(&server.backend, expected).await;
    }
    server.end().await;
}

#[tokio::test]
async fn the_duties_pause_while_another_server_leads() {
    let server = Server::alone().await;
    let (_gossip, members) = watch::channel(Arc::new(vec![member("one", "consul", MemberStatus::Alive)]));
    let duties = Duties {
        node_name: "two".to_owned(),
        server_id: "another".to_owned(),
        datacenter: "dc1".to_owned(),
        backend: server.backend.clone(),
        raft: server.raft.state(),
        members,
        session_timers: SessionTimers::default(),
        is_restored: false,
        autopilot: None,
        acl: None,
    };
    let mut led = server.raft.state();
    soon(led.wait_for(|state| state.leader_id.is_some())).await.expect("Raft runs");
    assert!(!duties.is_leader(&led.borrow()));
    duties.start(&server.tasks);
    server.end().await;
}

#[tokio::test]
async fn a_session_ends_after_twice_its_ttl() {
    let server = Server::alone().await;
    let (_gossip, members) = watch::channel(Arc::new(vec![member("one", "consul", MemberStatus::Alive)]));
    let duties = Duties {
        node_name: "one".to_owned(),
        server_id: SERVER_ID.to_string(),
        datacenter: "dc1".to_owned(),
        backend: server.backend.clone(),
        raft: server.raft.state(),
        members,
        session_timers: SessionTimers::default(),
        is_restored: false,
        autopilot: None,
        acl: None,
    };
    catalog_of_one(&server.backend).await;
    let backend = &server.backend;
    duties.session_timers.install(backend.local_server().expect("a server"));
    let create = async |id: u128, ttl: &str| {
        let id = uuid::Uuid::from_u128(id);
        let fields = SessionFields { id, node: "one".to_owned(), ttl: ttl.to_owned(), ..SessionFields::default() };
        let command = Command::Session(SessionCommand::Create(Box::new(fields)));
        assert_eq!(soon(backend.write(command)).await.expect("created").1, Outcome::Done);
        id
    };
    // Test both a session that exists before the duties start and one that is created later.
    let earlier = create(1, "100ms").await;
    let long = create(2, "1h").await;
    duties.start(&server.tasks);
    let start = clock::now();
    let later = create(3, "100ms").await;
    for id in [earlier, later] {
        let mut options = ReadOptions::default();
        loop {
            let reply = soon(backend.call(SessionGet { id }, options)).await.expect("read");
            if reply.answer.is_none() {
                break;
            }
            options.min_index = reply.index;
        }
        assert!(clock::now().since(start) >= Duration::from_millis(200), "it ended too early");
        assert_eq!(soon(backend.perform(RenewSession(id))).await.expect("answered"), None);
    }
    let renewed = soon(backend.perform(RenewSession(long))).await.expect("answered");
    assert_eq!(renewed.map(|session| session.fields.id), Some(long));
    server.end().await;
}

async fn catalog_of_one(backend: &Backend) {
    let node = NodeFields { name: "one".to_owned(), ..NodeFields::default() };
    soon(backend.write(Registration { node, ..Registration::default() }.into())).await.expect("registered");
}

#[tokio::test]
async fn built_in_tokens_are_there_also_after_a_restored_snapshot_without_them() {
    let server = Server::alone().await;
    let (_gossip, members) = watch::channel(Arc::new(vec![member("one", "consul", MemberStatus::Alive)]));
    let duties = Duties {
        node_name: "one".to_owned(),
        server_id: SERVER_ID.to_string(),
        datacenter: "dc1".to_owned(),
        backend: server.backend.clone(),
        raft: server.raft.state(),
        members,
        session_timers: SessionTimers::default(),
        is_restored: false,
        autopilot: None,
        acl: Some(AccessControl { master_token: "any text".into() }),
    };
    duties.start(&server.tasks);
    let backend = &server.backend;
    let tokens_since = async |index| {
        let mut options = ReadOptions { min_index: index, ..ReadOptions::default() };
        loop {
            let reply = soon(backend.call(TokenList::default(), options)).await.expect("read");
            if reply.answer.len() == 2 {
                return reply.index;
            }
            options.min_index = reply.index;
        }
    };
    let created = tokens_since(0).await;
    let id = uuid::Uuid::from_u128(1);
    for step in
        [RestoreCommand::Begin { id }, RestoreCommand::Commit { id, pieces: 0, checksum: 0, last_index: created }]
    {
        soon(backend.write(Command::Restore(step))).await.expect("restored");
    }
    assert!(tokens_since(created).await > created);
    server.end().await;
}
