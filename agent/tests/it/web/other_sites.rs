//! What the pages of other sites, and programs on other ports of the agent's host, get out of a visitor's browser.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::access_control::{MASTER, cookie, sign_in, start, start_with};
use super::browser::Browser;
use super::cluster::page;
use super::proxy::send;
use crate::support::{Agent, Lan, eventually, http_request_with, scratch, simulate};

const TIMEOUT: Duration = Duration::from_secs(60);
const GOSSIP_KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

/// A web server on another port of an agent's host. It answers each request with an empty page.
struct Neighbour {
    address: SocketAddr,
    heads: Receiver<Vec<String>>,
}

impl Neighbour {
    fn beside(agent: &Agent) -> Self {
        let listener = TcpListener::bind((host(agent), 0)).expect("a port");
        let address = listener.local_addr().expect("an address");
        let (sender, heads) = sync_channel(64);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                // Chromium opens spare connections, on which it sends nothing.
                stream.set_read_timeout(Some(Duration::from_secs(2))).expect("a time limit");
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                if !head.is_empty() {
                    let _ = stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Type: text/html\r\n\r\n<p>");
                }
                if sender.send(head).is_err() {
                    return;
                }
            }
        });
        Self { address, heads }
    }
}

impl Drop for Neighbour {
    /// Ends the thread, which finds the receiver gone at its next connection.
    fn drop(&mut self) {
        self.heads = sync_channel(0).1;
        let _ = TcpStream::connect(self.address);
    }
}

fn host(agent: &Agent) -> std::net::IpAddr {
    agent.http().parse::<SocketAddr>().expect("an address").ip()
}

/// Runs `fetch` in the page, and returns the text of the response; it is empty if the page may not read it.
fn fetch(browser: &Browser, url: &str, options: &Value) -> String {
    let script = format!("fetch({url:?}, {options}).then(it => it.text()).then(done, error => done(`${{error}}`))");
    browser.run_async(&script).as_str().expect("a text").to_owned()
}

#[test]
#[ignore = "needs a browser"]
fn a_page_of_another_site_neither_changes_nor_reads() {
    let dir = scratch();
    let http_config = r#"http_config {
        allowed_hosts = ["tunnel.test"]
        response_headers { "Access-Control-Allow-Origin" = "http://friend.test" }
    }"#;
    let agent = Agent::start(dir.path(), &["-dev", "-hcl", http_config]);
    agent.wait_for_leader();
    agent.put("/v1/kv/a", "the value");
    let neighbour = Neighbour::beside(&agent);
    let names = format!("MAP friend.test {0}, MAP other.test {0}, MAP *.test {1}", neighbour.address, agent.http());
    let browser = Browser::start_with("en", &[format!("--host-resolver-rules={names}")]);

    // Chromium sends `Sec-Fetch-Site` to the address, and only `Origin` to the name.
    let targets = [agent.http(), "tunnel.test:8500".to_owned()];
    for (site, expected) in [("other", 0), ("friend", targets.len())] {
        browser.open(&format!("http://{site}.test/"));
        for (at, target) in targets.iter().enumerate() {
            let body = json!({ "Name": format!("{site}-{at}"), "Service": { "Service": "web" } }).to_string();
            let options = json!({ "method": "POST", "mode": "no-cors", "body": body });
            assert_eq!(fetch(&browser, &format!("http://{target}/v1/query"), &options), "");
        }
        assert_eq!(agent.get("/v1/query").json().as_array().map(Vec::len), Some(expected), "{site}");
    }

    browser.open("http://rebound.test:8500/ui/dc1/kv/a/edit");
    browser.wait_for("http_config.allowed_hosts");
    let disguise = json!({ "User-Agent": "curl/8", "Accept-Language": "", "X-Consul-Token": "any" });
    for options in [json!({}), json!({ "headers": disguise }), json!({ "method": "PUT", "body": "changed" })] {
        let text = fetch(&browser, "/v1/kv/a?raw", &options);
        assert!(text.contains("http_config.allowed_hosts"), "{options}: {text}");
    }
    browser.open("http://tunnel.test:8500/v1/status/leader");
    assert_eq!(fetch(&browser, "/v1/kv/a?raw", &json!({})), "the value");
}

#[test]
#[ignore = "needs a browser"]
fn another_port_of_the_host_gets_no_token() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agent = start(&dir);
    let neighbour = Neighbour::beside(&agent);
    browser.open(&page(&agent, "dc1/sign-in"));
    sign_in(&browser, MASTER);
    browser.wait_for("QUORUM OK");
    browser.open(&format!("http://{}/ui/", neighbour.address));

    let mut lines = std::iter::from_fn(|| neighbour.heads.recv_timeout(TIMEOUT).ok()).flatten();
    let line = lines.find(|line| line.starts_with("Cookie: ")).expect("the cookie");
    assert!(!line.contains(MASTER), "{line}");
    let (_, value) = line.split_once('=').expect("a value");
    for header in [line.clone(), format!("X-Consul-Token: {value}")] {
        assert_eq!(send(&agent, "GET /v1/kv/secret/b", &format!("{header}\r\n"), "").status, 403, "{header}");
    }
}

#[test]
fn the_cookie_works_only_from_the_address_that_signed_in() {
    simulate!();
    let lan = Lan::new(2);
    let [own, visitor] = [&lan.hosts[0], &lan.hosts[1]];
    let dir = scratch();
    let acl = format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{MASTER}" }} }}"#);
    let agent = Agent::launch_at(own.address.clone(), Some(own), dir.path(), &["-dev", "-hcl", &acl]);
    let header = visitor.within(|| {
        let status =
            || http_request_with(&agent.http(), &format!("GET /v1/acl/tokens?token={MASTER}"), "", "", TIMEOUT);
        eventually("the master token", || status().map(|it| it.status).ok(), |status| *status == Some(200));
        cookie(&agent, MASTER)
    });
    let status = |more: &str| send(&agent, "GET /ui/dc1/acls/tokens", &format!("{header}{more}"), "").status;
    assert_eq!(visitor.within(|| status("")), 200);
    assert_eq!(own.within(|| status("")), 403);
    assert_eq!(own.within(|| status(&format!("X-Forwarded-For: {}\r\n", visitor.address))), 403);
}

#[test]
fn with_a_gossip_key_the_cookie_works_at_other_agents_and_after_a_restart() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = start_with(&dirs[0], &["-encrypt", GOSSIP_KEY]);
    let data = format!("-data-dir={}", dirs[1].path().join("data").display());
    let join = format!("-retry-join={}", host(&server));
    let acl = r#"acl { enabled = true default_policy = "deny" }"#;
    let client = Agent::start(dirs[1].path(), &["-ui", "-node=two", &data, &join, "-encrypt", GOSSIP_KEY, "-hcl", acl]);
    let header = cookie(&server, MASTER);
    server.stop(Signal::TERM);
    server.restart();
    for agent in [&server, &client] {
        let tokens = || send(agent, "GET /ui/dc1/acls/tokens", &header, "").body;
        eventually("the list of tokens", tokens, |page| page.contains("Anonymous Token"));
    }
}
