//! The lists of the screens for scripts: output and exit codes of the program, with agents that answer as scripted.

use std::sync::atomic::{AtomicBool, Ordering};

use agent_simulator::simulate;
use serde_json::{Value, json};

use crate::fake_agent::{FakeAgent, PAST_EVENTS, Reply, Request, event, hashicorp, json as reply, status};
use crate::pty::run_without_terminal;

const IDS: [&str; 3] = ["id-1", "id-2", "id-3"];

/// Three servers, of which the third has failed, and a service with a critical instance.
pub(crate) fn cluster(request: &Request) -> Reply {
    let is_blocking = request.target.contains("index=");
    let member = |at: usize| {
        let status = if at == 2 { 4 } else { 1 };
        json!({
            "Name": format!("srv-{}", at + 1), "Addr": format!("127.0.9.{}", at + 1), "Port": 8301, "Status": status,
            "Tags": {"role": "consul", "dc": "dc1", "id": IDS[at], "port": "8300", "build": "1.8.7:"},
            "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
        })
    };
    let server = |at: usize| {
        json!({
            "ID": IDS[at], "Node": format!("srv-{}", at + 1), "Address": format!("127.0.9.{}:8300", at + 1),
            "Leader": at == 0, "ProtocolVersion": "3", "Voter": true,
        })
    };
    let check = |node: &str, id: &str, service: &str, status: &str| {
        json!({
            "Node": node, "CheckID": id, "Name": id, "Status": status, "Notes": "", "Output": "", "ServiceID": service,
            "ServiceName": service, "ServiceTags": [], "Type": "", "Definition": {}, "CreateIndex": 1, "ModifyIndex": 1,
        })
    };
    let checks = [check("srv-1", "up", "web", "passing"), check("srv-2", "up", "web", "critical")];
    let instance = |at: usize| {
        json!({
            "Node": {"Node": format!("srv-{}", at + 1), "Address": format!("127.0.9.{}", at + 1)},
            "Service": {"ID": "web", "Service": "web", "Tags": ["v1"], "Port": 80},
            "Checks": [checks[at]],
        })
    };
    let node = |at: usize| {
        let instance = instance(at);
        json!({"Node": instance["Node"]["Node"], "Services": [instance["Service"]], "Checks": instance["Checks"]})
    };
    let body = match request.path() {
        "/v1/agent/members" if request.target.contains("wan") => json!([]),
        "/v1/agent/members" => json!([member(0), member(1), member(2)]),
        "/v1/operator/raft/configuration" => json!({"Servers": [server(0), server(1), server(2)], "Index": 0}),
        _ if is_blocking => return Reply::Silence,
        "/v1/health/state/any" => json!(checks),
        "/v1/catalog/services" => json!({"web": ["v1"]}),
        "/v1/health/service/web" => json!([instance(0), instance(1)]),
        "/v1/internal/ui/nodes" => json!([node(0), node(1)]),
        "/v1/coordinate/nodes" => json!([]),
        _ => return hashicorp(request),
    };
    reply(&body.to_string())
}

fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let fake = FakeAgent::new(cluster);
    run_without_terminal(&[], &[arguments, &["--addr", &fake.address]].concat())
}

fn rows(arguments: &[&str]) -> (Option<i32>, Vec<Value>) {
    let (code, text) = run(&[arguments, &["--json"]].concat());
    (code, serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}")))
}

#[test]
fn a_list_is_grouped_by_any_of_its_fields() {
    simulate!();
    let (code, text) = run(&["get", "instances", "--group", "tag"]);
    assert_eq!((code, text.as_str()), (Some(0), "TAG  COUNT   STATUS\nv1   2 of 2  1 passing, 1 critical\n"));
    let (code, groups) = rows(&["get", "members", "--group", "type", "--filter", "srv-1 or srv-3"]);
    let filter = "type==server srv-1 or type==server srv-3";
    let servers = json!({"value": "server", "count": 2, "status": {"alive": 1, "failed": 1}, "filter": filter});
    assert_eq!((code, groups), (Some(2), vec![servers]));
    for (arguments, expected) in [
        (&["get", "members", "--group", "rack"][..], "unknown field \"rack\"; the fields are node, address"),
        (&["get", "events", "--group", "kind", "--follow"], "cannot be combined with --follow"),
        (&["status", "--group", "zone"], "--group is for"),
    ] {
        let (code, text) = run(arguments);
        assert!(code == Some(1) && text.contains(expected), "{arguments:?}: {text}");
    }
}

#[test]
fn members_need_the_catalog_only_for_its_fields() {
    simulate!();
    let fake = FakeAgent::new(|request: &Request| match request.path() {
        "/v1/catalog/nodes" => status(500, "No cluster leader"),
        _ => cluster(request),
    });
    let code = |more: &[&str]| run_without_terminal(&[], &[&["members", "--addr", &fake.address], more].concat()).0;
    assert_eq!(code(&["--filter", "status=alive"]), Some(0));
    assert_eq!(code(&["--filter", "zone=b"]), Some(1));
    assert_eq!(code(&["--group", "meta.rack"]), Some(1));
}

#[test]
fn members_are_an_aligned_table_and_json() {
    simulate!();
    let (code, text) = run(&["members"]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!((code, lines.len()), (Some(2), 4), "{text}");
    let column = lines[0].find("STATUS").expect("a header");
    let words: Vec<&str> = lines[1..].iter().map(|line| &line[column..column + 6]).collect();
    assert_eq!(words.iter().filter(|word| **word == "failed").count(), 1, "{text}");
    let (_, rows) = rows(&["members"]);
    let failed = rows.iter().find(|row| row["status"] == "failed").expect("srv-3");
    assert_eq!((&failed["node"], &failed["address"]), (&json!("srv-3"), &json!("127.0.9.3:8301")));
    assert_eq!(failed["rtt_ms"], Value::Null);
    assert_eq!((&failed["agent"], &failed["build"]), (&json!("Consul 1.8.7"), &json!("1.8.7")));
}

#[test]
fn raft_lists_the_servers_and_exits_as_status() {
    simulate!();
    let (code, rows) = rows(&["raft"]);
    assert_eq!(code, Some(2), "two of three voters are up");
    let roles: Vec<&str> = rows.iter().filter_map(|row| row["role"].as_str()).collect();
    assert_eq!(roles, ["leader", "follower", "failed"]);
    assert_eq!((&rows[0]["vote"], &rows[0]["term"]), (&json!("yes"), &Value::Null), "the fake reports no term");
}

#[test]
fn services_exit_with_2_when_an_instance_is_critical() {
    simulate!();
    let (code, rows) = rows(&["services"]);
    let expected = json!([{
        "service": "web", "instances": 2, "passing": 1, "warning": 0, "critical": 1, "tags": ["v1"],
    }]);
    assert_eq!((code, Value::from(rows)), (Some(2), expected));
}

#[test]
fn the_exit_code_judges_the_printed_rows() {
    simulate!();
    assert_eq!(rows(&["members", "--filter", "status=alive"]).0, Some(0));
    assert_eq!(rows(&["members", "--filter", "node=srv-3"]).0, Some(2));
    assert_eq!(rows(&["services", "--filter", "!web"]).0, Some(0));
    let on = |node: &str| rows(&["services", "--filter", &format!("node={node}")]);
    assert_eq!(["srv-1", "srv-2"].map(on).map(|(code, rows)| (code, rows.len())), [(Some(0), 1), (Some(2), 1)]);
}

#[test]
fn a_list_whose_request_fails_or_hangs_is_an_error() {
    simulate!();
    let requests = [
        ("services", "/v1/catalog/services"),
        ("services", "/v1/internal/ui/nodes"),
        ("instances", "/v1/internal/ui/nodes"),
        ("catalog-nodes", "/v1/catalog/nodes"),
        ("sessions", "/v1/session/list"),
        ("queries", "/v1/query"),
        ("metrics", "/v1/agent/metrics"),
    ];
    for (verb, path) in requests {
        for fault in [|| status(500, "rpc error"), || status(200, "[{"), || Reply::Silence] {
            let fake = FakeAgent::new(move |request| if request.path() == path { fault() } else { cluster(request) });
            let (code, text) = run_without_terminal(&[], &["get", verb, "--addr", &fake.address]);
            assert!(code == Some(1) && text.contains(&format!("cannot list the {verb}: ")), "{path}: {code:?} {text}");
        }
    }
}

#[test]
fn a_service_that_goes_while_it_is_read_has_no_row_and_a_hidden_one_is_unknown() {
    simulate!();
    for (stays, expected) in [(false, (Some(0), json!([]))), (true, (Some(2), json!([null])))] {
        let is_first = AtomicBool::new(true);
        let fake = FakeAgent::new(move |request| match request.path() {
            "/v1/catalog/services" if is_first.swap(stays, Ordering::Relaxed) => reply(r#"{"web":[],"job":[]}"#),
            _ => cluster(request),
        });
        let (code, text) =
            run_without_terminal(&[], &["services", "--json", "--filter", "job", "--addr", &fake.address]);
        let rows: Vec<Value> = serde_json::Deserializer::from_str(&text).into_iter().flatten().next().expect("rows");
        assert_eq!((code, rows.iter().map(|row| row["instances"].clone()).collect()), expected, "{text}");
    }
}

#[test]
fn a_list_that_the_token_may_not_read_is_unknown() {
    simulate!();
    let hidden = |request: &Request| match request.path() {
        _ if request.target.contains("index=") => Reply::Silence,
        "/v1/agent/members" | "/v1/health/state/any" => reply("[]"),
        "/v1/catalog/services" => reply("{}"),
        _ => cluster(request),
    };
    for (verb, right) in [("members", "node:read"), ("services", "service:read")] {
        let fake = FakeAgent::new(hidden);
        let run = |more: &[&str]| run_without_terminal(&[], &[&[verb, "--addr", &fake.address], more].concat());
        let (code, text) = run(&[]);
        assert!(code == Some(2) && text.ends_with(&format!("?: the token needs {right}\n")), "{code:?} {text}");
        assert_eq!(run(&["--json"]), (Some(2), "null\n".to_owned()), "{verb}");
    }
}

#[test]
fn lists_fail_with_the_reason_when_no_agent_answers() {
    simulate!();
    for verb in ["members", "raft", "services", "elections", "events"] {
        let (code, text) = run_without_terminal(&[], &[verb, "--addr", "127.0.0.1:1"]);
        assert_eq!((code, text.as_str()), (Some(1), "console: 127.0.0.1:1 refused the connection\n"), "{verb}");
    }
}

#[test]
fn events_say_that_a_hashicorp_agent_keeps_no_past() {
    simulate!();
    let (code, text) = run(&["events"]);
    assert!(
        code == Some(0) && text.contains("console: srv-1 keeps no past events: --follow prints new ones"),
        "{text}"
    );
}

#[test]
fn events_exit_with_2_if_a_part_of_the_past_cannot_be_read() {
    simulate!();
    for fault in [|| status(500, "rpc error"), || Reply::Silence] {
        let is_broken = |request: &Request| request.path() == "/v1/health/state/any";
        let fake = FakeAgent::new(move |request| if is_broken(request) { fault() } else { cluster(request) });
        let (code, text) = run_without_terminal(&[], &["events", "--addr", &fake.address]);
        assert!(code == Some(2) && text.contains("the list is incomplete: a request for past"), "{code:?} {text}");
    }
}

#[test]
fn events_begin_with_the_past_of_our_agent() {
    simulate!();
    let snapshot = || {
        let member = r#""Type":"present","Pool":"lan","Name":"one","Address":"127.0.9.1","Port":8301,"Status":"alive","Incarnation":1,"Protocol":2,"Versions":[1,5,2,2,5,4],"Tags":{}"#;
        format!("{}id: ab-9\nevent: snapshot-end\ndata: {{}}\n\n", event(2, "member", member))
    };
    for has_past in [true, false] {
        let fake = FakeAgent::new(move |request| match request.path() {
            PAST_EVENTS if has_past => {
                let of_leader =
                    event(2, "raft", r#""Type":"snapshot-restored","Index":5"#).replace(r#""ab""#, r#""cd""#);
                Reply::ClosedStream(event(1, "raft", r#""Type":"snapshot-taken","Index":7"#) + &of_leader)
            }
            "/v1/agent/events" => Reply::OpenStream(snapshot()),
            _ => hashicorp(request),
        });
        let (_, text) = run_without_terminal(&[], &["events", "--addr", &fake.address]);
        let parts = ["snapshot taken at 7", "reports no past events but elections"].map(|part| text.contains(part));
        assert_eq!(parts, [has_past, !has_past], "{text}");
        assert_eq!(text.contains("restored from a snapshot of index 5"), has_past, "{text}");
    }
}
