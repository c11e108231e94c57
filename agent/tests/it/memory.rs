//! The largest requests, alone and together, against a server with a memory limit.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Agent, eventually, http_request_with, own_address, reserve_core, scratch};

const MASTER: &str = "5f0c11a2-0000-0000-0000-000000000001";
/// Limit of resident memory, above that of the idle server.
const GROWTH_MIB_MAX: u64 = 300;
/// Limit of allocations, which include the stacks of threads and memory that is never touched.
const LIMIT_MIB: u64 = 1_024;

/// A JSON text of up to `kib` in which `item` is repeated between `before` and `after`.
fn filled(before: &str, item: &str, after: &str, kib: usize) -> String {
    let count = ((kib << 10) - before.len() - after.len()) / (item.len() + 1);
    format!("{before}{}{after}", vec![item; count].join(","))
}

/// Each endpoint that reads a body, with its size limit in KiB and a list that its body may have.
const ENDPOINTS: &[(&str, usize, &str)] = &[
    ("PUT /v1/acl/policy", 1_024, "Datacenters"),
    ("PUT /v1/acl/role", 1_024, "Policies"),
    ("POST /v1/acl/rules/translate", 1_024, "key"),
    ("PUT /v1/acl/token", 1_024, "ServiceIdentities"),
    ("PUT /v1/agent/check/register", 1_024, "Args"),
    ("PUT /v1/agent/check/update/c", 1_024, "Output"),
    ("PUT /v1/agent/service/register", 1_024, "Checks"),
    ("PUT /v1/agent/token/dns", 64, "Token"),
    ("PUT /v1/catalog/deregister", 512, "Node"),
    ("PUT /v1/catalog/register", 512, "Checks"),
    ("PUT /v1/coordinate/update", 64, "Coord"),
    ("PUT /v1/event/fire/e", 64, "any"),
    ("POST /v1/internal/acl/authorize", 1_024, ""),
    ("PUT /v1/kv/large", 512, "any"),
    ("PUT /v1/operator/autopilot/configuration", 64, "any"),
    ("POST /v1/operator/keyring", 64, "Key"),
    ("POST /v1/query", 512, "Service"),
    ("PUT /v1/session/create", 64, "Checks"),
    ("PUT /v1/snapshot", 1_024, "any"),
    ("PUT /v1/txn", 512, ""),
];

/// Requests that are small and name something often, with a part of the answer to a management token.
fn expanding() -> Vec<(String, String, &'static str)> {
    let template = |name: String, regexp: String, service: String| json!({"Name": name, "Template": {"Type": "name_prefix_match", "Regexp": regexp}, "Service": {"Service": service}});
    let checks = |check: Value| vec![check; 5_000];
    let tree = json!({"KV": {"Verb": "get-tree", "Key": "tree/"}});
    let mut writing = vec![tree.clone(); 63];
    writing.push(json!({"KV": {"Verb": "set", "Key": "k"}}));
    let of_service: Vec<_> = (0..5_000).map(|id| json!({"CheckID": id.to_string(), "ServiceID": "s"})).collect();
    let service = json!({"Service": "s", "Tags": vec![""; 100_000]});
    let bodies = [
        ("POST /v1/query", template("n".repeat(200_000), String::new(), "${name.full}".repeat(20_000)), "limit"),
        ("POST /v1/query", template("n".repeat(1_000), String::new(), "${name.full}".repeat(40_000)), "limit"),
        ("POST /v1/query", template("n".to_owned(), "()".repeat(3_000), "s".to_owned()), "groups"),
        ("PUT /v1/txn", json!(vec![tree; 64]), "repeatedly"),
        ("PUT /v1/txn", json!(writing), "repeatedly"),
        (
            "PUT /v1/catalog/register",
            json!({"Node": "n", "Address": "a", "Service": service, "Checks": of_service}),
            "copy",
        ),
        (
            "PUT /v1/agent/service/register",
            json!({"Name": "n".repeat(500_000), "Checks": checks(json!({"TTL": "1h"}))}),
            "copy",
        ),
    ];
    let filter = format!("GET /v1/catalog/nodes?filter=Node+matches+%22{}%22", "()".repeat(3_000));
    let others = [(filter, String::new(), "one"), ("GET /v1/kv/tree/?recurse".to_owned(), String::new(), "tree/0")];
    bodies.into_iter().map(|(line, body, part)| (line.to_owned(), body.to_string(), part)).chain(others).collect()
}

#[test]
#[ignore = "slow"]
fn no_request_takes_a_server_over_its_memory_limit() {
    reserve_core();
    let dir = scratch();
    let acl = format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ master = "{MASTER}" }} }}"#);
    // Limit the allocator's arena: it would reserve the whole memory limit at the start, and leave nothing for the
    // stack of a new thread.
    let arena = vec![("MIMALLOC_ARENA_RESERVE", "64MiB".to_owned())];
    let agent =
        Agent::launch_in(arena, own_address(), None, dir.path(), &["-dev", "-node=one", "-log-level=warn", &acl]);
    agent.wait_for_http();
    let send = |line: &str, body: &str, token: &str| {
        let header = format!("X-Consul-Token: {token}\r\n");
        http_request_with(&agent.http(), line, &header, body, Duration::from_secs(120))
    };
    let value = "v".repeat(500_000);
    for at in 0..10 {
        let put = || send(&format!("PUT /v1/kv/tree/{at}"), &value, MASTER).map(|answer| answer.status).ok();
        eventually("a write", put, |status| *status == Some(200));
    }
    let idle = agent.peak_memory_mib();
    agent.limit_memory(LIMIT_MIB);
    let check = |line: &str| {
        let peak = agent.peak_memory_mib();
        let line = line.get(..60).unwrap_or(line);
        assert!(agent.try_get("/v1/status/leader").is_ok(), "{line} ended the server");
        assert!(peak <= idle + GROWTH_MIB_MAX, "{line}: from {idle} to {peak} MiB");
    };
    let together = |line: &str, body: &str, token: &str, count: usize| {
        // A request that is refused before its body is read may end with a broken connection.
        std::thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(|| send(line, body, token).is_ok()))));
        check(line);
    };
    for (line, body, part) in expanding() {
        let answer = send(&line, &body, MASTER).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert!(answer.body.contains(part), "{line}: {:.200}", answer.body);
        together(&line, &body, "", 8);
    }
    for (line, kib, list) in ENDPOINTS {
        let (before, after) = if list.is_empty() { ("[".to_owned(), "]") } else { (format!(r#"{{"{list}":["#), "]}") };
        for (item, token) in [("{}", MASTER), ("[0]", ""), (r#""""#, MASTER)] {
            together(line, &filled(&before, item, after, *kib), token, 1);
        }
    }
    together("PUT /v1/agent/service/register", &filled(r#"{"Name":"s","Tags":["#, r#""t""#, "]}", 1_024), "", 32);
    together("GET /v1/kv/tree/?recurse", "", MASTER, 64);
    println!("from {idle} to {} MiB", agent.peak_memory_mib());
}

#[test]
fn readers_that_pause_keep_no_other_from_a_large_response() {
    reserve_core();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let value = "v".repeat(500_000);
    (0..30).for_each(|at| assert_eq!(agent.put(&format!("/v1/kv/tree/{at}"), &value).status, 200));
    let whole = agent.get("/v1/kv/tree/?recurse").body;
    let pause = |_| {
        let mut stream = TcpStream::connect(agent.http()).expect("connected");
        stream.write_all(b"GET /v1/kv/tree/?recurse HTTP/1.1\r\nHost: x\r\n\r\n").expect("sent");
        stream.read_exact(&mut [0; 12]).expect("the response begins");
        stream
    };
    let _paused: Vec<_> = (0..8).map(pause).collect();
    // Test both HTTP implementations: `TE: trailers` makes the request go to hyper instead of the fast path.
    for header in ["", "TE: trailers\r\n"] {
        let answer = http_request_with(&agent.http(), "GET /v1/kv/tree/?recurse", header, "", Duration::from_secs(120));
        assert!(answer.is_ok_and(|answer| answer.status == 200 && answer.body == whole), "{header:?}");
    }
}
