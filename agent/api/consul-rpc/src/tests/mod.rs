//! The bytes of genuine clients, and of peers that violate the protocol.

mod arguments;
mod internal_grpc;
mod public_api;
mod replication;

use std::net::SocketAddr;
use std::time::Duration;

use agent_backend::acl::agent_tokens::AgentTokens;
use agent_backend::testing::{PATIENCE, Server, soon};
use agent_backend::{AccessControl, AccessSettings, Options, ServerPool};
use agent_rpc::Limits;
use agent_rpc::msgpack::{Json, decode, encode};
use agent_store::command::{AclBuiltin, AclCommand};
use agent_swim::timing::Timing;
use agent_tls::settings::TlsInterface;
use agent_tls::testing::{Files, open};
use agent_tls::{Certificates, Outgoing, RpcClient};
use bytes::BytesMut;
use serde_json::{Value, json};
use shared_acl::{AclTokens, DefaultPolicy, DownPolicy};
use shared_events::Pool;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio_rustls::TlsConnector;

use super::connection::{ReadError, read_message};
use super::*;

struct Fixture {
    server: Server,
    context: Context,
}

fn install_handlers(backend: &Backend) {
    let local = backend.local_server().expect("a server");
    agent_login::install(local);
    agent_snapshots::install(local);
    agent_backend::server::session_timers::SessionTimers::default().install(local);
}

impl Fixture {
    async fn new() -> Self {
        let server = Server::alone().await;
        let options = agent_gossip::Options {
            keyring: agent_gossip::keyring::Keyring::new(Vec::new(), true, true),
            coordinates: true,
            pool: Pool::Lan,
            name: "one".to_owned(),
            bind: ([127, 0, 0, 1], 0).into(),
            also_bind: Vec::new(),
            advertise: [127, 0, 0, 1].into(),
            advertise_port: 0,
            tags: Default::default(),
            timing: Timing::lan(),
            server: true,
            admission: None,
            membership: None,
            has_join_addresses: false,
            standing: None,
            catalog: None,
            snapshot: None,
            keyring_file: None,
            serf_events: mpsc::channel(1).0,
        };
        let lan = Gossip::open(options, &server.tasks, mpsc::channel(1).0).await.expect("a pool on loopback");
        let context = Context {
            audit: None,
            backend: server.backend.clone(),
            lan,
            datacenter: "dc1".to_owned(),
            cache: agent_cache::AgentCache::new(usize::MAX, false),
            feeds: Some(Default::default()),
            no_mesh: Default::default(),
            certificates: Default::default(),
        };
        install_handlers(&context.backend);
        Self { server, context }
    }

    fn enable_access_control(&mut self, default_policy: DefaultPolicy) {
        let settings = AccessSettings {
            default_policy,
            down_policy: DownPolicy::ExtendCache,
            ttl: Duration::from_secs(30),
            needs_list: false,
        };
        let server = &self.server;
        let tokens = AgentTokens::new(&AclTokens::default());
        self.context.backend = Backend::server(
            server.raft.clone(),
            server.watches.clone(),
            ServerPool::empty(&server.tasks),
            Options::default(),
            AccessControl::new(Some(settings), tokens, "one", "dc1", &server.tasks),
        );
        install_handlers(&self.context.backend);
    }

    /// Starts a server whose ACLs deny by default, and whose token `root` may do everything.
    async fn with_root_token() -> Self {
        let mut fixture = Self::new().await;
        let root = AclBuiltin::MasterToken { accessor: uuid::Uuid::new_v4(), secret: "root".into() };
        for builtin in [AclBuiltin::ManagementPolicy, root] {
            fixture.server.backend.write(AclCommand::AddBuiltin(builtin).into()).await.expect("written");
        }
        fixture.enable_access_control(DefaultPolicy::Deny);
        fixture
    }

    async fn as_root(&self, method: &str, mut arguments: Value) -> Value {
        arguments["Token"] = "root".into();
        self.call(method, arguments).await.expect(method)
    }

    async fn call(&self, method: &str, arguments: Value) -> Result<Value, String> {
        let mut all = json!({"Datacenter": "dc1"});
        all.as_object_mut().expect("an object").extend(arguments.as_object().expect("an object").clone());
        let answer = soon(call(&self.context, method, encode(&all).into())).await.map_err(|error| error.to_string())?;
        Ok(decode::<Json>(&answer).expect("MessagePack").0)
    }

    async fn register(&self, service: Value) {
        let definition = json!({"Node": "cli1", "Address": "10.0.0.1", "Service": service});
        assert_eq!(self.call("Catalog.Register", definition).await, Ok(json!({})));
    }

    /// Serves connections on a new port. A connection has the time `handshake` to send the byte that names its
    /// protocol.
    async fn listen(&self, handshake: Duration, certificates: Certificates) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let handler = handler(self.context.clone(), &self.server.tasks);
        let limits = Limits { handshake, connections_per_address_max: 0 };
        agent_rpc::serve(listener, Vec::new(), Some(handler), limits, certificates, &self.server.tasks);
        address
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.bytes().filter(u8::is_ascii_hexdigit).collect();
    hex::decode(digits).expect("hexadecimal")
}

/// Sends bytes, and returns the given number of bytes of the answer; fewer if the connection ends.
async fn exchange(address: SocketAddr, request: &[u8], length: u64) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    stream.write_all(request).await.expect("sent");
    let mut answer = Vec::new();
    // The error is ignored, because a reset ends the connection just as well as a close.
    let _ = soon((&mut stream).take(length).read_to_end(&mut answer)).await;
    answer
}

/// `Status.Ping`, as Consul 1.8.7 sends and answers it.
const PING: &str = "82a353657101ad536572766963654d6574686f64ab5374617475732e50696e67 80";
const PONG: &str = "83a54572726f72a0a353657101ad536572766963654d6574686f64ab5374617475732e50696e67 80";

/// Returns the bytes with which a client opens a connection and a stream and calls `Status.Ping`, and the bytes that
/// the server must answer.
fn first_bytes() -> (Vec<u8>, Vec<u8>) {
    let opened = "04 000100010000000100000000 000000000000000100000021";
    let accepted = "000100020000000100000000";
    (bytes(&[opened, PING].concat()), bytes(&[accepted, "000000000000000100000028", PONG].concat()))
}

#[tokio::test]
async fn a_genuine_connection_is_answered_byte_for_byte() {
    let fixture = Fixture::new().await;
    let address = fixture.listen(PATIENCE, Certificates::default()).await;
    let (request, expected) = first_bytes();
    assert_eq!(exchange(address, &request, expected.len() as u64).await, expected);
    fixture.server.end().await;
}

#[tokio::test]
async fn a_server_that_demands_tls_refuses_plain_clients() {
    let fixture = Fixture::new().await;
    let files = Files::new();
    let agent = files.interface("server.dc1.consul", 0);
    let certificates = open(&TlsInterface { verify_incoming: true, verify_outgoing: true, ..agent }).expect("loaded");
    let address = fixture.listen(PATIENCE, certificates.clone()).await;
    let (request, expected) = first_bytes();
    assert_eq!(exchange(address, &request, 1_000).await, b"");
    let Outgoing::Always(RpcClient { config, name, .. }) = certificates.outgoing() else { panic!("no certificate") };
    let mut stream = TcpStream::connect(address).await.expect("connected");
    // The byte 3 announces a TLS handshake on the RPC port.
    stream.write_all(b"\x03").await.expect("sent");
    let mut stream = soon(TlsConnector::from(config).connect(name, stream)).await.expect("a handshake");
    stream.write_all(&request).await.expect("sent");
    let mut answer = vec![0; expected.len()];
    soon(stream.read_exact(&mut answer)).await.expect("an answer");
    assert_eq!(answer, expected);
    fixture.server.end().await;
}

#[tokio::test(start_paused = true)]
async fn answers_that_nobody_reads_end_the_stream() {
    let fixture = Fixture::new().await;
    let (mut client, stream) = tokio::io::duplex(256);
    let memory = Arc::new(Semaphore::new(0));
    let link = agent_rpc::YamuxLink::default();
    let served = connection::serve_stream(stream, &link, ([127, 0, 0, 1], 1).into(), &fixture.context, &memory);
    let calls = async { while client.write_all(&bytes(PING)).await.is_ok() {} };
    tokio::join!(served, calls);
    fixture.server.end().await;
}

#[tokio::test]
async fn a_call_with_too_many_values_is_not_decoded() {
    let memory = Arc::new(Semaphore::new(1_000));
    for (count, expected) in [(100_000, Ok(())), (200_000, Err(ReadError::TooLarge))] {
        let list = encode(&vec![0_u8; count]);
        let mut stream = &list[..];
        let mut received = BytesMut::new();
        let mut permits = Vec::new();
        let read = read_message(&mut stream, &mut received, &memory, &mut permits, false).await;
        assert_eq!(read.map(drop), expected);
    }
}

#[tokio::test]
async fn connections_that_say_nothing_or_another_protocol_are_closed() {
    let fixture = Fixture::new().await;
    let address = fixture.listen(Duration::from_millis(200), Certificates::default()).await;
    for request in [&b""[..], b"\x00\x80", b"\x01", b"\x02", b"\x07", b"\x04not frames of yamux", b"\x05\xc1"] {
        let answer = exchange(address, request, 1_000).await;
        // On invalid frames the server may send at most yamux's 12-byte "go away" frame.
        assert!(answer.len() <= 12, "{request:?}: {answer:?}");
    }
    fixture.server.end().await;
}

/// A request to each method that is not of the service mesh, from a client of Consul 1.8.7.
const RECORDED: &str = include_str!("../golden/consul-1.8.7.txt");

/// The recorded requests that fail here, with their errors. They need IDs from the recorded cluster, or state that the
/// leader's background tasks create. All other recorded requests succeed.
const REFUSED: &[(&str, &str)] = &[
    ("ACL.RoleResolve", "ACL not found"),
    ("ACL.TokenClone", "ACL not found"),
    ("Operator.AutopilotGetConfiguration", "autopilot config not initialized yet"),
    ("Operator.ServerHealth", "No cluster leader"),
    ("PreparedQuery.Execute", "Query not found"),
    ("PreparedQuery.Get", "Query not found"),
    ("Session.Apply", "Missing check 'serfHealth' registration"),
];

#[tokio::test]
async fn recorded_requests_are_understood() {
    let mut fixture = Fixture::new().await;
    for what in [AclBuiltin::ManagementPolicy, AclBuiltin::AnonymousToken] {
        fixture.server.backend.write(AclCommand::AddBuiltin(what).into()).await.expect("written");
    }
    fixture.enable_access_control(DefaultPolicy::Allow);
    let root = fixture.call("ACL.BootstrapTokens", json!({})).await.expect("a token")["SecretID"].clone();
    let token =
        json!({"SecretID": "11111111-1111-1111-1111-111111111111", "Policies": [{"Name": "global-management"}]});
    let created = fixture.call("ACL.TokenSet", json!({"Token": root, "Create": true, "ACLToken": token})).await;
    created.expect("the token of the recording");
    // `Health.ServiceNodes` blocks until this service has an index above 12.
    for port in 1..=12 {
        fixture.register(json!({"ID": "web", "Service": "web", "Port": port})).await;
    }
    let mut refused = Vec::new();
    for line in RECORDED.lines() {
        let (method, arguments) = line.split_once(' ').expect("a method and its arguments");
        match soon(call(&fixture.context, method, bytes(arguments).into())).await {
            Ok(reply) => assert!(decode::<Json>(&reply).is_ok(), "{method}: {reply:?}"),
            Err(error) => refused.push((method, error.to_string())),
        }
    }
    assert_eq!(refused.iter().map(|(method, error)| (*method, error.as_str())).collect::<Vec<_>>(), REFUSED);
    fixture.server.end().await;
}

/// The registration of a node by Consul 1.8.7.
const REGISTRATION: &str = "8da741646472657373ac3137322e32302e32302e3131a5436865636bc0a6436865636b73c0ab43726561746549
    6e64657800aa4461746163656e746572a3646331a24944da002436393438643563332d363839382d633263612d343732392d64663865383733
    6236643564ab4d6f64696679496e64657800a44e6f6465a4636c6931a84e6f64654d65746181b6636f6e73756c2d6e6574776f726b2d736567
    6d656e74a0a753657276696365c0ae536b69704e6f6465557064617465c2af54616767656441646472657373657384a86c616e5f69707634ac
    3137322e32302e32302e3131a377616eac3137322e32302e32302e3131a877616e5f69707634ac3137322e32302e32302e3131a36c616eac31
    37322e32302e32302e3131a5546f6b656ea0";

#[tokio::test]
async fn what_a_client_registered_comes_back_exactly() {
    let fixture = Fixture::new().await;
    let registered = call(&fixture.context, "Catalog.Register", bytes(REGISTRATION).into()).await;
    assert_eq!(registered.expect("registered"), vec![0x80]);
    let of_node = || fixture.call("Catalog.NodeServiceList", json!({"Node": "cli1"}));
    let node = of_node().await.expect("an answer");
    let address = "172.20.20.11";
    let addresses = json!({"lan": address, "wan": address, "lan_ipv4": address, "wan_ipv4": address});
    assert_eq!(node["NodeServices"]["Node"]["TaggedAddresses"], addresses);
    assert_eq!(node["NodeServices"]["Node"]["Meta"], json!({"consul-network-segment": ""}));
    assert_eq!(node["NodeServices"]["Services"], Value::Null);
    let service = |id: &str, changes: Value| {
        let mut service = json!({
            "Kind": "", "ID": id, "Service": "web", "Tags": null, "Address": "", "TaggedAddresses": {}, "Meta": null,
            "Port": 80, "Weights": {"Passing": 1, "Warning": 1}, "EnableTagOverride": false,
        });
        service.as_object_mut().expect("an object").extend(changes.as_object().expect("an object").clone());
        service
    };
    let proxy = json!({"DestinationServiceName": "web", "LocalServicePort": 80, "Config": {"a": 5, "b": {"c": [0.5]}}});
    for changes in [
        json!({}),
        json!({"Tags": [], "Meta": {}}),
        json!({"Tags": ["b", "a"], "Meta": {"k": "v"}, "EnableTagOverride": true, "Weights": {"Passing": 5, "Warning": 0}}),
        json!({"Kind": "connect-proxy", "Proxy": proxy}),
        json!({"Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "web", "Config": {}, "Upstreams": []}}),
        json!({"Connect": {"Native": true}}),
    ] {
        let expected = service("w", changes);
        fixture.register(expected.clone()).await;
        let found = of_node().await.expect("an answer")["NodeServices"]["Services"][0].clone();
        for (name, value) in expected.as_object().expect("an object") {
            let is_same = match (value, &found[name]) {
                // Compare only the proxy fields that were registered, because the reply may add fields with zero
                // values.
                (Value::Object(given), found) if name == "Proxy" => given.iter().all(|(name, of)| found[name] == *of),
                // Go reads a missing text as an empty one.
                (Value::String(given), Value::Null) => given.is_empty(),
                (value, found) => value == found,
            };
            assert!(is_same, "{name}: {value} and {}", found[name]);
        }
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn checks_have_the_tags_of_their_service_and_any_output() {
    let fixture = Fixture::new().await;
    let service = |tags: Value| json!({"ID": "w", "Service": "web", "Tags": tags, "Port": 80});
    for tags in [json!(null), json!([]), json!(["a"])] {
        fixture.register(service(tags.clone())).await;
        let check = json!({"Node": "cli1", "CheckID": "c", "ServiceID": "w", "Status": "passing"});
        let with_check = json!({"Node": "cli1", "Address": "10.0.0.1", "SkipNodeUpdate": true, "Check": check});
        assert_eq!(fixture.call("Catalog.Register", with_check).await, Ok(json!({})));
        let of_node = fixture.call("Health.NodeChecks", json!({"Node": "cli1"})).await.expect("an answer");
        let of_service = fixture.call("Health.ServiceNodes", json!({"ServiceName": "web"})).await.expect("an answer");
        assert_eq!(of_node["HealthChecks"][0]["ServiceTags"], tags);
        assert_eq!(of_service["Nodes"][0]["Checks"][0]["ServiceTags"], tags);
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn keys_sessions_and_transactions_work_as_over_http() {
    let fixture = Fixture::new().await;
    fixture.register(json!(null)).await;
    let session = json!({"Op": "create", "Session": {"Node": "cli1", "LockDelay": 0, "Behavior": "release"}});
    let id = fixture.call("Session.Apply", session).await.expect("a session");
    let apply = |op: &str, value: &str, session: &Value| json!({"Op": op, "DirEnt": {"Key": "k", "Value": value, "Flags": 7, "Session": session}});
    assert_eq!(fixture.call("KVS.Apply", apply("lock", "v", &id)).await, Ok(json!(true)));
    let entry = fixture.call("KVS.Get", json!({"Key": "k"})).await.expect("an answer");
    assert_eq!((&entry["Entries"][0]["Session"], &entry["Entries"][0]["Value"]), (&id, &json!("v")));
    assert_eq!(fixture.call("KVS.Apply", apply("unlock", "", &json!("nobody"))).await, Ok(json!(false)));
    assert_eq!(fixture.call("KVS.Apply", apply("lock", "", &json!(""))).await, Err("missing session".to_owned()));
    let operation = |verb: &str, key: &str| json!({"KV": {"Verb": verb, "DirEnt": {"Key": key, "Value": "x"}}});
    let both = json!({"Ops": [operation("set", "a"), operation("get", "a")]});
    let done = fixture.call("Txn.Apply", both).await.expect("an answer");
    assert_eq!((&done["Results"][1]["KV"]["Value"], &done["Errors"]), (&json!("x"), &Value::Null));
    let failed = fixture.call("Txn.Read", json!({"Ops": [operation("get", "none")]})).await.expect("an answer");
    assert_eq!((&failed["Results"], &failed["Errors"][0]["OpIndex"]), (&Value::Null, &json!(0)));
    let listed = fixture.call("KVS.ListKeys", json!({"Prefix": ""})).await.expect("an answer");
    assert_eq!(listed["Keys"], json!(["a", "k"]));
    fixture.server.end().await;
}

#[tokio::test]
async fn a_blocking_query_returns_with_the_change() {
    let fixture = Fixture::new().await;
    let first = fixture.call("KVS.Get", json!({"Key": "k"})).await.expect("an answer");
    assert_eq!((&first["Entries"], first["Index"].as_u64().is_some_and(|index| index >= 1)), (&Value::Null, true));
    let wait = fixture.call("KVS.Get", json!({"Key": "k", "MinQueryIndex": first["Index"], "MaxQueryTime": 0}));
    let change = async {
        fixture.server.waiting(1).await;
        fixture.call("KVS.Apply", json!({"Op": "set", "DirEnt": {"Key": "k", "Value": "v"}})).await
    };
    let (found, changed) = tokio::join!(wait, change);
    assert_eq!((found.expect("an answer")["Entries"][0]["Value"].clone(), changed), (json!("v"), Ok(json!(false))));
    fixture.server.end().await;
}

#[tokio::test]
async fn refusals_have_the_texts_that_clients_look_for() {
    let fixture = Fixture::new().await;
    for (method, arguments, text) in [
        ("Nonsense.Method", json!({}), "rpc: can't find method Nonsense.Method"),
        ("ConnectCA.Roots", json!({}), "Connect must be enabled in order to use this endpoint"),
        ("ACL.TokenRead", json!({}), "ACL support disabled"),
        ("PreparedQuery.Execute", json!({"QueryIDOrName": "none"}), "Query not found"),
        ("Catalog.Register", json!({"Node": ""}), "Must provide node"),
        ("Catalog.ListNodes", json!({"Filter": "Bogus == 1"}), "Failed to create boolean expression evaluator: "),
    ] {
        let error = fixture.call(method, arguments).await.expect_err(method);
        assert!(error.starts_with(text), "{method}: {error}");
    }
    fixture.server.end().await;
}

#[tokio::test(start_paused = true)]
async fn incomplete_and_too_large_calls_end_the_stream() {
    let read = async |sent: &[u8], is_open: bool| {
        let (mut client, mut stream) = tokio::io::duplex(1 << 20);
        client.write_all(sent).await.expect("sent");
        let kept = is_open.then_some(client);
        let memory = Arc::new(Semaphore::new(1));
        let read = read_message(&mut stream, &mut BytesMut::new(), &memory, &mut Vec::new(), false).await;
        drop(kept);
        read.map(|message| message.map(|message| message.len()))
    };
    assert_eq!(read(b"\x80rest", true).await, Ok(Some(1)));
    assert_eq!(read(b"\x81\xa1a", true).await, Err(ReadError::Stalled));
    assert_eq!(read(b"\x81\xa1a", false).await, Err(ReadError::Cut));
    assert_eq!(read(b"\xc1", true).await, Err(ReadError::Garbage));
    let large = encode(&"x".repeat(100_000));
    assert_eq!(read(&large, true).await, Ok(Some(large.len())));
    assert_eq!(read(&encode(&"x".repeat(300_000)), true).await, Err(ReadError::TooLarge));
}

#[tokio::test]
async fn the_raft_configuration_needs_the_right_to_read_as_operator() {
    let mut fixture = Fixture::new().await;
    fixture.enable_access_control(DefaultPolicy::Deny);
    for token in ["", "unknown"] {
        let answer = fixture.call("Operator.RaftGetConfiguration", json!({"Token": token})).await;
        assert!(answer.is_err(), "{token}: {answer:?}");
    }
    assert!(fixture.call("Status.Peers", json!({})).await.is_ok());
    fixture.server.end().await;
}

#[tokio::test]
async fn a_named_port_out_of_range_is_refused() {
    let fixture = Fixture::new().await;
    let service = json!({"Service": "web", "Ports": [{"Name": "http", "Port": 70_000, "Default": true}]});
    let answer = fixture.call("Catalog.Register", json!({"Node": "n", "Address": "a", "Service": service})).await;
    assert!(answer.expect_err("refused").starts_with("Invalid Port"));
    fixture.server.end().await;
}

#[tokio::test]
async fn no_token_is_of_an_authentication_method() {
    let mut fixture = Fixture::new().await;
    for what in [AclBuiltin::ManagementPolicy, AclBuiltin::AnonymousToken] {
        fixture.server.backend.write(AclCommand::AddBuiltin(what).into()).await.expect("written");
    }
    fixture.enable_access_control(DefaultPolicy::Deny);
    let token = fixture.call("ACL.BootstrapTokens", json!({})).await.expect("a token")["SecretID"].clone();
    let listed = fixture.call("ACL.TokenList", json!({"Token": token, "AuthMethod": "m"})).await;
    assert_eq!(listed.expect("a list")["Tokens"], json!([]));
    let both = fixture.call("ACL.TokenList", json!({"Token": token, "AuthMethod": "m", "Role": "r"})).await;
    assert!(both.expect_err("refused").starts_with("can only filter by one"));
    fixture.server.end().await;
}

#[tokio::test]
async fn the_refusal_to_write_a_config_entry_names_the_mesh() {
    let fixture = Fixture::new().await;
    for method in ["ConfigEntry.Apply", "ConfigEntry.Delete"] {
        let refusal = soon(call(&fixture.context, method, encode("service-defaults").into())).await.err();
        assert!(refusal.is_some_and(|error| error.to_string().contains("service mesh")), "{method}");
    }
}
