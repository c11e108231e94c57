//! The pages behind a proxy: a load balancer that gives a form to another agent, and a token in a header.

use std::time::Duration;

use serde_json::json;

use super::access_control::{MASTER, cookie, start};
use super::cluster::GuideCluster;
use crate::support::{Agent, Answer, http_request_with, scratch, simulate};

pub(super) fn send(agent: &Agent, line: &str, headers: &str, body: &str) -> Answer {
    http_request_with(&agent.http(), line, headers, body, Duration::from_secs(60)).expect("an answer")
}

/// The hidden fields of a page, as the start of a form's body.
pub(super) fn hidden_fields(page: &Answer) -> String {
    let inputs = page.body.split(r#"type="hidden" name=""#).skip(1).filter_map(|rest| rest.split_once(r#"">"#));
    inputs.map(|(input, _)| input.replace(r#"" value=""#, "=") + "&").collect()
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
        assert_eq!(hidden_fields(&answer), "", "{page} offers no second try at the wrong agent");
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
