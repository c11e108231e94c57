//! Plants marked secrets and names, uses every endpoint of the API's table as a careless program would, and searches
//! what the agents report about those requests to a limited token, and all that they write.
//! `console/tests/it/hidden_names` searches the responses to a limited token's own requests.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread::{JoinHandle, sleep};
use std::time::Duration;

use serde_json::{Value, json};

use crate::discovery::dig;
use crate::support::{Agent, Answer, eventually, http_request_with, scratch};

/// Each secret contains this word, and each name that the observer may not read contains [`NAME`].
const SECRET: &str = "hush";
const NAME: &str = "veiled";
/// The management token. It is not a UUID, so that nothing can recognise it by its form.
const ROOT: &str = "hush-root";
const OBSERVER: &str = "0b5e47e4-0000-0000-0000-000000000001";
const OBSERVER_RULES: &str = r#"
    agent_prefix "" { policy = "read" } operator = "read"
    node "client" { policy = "read" } node "server" { policy = "read" }
    session "client" { policy = "read" } service "web" { policy = "read" } key_prefix "web" { policy = "read" }
"#;
/// The endpoints that return log lines, which name whatever a request has named, as in Consul.
const LOG_STREAM: &str = "/v1/agent/monitor";
const SELF_TEST: &str = "/v1/agent/self-test";
/// The endpoint of the conditions. Their subjects and evidence say what the log says.
const CONDITIONS: &str = "/v1/operator/conditions";
const STREAMS: [&str; 3] = [LOG_STREAM, "/v1/agent/events", "/v1/agent/metrics/stream"];
/// The endpoints that report on the requests of other callers.
const REPORTS: [&str; 4] = [SELF_TEST, CONDITIONS, "/v1/operator/top", "/v1/agent/metrics?format=prometheus"];
/// The pause between two requests, since the agent records at most 32 failed or empty requests a second for its
/// self-test.
const MISS_INTERVAL: Duration = Duration::from_millis(35);

/// The places where a mark was found, with the text around it.
#[derive(Default)]
struct Leaks(BTreeSet<String>);

impl Leaks {
    fn search(&mut self, place: &str, text: &str, mark: &str) {
        for (at, _) in text.match_indices(mark) {
            let around = text.floor_char_boundary(at.saturating_sub(40))..text.floor_char_boundary(at + 20);
            self.0.insert(format!("{place}: {:?}", &text[around]));
        }
    }

    /// Searches what the observer gets for a request that names nothing hidden.
    fn search_reply(&mut self, line: &str, text: &str) {
        self.search(line, text, SECRET);
        if line.contains(LOG_STREAM) || line.contains(CONDITIONS) {
            return;
        }
        match serde_json::from_str::<Value>(text) {
            Ok(Value::Object(mut test)) if line.contains(SELF_TEST) => {
                test.remove("Log");
                self.search(line, &Value::Object(test).to_string(), NAME);
            }
            _ => self.search(line, text, NAME),
        }
    }

    fn observe(&mut self, agent: &Agent, line: &str) -> Answer {
        let answer = send(agent, line, OBSERVER, "");
        self.search_reply(line, &answer.body);
        self.search_reply(line, &format!("{:?}", answer.headers));
        answer
    }

    fn observe_reports(&mut self, agent: &Agent) {
        for report in REPORTS {
            assert_eq!(self.observe(agent, &format!("GET {report}")).status, 200, "{report}");
        }
    }

    /// Searches for secrets in the files that other users can read. A file is skipped if its own mode, or that of a
    /// directory above it, keeps other users out.
    fn search_open_files(&mut self, path: &Path) {
        let metadata = std::fs::metadata(path).expect("a file");
        if metadata.permissions().mode() & 0o077 == 0 {
            return;
        }
        if metadata.is_dir() {
            let entries = std::fs::read_dir(path).expect("a directory");
            entries.for_each(|entry| self.search_open_files(&entry.expect("an entry").path()));
        } else {
            self.search_file(path);
        }
    }

    fn search_file(&mut self, path: &Path) {
        let bytes = std::fs::read(path).expect("a file");
        self.search(&path.display().to_string(), &String::from_utf8_lossy(&bytes), SECRET);
    }
}

#[track_caller]
fn send(agent: &Agent, line: &str, token: &str, body: &str) -> Answer {
    let header = format!("X-Consul-Token: {token}\r\n");
    let answer = http_request_with(&agent.http(), line, &header, body, Duration::from_secs(60));
    answer.unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn start(home: &Path, more: &[&str]) -> Agent {
    std::fs::create_dir(home).expect("a directory");
    let config = format!(
        r#"-hcl=datacenter = "fra" primary_datacenter = "fra" data_dir = {data:?} log_level = "trace"
        acl {{ enabled = true default_policy = "deny" enable_token_persistence = true
               tokens {{ initial_management = {ROOT:?} agent = {ROOT:?} }} }}
        audit {{ enabled = true sink "file" {{ type = "file" format = "json" delivery_guarantee = "best-effort"
                                              path = {audit:?} }} }}"#,
        data = home.join("data"),
        audit = home.join("audit.json"),
    );
    Agent::start(home, &[&[config.as_str()], more].concat())
}

#[track_caller]
fn write(agent: &Agent, line: &str, body: &Value) -> Answer {
    eventually(line, || send(agent, line, ROOT, &body.to_string()), |answer| answer.status == 200)
}

fn plant(client: &Agent) {
    let check = json!({"Name": "veiled-check", "TTL": "1h"});
    let service = json!({"Name": "veiled-service", "Meta": {"password": "hush-meta"}, "Check": check});
    let external = json!({"Node": "veiled-node", "Address": "127.0.0.1", "Service": {"Service": "web"}});
    let query = json!({"Name": "veiled-query", "Token": ROOT, "Service": {"Service": "veiled-service"}});
    for (line, body) in [
        ("PUT /v1/kv/veiled/key", json!("hush-value")),
        ("PUT /v1/kv/veiled/key", json!("hush-second-value")),
        ("PUT /v1/kv/web", json!("open")),
        ("PUT /v1/agent/service/register", service),
        ("PUT /v1/agent/service/register", json!({"Name": "web"})),
        ("PUT /v1/agent/token/replication", json!({"Token": "hush-replication"})),
        ("PUT /v1/catalog/register", external),
        ("POST /v1/query", query),
        ("PUT /v1/event/fire/veiled-event", json!("hush-payload")),
        ("PUT /v1/acl/policy", json!({"Name": "veiled-policy"})),
        ("PUT /v1/acl/role", json!({"Name": "veiled-role"})),
        ("PUT /v1/acl/token", json!({"Description": "veiled-token"})),
    ] {
        write(client, line, &body);
    }
    let session = json!({"Name": "veiled-session", "Node": "veiled-node", "NodeChecks": []});
    let session = write(client, "PUT /v1/session/create", &session).json();
    write(client, &format!("PUT /v1/kv/veiled/lock?acquire={}", session["ID"].as_str().expect("an ID")), &json!(1));
}

/// Returns all that the observer gets from a stream until the agent stops.
fn follow(agent: &Agent, path: &str) -> JoinHandle<String> {
    let mut stream = TcpStream::connect(agent.http()).expect("a connection");
    let query = if path == LOG_STREAM { "?loglevel=trace" } else { "" };
    write!(stream, "GET {path}{query} HTTP/1.0\r\nX-Consul-Token: {OBSERVER}\r\n\r\n").expect("a request is sent");
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        // The agent is killed in the end, which may reset the connection.
        let _ = stream.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Returns the request line and path for each method of each endpoint, except streams, which never end, and
/// `/v1/agent/leave`, which stops the agent.
fn request_lines() -> impl Iterator<Item = (String, &'static str)> {
    let endpoints = agent_http::endpoints().filter(|(path, _)| !STREAMS.contains(path) && *path != "/v1/agent/leave");
    endpoints.flat_map(|(path, methods)| methods.iter().map(move |method| (format!("{method} {path}"), path)))
}

/// Returns URL endings for this path as a careless program would send them: with names that the observer may not read,
/// or with a token behind the wrong separator.
fn careless_endings(path: &str) -> Vec<String> {
    let query = format!("?tag={NAME}&name={NAME}&filter=Node%3D%3D{NAME}");
    let in_query = [query, format!("?tag=v1?token={ROOT}"), format!("?dc=fra?token={ROOT}"), format!("?token={ROOT}")];
    let (hidden, open) = match path {
        // An address with an invalid port is never looked up.
        "/v1/agent/join/" => ("veiled:port", "127.0.0.1:port"),
        _ => ("veiled-missing", "web"),
    };
    let name = if path.ends_with('/') { hidden } else { "" };
    let mut endings: Vec<String> = in_query.iter().map(|query| format!("{name}{query}")).collect();
    // Skip these paths, where a write would make the misplaced token part of a stored key or event name, which is the
    // caller's own data.
    let stores_name = ["/v1/kv/", "/v1/event/fire/"].contains(&path);
    if path.ends_with('/') && !stores_name {
        endings.extend([format!("{open}&token={ROOT}"), format!("{open}?tag=v1?token={ROOT}")]);
    }
    endings
}

fn act_carelessly(agent: &Agent, leaks: &mut Leaks) {
    // The metrics have only the five heaviest callers, so this caller comes first, and often.
    let heaviest = vec![format!("GET /v1/kv/web&token={ROOT}"); 20];
    let unrouted = ["GET /kv/veiled", "GET /v1/kv//veiled"].map(str::to_owned).to_vec();
    let with_endings = |(line, path)| Vec::from_iter(careless_endings(path).iter().map(|end| format!("{line}{end}")));
    let routed = request_lines().map(with_endings);
    for lines in [heaviest, unrouted].into_iter().chain(routed) {
        for line in &lines {
            send(agent, line, ROOT, "");
            sleep(MISS_INTERVAL);
        }
        leaks.observe_reports(agent);
    }
    for name in ["veiled.service.consul", "veiled.node.consul", "veiled.query.consul", "veiled.consul", "veiled"] {
        dig(agent, &format!("{name} A"));
        sleep(MISS_INTERVAL);
    }
    leaks.observe_reports(agent);
}

#[test]
#[ignore = "slow sweep"]
fn no_secret_or_hidden_name_reaches_a_limited_token_a_log_or_an_open_file() {
    let dir = scratch();
    let homes = ["server", "client"].map(|name| dir.path().join(name));
    let server = start(&homes[0], &["-node=server", "-server", "-bootstrap"]);
    let client = start(&homes[1], &["-node=client", "-retry-join", &server.address]);
    write(&client, "PUT /v1/acl/policy", &json!({"Name": "observer", "Rules": OBSERVER_RULES}));
    write(&client, "PUT /v1/acl/token", &json!({"SecretID": OBSERVER, "Policies": [{"Name": "observer"}]}));
    let streams: Vec<_> =
        [&server, &client].iter().flat_map(|it| STREAMS.map(|path| (path, follow(it, path)))).collect();
    plant(&client);

    let mut leaks = Leaks::default();
    act_carelessly(&client, &mut leaks);
    for agent in [&server, &client] {
        leaks.observe_reports(agent);
    }
    // Check that the agent keeps names at all, since otherwise the search for leaks would find nothing either.
    let miss_and_test = || {
        send(&client, "GET /v1/kv/veiled/last", ROOT, "");
        send(&client, &format!("GET {SELF_TEST}"), ROOT, "").body
    };
    eventually("the miss", miss_and_test, |test| test.contains("\"/v1/kv/veiled/last\""));
    drop((server, client));

    for (path, reader) in streams {
        let text = reader.join().expect("the stream is read");
        assert!(text.contains(" 200 OK\r\n"), "{path}: {text}");
        leaks.search_reply(path, &text);
    }
    for home in &homes {
        leaks.search_open_files(home);
        leaks.search_file(&home.join("agent.log"));
        leaks.search_file(&home.join("audit.json"));
    }
    assert!(leaks.0.is_empty(), "{} leaks:\n{}", leaks.0.len(), Vec::from_iter(leaks.0).join("\n"));
}
