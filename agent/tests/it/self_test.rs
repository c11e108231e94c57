//! `/v1/agent/self-test`: the probes of working and broken paths, the recent log, the requests in `Misses`, and the
//! answers of DNS.

use std::io::Write;
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use shared_api::self_test::{DNS_PATH, DNS_SERVICES_MAX, DnsAnswer, Miss, Outcome, PATH, Path, SelfTest};
use shared_events::consul_server::REPLACED_SERVICE_MESSAGE;

use crate::discovery::dig;
use crate::support::namespaces::Namespaces;
use crate::support::real_consul::{RealConsul, program};
use crate::support::single_server::{self, ACCESSOR, ACL, ROOT, SECRET};
use crate::support::{Agent, eventually, scratch, simulate};

const ALL_PATHS: [Path; 4] = [Path::Rpc, Path::GossipUdp, Path::GossipTcp, Path::CatalogSync];

fn test_at(agent: &Agent, target: &str) -> SelfTest {
    serde_json::from_value(agent.get(target).json()).expect("a self-test")
}

fn self_test(agent: &Agent) -> SelfTest {
    test_at(agent, &format!("{PATH}?{ROOT}"))
}

fn working(test: &SelfTest) -> Vec<Path> {
    test.probes.iter().filter(|it| it.error.is_none() && it.milliseconds.is_some()).map(|it| it.path).collect()
}

fn error(test: &SelfTest, path: Path) -> &str {
    test.probes.iter().filter(|probe| probe.path == path).find_map(|probe| probe.error.as_deref()).unwrap_or_default()
}

#[track_caller]
fn wait_until_well(client: &Agent) -> SelfTest {
    eventually("all paths work", || self_test(client), |test| working(test) == ALL_PATHS)
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) {
    let answer = agent.put(&format!("{path}?{ROOT}"), &body.to_string());
    assert_eq!(answer.status, 200, "{answer:?}");
}

fn create_token(server: &Agent, rules: &str) {
    put(server, "/v1/acl/policy", &json!({"Name": "test", "Rules": rules}));
    put(server, "/v1/acl/token", &json!({"AccessorID": ACCESSOR, "SecretID": SECRET, "Policies": [{"Name": "test"}]}));
}

fn metric(agent: &Agent, name: &str) -> u32 {
    let text = agent.get(&format!("/v1/agent/metrics?format=prometheus&{ROOT}")).body;
    text.lines().filter_map(|line| line.strip_prefix(name)?.rsplit(' ').next()?.parse::<u32>().ok()).sum()
}

#[test]
fn a_client_tests_its_paths_and_relays_the_test_of_a_server() {
    simulate!();
    const KEY: &str = "-encrypt=pUqJrVyVRj5jsiYEkM/tFQ==";
    const REQUESTS: u32 = 20;
    let dirs = [scratch(), scratch()];
    let server = single_server::server(dirs[0].path(), &[KEY]);
    let client = single_server::client(dirs[1].path(), &server, &[KEY, "-dns-port=-1"]);
    let test = wait_until_well(&client);
    assert_eq!(test.probes[0].node, "one");
    assert_eq!(test.probes[0].address, format!("{}:8300", server.address));
    let relayed = || test_at(&client, "/v1/node/one/agent/self-test");
    assert_eq!(eventually("the server's paths", relayed, |test| working(test) == ALL_PATHS[1..]).node, "one");
    assert_eq!(client.get(&format!("{DNS_PATH}?service=consul")).status, 501);
    let resolve = || client.get("/v1/node/one/agent/self-test/dns?service=consul").json();
    eventually("the server's DNS", resolve, |answers| answers[0]["Addresses"] == 1);

    let runs_before = metric(&client, "quorate_self_test_runs");
    std::thread::scope(|scope| (0..REQUESTS).for_each(|_| drop(scope.spawn(|| self_test(&client)))));
    assert!(runs_before > 0 && metric(&client, "quorate_self_test_runs") < runs_before + REQUESTS / 2);
    let log = client.log() + &server.log();
    assert!(!log.contains("[ERROR]"), "{log}");

    drop(server);
    eventually("no servers", || self_test(&client), |test| error(test, Path::Rpc) == "No known Consul servers");
}

#[test]
#[ignore = "needs root"]
fn a_blocked_port_fails_only_its_own_path() {
    let lan = Namespaces::new(2);
    let dirs = [scratch(), scratch()];
    let start = |at: usize, more: &[&str]| {
        let host = &lan.hosts[at];
        let agent = Agent::launch_at(host.address.clone(), Some(host), dirs[at].path(), more);
        agent.wait_for_http();
        agent
    };
    let data = |at: usize| format!("-data-dir={}", dirs[at].path().join("data").display());
    let server = start(0, &["-node=one", "-server", "-bootstrap", &data(0)]);
    let client = start(1, &["-node=two", "-retry-join", &server.address, &data(1)]);
    wait_until_well(&client);
    for (path, protocol, port) in
        [(Path::GossipUdp, "17", "8301"), (Path::GossipTcp, "6", "8301"), (Path::Rpc, "6", "8300")]
    {
        let rule = |verb: &str| {
            let arguments = ["rule", verb, "ipproto", protocol, "dport", port, "prohibit"];
            assert!(lan.hosts[1].within(|| Command::new("ip").args(arguments).status()).expect("ip runs").success());
        };
        rule("add");
        let fails_alone =
            |test: &SelfTest| ALL_PATHS[..3].iter().all(|it| error(test, *it).is_empty() == (*it != path));
        eventually(&format!("{path:?} fails"), || self_test(&client), fails_alone);
        rule("delete");
    }
}

#[test]
#[ignore = "needs a real Consul"]
fn a_consul_server_answers_all_probes() {
    let server = RealConsul::start(&program());
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    wait_until_well(&Agent::start(dir.path(), &["-node=two", &data, "-retry-join", &server.ip]));
}

#[test]
fn the_sync_names_a_denied_service_and_a_deleted_agent_token() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = single_server::server_with_acls(dirs[0].path());
    create_token(&server, r#"node "two" { policy = "write" } agent "two" { policy = "read" }"#);
    let config = format!(r#"-hcl=acl {{ tokens {{ agent = "{SECRET}" }} }} service {{ name = "web" }}"#);
    let client = single_server::client(dirs[1].path(), &server, &[ACL, &config]);
    assert_eq!(client.get(PATH).status, 403);
    assert_eq!(metric(&client, "quorate_self_test_runs"), 0);

    let sync_error = || error(&self_test(&client), Path::CatalogSync).to_owned();
    eventually("a denial", sync_error, |it| it.starts_with("service 'web': ") && it.contains("Permission denied"));
    put(&client, "/v1/agent/service/register", &json!({"Name": "web"}));
    wait_until_well(&client);

    let restricted = test_at(&client, &format!("{PATH}?token={SECRET}"));
    let shown: Vec<_> = restricted.probes.iter().map(|probe| (probe.path, probe.node.as_str())).collect();
    assert_eq!(shown, [(Path::Rpc, ""), (Path::CatalogSync, "")]);

    single_server::run(&server, &format!("acl token delete -id {ACCESSOR}"));
    eventually("the deleted token", sync_error, |it| it == "agent token: ACL not found");
}

#[test]
fn deregistering_a_service_with_a_check_under_its_own_token_is_no_failure() {
    simulate!();
    let dir = scratch();
    let server = single_server::server_with_acls(dir.path());
    put(&server, "/v1/agent/token/agent", &json!({"Token": "root"}));
    create_token(&server, r#"service "web" { policy = "write" }"#);
    let web = json!({"Name": "web", "Check": {"TTL": "1h"}}).to_string();
    eventually("a first sync", || self_test(&server), |test| working(test) == [Path::CatalogSync]);
    assert_eq!(server.put(&format!("/v1/agent/service/register?token={SECRET}"), &web).status, 200);
    assert_eq!(server.put(&format!("/v1/agent/service/deregister/web?token={SECRET}"), "").status, 200);
    let log = eventually("the removal", || server.log(), |log| log.contains("Deregistered check"));
    assert!(!log.contains("Unknown check"), "{log}");
}

#[test]
fn a_caller_that_hangs_up_is_not_logged_as_a_shutdown() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = single_server::server(dirs[0].path(), &[]);
    let client = single_server::client(
        dirs[1].path(),
        &server,
        &["-log-level=debug", "-hcl=gossip_lan { suspicion_mult = 100 }"],
    );
    server.signal(Signal::STOP);
    let request = b"GET /v1/catalog/services?index=9999 HTTP/1.1\r\nHost: localhost\r\n\r\n";
    TcpStream::connect(client.http()).and_then(|mut stream| stream.write_all(request)).expect("a request is sent");
    let log = eventually("the end of the request", || client.log(), |log| log.contains("index=9999"));
    assert!(!log.contains("shutting down"), "{log}");
}

#[test]
fn the_log_has_warnings_and_errors_without_secrets_at_any_log_level() {
    simulate!();
    let dir = scratch();
    let limits = r#"-hcl=limits { request_limits { mode = "permissive" write_rate = 0.1 } }"#;
    let server = single_server::server(dir.path(), &["-log-level=err", limits]);
    (0..5).for_each(|_| put(&server, "/v1/kv/a", &json!(1)));
    assert_eq!(server.put("/v1/kv/a?cas=1&acquire=b&token=hush", "").status, 400);
    assert_eq!(server.put("/v1/agent/check/register", r#"{"Name": "a", "TTL": "hush"}"#).status, 400);
    let send = |port: u16| TcpStream::connect((&*server.address, port))?.write_all(b"GET / HTTP/1.0\r\n\r\n");
    send(8300).and_then(|()| send(8301)).expect("the ports are open");
    for (is_error, start) in [
        (false, "agent.server.rpc: RPC exceeded allowed rate limit"),
        (true, "agent.http: Request error: method=PUT url=/v1/kv/a?cas=1&acquire=b&token=<hidden> from=127."),
        (true, "agent.http: Request error: method=PUT url=/v1/agent/check/register"),
        (true, "agent.server.rpc: unrecognized RPC byte"),
        (true, "agent.server.memberlist.lan: memberlist: discarding an invalid message"),
    ] {
        let has_line =
            |test: &SelfTest| test.log.iter().any(|it| it.is_error == is_error && it.message.starts_with(start));
        eventually(start, || self_test(&server), has_line);
    }
    let log = server.log();
    assert!(!log.contains("[WARN]") && !log.contains("hush"), "{log}");
}

#[test]
fn a_service_that_is_removed_behind_the_agent_returns_with_a_warning() {
    simulate!();
    const WARNING: &str = "undoing a change of this node's services in the catalog";
    let dir = scratch();
    let server = single_server::server_with_acls(dir.path());
    put(&server, "/v1/agent/token/agent", &json!({"Token": "root"}));
    eventually("a first sync", || self_test(&server), |test| working(test) == [Path::CatalogSync]);
    put(&server, "/v1/agent/service/register", &json!({"Name": "web"}));
    put(&server, "/v1/agent/service/register", &json!({"Name": "db"}));
    assert!(!server.log().contains(WARNING), "{}", server.log());

    put(&server, "/v1/catalog/deregister", &json!({"Node": "one", "ServiceID": "web"}));
    // A new token causes a comparison with the catalog.
    put(&server, "/v1/agent/token/default", &json!({"Token": "root"}));
    let is_warning = |line: &str| line.contains(WARNING) && line.ends_with("service=web others=0");
    eventually("the warning", || server.log(), |log| log.lines().any(is_warning));
    let conditions = server.get("/v1/operator/conditions?token=root").body;
    assert!(
        conditions.contains(r#""Type":"registration-undone","Severity":"warning","Subject":"web""#),
        "{conditions}"
    );
    eventually("the service", || server.get("/v1/catalog/service/web").json(), |rows| rows[0]["ServiceID"] == "web");
    put(&server, "/v1/agent/service/deregister/web", &json!({}));
    assert!(!server.get("/v1/operator/conditions?token=root").body.contains("registration-undone"));
}

#[test]
fn the_log_names_a_replaced_instance_and_an_expired_session() {
    simulate!();
    let dir = scratch();
    let server = single_server::server(dir.path(), &[r#"-hcl=session_ttl_min = "1s""#]);
    for address in ["192.0.2.1", "192.0.2.1", "192.0.2.2"] {
        put(&server, "/v1/agent/service/register", &json!({"Name": "web", "Address": address, "Port": 80}));
    }
    put(&server, "/v1/session/create", &json!({"Name": "cron", "TTL": "1s", "NodeChecks": []}));
    let expired = "not renewed in time, and released its locks: name=cron node=one ttl=1s others=0";
    let log = eventually("the end of the session", || server.log(), |log| log.contains(expired));
    let replaced: Vec<_> = log.lines().filter_map(|line| Some(line.split_once(REPLACED_SERVICE_MESSAGE)?.1)).collect();
    assert_eq!(replaced, [": service=web old=web@192.0.2.1:80 new=web@192.0.2.2:80"]);
}

#[test]
fn a_check_whose_body_never_ends_passes_with_a_warning() {
    simulate!();
    let dir = scratch();
    let server = single_server::server(dir.path(), &[]);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("an address"));
    put(&server, "/v1/agent/check/register", &json!({"Name": "web", "HTTP": url, "Interval": "1s", "Timeout": "2s"}));
    listener.set_nonblocking(true).expect("a mode");
    let mut open = Vec::new();
    let answer_and_read_log = || {
        if let Ok((mut stream, _)) = listener.accept() {
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n").expect("a head is sent");
            open.push(stream);
        }
        server.log()
    };
    eventually("the warning", answer_and_read_log, |log| log.contains("Check error while reading body: check=web"));
    eventually("the status", || server.get("/v1/agent/checks").json(), |checks| checks["web"]["Status"] == "passing");
}

#[test]
fn requests_that_get_nothing_are_kept_until_they_succeed() {
    simulate!();
    let dir = scratch();
    let server = single_server::server_with_acls(dir.path());
    create_token(&server, r#"agent "one" { policy = "read" } key_prefix "" { policy = "write" }"#);
    let get = |target: &str| server.get(&format!("{target}token={SECRET}")).status;
    assert_eq!([get("/v1/kv/a?"), get("/v1/kv/a?stale&"), get("/v1/kv/b?recursive=hush&")], [404; 3]);
    assert_eq!([get("/v1/health/service/consul?"), get(&format!("/v1/tokens/{SECRET}?"))], [200, 404]);
    assert_eq!(server.get(&format!("/v1/health/service/consul?tag=v2&{ROOT}")).body, "[]");
    assert_eq!(server.put(&format!("/v1/kv/c?cas=9&{ROOT}"), "").body, "false");
    assert_eq!([dig(&server, "Web.service.consul A"), dig(&server, "db A")], [[""; 0]; 2]);
    for target in ["catalog/service/consul?passing", "health/service/consul?passing"].repeat(2) {
        assert_eq!(server.get(&format!("/v1/{target}&{ROOT}")).status, 200);
    }
    assert_eq!(get("/v1/event/list?name=deploy&"), 200);
    // A caller without a token is not told that ACLs have hidden rows.
    assert_eq!(server.get("/v1/internal/ui/services").body, "[]");
    // Neither of the next two requests belongs in `Misses`: an empty list of critical checks is normal, and the refused
    // request is in the log.
    assert_eq!(server.get(&format!("/v1/health/state/critical?{ROOT}")).body, "[]");
    assert_eq!(get("/v1/acl/tokens?"), 403);

    let misses = |token: &str| -> Vec<String> {
        let test = test_at(&server, &format!("{PATH}?{token}"));
        let row = |it: &Miss| {
            let has_token = it.accessor_id == ACCESSOR;
            format!("{} {}?{} {:?} {} {} {has_token}", it.method, it.target, it.query, it.outcome, it.code, it.count)
        };
        test.misses.iter().rev().filter(|it| it.outcome != Outcome::Slow).map(row).collect()
    };
    let expected = [
        "GET /v1/kv/a? Empty 404 2 true",
        "GET /v1/kv/b?recursive Empty 404 1 true",
        "GET /v1/health/service/consul? Filtered 200 1 true",
        "GET /v1/tokens/*? Failed 404 1 false",
        "GET /v1/health/service/consul?tag=v2 Empty 200 1 false",
        "PUT /v1/kv/c?cas NoEffect 200 1 false",
        "DNS A web.service.consul.? Empty NXDOMAIN 1 false",
        "DNS A db.? Failed REFUSED 1 false",
        "GET /v1/catalog/service/consul?passing Ignored 200 2 false",
        "GET /v1/event/list?name=deploy Filtered 200 1 true",
        "GET /v1/internal/ui/services? Empty 200 1 false",
    ];
    assert_eq!(misses(ROOT), expected);
    assert!(misses(&format!("token={SECRET}")).iter().all(|row| row.ends_with("false")));

    put(&server, "/v1/kv/a", &json!(1));
    eventually("the end of the miss", || (get("/v1/kv/a?"), misses(ROOT)), |(_, rows)| *rows == expected[1..]);
}

#[test]
fn a_server_keeps_the_calls_that_it_has_denied_to_a_client() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = single_server::server_with_acls(dirs[0].path());
    create_token(&server, r#"node "two" { policy = "write" }"#);
    let client = single_server::client(dirs[1].path(), &server, &[ACL]);
    for token in ["unknown", SECRET] {
        eventually("a denial", || client.get(&format!("/v1/kv/a?token={token}")).status, |status| *status == 403);
    }
    let misses = self_test(&server).misses;
    let denials = misses.iter().filter(|miss| miss.method == "RPC" && miss.target.starts_with("KVS."));
    let denials: Vec<_> = denials.map(|miss| (miss.code.as_str(), miss.accessor_id.as_str())).collect();
    assert_eq!(denials, [("Permission denied", ACCESSOR), ("ACL not found", "")], "{misses:?}");

    assert_eq!(client.get(&format!("/v1/kv/b?token={SECRET}")).status, 403);
    let lacked: Vec<String> = self_test(&server).misses.into_iter().flat_map(|miss| miss.permissions).collect();
    let of_keys: Vec<&String> = lacked.iter().filter(|it| it.starts_with("key:")).collect();
    assert_eq!(of_keys, [r#"key:read "b""#, r#"key:read "a""#]);
}

#[test]
fn a_blocking_query_whose_caller_hangs_up_is_a_miss() {
    simulate!();
    let dir = scratch();
    let server = single_server::server(dir.path(), &[]);
    let request = b"GET /v1/kv/a?index=9999 HTTP/1.1\r\nHost: localhost\r\n\r\n";
    // The client closes the connection at once. The agent cannot tell that from a half-close, and so waits five seconds
    // before it counts the query as abandoned.
    TcpStream::connect(server.http()).and_then(|mut stream| stream.write_all(request)).expect("a request is sent");
    let is_abandoned = |miss: &Miss| miss.outcome == Outcome::Abandoned && miss.target == "/v1/kv/a";
    eventually("the miss", || self_test(&server).misses, |misses| misses.iter().any(is_abandoned));
}

#[test]
fn a_changed_file_is_named_until_a_reload_has_read_it() {
    simulate!();
    let dir = scratch();
    let file = dir.path().join("agent.hcl");
    std::fs::write(&file, "").expect("written");
    let server = single_server::server(dir.path(), &[&format!("-config-file={}", file.display())]);
    let unapplied = || {
        let test = self_test(&server);
        [test.changed_files, test.pending_restart].concat()
    };
    assert_eq!(unapplied(), [""; 0]);
    std::fs::write(&file, r#"domain = "example""#).expect("written");
    eventually("the file", unapplied, |names| *names == [file.display().to_string()]);
    put(&server, "/v1/agent/reload", &json!({}));
    eventually("the setting", unapplied, |names| *names == ["domain"]);
}

#[test]
fn dns_answers_with_its_own_token_and_leaves_no_trace() {
    simulate!();
    let dir = scratch();
    let recursor = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    recursor.set_nonblocking(true).expect("a mode");
    let recursor_flag = format!("-recursor={}", recursor.local_addr().expect("an address"));
    let tokens = format!(r#"-hcl=acl {{ tokens {{ initial_management = "root" dns = "{SECRET}" }} }}"#);
    let server = single_server::server(dir.path(), &[ACL, &tokens, &recursor_flag, "-domain=example"]);
    eventually("the first token", || server.get(&format!("/v1/acl/tokens?{ROOT}")).status, |status| *status == 200);
    let rules = ["agent", "node", "service"].map(|kind| format!(r#"{kind}_prefix "" {{ policy = "read" }} "#)).concat();
    create_token(&server, &(rules + r#"service "hidden" { policy = "deny" }"#));
    let web = ["127.0.0.1", "127.0.0.2", "127.0.0.3", "::1"].map(|address| ("web", address));
    let others = [("go.micro.auth", "127.0.0.1"), ("hidden", "127.0.0.1"), ("db", "db.invalid")];
    for (id, (name, address)) in web.into_iter().chain(others).enumerate() {
        let service = json!({"ID": id.to_string(), "Service": name, "Address": address, "Tags": ["v1"]});
        put(&server, "/v1/catalog/register", &json!({"Node": "ext", "Address": "127.0.0.1", "Service": service}));
    }
    let ask =
        |token: &str, names: &[&str]| server.get(&format!("{DNS_PATH}?{token}&service={}", names.join("&service=")));
    let resolve = |token: &str, names: &[&str]| -> Vec<String> {
        let answers: Vec<DnsAnswer> = serde_json::from_value(ask(token, names).json()).expect("answers");
        answers.iter().map(|it| format!("{} {} {:?}", it.code, it.addresses, it.aliases)).collect()
    };
    assert_eq!(resolve(ROOT, &["web", "db"]), ["NOERROR 4 []", r#"NOERROR 0 ["db.invalid."]"#]);
    assert_eq!(resolve(ROOT, &["go.micro.auth", "hidden", &"a".repeat(64)]), ["NXDOMAIN 0 []"; 3]);
    assert!(recursor.recv(&mut [0; 512]).is_err());
    assert!(!server.log().contains("agent.dns"), "{}", server.log());
    assert_eq!(metric(&server, "consul_dns_domain_query_count") + metric(&server, "quorate_dns_denied"), 0);

    let restricted = format!("token={SECRET}");
    put(&server, "/v1/agent/token/dns", &json!({"Token": "root"}));
    assert_eq!(resolve(ROOT, &["v1.hidden"]), ["NOERROR 1 []"]);
    assert_eq!(resolve(&restricted, &["v1.hidden"]), ["NXDOMAIN 0 []"]);
    assert_eq!(ask(&restricted, &["web", "hidden"]).status, 403);
    assert_eq!(ask(ROOT, &[]).status, 400);
    assert_eq!(ask(ROOT, &["web"; DNS_SERVICES_MAX + 1]).status, 400);
}
