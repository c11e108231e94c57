//! Clients that get their certificates from the servers, ours and HashiCorp's in any mix.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use agent_tls::ca::{self, Subject};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, http_request, scratch, simulate, throughout, within};
use crate::tls::{EndsWriter, STRICT, make_certificates, settings, start_client, start_servers, succeeds, write};

/// A CA configuration whose certificates expire 12 seconds after they are issued: their TTL is 72 seconds, and their
/// validity begins a minute in the past.
const SHORT_LIVES: &str = r#"connect { enabled = true ca_config { leaf_cert_ttl = "72s" SkipValidate = true } }"#;
/// The time limit for a renewal. Clients renew within half a minute after a rotation.
const RENEWAL_MAX: Duration = Duration::from_secs(60);

/// Writes the files of servers and clients, and returns their paths.
fn configure(dir: &Path, for_servers: &str) -> (PathBuf, String) {
    make_certificates(dir);
    let server = dir.join("server.hcl");
    let client = dir.join("client.hcl");
    let more = format!("{STRICT}auto_encrypt {{ allow_tls = true }}\n{for_servers}");
    std::fs::write(&server, settings(dir, "server", &more)).unwrap();
    let ca = dir.join("consul-agent-ca.pem");
    let text = format!(
        "ca_file = {ca:?}\nverify_outgoing = true\nverify_server_hostname = true\nauto_encrypt {{ tls = true }}"
    );
    std::fs::write(&client, text).unwrap();
    (server, format!("-config-file={}", client.display()))
}

fn ask(address: &str, line: &str, body: &str) -> Value {
    let answer = http_request(address, line, body, Duration::from_secs(30)).unwrap();
    assert_eq!(answer.status, 200, "{line}: {}", answer.body);
    serde_json::from_str(&answer.body).unwrap_or_default()
}

fn wait_until_served(client: &str) {
    let status =
        || http_request(client, "PUT /v1/kv/ready", "x", Duration::from_secs(30)).map(|it| (it.status, it.body)).ok();
    eventually("a write through the client", status, |answer| matches!(answer, Some((200, _))));
}

/// Has the servers make a new root, and returns its ID.
fn rotate(server: &str) -> Value {
    let old = ask(server, "GET /v1/connect/ca/roots", "")["ActiveRootID"].take();
    let mut config = ask(server, "GET /v1/connect/ca/configuration", "");
    let anybody = Subject { trust_domain: "a".into(), datacenter: "a".into(), name: "a".into(), is_agent: false };
    let (_, key) = ca::request(&anybody, &[], &[]).unwrap();
    config["Config"]["PrivateKey"] = key.0.into();
    ask(server, "PUT /v1/connect/ca/configuration", &config.to_string());
    let new = ask(server, "GET /v1/connect/ca/roots", "")["ActiveRootID"].take();
    assert_ne!(new, old);
    new
}

/// The root and the serial number of the certificate that our client has saved.
fn saved(dir: &Path) -> (Value, Value) {
    let mut saved: Value =
        serde_json::from_slice(&std::fs::read(dir.join("ours/data/auto-encrypt.json")).unwrap()).unwrap();
    (saved["ConnectCARoots"]["ActiveRootID"].take(), saved["IssuedCert"]["SerialNumber"].take())
}

/// Writes through each client while the Quorate client renews its certificate, and renews it again under a new root.
fn renew_and_rotate_under_writes(dir: &Path, server: &str, clients: &[String]) {
    clients.iter().for_each(|client| wait_until_served(client));
    let ends = AtomicBool::new(false);
    let counts: Vec<_> = clients.iter().map(|_| AtomicUsize::new(0)).collect();
    std::thread::scope(|scope| {
        let writers: Vec<_> =
            clients.iter().zip(&counts).map(|(client, count)| scope.spawn(|| write(client, &ends, count))).collect();
        let wait_for_writes = || {
            for (writer, count) in writers.iter().zip(&counts) {
                let written = || count.load(Ordering::Relaxed);
                let before = written();
                eventually("seven more writes", written, |now| *now >= before + 7 || writer.is_finished());
            }
        };
        let guard = EndsWriter(&ends);
        wait_for_writes();
        let first = saved(dir);
        within(RENEWAL_MAX, "a renewal", || saved(dir), |now| now.1 != first.1);
        wait_for_writes();
        let root = rotate(server);
        within(RENEWAL_MAX, "a certificate of the new root", || saved(dir), |now| now.0 == root);
        wait_for_writes();
        drop(guard);
        for writer in writers {
            assert_eq!(writer.join().unwrap(), None, "after {counts:?} writes");
        }
    });
}

/// Ends every connection, so that each client has to show its newest certificate.
fn restart_all(servers: &mut [Agent]) {
    servers.iter_mut().for_each(|server| drop(server.stop(Signal::KILL)));
    servers.iter_mut().for_each(Agent::start_again);
}

#[test]
#[ignore = "slow"]
fn a_client_needs_only_the_ca_file_also_after_a_rotation_a_restart_and_an_outage() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), SHORT_LIVES);
    let mut servers = start_servers(dir.path(), &config);
    let mut client = start_client(dir.path(), "ours", &servers[0], &of_client);
    renew_and_rotate_under_writes(dir.path(), &servers[0].http(), &[client.http()]);

    servers.iter_mut().for_each(|server| drop(server.stop(Signal::KILL)));
    client.stop(Signal::TERM);
    client.start_again();
    servers.iter_mut().for_each(Agent::start_again);
    wait_until_served(&client.http());
    for agent in servers.iter().chain([&client]) {
        assert!(!agent.log().contains("PRIVATE KEY"));
        for path in ["/v1/agent/self", "/v1/connect/ca/configuration", "/v1/connect/ca/roots"] {
            assert!(!agent.get(path).body.contains("PRIVATE KEY"), "{path}");
        }
    }
}

/// Kills the servers, and removes their data.
fn wipe(dir: &Path, servers: &mut [Agent]) {
    for (number, server) in servers.iter_mut().enumerate() {
        server.stop(Signal::KILL);
        std::fs::remove_dir_all(dir.join(format!("s{number}/data"))).unwrap();
    }
}

#[test]
fn a_client_gets_a_certificate_from_reinstalled_servers_and_none_for_a_restart() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let mut servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    for seconds in [0, 10, 90] {
        std::thread::sleep(Duration::from_secs(5));
        let old = saved(dir.path());
        restart_all(&mut servers);
        wait_until_served(&client.http());
        throughout(Duration::from_secs(15), "the same certificate", || saved(dir.path()), |now| *now == old);

        wipe(dir.path(), &mut servers);
        std::thread::sleep(Duration::from_secs(seconds));
        servers.iter_mut().for_each(Agent::start_again);
        within(RENEWAL_MAX, "a certificate of the new CA", || saved(dir.path()), |now| now.0 != old.0);
        wait_until_served(&client.http());
    }
}

#[test]
fn a_client_keeps_its_certificate_when_silent_servers_return() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    let old = saved(dir.path());
    servers.iter().for_each(|server| server.signal(Signal::STOP));
    std::thread::sleep(Duration::from_secs(90));
    servers.iter().for_each(|server| server.signal(Signal::CONT));
    wait_until_served(&client.http());
    throughout(Duration::from_secs(15), "the same certificate", || saved(dir.path()), |now| *now == old);
}

#[test]
#[ignore = "slow"]
fn a_client_takes_no_certificate_from_servers_of_another_ca() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let mut servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    let old = saved(dir.path());
    wipe(dir.path(), &mut servers);
    let other = scratch();
    std::fs::copy(configure(other.path(), "").0, &config).unwrap();
    servers.iter_mut().for_each(Agent::start_again);
    within(RENEWAL_MAX, "a request", || client.log(), |log| log.contains("AutoEncrypt.Sign RPC failed"));
    throughout(RENEWAL_MAX, "the same certificate", || saved(dir.path()), |now| *now == old);
}

#[test]
fn a_client_takes_no_certificate_from_a_cluster_that_it_does_not_follow() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let mut servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    let cluster_id = dir.path().join("ours/data/cluster-id");
    eventually("the client knows its cluster", || cluster_id.exists(), |exists| *exists);
    let old = saved(dir.path());
    wipe(dir.path(), &mut servers);
    let home = dir.path().display();
    let flags = format!("-server -bootstrap -node=s0 -data-dir={home}/new -config-file={}", config.display());
    let server = Agent::launch_at(servers[0].address.clone(), None, dir.path(), &flags.split(' ').collect::<Vec<_>>());
    throughout(RENEWAL_MAX * 2, "the same certificate", || saved(dir.path()), |now| *now == old);
    succeeds(dir.path(), &format!("join {}", client.address), &[("CONSUL_HTTP_ADDR", &server.http())]);
    within(RENEWAL_MAX, "a certificate of the new CA", || saved(dir.path()), |now| now.0 != old.0);
    wait_until_served(&client.http());
}

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_client_gets_its_certificates_from_our_servers() {
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), SHORT_LIVES);
    let mut servers = start_servers(dir.path(), &config);
    let ours = start_client(dir.path(), "ours", &servers[0], &of_client);
    let join = format!("-retry-join={}", servers[0].address);
    let theirs = RealConsul::client(&program(), &dir.path().join("theirs"), &["-node=theirs", &join, &of_client]);
    let clients = [ours.http(), theirs.address()];
    renew_and_rotate_under_writes(dir.path(), &servers[0].http(), &clients);
    restart_all(&mut servers);
    clients.iter().for_each(|client| wait_until_served(client));
    let leaf = ask(&theirs.address(), "GET /v1/agent/connect/ca/leaf/web", "");
    assert_eq!(leaf["CertPEM"].as_str().unwrap().matches("BEGIN CERTIFICATE").count(), 2, "with the cross-signed root");
}

#[test]
#[ignore = "needs a real Consul"]
fn our_client_gets_its_certificates_from_a_genuine_server() {
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let server = RealConsul::start_with(&program(), &[&format!("-config-file={}", config.display())]);
    let home = dir.path().join("ours");
    std::fs::create_dir(&home).unwrap();
    let data = format!("-data-dir={}", home.join("data").display());
    let join = format!("-retry-join={}", server.ip);
    let client = Agent::start(&home, &["-node=ours", &of_client, &data, &join]);
    wait_until_served(&client.http());
    assert_eq!(ask(&client.http(), "GET /v1/agent/connect/ca/leaf/web", "")["Service"], "web");
    let root = rotate(&client.http());
    within(RENEWAL_MAX, "a certificate of the new root", || saved(dir.path()), |now| now.0 == root);
    wait_until_served(&client.http());
}

#[test]
#[ignore = "needs a real Consul"]
fn snapshots_carry_the_roots_and_their_key_in_both_directions() {
    let dir = scratch();
    let consul = program();
    let copy = |from: &str, to: &str, name: &str| {
        let file = dir.path().join(name).display().to_string();
        for (verb, address) in [("save", from), ("restore", to)] {
            crate::tls::succeeds(dir.path(), &format!("snapshot {verb} -http-addr={address} {file}"), &[]);
        }
    };
    let roots = |address: &str| {
        let roots = ask(address, "GET /v1/connect/ca/roots", "");
        json!([roots["ActiveRootID"], roots["TrustDomain"], roots["Roots"].as_array().unwrap().len()])
    };
    let old = RealConsul::start(&consul);
    let ours = Agent::server(dir.path());
    let new = RealConsul::start(&consul);
    rotate(&old.address());
    copy(&old.address(), &ours.http(), "in.snap");
    assert_eq!(roots(&ours.http()), roots(&old.address()));
    assert_eq!(ask(&ours.http(), "GET /v1/agent/connect/ca/leaf/web", "")["Service"], "web");
    rotate(&ours.http());
    copy(&ours.http(), &new.address(), "out.snap");
    eventually("our roots at Consul", || roots(&new.address()), |theirs| *theirs == roots(&ours.http()));
    let leaf = || new.http("/v1/agent/connect/ca/leaf/db");
    eventually("a certificate by our key", leaf, |leaf| leaf.contains("BEGIN CERTIFICATE"));
}

const DENY: &str = r#"primary_datacenter = "dc1" acl { enabled = true default_policy = "deny" token_ttl = "1ms" }"#;
const ROOT_TOKEN: &str = r#"acl { tokens { master = "root" agent = "root" } }"#;

/// Starts a client with ACLs and without a token.
fn start_refused_client(dir: &Path, server_ip: &str, config: &str) -> Agent {
    let home = dir.join("ours");
    std::fs::create_dir(&home).unwrap();
    let data = format!("-data-dir={}", home.join("data").display());
    let client = Agent::start(&home, &["-node=ours", config, "-hcl", DENY, &data, "-retry-join", server_ip]);
    eventually("a refused request", || client.log(), |log| log.contains("Permission denied"));
    client
}

fn create_token(server: &str, name: &str, rules: &str) -> Value {
    ask(server, "PUT /v1/acl/policy?token=root", &json!({"Name": name, "Rules": rules}).to_string());
    ask(server, "PUT /v1/acl/token?token=root", &json!({"Policies": [{"Name": name}]}).to_string())
}

fn secret(token: &Value) -> &str {
    token["SecretID"].as_str().unwrap()
}

fn set_agent_token(client: &Agent, caller: &str, token: &str) -> u16 {
    let line = format!("PUT /v1/agent/token/agent?token={caller}");
    http_request(&client.http(), &line, &json!({"Token": token}).to_string(), RENEWAL_MAX).unwrap().status
}

/// Gives a client without a certificate its first agent token, and returns that token.
fn set_first_token(server: &str, client: &Agent) -> Value {
    let token = create_token(server, "node", r#"node "ours" { policy = "write" }"#);
    let operator = create_token(server, "operator", r#"agent "ours" { policy = "write" }"#);
    assert_eq!(set_agent_token(client, "", "unknown"), 403);
    assert_eq!(set_agent_token(client, "unknown", "unknown"), 403);
    assert!(client.get("/v1/agent/self?token=root").body.contains("no valid certificate"));
    assert_eq!(set_agent_token(client, secret(&operator), secret(&token)), 200);
    assert_eq!(client.get("/v1/agent/self?token=root").status, 200);
    eventually("its own certificate", || client.log(), |log| log.contains("automatically upgraded to TLS"));
    token
}

#[test]
fn a_client_without_a_valid_certificate_takes_its_token_only_from_an_operator() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), &format!("{SHORT_LIVES} {DENY}"));
    let config = format!("-config-file={}", config.display());
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let mut server = Agent::start(dir.path(), &["-server", "-bootstrap", &config, &data, "-hcl", ROOT_TOKEN]);
    let mut client = start_refused_client(dir.path(), &server.address, &of_client);
    let old = set_first_token(&server.http(), &client);

    ask(&server.http(), &format!("DELETE /v1/acl/token/{}?token=root", old["AccessorID"].as_str().unwrap()), "");
    let new = create_token(&server.http(), "new", r#"node "ours" { policy = "write" }"#);
    within(RENEWAL_MAX, "a warning", || client.log(), |log| log.contains("certificate was not renewed"));
    let metrics = ask(&client.http(), "GET /v1/agent/metrics?token=root", "");
    let expiry = metrics["Gauges"].as_array().unwrap().iter().find(|it| it["Name"] == "consul.agent.tls.cert.expiry");
    assert!(expiry.unwrap()["Value"].as_f64().unwrap() < 5.0, "{expiry:?}");
    eventually("the server's warning", || server.log(), |log| log.contains(r#"node=ours error="ACL not found""#));
    server.stop(Signal::KILL);
    let refusal = || client.get("/v1/agent/self?token=unknown").body;
    within(RENEWAL_MAX, "the expiry", refusal, |body| body.contains("no valid certificate"));
    server.start_again();
    // Setting the new token is refused, since it lacks `agent:write`, but the client still uses it to get a
    // certificate.
    let is_resolved = || {
        assert_eq!(set_agent_token(&client, secret(&new), secret(&new)), 403);
        client.get(&format!("/v1/agent/members?token={}", secret(&new))).status
    };
    within(RENEWAL_MAX, "a resolved token", is_resolved, |status| *status == 200);
    assert_eq!(set_agent_token(&client, "root", secret(&new)), 200);
    eventually("a renewal", || client.log(), |log| log.contains("renewed the certificate"));

    client.stop(Signal::TERM);
    std::fs::remove_file(dir.path().join("ours/data/auto-encrypt.json")).unwrap();
    client.start_again();
    let reload = || http_request(&client.http(), "PUT /v1/agent/reload?token=root", "", RENEWAL_MAX).unwrap().status;
    eventually("a reload", reload, |status| *status == 200);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_client_of_a_genuine_server_takes_its_first_token() {
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), DENY);
    let config = format!("-config-file={}", config.display());
    let server = RealConsul::start_with(&program(), &[&config, "-hcl", ROOT_TOKEN]);
    let client = start_refused_client(dir.path(), &server.ip.to_string(), &of_client);
    set_first_token(&server.address(), &client);
}

#[test]
#[cfg(feature = "post-quantum")]
fn an_rsa_root_signs_for_a_client_with_a_wildcard() {
    simulate!();
    let dir = scratch();
    let rsa = r#"connect { ca_config { private_key_type = "rsa" private_key_bits = 2048 } }"#;
    let (config, of_client) = configure(dir.path(), rsa);
    let file = dir.path().join("client.hcl");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, text.replace("tls = true", r#"tls = true dns_san = ["*.example.com"]"#)).unwrap();
    let servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    assert_eq!(ask(&client.http(), "GET /v1/connect/ca/roots", "")["Roots"][0]["PrivateKeyType"], "rsa");
}

#[test]
fn a_server_that_waits_for_its_cluster_trusts_the_ca_of_its_snapshot() {
    simulate!();
    let dir = scratch();
    let (config, of_client) = configure(dir.path(), "");
    let servers = start_servers(dir.path(), &config);
    let client = start_client(dir.path(), "ours", &servers[0], &of_client);
    wait_until_served(&client.http());
    succeeds(dir.path(), "snapshot save last.snap", &[("CONSUL_HTTP_ADDR", &servers[0].http())]);
    drop(servers);
    let home = dir.path().display();
    let flags = format!(
        "-server -node=new -bootstrap-expect=3 -data-dir={home}/new -bootstrap-snapshot={home}/last.snap \
         -config-file={} -retry-join={}",
        config.display(),
        client.address
    );
    let server = Agent::start(dir.path(), &flags.split(' ').collect::<Vec<_>>());
    eventually("the answer of the new server", || client.get("/v1/status/leader").status, |status| *status == 200);
    assert!(!server.log().contains("TLS handshake failed"), "{}", server.log());
}
