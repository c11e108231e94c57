//! TLS between processes: a running cluster that switches to it, certificates that a reload takes over, and the
//! commands that make certificates and use them.

use std::path::Path;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use rustix::process::Signal;
use tokio::runtime::Runtime;

use crate::support::{
    Agent, Stream, eventually, http_request, leader_among, own_address, reserve_core, run_command, scratch, simulate,
};

/// Runs a command of the agent's program in this directory.
#[track_caller]
pub(crate) fn run(directory: &Path, line: &str, environment: &[(&str, &str)]) -> Output {
    run_command(directory, line.split_whitespace(), environment)
}

#[track_caller]
pub(crate) fn succeeds(directory: &Path, line: &str, environment: &[(&str, &str)]) -> String {
    let output = run(directory, line, environment);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Makes a CA with a certificate of each kind.
pub(crate) fn make_certificates(directory: &Path) {
    succeeds(directory, "tls ca create", &[]);
    for kind in ["server", "client", "cli"] {
        succeeds(directory, &format!("tls cert create -{kind}"), &[]);
    }
}

pub(crate) fn settings(directory: &Path, kind: &str, more: &str) -> String {
    let at = directory.display();
    format!(
        "ca_file = \"{at}/consul-agent-ca.pem\"\ncert_file = \"{at}/dc1-{kind}-consul-0.pem\"\n\
         key_file = \"{at}/dc1-{kind}-consul-0-key.pem\"\n{more}"
    )
}

const OUTGOING: &str = "verify_outgoing = true\nverify_server_hostname = true\n";
pub(crate) const STRICT: &str = "verify_incoming = true\nverify_outgoing = true\nverify_server_hostname = true\n";

/// Stops the writer thread when dropped, so that it also ends when the test fails.
pub(crate) struct EndsWriter<'a>(pub(crate) &'a AtomicBool);

impl Drop for EndsWriter<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes keys through the client until told to end, and counts them. Returns the answer to the first failed write.
pub(crate) fn write(client: &str, ends: &AtomicBool, written: &AtomicUsize) -> Option<String> {
    while !ends.load(Ordering::Relaxed) {
        let count = written.load(Ordering::Relaxed);
        let answer =
            http_request(client, &format!("PUT /v1/kv/{count}"), "x", Duration::from_secs(30)).expect("an answer");
        if answer.status != 200 || answer.body.trim() != "true" {
            return Some(format!("{} {}", answer.status, answer.body));
        }
        written.fetch_add(1, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(10));
    }
    None
}

/// Starts three servers with this configuration file, and waits for a leader.
pub(crate) fn start_servers(dir: &Path, config: &Path) -> Vec<Agent> {
    let addresses: Vec<_> = (0..3).map(|_| own_address()).collect();
    let start = |number: usize| {
        let home = dir.join(format!("s{number}"));
        std::fs::create_dir(&home).expect("a directory");
        let mut more = vec!["-server".to_owned(), "-bootstrap-expect=3".to_owned(), format!("-node=s{number}")];
        more.extend(["-retry-interval=1s".to_owned(), format!("-config-file={}", config.display())]);
        more.push(format!("-data-dir={}", home.join("data").display()));
        more.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
        let more: Vec<_> = more.iter().map(String::as_str).collect();
        Agent::launch_at(addresses[number].clone(), None, &home, &more)
    };
    let servers: Vec<_> = (0..3).map(start).collect();
    for server in &servers {
        server.wait_for_http();
        wait_for_any_leader(server);
    }
    servers
}

#[track_caller]
fn wait_for_any_leader(server: &Agent) {
    eventually("a leader", || server.get("/v1/status/leader").body, |body| body.contains(":8300"));
}

/// Starts a client of this server, with one more argument.
pub(crate) fn start_client(dir: &Path, name: &str, server: &Agent, more: &str) -> Agent {
    let home = dir.join(name);
    std::fs::create_dir(&home).expect("a directory");
    let data = format!("-data-dir={}", home.join("data").display());
    let node = format!("-node={name}");
    let join = format!("-retry-join={}", server.address);
    Agent::start(&home, &[&node, "-retry-interval=1s", more, &data, &join])
}

#[test]
fn a_running_cluster_switches_to_tls_server_by_server_without_a_failed_write() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = dir.path().join("agents.hcl");
    std::fs::write(&config, "").expect("written");
    let servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "client", &servers[0], &format!("-config-file={}", config.display()));
    eventually(
        "three servers",
        || client.get("/v1/agent/members").body,
        |body| body.matches("\"consul\"").count() >= 3,
    );
    let ends = AtomicBool::new(false);
    let written = AtomicUsize::new(0);
    let failed = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(&client.http(), &ends, &written));
        let guard = EndsWriter(&ends);
        // Switch to TLS in three stages: each agent first accepts TLS connections, then uses TLS for outgoing ones, and
        // finally requires it for incoming ones.
        for more in ["", OUTGOING, STRICT] {
            std::fs::write(&config, settings(dir.path(), "server", more)).expect("written");
            for agent in servers.iter().chain([&client]) {
                assert_eq!(agent.put("/v1/agent/reload", "").status, 200);
                // Let some writes pass before the next server is switched.
                let keys = || servers[0].get("/v1/kv/?keys").json().as_array().map_or(0, Vec::len);
                let before = keys();
                eventually("two more writes", keys, |now| *now >= before + 2 || writer.is_finished());
            }
        }
        drop(guard);
        writer.join().expect("the writer ends")
    });
    let count = written.into_inner();
    assert_eq!(failed, None, "after {count} writes");
    let listed = servers[0].get("/v1/kv/?keys").json().as_array().map(Vec::len);
    assert_eq!(listed, Some(count), "every acknowledged write is there");
    assert!(count > 20, "{count} writes");
    let plain = start_client(dir.path(), "plain", &servers[0], "-log-level=info");
    eventually("a refusal", || plain.get("/v1/kv/0").status, |status| *status == 500);
    let refused = "Non-TLS connection attempted with VerifyIncoming set";
    eventually("the reason", || servers.iter().map(Agent::log).collect::<String>(), |log| log.contains(refused));
}

#[test]
fn a_reload_that_turns_verification_off_is_warned_of() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = dir.path().join("agent.hcl");
    std::fs::write(&config, settings(dir.path(), "server", STRICT)).expect("written");
    let agent = Agent::start(dir.path(), &["-dev", &format!("-config-file={}", config.display())]);
    std::fs::write(&config, settings(dir.path(), "server", OUTGOING)).expect("written");
    assert_eq!(agent.put("/v1/agent/reload", "").status, 200);
    let log = eventually("the warning", || agent.log(), |log| log.contains("key=tls.https.verify_incoming"));
    assert!(log.contains("key=tls.internal_rpc.verify_incoming"), "{log}");
    assert!(!log.contains("key=tls.internal_rpc.verify_outgoing"), "{log}");
}

#[test]
fn a_reload_brings_the_first_https_certificate_and_never_takes_the_last() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = dir.path().join("agent.hcl");
    std::fs::write(&config, "").expect("written");
    let agent = Agent::start(dir.path(), &["-dev", "-https-port=8501", &format!("-config-file={}", config.display())]);
    let reload = |text: &str| {
        std::fs::write(&config, text).expect("written");
        agent.put("/v1/agent/reload", "").status
    };
    let address = format!("-http-addr=https://{}:8501", agent.address);
    let members = format!("members {address} -ca-file=consul-agent-ca.pem -tls-server-name=server.dc1.consul");
    assert_eq!(reload(""), 200);
    assert!(!run(dir.path(), &members, &[]).status.success());
    assert_eq!(reload(&settings(dir.path(), "server", "")), 200);
    succeeds(dir.path(), &members, &[]);
    assert_eq!(reload(""), 500);
    succeeds(dir.path(), &members, &[]);
}

#[test]
fn a_taken_https_port_without_a_certificate_prevents_no_start() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-https-port=8500"]);
    eventually("the warning", || agent.log(), |log| log.contains("ports.https stays closed"));
}

#[test]
fn servers_with_tls_elect_a_leader_at_once_when_theirs_dies() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = dir.path().join("agents.hcl");
    std::fs::write(&config, settings(dir.path(), "server", STRICT)).expect("written");
    let mut servers = start_servers(dir.path(), &config);
    let leader = leader_among(&servers, &servers[0]);
    let dead = servers.remove(leader);
    dead.signal(Signal::KILL);
    let elected = |body: &String| body.contains(":8300") && !body.contains(&format!("{}:", dead.address));
    eventually("another leader", || servers[0].get("/v1/status/leader").body, elected);
    let noticed = "a server's process is gone";
    eventually("the reason", || servers.iter().map(Agent::log).collect::<String>(), |log| log.contains(noticed));
}

#[test]
fn commands_use_https_and_a_reload_takes_new_certificates_over() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let live = settings(dir.path(), "server", "verify_incoming_https = true\nports { https = 8501 }\n");
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let agent = Agent::start(dir.path(), &["-server", "-bootstrap", "-node=one", &data, "-hcl", &live]);
    agent.wait_for_leader();
    let address = format!("https://{}:8501", agent.address);
    let trusted = [
        ("CONSUL_HTTP_ADDR", address.as_str()),
        ("CONSUL_CACERT", "consul-agent-ca.pem"),
        ("CONSUL_TLS_SERVER_NAME", "server.dc1.consul"),
    ];
    let refused = run(dir.path(), "members", &trusted);
    assert!(!refused.status.success(), "{refused:?}");
    let shown = "-client-cert=dc1-cli-consul-0.pem -client-key=dc1-cli-consul-0-key.pem";
    let members = succeeds(dir.path(), &format!("members {shown}"), &trusted);
    assert!(members.contains("one"), "{members}");

    // Replace the certificate in its files by a new one with an additional name.
    succeeds(dir.path(), "tls cert create -server -additional-dnsname=new.example", &[]);
    let copy = |from: &str, to: &str| {
        std::fs::copy(dir.path().join(from), dir.path().join(to)).expect("copied");
    };
    copy("dc1-server-consul-1.pem", "dc1-server-consul-0.pem");
    copy("dc1-server-consul-1-key.pem", "dc1-server-consul-0-key.pem");
    let renamed = [trusted[0], trusted[1], ("CONSUL_TLS_SERVER_NAME", "new.example")];
    assert!(!run(dir.path(), &format!("members {shown}"), &renamed).status.success());
    succeeds(dir.path(), &format!("reload {shown}"), &trusted);
    succeeds(dir.path(), &format!("members {shown}"), &renamed);

    // A reload with a key that does not match the certificate must fail with that reason and keep the old certificates.
    copy("dc1-cli-consul-0-key.pem", "dc1-server-consul-0-key.pem");
    let failed = run(dir.path(), &format!("reload {shown}"), &renamed);
    let text = String::from_utf8_lossy(&failed.stderr).into_owned();
    assert!(text.contains("Failed reloading tls configuration") && text.contains("does not match"), "{text}");
    succeeds(dir.path(), &format!("members {shown}"), &renamed);
    let metrics = agent.get("/v1/agent/metrics").body;
    assert!(metrics.contains("consul.agent.tls.cert.expiry"), "{metrics}");
}

/// Whether the agent takes all of a body that exceeds the window of HTTP/2, and answers 404.
async fn is_drained(request: reqwest::RequestBuilder) -> bool {
    let (end, has_ended) = tokio::sync::oneshot::channel();
    let last_part = futures_util::stream::once(async { end.send(()).map(|()| Vec::new()).unwrap_or_default() });
    let parts = futures_util::stream::iter(vec![vec![b'x'; 200 << 10]; 3]).chain(last_part);
    let response = request.body(reqwest::Body::wrap_stream(parts.map(Ok::<_, std::io::Error>))).send().await;
    response.is_ok_and(|response| response.status() == 404) && has_ended.await.is_ok()
}

#[test]
fn https_speaks_http_2_and_http_1() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let dir = scratch();
        make_certificates(dir.path());
        let agent =
            Agent::start(dir.path(), &["-dev", "-hcl", &settings(dir.path(), "server", "ports { https = 8501 }")]);
        agent.wait_for_leader();
        let url = |path: &str| format!("https://{}:8501/v1/{path}", agent.address);
        for (protocol, version) in [("h2", reqwest::Version::HTTP_2), ("http/1.1", reqwest::Version::HTTP_11)] {
            let mut tls =
                std::sync::Arc::new(shared_x509::verifier::Verifier::insecure()).into_config().with_no_client_auth();
            tls.alpn_protocols = vec![protocol.into()];
            let client = reqwest::Client::builder().no_proxy().use_preconfigured_tls(tls).build().expect("a client");
            let key = url(&format!("kv/{protocol}"));
            let value = "x".repeat(400 << 10);
            let first = client.get(&key).send().await.expect("answered");
            assert_eq!((first.version(), first.status().as_u16()), (version, 404));
            let index = first.headers()["x-consul-index"].to_str().expect("a number");
            // With HTTP/2, the blocking query and the write share one connection.
            let blocking = client.get(format!("{key}?raw&index={index}"));
            let write = client.put(&key).body(value.clone());
            let (read, written) = tokio::join!(blocking.send(), write.send());
            assert_eq!(written.expect("answered").text().await.expect("a body").trim(), "true");
            assert!(read.expect("answered").text().await.expect("a body") == value, "{protocol}");
            // Try several times: the agent drains a body only for a short time, which may not be enough on a busy machine.
            let attempts = futures_util::stream::iter(0..20).then(|_| is_drained(client.post(url("unknown"))));
            assert!(attempts.any(std::future::ready).await, "{protocol}: the body of a refused request");
        }
    });
}

#[test]
fn a_client_gets_the_lock_events_that_the_tokens_of_its_readers_may_read() {
    simulate!();
    const MASTER: &str = "5f0c11a2-0000-0000-0000-000000000001";
    let dir = scratch();
    make_certificates(dir.path());
    let config = |kind: &str| {
        let acl = format!("acl {{ enabled = true default_policy = \"deny\" tokens {{ master = \"{MASTER}\" }} }}");
        format!("-hcl={}{acl}", settings(dir.path(), kind, STRICT))
    };
    let server = Agent::start(dir.path(), &["-dev", "-node=one", &config("server")]);
    let client = start_client(dir.path(), "client", &server, &config("client"));
    let put = |path: &str, body: &str| server.put(&format!("{path}token={MASTER}"), body);
    let rules = r#"agent_prefix "" { policy = "read" } key_prefix "open/" { policy = "read" }
        session_prefix "" { policy = "read" }"#;
    let policy = serde_json::json!({"Name": "p", "Rules": rules}).to_string();
    eventually("a policy", || put("/v1/acl/policy?", &policy).status, |status| *status == 200);
    let token = put("/v1/acl/token?", r#"{"Policies":[{"Name":"p"}]}"#).json()["SecretID"].clone();
    let session = eventually("a session", || put("/v1/session/create?", ""), |answer| answer.status == 200).json();
    let lock = |key: &str| put(&format!("/v1/kv/{key}?acquire={}&", session["ID"].as_str().expect("an ID")), "");
    let open = |token: &str, since: Option<&str>| {
        let open = || Stream::open(&client.http(), &format!("/v1/agent/events?token={token}"), since).expect("HTTP");
        let status = eventually("the stream", || open().0.status, |status| *status == 200);
        assert_eq!(status, 200);
        open().1
    };
    let mut stream = open(token.as_str().expect("a secret"), None);
    let seen = stream.until(|event, _| event == "raft");
    lock("closed/k");
    lock("open/k");
    stream.until(|_, data| data["Key"] == "open/k");
    // Replay the client's event buffer with the management token, to see which events the server has sent to the
    // client.
    let mut all = open(MASTER, seen.last().map(|(id, ..)| id.as_str()));
    let sent = all.until(|_, data| data["Key"] == "open/k");
    assert!(sent.iter().all(|(.., data)| data["Key"] != "closed/k"), "{sent:?}");
    lock("closed/later");
    all.until(|_, data| data["Key"] == "closed/later");
}

#[test]
fn a_server_with_the_certificate_of_a_client_does_not_start() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = format!("-hcl={}", settings(dir.path(), "client", STRICT));
    let data = dir.path().join("data");
    let ended = Agent::launch(dir.path(), &["-server", &format!("-data-dir={}", data.display()), &config]).ended();
    assert!(ended.code == Some(1) && ended.output.contains("is not a server's certificate"), "{ended:?}");
}

#[test]
fn a_renewed_certificate_is_taken_over_without_a_reload() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = format!("-hcl={}", settings(dir.path(), "server", "auto_reload_config = true ports { https = 8501 }"));
    let agent = Agent::start(dir.path(), &["-dev", &config]);
    succeeds(dir.path(), "tls cert create -server -additional-dnsname=renewed", &[]);
    let line = format!("members -http-addr=https://{}:8501 -ca-file=consul-agent-ca.pem", agent.address);
    let has_name = |name| run(dir.path(), &line, &[("CONSUL_TLS_SERVER_NAME", name)]).status.success();
    assert_eq!(["127.0.0.1:8501", "127.0.0.2", "renewed"].map(has_name), [true, false, false]);
    for end in [".pem", "-key.pem"] {
        let file = |number: u8| dir.path().join(format!("dc1-server-consul-{number}{end}"));
        std::fs::rename(file(1), file(0)).expect("renamed");
    }
    eventually("the new certificate", || has_name("renewed"), |is_new| *is_new);
}

/// Makes `ca.pem`, and `agent.pem` with `agent.key`. `$AGENT` is the agent's program.
const SELF_MADE: [(&str, &str); 5] = [
    (
        "one self-signed certificate",
        "ca ec:P-256 /CN=consul -addext subjectAltName=DNS:localhost; cp ca.pem agent.pem; cp ca.key agent.key",
    ),
    ("version 1", "ca rsa:2048 /CN=CA; leaf"),
    (
        "critical policies and a mislabelled key",
        "ca rsa:2048 /CN=CA; printf 'certificatePolicies=critical,1.2.3.4\\nsubjectAltName=DNS:localhost' > more; \
         leaf -extfile more; sed -i 's/PRIVATE KEY/RSA PRIVATE KEY/' agent.key",
    ),
    ("a CA with P-521", "ca ec:P-521 /CN=CA; ours"),
    ("a CA with repeated parts in its name", "ca rsa:2048 /DC=com/DC=example/OU=a+OU=b/CN=CA; ours"),
];
const SELF_MADE_TOOLS: &str = r#"set -e
ca() {
    case $1 in ec:*) key="ec -pkeyopt ec_paramgen_curve:${1#ec:}";; *) key=$1;; esac
    name=$2; shift 2
    openssl req -x509 -nodes -newkey $key -subj "$name" -keyout ca.key -out ca.pem "$@"
}
leaf() {
    openssl req -nodes -newkey rsa:2048 -subj /CN=agent -keyout agent.key -out agent.csr
    openssl x509 -req -in agent.csr -CA ca.pem -CAkey ca.key -set_serial 2 -out agent.pem "$@"
}
ours() {
    "$AGENT" tls cert create -server -ca=ca.pem -key=ca.key
    mv dc1-server-consul-0.pem agent.pem; mv dc1-server-consul-0-key.pem agent.key
    openssl verify -CAfile ca.pem agent.pem
}
"#;

#[test]
#[ignore = "needs openssl"]
fn self_made_certificates_work_between_agents_and_with_the_commands() {
    reserve_core();
    for (what, script) in SELF_MADE {
        let dir = scratch();
        let script = format!("{SELF_MADE_TOOLS}{script}; mkdir -p cas/below; cp ca.pem cas/below");
        let mut shell = Command::new("sh");
        let made = shell.args(["-c", &script]).current_dir(dir.path()).env("AGENT", env!("CARGO_BIN_EXE_agent"));
        let made = made.output().expect("a shell");
        assert!(made.status.success(), "{what}: {made:?}");
        let at = dir.path().display();
        let config = format!(
            "-hcl=ca_path = \"{at}/cas\" cert_file = \"{at}/agent.pem\" key_file = \"{at}/agent.key\" \
             verify_incoming = true verify_outgoing = true ports {{ https = 8501 }}"
        );
        let data = format!("-data-dir={at}/data");
        let server = Agent::start(dir.path(), &["-server", "-bootstrap", "-node=s", &data, &config]);
        let client = start_client(dir.path(), "c", &server, &config);
        eventually(what, || client.put("/v1/kv/a", "b").body, |body| body.trim() == "true");
        // A version 1 certificate has no subject alternative names, so its host name cannot be verified.
        let is_verified = if what == "version 1" { "false" } else { "true" };
        let environment = [("CONSUL_TLS_SERVER_NAME", "localhost:8501"), ("CONSUL_HTTP_SSL_VERIFY", is_verified)];
        let get = format!("kv get -http-addr=https://{}:8501 -ca-path=cas", server.address);
        let line = format!("{get} -client-cert=agent.pem -client-key=agent.key a");
        assert_eq!(succeeds(dir.path(), &line, &environment), "b\n", "{what}");
        assert!(!run(dir.path(), &format!("{get} a"), &environment).status.success(), "{what}");
    }
}

#[test]
fn https_connections_end_with_close_notify() {
    simulate!();
    use std::io::{Read, Write};

    let dir = scratch();
    make_certificates(dir.path());
    let hcl = settings(dir.path(), "server", "ports { https = 8501 } http_config { idle_timeout = \"1s\" }");
    let agent = Agent::start(dir.path(), &["-dev", "-hcl", &hcl]);
    agent.wait_for_leader();
    for path in ["catalog/nodes", "agent/self"] {
        for connection in ["close", "keep-alive"] {
            let verifier = std::sync::Arc::new(shared_x509::verifier::Verifier::insecure());
            let name = "localhost".try_into().expect("a name");
            let tls = rustls::ClientConnection::new(verifier.into_config().with_no_client_auth().into(), name);
            let socket = std::net::TcpStream::connect((agent.address.as_str(), 8501)).expect("connected");
            socket.set_read_timeout(Some(std::time::Duration::from_secs(30))).expect("a limit");
            let mut stream = rustls::StreamOwned::new(tls.expect("a client"), socket);
            write!(stream, "GET /v1/{path} HTTP/1.1\r\nHost: a\r\nConnection: {connection}\r\n\r\n").expect("sent");
            let mut response = String::new();
            stream.read_to_string(&mut response).expect("an orderly end");
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        }
    }
}

#[test]
fn a_command_takes_a_wildcard_as_the_server_name() {
    simulate!();
    let dir = scratch();
    succeeds(dir.path(), "tls ca create", &[]);
    succeeds(dir.path(), "tls cert create -server -additional-dnsname=*.example.com", &[]);
    let agent = Agent::start(dir.path(), &["-dev", "-hcl", &settings(dir.path(), "server", "ports { https = 8501 }")]);
    let flags = "-ca-file=consul-agent-ca.pem -tls-server-name=*.example.com";
    succeeds(dir.path(), &format!("members -http-addr=https://{}:8501 {flags}", agent.address), &[]);
}
