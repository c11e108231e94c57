//! Measures locks, sessions, transactions and snapshots beside Consul, and the cost of tokens and TLS:
//! `QUORATE_REAL_CONSUL=PATH cargo bench -p agent --bench beside_consul [-- state|snapshot|security]`. Needs `wrk`.

#![expect(clippy::print_stdout, reason = "its result is what it prints")]

mod server;

use std::path::{Path, PathBuf};
use std::time::Instant;

use server::{Load, ROOT_TOKEN, Sample, Server};

/// Single rounds on a shared machine differ by a third.
const ROUNDS: usize = 21;
const SESSIONS: usize = 10_000;
const SNAPSHOT_KEYS: usize = 100_000;
const POLICIES: usize = 1_000;
const TOKENS: usize = 10_000;
/// The most operations of a transaction.
const OPERATIONS: usize = 64;

fn main() {
    let Some(consul) = std::env::var_os("QUORATE_REAL_CONSUL").map(PathBuf::from) else {
        return println!("did not run: QUORATE_REAL_CONSUL is not set");
    };
    let programs = [Path::new(env!("CARGO_BIN_EXE_agent")), &consul];
    let chosen: Vec<_> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let is_chosen = |name: &str| chosen.is_empty() || chosen.iter().any(|it| it == name);
    if is_chosen("state") {
        state(programs);
    }
    if is_chosen("snapshot") {
        programs.into_iter().for_each(snapshot);
    }
    if is_chosen("security") {
        programs.into_iter().for_each(security);
    }
}

/// Measures two loads in turn, and prints the medians of each and of the first's ratio to the second.
fn compare(name: &str, sides: [(&Server, &Load); 2]) {
    let rounds = [(); ROUNDS].map(|()| sides.map(|(server, load)| server.measure(load)));
    let medians = |figure: fn(Sample) -> f64| {
        let rounds = rounds.map(|[first, second]| [figure(first), figure(second), figure(first) / figure(second)]);
        [0, 1, 2].map(|column| {
            let mut values = rounds.map(|round| round[column]);
            values.sort_by(f64::total_cmp);
            values[ROUNDS / 2]
        })
    };
    let [first, second, ratio] = medians(|sample| sample.per_second);
    print!("{name:<28} {first:>7.0}/s {second:>7.0}/s {ratio:>6.2}x");
    let [first, second, ratio] = medians(|sample| sample.cpu_us);
    println!("    CPU {first:>6.1} us {second:>6.1} us {ratio:>5.2}x");
}

/// The value of a text field in a JSON object.
fn field(object: &str, name: &str) -> String {
    object.split('"').skip_while(|word| *word != name).nth(2).expect("the field").to_owned()
}

/// Sets the keys of the given batch. `value` is in base64.
fn transaction(batch: usize, value: &str) -> String {
    let set = |key| format!(r#"{{"KV":{{"Verb":"set","Key":"batch/{batch}/{key}","Value":"{value}"}}}}"#);
    format!("[{}]", (0..OPERATIONS).map(set).collect::<Vec<_>>().join(","))
}

fn state(programs: [&Path; 2]) {
    println!("Quorate against Consul");
    let [ours, theirs] = programs.map(|program| Server::start(program, ""));
    for ((name, our_load), (_, their_load)) in state_loads(&ours).iter().zip(&state_loads(&theirs)) {
        compare(name, [(&ours, our_load), (&theirs, their_load)]);
    }
}

/// Each cycle has two halves with different values, because a write that changes nothing is cheaper.
fn state_loads(server: &Server) -> [(&'static str, Load); 6] {
    let create = |_| field(&server.put("/v1/session/create", r#"{"TTL":"1h"}"#), "ID");
    let sessions: Vec<_> = (0..SESSIONS).map(create).collect();
    let cycle = |halves: [&str; 2], count, request: &dyn Fn(&str, usize) -> String| {
        let requests = halves.into_iter().flat_map(|half| (0..count).map(move |at| request(half, at))).collect();
        Load { requests, ..Load::default() }
    };
    let writes = cycle(["a", "b"], 1_000, &|value, at| format!("PUT /v1/kv/plain/{at} {}", value.repeat(256)));
    let lock = |verb: &str, at: usize| format!("PUT /v1/kv/lock/{at}?{verb}={} {verb}", sessions[at]);
    let locks = cycle(["acquire", "release"], 1_000, &lock);
    let renewals = cycle(["", ""], SESSIONS, &|_, at| format!("PUT /v1/session/renew/{}", sessions[at]));
    let batches = cycle(["YWFh", "YmJi"], 100, &|value, at| format!("PUT /v1/txn {}", transaction(at, value)));
    let as_go = |load: &Load| Load { header: Some("Accept-Encoding: gzip".to_owned()), ..load.clone() };
    [
        ("plain writes", writes),
        ("locks, with gzip", as_go(&locks)),
        ("locks", locks),
        ("renewals, with gzip", as_go(&renewals)),
        ("renewals", renewals),
        ("transactions", batches),
    ]
}

#[expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
fn snapshot(program: &Path) {
    println!("{}", program.display());
    let server = Server::start(program, "");
    for batch in 0..SNAPSHOT_KEYS.div_ceil(OPERATIONS) {
        server.put("/v1/txn", &transaction(batch, &format!("{batch:04}").repeat(85)));
    }
    for verb in ["save", "restore"].repeat(3) {
        let start = Instant::now();
        let (before, peak) = server.memory_during(|| server.snapshot(verb));
        println!("snapshot {verb:<8} {:>5.2} s, memory {before} MiB, at most {peak}", start.elapsed().as_secs_f64());
    }
}

fn security(program: &Path) {
    println!("{} against itself without tokens and TLS", program.display());
    let acl = format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{ROOT_TOKEN}" }} }}"#);
    let (open, closed) = (Server::start(program, ""), Server::start(program, &acl));
    for server in [&open, &closed] {
        server.put("/v1/kv/0/small", &"v".repeat(256));
        server.put("/v1/kv/0/large", &"v".repeat(37_500));
    }
    let read = |key: &str| Load { requests: vec![format!("GET /v1/kv/0/{key}")], ..Load::default() };
    let create_token = |at: usize| {
        if at < POLICIES {
            let rules = format!(r#"key_prefix "{at}/" {{ policy = "read" }}"#);
            closed.put("/v1/acl/policy", &format!(r#"{{"Name":"p{at}","Rules":{rules:?}}}"#));
        }
        field(&closed.put("/v1/acl/token", &format!(r#"{{"Policies":[{{"Name":"p{}"}}]}}"#, at % POLICIES)), "SecretID")
    };
    let with_token = Load { header: Some(format!("X-Consul-Token: {}", create_token(0))), ..read("small") };
    compare("a token", [(&closed, &with_token), (&open, &read("small"))]);
    (1..TOKENS).map(create_token).for_each(drop);
    compare("one of 10,000 tokens", [(&closed, &with_token), (&open, &read("small"))]);
    for (name, key) in [("HTTPS", "small"), ("HTTPS, 50 KB", "large")] {
        compare(name, [(&open, &Load { is_https: true, ..read(key) }), (&open, &read(key))]);
    }
}
