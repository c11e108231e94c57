//! A client with access control and one server, which comes and goes.

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::tasks::Tasks;
use agent_store::command::{
    AclBuiltin, AclCommand, AclDraft, AclPolicyFields, AclReference, AclTokenDraft, Command, NodeFields,
    PreparedQueryCommand, PreparedQueryFields, Registration, ServiceFields,
};
use futures_util::FutureExt;
use parking_lot::Mutex;
use shared_acl::{Access, AclTokens, DefaultPolicy, DownPolicy, Resource};
use shared_events::{MemberState, MemberStatus, Pool};
use tokio::sync::watch;
use uuid::Uuid;

use crate::acl::agent_tokens::AgentTokens;
use crate::acl::resolver::{AccessControl, AccessSettings};
use crate::backend::Backend;
use crate::requests::calls::health::ServiceHealth;
use crate::requests::wire::Response;
use crate::requests::{Error, Options, RateLimit, ReadOptions};
use crate::routing::server_pool::ServerPool;
use crate::testing::{Server, set, soon};

const TOKEN: &str = "0000000a-0000-0000-0000-000000000000";
const ID: Uuid = Uuid::from_u128(10 << 96);

fn access(down_policy: DownPolicy, tasks: &Tasks) -> AccessControl {
    let settings =
        AccessSettings { default_policy: DefaultPolicy::Deny, down_policy, ttl: Duration::ZERO, needs_list: false };
    let tokens = AclTokens { agent_master: "master".to_owned(), ..AclTokens::default() };
    AccessControl::new(Some(settings), AgentTokens::new(&tokens), "two", "dc1", tasks)
}

struct Cluster {
    server: Server,
    members: watch::Sender<Arc<Vec<MemberState>>>,
    member: MemberState,
    /// The error with which the server answers everything, in the words of one of Consul's.
    error: Arc<Mutex<Option<&'static str>>>,
}

impl Cluster {
    /// A server that knows one token, which may write the keys below `a/`.
    async fn open() -> Self {
        let server = Server::alone().await;
        let policy = AclPolicyFields {
            id: ID,
            name: "p".to_owned(),
            rules: r#"key_prefix "a/" { policy = "write" }"#.to_owned(),
            ..AclPolicyFields::default()
        };
        let grants = AclDraft { policies: vec![AclReference::Id(ID)], ..AclDraft::default() };
        let token = AclTokenDraft { accessor: ID, secret: TOKEN.into(), grants, ..AclTokenDraft::default() };
        for command in [
            AclCommand::AddBuiltin(AclBuiltin::AnonymousToken),
            AclCommand::CreatePolicy(policy),
            AclCommand::CreateToken(token),
        ] {
            server.backend.write(command.into()).await.expect("written");
        }
        let secured = Backend::server(
            server.raft.clone(),
            server.watches.clone(),
            ServerPool::empty(&server.tasks),
            Options::default(),
            access(DownPolicy::Deny, &server.tasks),
        );
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("bound").port().to_string();
        let limits = agent_rpc::Limits { handshake: Duration::from_secs(5), connections_per_address_max: 0 };
        let error = Arc::new(Mutex::new(None));
        let text = Arc::clone(&error);
        let answer = secured.handler();
        let handler: agent_rpc::Handler = Arc::new(move |call| match *text.lock() {
            Some(text) => {
                let response = Response::from(crate::requests::classify_consul_error(text).error().clone());
                std::future::ready(Ok(payload::encode(&response))).boxed()
            }
            None => answer(call),
        });
        let handlers = [(agent_rpc::Service::Backend, handler)].into_iter().collect();
        agent_rpc::serve(listener, handlers, None, limits, Default::default(), &server.tasks);
        let tags =
            [("role", "consul"), ("dc", "dc1"), ("port", &port), ("id", "s"), ("impl", "quorate"), ("state", "7")];
        let member = MemberState {
            pool: Pool::Lan,
            name: "one".to_owned(),
            address: "127.0.0.1".to_owned(),
            port: 8301,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: tags
                .into_iter()
                .chain([("vsn", "2"), ("build", "1.8.7:")])
                .map(|(k, v)| (k.to_owned(), v.to_owned()))
                .collect(),
        };
        Self { server, members: watch::channel(Arc::new(vec![member.clone()])).0, member, error }
    }

    fn client(&self, down_policy: DownPolicy) -> Backend {
        let tasks = &self.server.tasks;
        let pool = agent_rpc::Pool::new(None, tasks);
        let servers = ServerPool::start(pool, self.members.subscribe(), "dc1".to_owned(), "seed".to_owned(), tasks);
        let options = Options { rpc_hold_timeout: Duration::from_millis(200), ..Options::default() };
        Backend::client(servers, options, access(down_policy, tasks))
    }

    /// Lets the server join or leave the pool, and waits until the client knows it.
    async fn set_reachable(&self, is_reachable: bool, client: &Backend) {
        self.members.send_replace(Arc::new(if is_reachable { vec![self.member.clone()] } else { Vec::new() }));
        soon(async {
            while client.knows_servers() != is_reachable {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

/// Whether the token may write a key on this client, or the text of the error.
async fn decision(client: &Backend, token: &str) -> String {
    match client.with_token(token).authorizer().await {
        Ok(token) => token.allows(Resource::Key, "a/b", Access::Write).to_string(),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn the_rate_limit_does_not_bring_in_the_down_policy() {
    let cluster = Cluster::open().await;
    for policy in [DownPolicy::ExtendCache, DownPolicy::Deny, DownPolicy::Allow] {
        let client = cluster.client(policy);
        cluster.set_reachable(true, &client).await;
        client.set_rate_limit(RateLimit { per_second: Some(0.001), burst: 1 });
        assert_eq!(decision(&client, "nobody").await, "ACL not found", "{policy:?}");
        assert_eq!(decision(&client, TOKEN).await, "RPC rate limit exceeded", "{policy:?}");
    }
    cluster.server.end().await;
}

#[tokio::test]
async fn the_rate_limit_does_not_extend_a_remembered_token() {
    let cluster = Cluster::open().await;
    let client = cluster.client(DownPolicy::ExtendCache);
    cluster.set_reachable(true, &client).await;
    client.set_rate_limit(RateLimit { per_second: Some(0.001), burst: 1 });
    assert_eq!(decision(&client, TOKEN).await, "true");
    assert_eq!(decision(&client, TOKEN).await, "RPC rate limit exceeded");
    cluster.server.end().await;
}

const DOWN: &str = "Permission denied: no server resolves the token, and acl.down_policy is deny";
const UNRESOLVED: &str = "no server resolves the token, since none with the ACLs answers this agent: try again later";

#[tokio::test]
async fn a_client_without_servers_goes_by_its_down_policy() {
    let cluster = Cluster::open().await;
    let unknown = "ACL not found";
    for (policy, known, other) in [
        (DownPolicy::ExtendCache, "true", UNRESOLVED),
        (DownPolicy::AsyncCache, "true", UNRESOLVED),
        (DownPolicy::Deny, DOWN, DOWN),
        (DownPolicy::Allow, "true", "true"),
    ] {
        let client = cluster.client(policy);
        cluster.set_reachable(true, &client).await;
        assert_eq!(decision(&client, TOKEN).await, "true", "{policy:?}");
        assert_eq!(decision(&client, "").await, "false", "{policy:?}");
        assert_eq!(decision(&client, "nobody").await, unknown, "{policy:?}");
        cluster.set_reachable(false, &client).await;
        assert_eq!(decision(&client, TOKEN).await, known, "{policy:?}");
        assert_eq!(decision(&client, "nobody").await, other, "{policy:?}");
        let of_agent = client.with_token("master").authorizer().await.expect("known without servers");
        assert!(of_agent.allows(Resource::Agent, "two", Access::Write), "{policy:?}");
        assert!(!of_agent.allows(Resource::Agent, "one", Access::Read), "{policy:?}");
    }
    cluster.server.end().await;
}

#[tokio::test]
async fn a_server_judges_what_a_client_forwards() {
    let cluster = Cluster::open().await;
    let client = cluster.client(DownPolicy::Allow);
    cluster.set_reachable(true, &client).await;
    let write = async |token: &str, key: &str| match client.with_token(token).write(set(key, "v")).await {
        Ok(_) => String::new(),
        Err(error) => error.to_string(),
    };
    assert_eq!(write(TOKEN, "a/b").await, "");
    let denial = format!("Permission denied: token with AccessorID '{ID}' lacks permission 'key:write' on \"b\"");
    assert_eq!(write(TOKEN, "b").await, format!("rpc error making call: {denial}"));
    assert!(write("", "a/b").await.starts_with("rpc error making call: Permission denied: anonymous token lacks"));
    let unknown = format!("rpc error making call: {}", Error::not_bootstrapped());
    assert_eq!(write("nobody", "a/b").await, unknown);
    // The token that only the agent knows has no permissions elsewhere.
    assert_eq!(write("master", "a/b").await, unknown);
    // An agent has no more permissions than its token.
    assert!(client.write(set("a/b", "v")).await.is_err());
    cluster.server.backend.write(AclCommand::DeleteToken { accessor: ID }.into()).await.expect("written");
    assert_eq!(write(TOKEN, "a/b").await, unknown);
    cluster.server.end().await;
}

#[tokio::test]
async fn only_an_outage_brings_in_the_down_policy() {
    let cluster = Cluster::open().await;
    let unknown = "ACL not found";
    let limit = "rate limit exceeded, try again later or against a different server";
    for (text, policy, known, other) in [
        ("token does not exist: ACL not found", DownPolicy::ExtendCache, unknown, unknown),
        ("token does not exist: ACL not found", DownPolicy::Allow, unknown, unknown),
        ("No cluster leader", DownPolicy::ExtendCache, "true", UNRESOLVED),
        ("No cluster leader", DownPolicy::Allow, "true", "true"),
        (limit, DownPolicy::ExtendCache, "true", limit),
        (limit, DownPolicy::Allow, "true", limit),
        ("something new", DownPolicy::Allow, "true", "something new"),
        ("something new", DownPolicy::Deny, DOWN, DOWN),
    ] {
        let client = cluster.client(policy);
        cluster.set_reachable(true, &client).await;
        assert_eq!(decision(&client, TOKEN).await, "true");
        *cluster.error.lock() = Some(text);
        for (token, expected) in [(TOKEN, known), ("nobody", other)] {
            let found = decision(&client, token).await;
            assert!(found.ends_with(expected), "{text}, {policy:?}, {token}: {found}");
        }
        *cluster.error.lock() = None;
    }
    cluster.server.end().await;
}

#[test]
fn an_unresolved_token_stays_one_on_both_wires_and_from_the_previous_release() {
    let previous = Error::AclNotFound(Some("no server resolves the token, since none answers: ACL not found".into()));
    for sent in [Error::TokenUnresolved, previous] {
        let by_consul_rpc = crate::requests::classify_consul_error(&sent.to_string()).error().clone();
        let by_own_rpc = Response::from(sent).into_result().map(drop).expect_err("a failure");
        for error in [by_consul_rpc, by_own_rpc] {
            assert!(error.is_token_unresolved() && error.is_outage() && !error.is_denied(), "{error:?}");
        }
    }
}

#[tokio::test]
async fn a_template_delegates_its_token_only_for_what_it_selects() {
    let cluster = Cluster::open().await;
    let write = async |command: Command| cluster.server.backend.write(command).await.expect("written");
    let rules = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#.to_owned();
    let policy = AclPolicyFields { id: ID, name: "p".to_owned(), rules, ..AclPolicyFields::default() };
    write(AclCommand::UpdatePolicy(policy).into()).await;
    for (id, name, tag) in [("w1", "web", "open"), ("w2", "web", "closed"), ("v", "vault", "open")] {
        let service = ServiceFields { id: id.into(), name: name.into(), tags: vec![tag.into()], ..Default::default() };
        let node = NodeFields { name: "n".to_owned(), ..NodeFields::default() };
        write(Registration { node, service: Some(service), ..Registration::default() }.into()).await;
    }
    let mut query = PreparedQueryFields { id: ID, name: "open-".into(), token: TOKEN.into(), ..Default::default() };
    (query.template.kind, query.template.regexp) = ("name_prefix_match".into(), "^open-(?:all-)?(web)$".into());
    (query.service.service, query.service.tags) = ("${match(1)}".into(), Some(vec!["open".into()]));
    write(Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(query.clone())))).await;
    let client = cluster.client(DownPolicy::Deny);
    cluster.set_reachable(true, &client).await;
    for (name, service, expected) in [
        ("open-all-web", "web", vec!["w1"]),
        ("", "web", vec![]),
        ("", "vault", vec![]),
        ("open-web", "vault", vec![]),
        ("open-vault", "vault", vec![]),
    ] {
        let found = match client.executing(&query, name).call(ServiceHealth::of(service), ReadOptions::default()).await
        {
            Ok(reply) => reply.answer,
            Err(error) if matches!(error.origin(), Error::AclNotFound(_)) => Vec::new(),
            other => panic!("{other:?}"),
        };
        assert_eq!(found.iter().map(|one| &one.service.fields.id).collect::<Vec<_>>(), expected, "{name} {service}");
    }
    cluster.server.end().await;
}
