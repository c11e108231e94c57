//! Every page follows every change, for exactly as long as its token may.

use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::json;

use super::access_control::{MASTER, sign_in, start};
use super::browser::Browser;
use super::cluster::page;
use super::proxy::send;
use crate::support::single_server::{ACCESSOR, ACL, SECRET, client, server_with_acls};
use crate::support::web::Visitor;
use crate::support::{Agent, Answer, eventually, own_address, scratch, simulate, within};

const AGENT_TOKEN: &str = r#"-hcl=acl { tokens { agent = "root" } }"#;

pub(super) fn ask(agent: &Agent, token: &str, line: &str, body: &str) -> Answer {
    send(agent, line, &format!("X-Consul-Token: {token}\r\n"), body)
}

#[track_caller]
pub(super) fn write(agent: &Agent, token: &str, path: &str, body: &serde_json::Value) -> Answer {
    eventually(path, || ask(agent, token, &format!("PUT /v1/{path}"), &body.to_string()), |it| it.status == 200)
}

/// The versions that the live stream sends.
struct Versions(Lines<BufReader<TcpStream>>);

impl Versions {
    fn open(agent: &Agent, token: &str) -> Self {
        let address = agent.http();
        let mut stream = TcpStream::connect(&address).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
        write!(stream, "GET /ui/live HTTP/1.1\r\nHost: {address}\r\nX-Consul-Token: {token}\r\n\r\n").expect("sent");
        Self(BufReader::new(stream).lines())
    }

    fn next(&mut self) -> String {
        self.0.find_map(|line| Some(line.expect("a line").strip_prefix("data: ")?.to_owned())).expect("an event")
    }
}

#[test]
fn any_write_soon_gives_the_pages_a_new_version() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server_with_acls(dirs[0].path());
    let client = client(dirs[1].path(), &server, &["-ui", ACL, AGENT_TOKEN]);
    let root = Visitor::at(&client.http()).with_token("root");
    let version =
        || root.open("/ui/dc1/acls/roles").document.first("body")?.attribute("data-version").map(str::to_owned);
    for (path, body) in [
        ("kv/a", json!(1)),
        ("acl/policy", json!({ "Name": "web" })),
        ("acl/role", json!({ "Name": "web" })),
        ("acl/token", json!({})),
        ("kv-history/app/", json!({})),
        ("catalog/register", json!({ "Node": "db", "Address": "10.9.0.1" })),
        ("session/create", json!({})),
    ] {
        version();
        std::thread::sleep(Duration::from_secs(4));
        let before = version();
        write(&server, "root", path, &body);
        within(Duration::from_secs(3), path, version, |now| *now != before);
    }
}

#[test]
fn a_stream_follows_from_the_join_of_its_client_to_the_end_of_its_token() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let data = |at: usize| format!("-data-dir={}", dirs[at].path().join("data").display());
    let address = own_address();
    let join = format!("-retry-join={address}");
    let client =
        Agent::start(dirs[0].path(), &["-ui", "-node=two", &data(0), &join, "-retry-interval=1s", ACL, AGENT_TOKEN]);
    for path in agent_web::page_paths() {
        let page = Visitor::at(&client.http()).with_token("root").open(&format!("/ui/dc1/{path}"));
        let all = page.document.text();
        assert!(page.text().contains("the permissions are not known yet"), "{page:?}");
        assert!(["Not allowed", "may not", "deleted"].iter().all(|it| !all.contains(it)), "{page:?}");
        assert!(page.verdict().contains("checks not read"), "{page:?}");
        assert_eq!(page.status, if path == "sign-in" { 200 } else { 503 }, "{path}");
    }
    let mut versions = Versions::open(&client, "root");
    assert_eq!(versions.next(), "unresolved");

    let management = r#"-hcl=acl { tokens { initial_management = "root" } }"#;
    let flags = ["-server", "-bootstrap", "-node=one", &data(1), ACL, management];
    let server = Agent::launch_at(address, None, dirs[1].path(), &flags);
    let first = eventually("a version", || versions.next(), |version| version.parse::<i64>().is_ok());
    assert!(versions.next() > first, "versions advance");
    assert_eq!(ask(&client, "root", "GET /ui/", "").status, 200);

    write(&server, "root", "acl/token", &json!({ "AccessorID": ACCESSOR, "SecretID": SECRET }));
    let mut versions = Versions::open(&client, SECRET);
    assert!(versions.next().parse::<i64>().is_ok());
    assert_eq!(ask(&server, "root", &format!("DELETE /v1/acl/token/{ACCESSOR}"), "").status, 200);
    eventually("the end", || versions.next(), |version| version == "withheld");
    write(&server, "root", "kv/a", &json!(1));
    assert_eq!(versions.next(), "withheld");
    for path in agent_web::page_paths() {
        let page = Visitor::at(&client.http()).with_token(SECRET).open(&format!("/ui/dc1/{path}"));
        assert!(page.text().contains("it was deleted or has expired"), "{page:?}");
        let all = page.document.text();
        assert!(all.contains("does not update itself until") && !all.contains("may not"), "{page:?}");
    }
}

#[test]
#[ignore = "needs a browser"]
fn open_pages_and_their_header_follow_changes_also_after_a_second_sign_in() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agent = start(&dir);
    let policies = json!([{ "Name": "global-management" }]);
    write(&agent, MASTER, "acl/token", &json!({ "AccessorID": ACCESSOR, "SecretID": SECRET, "Policies": policies }));
    let sign_in = |secret| {
        browser.open(&page(&agent, "dc1/sign-in"));
        sign_in(&browser, secret);
        browser.wait_for("QUORUM");
    };
    sign_in(SECRET);
    for (at, path) in ["elections", "events", "kv/", "datacenters", "acls/policies"].into_iter().enumerate() {
        browser.open(&page(&agent, &format!("dc1/{path}")));
        let check = json!({ "CheckID": path, "Name": path, "Status": "critical" });
        write(&agent, MASTER, "catalog/register", &json!({ "Node": "db", "Address": "10.9.0.1", "Check": check }));
        browser.wait_for(&format!("{} check", at + 1));
    }
    write(&agent, MASTER, "acl/policy", &json!({ "Name": "latecomer" }));
    browser.wait_for("latecomer");
    assert_eq!(ask(&agent, MASTER, &format!("DELETE /v1/acl/token/{ACCESSOR}"), "").status, 200);
    browser.wait_for("it was deleted or has expired");
    browser.wait_for("This page does not update itself");

    // The first tab keeps the stream of the deleted token open.
    browser.switch_to(&browser.new_tab());
    sign_in(MASTER);
    browser.open(&page(&agent, "dc1/acls/roles"));
    write(&agent, MASTER, "acl/role", &json!({ "Name": "afterwards" }));
    browser.wait_for("afterwards");
}
