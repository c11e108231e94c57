//! Servers that are connected and not current: what they answer, and where their clients go.

use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::runtime::Runtime;

use crate::discovery::dig;
use crate::streaming::{gauge_with_token, index, is_streamed};
use crate::support::Lan;
use crate::support::single_server::{ACL, ROOT};
use crate::support::{Agent, Answer, SmallDisk, eventually, http_request, scratch, simulate, throughout};
use crate::tls::{STRICT, make_certificates, settings};

const PASSING: &str = "/v1/health/service/web?passing&token=root";
const ADDRESS: &str = "10.0.0.1";
const TOKEN_ACCESSOR: &str = "0b9a3c1e-44d2-4f6b-8a57-2f0e6d1c9b33";
const TOKEN: &str = "5e1f0a52-7a8c-4e0e-9d3c-0c8a1f1b7c11";
const DISK_MIB: u32 = 200;
const SETTINGS: &str = r#"-hcl=acl { tokens { initial_management = "root" dns = "root" } }
    limits { kv_max_value_size = 4194304 } autopilot { server_stabilization_time = "0s" cleanup_dead_servers = false }"#;

/// Starts an agent with its data in `dir/name/data`, on this host of a test network if given.
fn start(dir: &Path, name: &str, host: Option<(&Lan, usize)>, more: &[&str]) -> Agent {
    let home = dir.join(name);
    std::fs::create_dir_all(&home).unwrap();
    let node = format!("-node={name}");
    let data = format!("-data-dir={}", home.join("data").display());
    let arguments = [&[&node, &data, ACL, SETTINGS], more].concat();
    let Some(host) = host.map(|(lan, place)| &lan.hosts[place]) else { return Agent::start(&home, &arguments) };
    let agent = Agent::launch_at(host.address.clone(), Some(host), &home, &arguments);
    agent.wait_for_http();
    agent
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) {
    eventually(path, || agent.put(&format!("/v1/{path}?{ROOT}"), &body.to_string()), |it| it.status == 200);
}

fn join_flag(server: &Agent) -> String {
    format!("-retry-join={}", server.address)
}

fn wait_for_voters(server: &Agent, count: usize) {
    // `/v1/status/peers` lists learners too.
    let configuration = || server.get(&format!("/v1/operator/raft/configuration?{ROOT}")).body;
    eventually("the voters", configuration, |it| it.matches(r#""Voter":true"#).count() == count);
}

fn register(server: &Agent, status: &str) {
    let check = json!({"Name": "up", "ServiceID": "web", "Status": status});
    let body = json!({"Node": "ext", "Address": ADDRESS, "Service": {"ID": "web", "Service": "web"}, "Check": check});
    put(server, "catalog/register", &body);
}

/// Makes 17 writes of 4 MiB to this many keys: more than the segment that a server with a full disk has allocated.
fn fill_segment(leader: &Agent, keys: usize) {
    let value = "v".repeat(4 << 20);
    for key in (0..keys).cycle().take(17) {
        eventually("a write", || leader.put(&format!("/v1/kv/ballast{key}?{ROOT}"), &value).status, |it| *it == 200);
    }
}

fn gauge(agent: &Agent, name: &str) -> f64 {
    gauge_with_token(agent, "root", name)
}

fn last_contact(answer: &Answer) -> u64 {
    answer.header("x-consul-lastcontact").unwrap().parse().unwrap()
}

fn has_instance(answer: &Answer) -> bool {
    answer.body.contains(ADDRESS)
}

fn is_empty(answer: &Answer) -> bool {
    answer.body.trim() == "[]"
}

/// Starts a client, again and again until `server` is the first of its rotation.
fn client_streaming_from(server: &Agent, start: impl Fn(&str) -> Agent) -> Agent {
    let streams_there = |client: &Agent| {
        eventually("a view", || client.get(&format!("{PASSING}&cached")), |it| is_streamed(it) && has_instance(it));
        gauge(server, "grpc.server.streams") > 0.0
    };
    (0..60).map(|number| start(&format!("client{number}"))).find(streams_there).expect("a client of that server")
}

/// The subscription of a Consul client to the service `web`.
struct ConsulSubscription(Runtime, h2::RecvStream);

impl ConsulSubscription {
    #[expect(clippy::disallowed_methods, reason = "the connection ends with the runtime")]
    fn open(server: &Agent) -> Self {
        const GRPC: u8 = 8;
        const REQUEST: &[u8] = b"\0\0\0\0\x0d\x08\x01\x12\x03web\x1a\x04root";
        let runtime = Runtime::new().unwrap();
        let events = runtime.block_on(async {
            let mut socket = tokio::net::TcpStream::connect((&*server.address, 8300)).await.unwrap();
            socket.write_u8(GRPC).await.unwrap();
            let (mut requests, connection) = h2::client::handshake(socket).await.unwrap();
            tokio::spawn(connection);
            let head = hyper::Request::post("http://server/subscribe.StateChangeSubscription/Subscribe");
            let (response, mut body) = requests.send_request(head.body(()).unwrap(), false).unwrap();
            body.send_data(REQUEST.into(), true).unwrap();
            response.await.unwrap().into_body()
        });
        Self(runtime, events)
    }

    fn wait_for(&mut self, status: &str) {
        let Self(runtime, events) = self;
        let found = async {
            while !String::from_utf8_lossy(&events.data().await.expect("an event").unwrap()).contains(status) {}
        };
        runtime.block_on(async { tokio::time::timeout(Duration::from_secs(60), found).await }).expect(status);
    }
}

#[test]
#[ignore = "needs root"]
fn a_follower_that_applies_nothing_leaves_discovery_and_tokens_to_the_leader() {
    let scratch = scratch();
    let dir = scratch.path();
    let disk = SmallDisk::new(dir.join("full/data"), DISK_MIB);
    let leader = start(dir, "leader", None, &["-server", "-bootstrap"]);
    let join = join_flag(&leader);
    let [mut full, other] = ["full", "other"].map(|name| start(dir, name, None, &["-server", &join]));
    wait_for_voters(&leader, 3);
    let token = json!({"AccessorID": TOKEN_ACCESSOR, "SecretID": TOKEN, "Policies": [{"Name": "global-management"}]});
    put(&leader, "acl/token", &token);
    register(&leader, "passing");
    let client = client_streaming_from(&full, |name| start(dir, name, None, &[&join]));
    let mut subscription = ConsulSubscription::open(&full);
    subscription.wait_for("passing");
    let token_statuses = |agent: &Agent| {
        let paths = ["agent/self?", "catalog/nodes?stale", "catalog/services?cached", "catalog/nodes?max_stale=1h"];
        paths.map(|path| agent.get(&format!("/v1/{path}&token={TOKEN}")).status)
    };
    assert_eq!([&full, &client].map(token_statuses), [[200; 4]; 2]);
    assert_eq!(dig(&full, "web.service.consul A"), [ADDRESS]);
    let blocking = format!("{PASSING}&index={}", index(&full.get(&format!("{PASSING}&cached"))));
    std::thread::scope(|scope| {
        let wait_at = |agent, mode: &str| {
            let path = format!("{blocking}&{mode}");
            scope.spawn(move || Agent::get(agent, &path))
        };
        let at_client = ["", "cached", "max_stale=1s", "stale&near=_agent"].map(|mode| wait_at(&client, mode));
        // Identical queries share one watch.
        let at_server = ["cached", "max_stale=1h", "max_stale=1h", "max_stale=1h"].map(|mode| wait_at(&full, mode));
        let on_own_state = wait_at(&full, "stale");
        disk.fill();
        fill_segment(&leader, 1);
        let deletion = format!("DELETE /v1/acl/token/{TOKEN_ACCESSOR}?{ROOT}");
        assert_eq!(http_request(&leader.http(), &deletion, "", Duration::from_secs(60)).unwrap().status, 200);
        register(&leader, "critical");
        for (number, waiting) in at_client.into_iter().chain(at_server).enumerate() {
            let answer = waiting.join().unwrap();
            assert!(is_empty(&answer), "query {number}: {answer:?}");
        }
        let own = on_own_state.join().unwrap();
        assert!(has_instance(&own) && last_contact(&own) > 3_000, "{own:?}");
    });
    subscription.wait_for("critical");
    // The trailing server and the client cache a token for a second, and the feed of `?cached` keeps resolving this one.
    std::thread::sleep(Duration::from_millis(1_200));
    let check = |agent: &Agent| {
        assert_eq!(token_statuses(agent), [403; 4]);
        assert_eq!(dig(agent, "web.service.consul A"), [""; 0]);
        assert!(is_empty(&agent.get(&format!("{PASSING}&max_stale=1s"))));
    };
    check(&full);
    check(&client);
    disk.make_room();
    let is_current = |it: &Answer| is_empty(it) && last_contact(it) == 0;
    eventually("its own state", || full.get(&format!("{PASSING}&stale")), is_current);
    register(&leader, "warning");
    subscription.wait_for("warning");

    full.stop(Signal::KILL);
    register(&leader, "critical");
    full.start_again();
    check(&full);
    drop((leader, other));
    eventually("no leader", || full.get(&format!("{PASSING}&stale")), |it| last_contact(it) > 3_000);
    assert!(dig(&full, "consul.service.consul A").contains(&full.address));
}

#[test]
#[ignore = "needs root"]
fn a_new_server_answers_nothing_from_a_part_of_the_history() {
    let scratch = scratch();
    let dir = scratch.path();
    // The disk holds neither the whole log nor a snapshot of the state.
    let _disk = SmallDisk::new(dir.join("learner/data"), 66);
    let leader = start(dir, "leader", None, &["-server", "-bootstrap", "-hcl=autopilot { max_trailing_logs = 1 }"]);
    fill_segment(&leader, 17);
    register(&leader, "passing");
    let learner = start(dir, "learner", None, &["-server", &join_flag(&leader)]);
    eventually("a part of the log", || learner.get(&format!("/v1/agent/self?{ROOT}")).status, |it| *it == 200);
    let answers = || {
        let by_http = ["cached", "stale"].map(|mode| has_instance(&learner.get(&format!("{PASSING}&{mode}"))));
        (by_http, dig(&learner, "web.service.consul A") == [ADDRESS])
    };
    throughout(Duration::from_secs(3), "the instance", answers, |found| *found == ([true; 2], true));
    assert!(gauge(&learner, "raft.applied_index") < gauge(&leader, "raft.applied_index"));
}

#[test]
fn a_client_leaves_the_follower_of_a_leader_without_a_quorum() {
    simulate!();
    let scratch = scratch();
    let dir = scratch.path();
    let lan = Lan::new(6);
    let leader = start(dir, "s0", Some((&lan, 0)), &["-server", "-bootstrap"]);
    let join = join_flag(&leader);
    let others = [1, 2, 3, 4].map(|place| start(dir, &format!("s{place}"), Some((&lan, place)), &["-server", &join]));
    others.iter().for_each(|server| wait_for_voters(server, 5));
    register(&leader, "passing");
    let follower = &others[0];
    let client = start(dir, "client", Some((&lan, 5)), &[&join_flag(follower)]);
    eventually("the instance", || client.get(&format!("{PASSING}&stale")), has_instance);
    lan.part(&[5], &[2, 3, 4]);
    eventually("a server of the minority", || client.get(&format!("{PASSING}&stale")), has_instance);
    lan.heal();
    lan.part(&[0, 1], &[2, 3, 4]);
    register(&others[1], "critical");
    let stale = || follower.get(&format!("{PASSING}&stale"));
    let admits_it = |it: &Answer| last_contact(it) > 3_000 && it.header("x-consul-knownleader") == Some("false");
    eventually("the age", stale, admits_it);
    throughout(Duration::from_secs(5), "its own state", stale, |it| admits_it(it) && has_instance(it));
    eventually("the state of the majority", || client.get(&format!("{PASSING}&stale")), is_empty);
    lan.heal();
    eventually("a current state", stale, |it| is_empty(it) && last_contact(it) == 0);
}

/// Servers hold a request for longer than any test waits, unless its caller gives up first.
const LONG_HOLD: &str = r#"-hcl=performance { rpc_hold_timeout = "1h" }"#;
const SHORT_HOLD: &str = r#"-hcl=performance { rpc_hold_timeout = "200ms" }"#;

#[test]
fn the_survivor_answers_a_clients_stale_reads_beside_two_wiped_servers() {
    simulate!();
    let scratch = scratch();
    let dir = scratch.path();
    let survivor = start(dir, "survivor", None, &["-server", "-bootstrap", SHORT_HOLD]);
    let join = join_flag(&survivor);
    let mut wiped = ["s1", "s2"].map(|name| start(dir, name, None, &["-server", &join, LONG_HOLD]));
    wait_for_voters(&survivor, 3);
    register(&survivor, "passing");
    for server in &mut wiped {
        server.stop(Signal::KILL);
    }
    for (server, name) in wiped.iter_mut().zip(["s1", "s2"]) {
        std::fs::remove_dir_all(dir.join(name).join("data")).unwrap();
        server.start_again();
    }
    let stale = format!("{PASSING}&stale");
    eventually("no leader", || survivor.get(&stale), |it| last_contact(it) > 3_000);
    // A client begins with the first server that it learns of, or with a random one.
    for (number, server) in wiped.iter().chain([&survivor]).enumerate() {
        let client = start(dir, &format!("client{number}"), None, &[&join_flag(server)]);
        eventually("all servers", || client.log(), |log| log.matches("adding server").count() >= 3);
        for _ in 0..3 {
            assert!(has_instance(&client.get(&stale)));
            assert_eq!(dig(&client, "web.service.consul A"), [ADDRESS]);
        }
    }
}

#[test]
fn without_a_quorum_a_client_stays_with_the_newest_survivor() {
    simulate!();
    let scratch = scratch();
    let dir = scratch.path();
    let mut newest = start(dir, "newest", None, &["-server", "-bootstrap", SHORT_HOLD]);
    let join = join_flag(&newest);
    let [mut older, second, third, fourth] =
        ["older", "s2", "s3", "s4"].map(|name| start(dir, name, None, &["-server", &join, SHORT_HOLD]));
    wait_for_voters(&newest, 5);
    register(&newest, "critical");
    let stale = format!("{PASSING}&stale");
    let all_instances = "/v1/health/service/web?stale&token=root";
    eventually("the instance", || older.get(all_instances), has_instance);
    older.stop(Signal::KILL);
    // Let time pass, because states of about the same age count as equal.
    throughout(Duration::from_secs(3), "the old status", || newest.get(&stale), is_empty);
    register(&newest, "passing");
    // Write one more entry, because the commit index reaches the disk only with the next entry.
    put(&newest, "kv/next", &json!(1));
    // Stop the newest server, which would otherwise pass its log on to the older server.
    newest.stop(Signal::KILL);
    drop((second, third, fourth));
    newest.start_again();
    older.start_again();
    eventually("the older state", || older.get(&stale), is_empty);
    let client = start(dir, "client", None, &[&join_flag(&older), &join, SHORT_HOLD]);
    eventually("the newest state", || client.get(&stale), has_instance);
    for _ in 0..10 {
        assert_eq!(client.put(&format!("/v1/kv/key?{ROOT}"), "value").status, 500);
        assert!(has_instance(&client.get(&stale)));
        assert!(has_instance(&client.get(&format!("{PASSING}&cached"))));
        assert_eq!(dig(&client, "web.service.consul A"), [ADDRESS]);
    }
}

#[test]
fn a_client_resolves_its_first_token_over_a_slow_link() {
    simulate!();
    let scratch = scratch();
    let dir = scratch.path();
    make_certificates(dir);
    let tls = |kind| format!("-hcl={}", settings(dir, kind, STRICT));
    let lan = Lan::new(2);
    let server = start(dir, "server", Some((&lan, 0)), &["-server", "-bootstrap", &tls("server")]);
    register(&server, "passing");
    // With this delay the first call, which takes four round trips, lasts over two seconds.
    lan.worsen(0.0, Duration::from_millis(300));
    let client = start(dir, "client", Some((&lan, 1)), &[&join_flag(&server), &tls("client")]);
    eventually("the server", || client.log(), |log| log.contains("adding server"));
    let answer = client.get(&format!("{PASSING}&cached"));
    assert!(has_instance(&answer) && is_streamed(&answer), "{answer:?}\n{}", client.log());
    let configuration = client.get(&format!("/v1/operator/raft/configuration?{ROOT}")).json();
    assert!(configuration["Servers"][0]["LastIndex"].as_u64() > Some(0), "{configuration}");
    assert_eq!(client.get(&format!("/v1/coordinate/nodes?{ROOT}")).header("x-consul-knownleader"), Some("true"));
}
