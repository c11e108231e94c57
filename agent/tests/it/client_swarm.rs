//! HashiCorp's clients after their servers were replaced: all register again, then they are at rest.
//!
//! The clients are simulated. Each has an address and a connection of its own, and sends the calls of Consul 1.8.7 in
//! their order and rhythm. They are not in the gossip pool. Every build runs a few; `SLOW_TESTS=1` runs a thousand and
//! prints the figures of `assets/docs/testing.md`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use agent_rpc::msgpack::Scan;
use agent_runtime::clock;
use bytes::BytesMut;
use futures_util::StreamExt;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_yamux::{Config, Control, Session, StreamHandle};

use crate::support::{Agent, eventually, own_address, scratch};

/// A genuine client waits for an answer without a limit.
const ANSWER_MAX: Duration = Duration::from_secs(120);
/// Clients with the same service.
const INSTANCES: u32 = 10;

/// The rhythm of a client in seconds. Each pause is between the first and the second number.
struct Rhythm {
    /// Between the sight of a server and the registration.
    first_sync: (f64, f64),
    coordinate: (f64, f64),
    full_sync: (f64, f64),
    ping: (f64, f64),
}

/// Consul: in a pool of 1,000, the random part of the syncs is four times as long as in a small one.
const OF_A_THOUSAND: Rhythm =
    Rhythm { first_sync: (0.0, 12.0), coordinate: (15.6, 31.2), full_sync: (60.0, 300.0), ping: (120.0, 180.0) };
const HURRIED: Rhythm =
    Rhythm { first_sync: (0.0, 0.5), coordinate: (0.1, 0.5), full_sync: (0.2, 0.5), ping: (0.2, 0.5) };

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Header {
    error: String,
}

/// The part of all answers that the clients use.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Answer {
    index: u64,
}

/// A stream, on which one call follows the other.
struct Stream {
    handle: StreamHandle,
    received: BytesMut,
}

impl Stream {
    async fn open(control: &mut Control) -> Self {
        let handle = control.open_stream().await.expect("a stream");
        Self { handle, received: BytesMut::new() }
    }

    async fn call(&mut self, method: &str, arguments: &Value) -> Answer {
        let mut request = encode(&json!({"ServiceMethod": method, "Seq": 1}));
        request.extend(encode(arguments));
        self.handle.write_all(&request).await.expect("sent");
        let header: Header = self.document().await.expect("a header");
        assert_eq!(header.error, "", "{method} {arguments}");
        self.document().await.expect("a body")
    }

    async fn document<T: serde::de::DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut scan = Scan::default();
        loop {
            if let Some(end) = scan.end(&self.received).map_err(io::Error::other)? {
                return rmp_serde::from_slice(&self.received.split_to(end)).map_err(io::Error::other);
            }
            if self.handle.read_buf(&mut self.received).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

fn encode(document: &Value) -> Vec<u8> {
    rmp_serde::to_vec_named(document).expect("plain data")
}

struct Client {
    node: String,
    address: Ipv4Addr,
    service: String,
    /// The server that it has chosen.
    server: SocketAddr,
    rng: SmallRng,
}

/// A registered client with its connection.
struct Registered {
    client: Client,
    control: Control,
    stream: Stream,
    /// How long each call took.
    calls: Vec<Duration>,
    at: shared_time::Moment,
}

impl Client {
    fn new(number: u32, servers: &[Agent]) -> Self {
        let [_, _, high, low] = (number + 1).to_be_bytes();
        let server = &servers[number as usize % servers.len()].address;
        Self {
            node: format!("client-{number:04}"),
            address: Ipv4Addr::new(127, 254, high, low),
            service: format!("service-{}", number / INSTANCES),
            server: SocketAddr::new(server.parse().expect("an address"), 8300),
            rng: SmallRng::seed_from_u64(number.into()),
        }
    }

    async fn pause(&mut self, (least, most): (f64, f64)) {
        sleep(Duration::from_secs_f64(self.rng.random_range(least..most))).await;
    }

    fn question(&self) -> Value {
        json!({"Datacenter": "dc1", "Node": self.node, "AllowStale": true, "MaxStaleDuration": 2_000_000_000_u64})
    }

    /// A full sync with servers that know nothing of the client.
    async fn register(mut self, rhythm: &Rhythm, sessions: &mut JoinSet<()>) -> Registered {
        self.pause(rhythm.first_sync).await;
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.bind((self.address, 0).into()).expect("an address of its own");
        let mut connection = socket.connect(self.server).await.expect("connected");
        connection.write_all(b"\x04").await.expect("sent");
        let mut session = Session::new_client(connection, Config::default());
        let mut control = session.control();
        sessions.spawn(async move { while session.next().await.is_some() {} });

        let address = self.address.to_string();
        let node = |skip: bool, service: Value, check: Value| {
            json!({
                "Datacenter": "dc1", "ID": format!("{:08x}-0000-4000-8000-000000000000", self.address.to_bits()),
                "Node": self.node, "Address": address, "TaggedAddresses": {"lan": address, "wan": address},
                "NodeMeta": {"consul-network-segment": ""}, "SkipNodeUpdate": skip, "Service": service, "Check": check,
            })
        };
        let service = json!({
            "ID": self.service, "Service": self.service, "Port": 80, "Weights": {"Passing": 1, "Warning": 1},
        });
        let check = json!({
            "Node": self.node, "CheckID": format!("service:{}", self.service), "Name": "up", "Status": "passing",
            "ServiceID": self.service, "ServiceName": self.service,
        });
        let calls = [
            ("Catalog.NodeServiceList", self.question()),
            ("Health.NodeChecks", self.question()),
            ("Catalog.Register", node(false, Value::Null, Value::Null)),
            ("Catalog.Register", node(true, service, check)),
        ];
        let mut stream = Stream::open(&mut control).await;
        let mut took = Vec::new();
        for (method, arguments) in calls {
            let begun = clock::now();
            timeout(ANSWER_MAX, stream.call(method, &arguments)).await.expect("an answer");
            took.push(clock::now().since(begun));
        }
        Registered { client: self, control, stream, calls: took, at: clock::now() }
    }
}

impl Registered {
    /// Waits for changes of a service that does not change, and sends what an idle client sends. Returns only if the wait
    /// ended.
    async fn rest(self, rhythm: &Rhythm, calls: &std::sync::atomic::AtomicU64) {
        let Self { mut client, mut control, mut stream, .. } = self;
        let mut waiting = Stream::open(&mut control).await;
        let mut question = json!({"Datacenter": "dc1", "ServiceName": client.service});
        let index = waiting.call("Health.ServiceNodes", &question).await.index;
        question["MinQueryIndex"] = index.into();
        question["MaxQueryTime"] = 600_000_000_000_u64.into();
        let (own, nothing) = (client.question(), json!({}));
        let coordinate = json!({
            "Datacenter": "dc1", "Node": client.node,
            "Coord": {"Vec": [0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0], "Error": 1.5, "Adjustment": 0.0, "Height": 1e-5},
        });
        // The clients are at any point of their rhythm.
        let mut due =
            [rhythm.coordinate, rhythm.full_sync, rhythm.ping].map(|(_, most)| client.rng.random_range(0.0..most));
        let idle = async {
            loop {
                let (next, pause) = due.iter().copied().enumerate().min_by(|a, b| a.1.total_cmp(&b.1)).expect("three");
                sleep(Duration::from_secs_f64(pause)).await;
                due.iter_mut().for_each(|due| *due -= pause);
                let (methods, arguments, (least, most)) = match next {
                    0 => (&["Coordinate.Update"][..], &coordinate, rhythm.coordinate),
                    1 => (&["Catalog.NodeServiceList", "Health.NodeChecks"][..], &own, rhythm.full_sync),
                    _ => (&["Status.Ping"][..], &nothing, rhythm.ping),
                };
                due[next] = client.rng.random_range(least..most);
                for method in methods {
                    stream.call(method, arguments).await;
                    calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                }
            }
        };
        tokio::select! {
            _ = waiting.call("Health.ServiceNodes", &question) => {}
            () = idle => {}
        }
    }
}

/// Starts three servers that know nothing, and waits for a leader.
fn servers(dir: &std::path::Path) -> Vec<Agent> {
    let addresses: Vec<_> = (0..3).map(|_| own_address()).collect();
    let start = |(number, address): (usize, &String)| {
        let home = dir.join(format!("s{number}"));
        std::fs::create_dir(&home).expect("a directory");
        let mut more = vec!["-server".to_owned(), "-bootstrap-expect=3".to_owned(), format!("-node=s{number}")];
        more.push(format!("-data-dir={}", home.join("data").display()));
        more.push("-retry-interval=1s".to_owned());
        more.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
        Agent::launch_at(address.clone(), None, &home, &more.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let servers: Vec<_> = addresses.iter().enumerate().map(start).collect();
    for server in &servers {
        server.wait_for_http();
        eventually("a leader", || server.get("/v1/status/leader").body, |body| body.contains(":8300"));
    }
    let all = || servers[0].get("/v1/health/state/any?stale").json().as_array().map_or(0, Vec::len);
    eventually("all servers in the catalog", all, |count| *count == 3);
    servers
}

fn term(server: &Agent) -> String {
    server.get("/v1/agent/self").json()["Stats"]["raft"]["term"].to_string()
}

/// The share of a processor that each server took, in percent.
fn shares(servers: &[Agent], before: &[Duration], span: Duration) -> String {
    let share = |(server, before): (&Agent, &Duration)| {
        format!("{:.1}", 100.0 * (server.processor_time() - *before).as_secs_f64() / span.as_secs_f64())
    };
    servers.iter().zip(before).map(share).collect::<Vec<_>>().join(", ")
}

fn millis(sorted: &[Duration], share: usize) -> u128 {
    sorted[(sorted.len() - 1) * share / 100].as_millis()
}

#[test]
fn clients_of_replaced_servers_register_without_an_election() {
    let is_long = std::env::var_os("SLOW_TESTS").is_some();
    let (count, rhythm, rest) = match is_long {
        true => (1_000, &OF_A_THOUSAND, Duration::from_secs(60)),
        false => (50, &HURRIED, Duration::from_secs(1)),
    };
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).expect("the limit may be raised");
    let dir = scratch();
    let servers = servers(dir.path());
    let times = || servers.iter().map(Agent::processor_time).collect::<Vec<_>>();
    let (term_before, begun, before) = (term(&servers[0]), clock::now(), times());

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let register = (0..count).map(|number| {
            let client = Client::new(number, &servers);
            async move {
                let mut sessions = JoinSet::new();
                (client.register(rhythm, &mut sessions).await, sessions)
            }
        });
        let registered = futures_util::future::join_all(register).await;
        let last = registered.iter().map(|(client, _)| client.at.since(begun)).max().expect("clients");
        let mut calls: Vec<_> = registered.iter().flat_map(|(client, _)| client.calls.iter().copied()).collect();
        calls.sort_unstable();
        println!(
            "{count} clients registered within {:.1} s; a call took {} ms, of 100 one {} ms; % of a processor: {}",
            last.as_secs_f64(),
            millis(&calls, 50),
            millis(&calls, 99),
            shares(&servers, &before, last)
        );

        let calls = std::sync::atomic::AtomicU64::new(0);
        // The sessions end with it.
        let (clients, _sessions): (Vec<_>, Vec<_>) = registered.into_iter().unzip();
        let all =
            futures_util::future::select_all(clients.into_iter().map(|client| Box::pin(client.rest(rhythm, &calls))));
        let measure = async {
            // The first questions of all clients.
            sleep(rest / 6).await;
            let (begun, before, first) = (clock::now(), times(), calls.load(std::sync::atomic::Ordering::Relaxed));
            sleep(rest).await;
            let span = clock::now().since(begun);
            let sent = calls.load(std::sync::atomic::Ordering::Relaxed) - first;
            println!(
                "at rest: {:.0} calls/s; % of a processor: {}",
                sent as f64 / span.as_secs_f64(),
                shares(&servers, &before, span)
            );
        };
        tokio::select! {
            _ = all => panic!("a query returned although nothing had changed"),
            () = measure => {}
        }
    });
    let nodes = servers[0].get("/v1/catalog/nodes").json();
    assert_eq!(nodes.as_array().map(Vec::len), Some(count as usize + 3));
    assert_eq!(term(&servers[0]), term_before, "an election");
}
