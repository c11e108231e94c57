//! The pages behind a proxy: a load balancer that gives a form to another agent, and a token in a header.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde_json::json;

use super::access_control::{MASTER, cookie, start};
use super::browser::Browser;
use super::cluster::GuideCluster;
use crate::support::web::{Tabs, Visitor};
use crate::support::{Agent, Answer, eventually, forward, http_request_with, scratch, simulate};

/// How often a user sends a form through a balancer. A third of the tries reaches the agent that drew it.
const TRIES: usize = 40;

pub(super) fn send(agent: &Agent, line: &str, headers: &str, body: &str) -> Answer {
    http_request_with(&agent.http(), line, headers, body, Duration::from_secs(60)).expect("an answer")
}

/// The hidden fields of a page, as the start of a form's body.
pub(super) fn hidden_fields(page: &Answer) -> String {
    let inputs = page.body.split(r#"type="hidden" name=""#).skip(1).filter_map(|rest| rest.split_once(r#"">"#));
    inputs.map(|(input, _)| input.replace(r#"" value=""#, "=") + "&").collect()
}

/// Starts a reverse proxy that adds these headers to each request, and draws its agent. Returns its address.
fn start_proxy(agents: &[Agent], headers: String) -> String {
    let agents: Vec<String> = agents.iter().map(Agent::http).collect();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("its address").to_string();
    thread::spawn(move || {
        let mut rng = SmallRng::seed_from_u64(0);
        for client in listener.incoming().flatten() {
            let agent = agents.choose(&mut rng).expect("an agent").clone();
            let headers = headers.clone();
            // After an error the connection closes, which the client reports.
            thread::spawn(move || relay(&client, &agent, &headers));
        }
    });
    address
}

/// Passes on one request and its response.
fn relay(client: &TcpStream, agent: &str, headers: &str) -> io::Result<()> {
    let mut request = BufReader::new(client);
    let lines = request.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    let head: Vec<String> = lines.filter(|line| !line.starts_with("Connection:")).collect();
    let mut agent = &TcpStream::connect(agent)?;
    agent.write_all(format!("{}\r\n{headers}Connection: close\r\n\r\n", head.join("\r\n")).as_bytes())?;
    thread::scope(|scope| {
        scope.spawn(|| forward(request, agent));
        forward(agent, client);
    });
    Ok(())
}

#[test]
fn a_balancer_without_sticky_sessions_loses_no_text_and_changes_no_other_node() {
    simulate!();
    let cluster = GuideCluster::started();
    let servers = &cluster.servers;
    let user = Visitor::at(&start_proxy(servers, String::new()));
    let urls = ["/ui/dc1/kv/", "/ui/dc1/nodes"];
    eventually("all nodes", || user.open(urls[1]), |page| page.text().matches("follower").count() == 2);
    let tabs = Tabs::open(&user, &urls);

    // The user sends each page that comes back, and types nothing again.
    let mut misdirected = 0;
    for number in 0..5 {
        let key = format!("key-{number}");
        let stored = || servers[0].get(&format!("/v1/kv/{key}?raw")).body;
        let mut page =
            user.submit(&user.open("/ui/dc1/kv/create"), &[("name", &key), ("value", "typed\ntext")], "Write");
        while page.status == 421 && misdirected < TRIES {
            misdirected += 1;
            assert!(page.text().contains("Nothing was changed") && stored().is_empty(), "{page:?}");
            assert_eq!(page.field("value").as_deref(), Some("typed\ntext"), "{page:?}");
            page = user.submit(&page, &[], "Write");
        }
        assert_eq!(stored(), "typed\ntext", "{page:?}");
        eventually("the key on the open page", || tabs.page(urls[0]), |page| page.row(&key).is_some());
    }
    assert!(misdirected > 0);

    let drained = || Vec::from_iter(servers.iter().map(|it| it.get("/v1/agent/checks").body.contains("new disk")));
    for _ in 0..TRIES {
        let dialog = user.open("/ui/dc1/nodes/srv-2/maintenance");
        if !dialog.has_button("Enable") {
            assert!(dialog.text().contains("Only srv-2's own agent"), "{dialog:?}");
            continue;
        }
        let answer = user.submit(&dialog, &[("reason", "new disk")], "Enable");
        if answer.status != 421 {
            break;
        }
        assert_eq!(drained(), [false; 3], "{answer:?}");
        let has_reason = answer.field("reason").as_deref() == Some("new disk") || answer.text().contains("new disk");
        assert!(has_reason, "{answer:?}");
    }
    assert_eq!(drained(), [false, true, false]);
    let row = || tabs.page(urls[1]).row("srv-2").unwrap_or_default();
    eventually("the maintenance on the open page", row, |row| row.contains("new disk"));
}

#[test]
#[ignore = "needs a browser"]
fn a_token_that_a_proxy_adds_gives_live_pages_and_changes() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agents = [start(&dir)];
    let manage = |line: &str, body: &str| send(&agents[0], line, &format!("X-Consul-Token: {MASTER}\r\n"), body);
    let policy = json!({ "Name": "app", "Rules": r#"key_prefix "app/" { policy = "write" }"# });
    assert_eq!(manage("PUT /v1/acl/policy", &policy.to_string()).status, 200);
    let token = manage("PUT /v1/acl/token", r#"{"Policies": [{"Name": "app"}]}"#).json();
    let [secret, accessor] = ["SecretID", "AccessorID"].map(|field| token[field].as_str().expect("an ID"));
    let proxy = start_proxy(&agents, format!("Authorization: Bearer {secret}\r\n"));

    browser.open(&format!("http://{proxy}/ui/dc1/kv/"));
    browser.wait_for("only what your token may read");
    assert!(!browser.text().contains("secret/"), "{}", browser.text());
    browser.follow("app/");
    browser.wait_for("Delete folder");
    manage("PUT /v1/kv/app/late", "theirs");
    browser.follow("late");
    browser.fill("#value", "mine");
    browser.click("main button");
    browser.wait_for("+ mine");
    browser.click("main button");
    browser.wait_for("app/late was written");
    assert_eq!(manage("GET /v1/kv/app/late?raw", "").body, "mine");

    browser.follow("app");
    browser.wait_for("Delete folder");
    manage(&format!("DELETE /v1/acl/token/{accessor}"), "");
    browser.wait_for("deleted or has expired");
}

#[test]
fn a_form_for_one_agent_is_refused_by_any_other() {
    simulate!();
    let cluster = GuideCluster::started();
    let meant = &cluster.servers[0];
    let other = &cluster.servers[1];
    for (page, fields) in
        [("nodes/srv-1/leave", "confirm=srv-1"), ("nodes/srv-1/maintenance", ""), ("join", "address=127.0.0.1:1")]
    {
        let body = hidden_fields(&meant.get(&format!("/ui/dc1/{page}"))) + fields;
        let answer = send(other, &format!("POST /ui/dc1/{page}"), "", &body);
        assert_eq!(answer.status, 421, "{page}");
        assert!(answer.body.contains("this form is from srv-1, but srv-2 received it"), "{page}");
        assert!(!hidden_fields(&answer).contains("agent=srv-2"), "{page} offers no second try at the wrong agent");
    }
    assert_eq!(other.get("/v1/agent/checks").json(), json!({}));

    let body = hidden_fields(&meant.get("/ui/dc1/nodes/srv-1/maintenance")) + "confirm=yes";
    for _ in 0..2 {
        assert_eq!(send(meant, "POST /ui/dc1/nodes/srv-1/maintenance", "", &body).status, 303);
        assert!(meant.get("/v1/agent/checks").body.contains("_node_maintenance"), "a repeated form does not undo it");
    }
}

#[test]
fn a_token_in_a_header_counts_but_not_for_other_sites() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    assert_eq!(agent.get("/ui/").status, 403);
    for (key, header) in [("a", "X-Consul-Token:"), ("b", "Authorization: Bearer")] {
        let token = format!("{header} {MASTER}\r\n");
        assert_eq!(send(&agent, "GET /ui/", &token, "").status, 200);
        let signed_in = format!("{token}{}", cookie(&agent, "anonymous"));
        assert_eq!(send(&agent, "GET /ui/", &signed_in, "").status, 403, "the cookie counts before the header");
        let own = send(&agent, "GET /ui/dc1/sign-in", &token, "").body;
        assert!(!own.contains("Sign out") && !own.contains(MASTER), "{own}");

        let create = |more: &str, body: &str| send(&agent, "POST /ui/dc1/kv/create", &format!("{token}{more}"), body);
        let read = || send(&agent, &format!("GET /v1/kv/{key}"), &token, "").status;
        let typed = format!("name={key}&value=v");
        let form = hidden_fields(&send(&agent, "GET /ui/dc1/kv/create", &token, "")) + &typed;
        assert_eq!(create("Sec-Fetch-Site: cross-site\r\n", &form).status, 403);
        assert_eq!(create("Origin: http://other.example\r\n", &form).status, 403);
        create("", &typed);
        assert_eq!(read(), 404);
        create("", &form);
        assert_eq!(read(), 200);
    }
}
