//! `console migrate --check` on a real agent: verdicts, exit codes, and the isolation of the sandbox.

use serde_json::{Value, json};

use crate::dev_agent::{DevAgent, TOKEN};

fn agent_with_web(port: u16) -> DevAgent {
    let agent = DevAgent::start(&format!(r#"datacenter = "fra" acl {{ tokens {{ default = "{TOKEN}" }} }}"#));
    let web = json!({"Node": "ext", "Address": "10.0.0.1", "Service": {"Service": "web", "Port": port}});
    agent.put("catalog/register", &web.to_string());
    agent
}

#[track_caller]
fn check(agent: &DevAgent, flags: &[&str], blockers: &[&str]) -> Value {
    let (code, text) = agent.run(&[&["migrate", "--check", "--read-only", "--json"], flags].concat());
    let report: Value = serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"));
    let findings = report["findings"].as_array().expect("a list").iter();
    let mut found: Vec<&Value> = findings.filter(|it| it["level"] == "blocker").map(|it| &it["id"]).collect();
    found.dedup();
    assert_eq!(json!(found), json!(blockers), "{text}");
    assert_eq!(code, Some(if blockers.is_empty() { 0 } else { 2 }), "{text}");
    assert!(!text.contains(TOKEN), "{text}");
    report
}

#[test]
fn a_cluster_is_a_go_until_it_has_a_mesh() {
    let agent = agent_with_web(80);
    agent.put("kv/app/a", "1");
    agent.put("session/create", r#"{"Node": "ext", "NodeChecks": []}"#);
    agent.put("acl/token", r#"{"ServiceIdentities": [{"ServiceName": "web"}]}"#);
    let report = check(&agent, &[], &[]);
    for topic in ["nodes", "services", "keys", "sessions", "acl", "permissions", "dns"] {
        assert!(report["compared"][topic]["same"].as_u64() > Some(0), "{topic}: {report:#}");
    }
    let native =
        json!({"Node": "ext", "Address": "10.0.0.1", "Service": {"Service": "db", "Connect": {"Native": true}}});
    agent.put("catalog/register", &native.to_string());
    check(&agent, &[], &["mesh"]);
}

#[test]
fn another_dns_response_is_a_no_go() {
    let other = agent_with_web(81);
    let report = check(&agent_with_web(80), &["--dns-addr", &other.address.replace(":8500", ":8600")], &["difference"]);
    assert!(report.to_string().contains("1 1 81 ext.node.fra.consul.: would be missing"), "{report:#}");
}

#[test]
fn a_refused_key_is_a_no_go_and_a_missing_file_or_permission_an_error() {
    let agent = agent_with_web(80);
    let file = agent.directory.path().join("server.hcl");
    let flags = ["--server-config", file.to_str().expect("UTF-8")];
    let reader = agent.put("acl/token", "{}");
    let token = ["--token", reader["SecretID"].as_str().expect("a secret")];
    for (flags, expected) in [(flags, "read --server-config"), (token, "give a management token")] {
        let (code, text) = agent.run(&[["migrate", "--check"], flags].concat());
        assert!(code == Some(1) && text.contains(expected), "{code:?} {text}");
    }
    std::fs::write(&file, "auto_config { authorization { enabled = true } }").expect("written");
    check(&agent, &flags, &["config-refused"]);
}

#[cfg(target_os = "linux")]
#[test]
fn the_sandbox_has_no_port_and_no_file_and_ends_with_its_input() {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    use shared_api::sandbox::{ARGUMENT, Head, Request};

    use crate::pseudo_terminal::{PROGRAM, eventually};

    let archive = agent_with_web(80).request("snapshot", None).expect("a snapshot");
    let mut command = Command::new(PROGRAM);
    command.arg(ARGUMENT).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the sandbox starts");
    let mut input = child.stdin.take().expect("a pipe");
    let mut responses = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let start = Request::Start { settings: json!({}), token: String::new() };
    for (message, body) in [(Request::Append, archive), (start, Vec::new())] {
        writeln!(input, "{}", json!(Head { message, body_bytes: body.len() })).expect("written");
        input.write_all(&body).expect("written");
        let response = responses.next().expect("a response").expect("text");
        assert!(response.starts_with(r#"{"message":{"Ok""#), "{response}");
    }
    let tables = ["tcp", "tcp6", "udp", "udp6"].map(|it| std::fs::read_to_string(format!("/proc/net/{it}")));
    let ip_sockets =
        tables.iter().flatten().flat_map(|table| table.lines()).filter_map(|it| it.split_whitespace().nth(9));
    let ip_sockets: Vec<String> = ip_sockets.map(|inode| format!("socket:[{inode}]")).collect();
    let open = |process: &str| -> Vec<String> {
        let entries = std::fs::read_dir(format!("/proc/{process}/fd")).expect("a process").flatten();
        entries.filter_map(|entry| Some(entry.path().read_link().ok()?.display().to_string())).collect()
    };
    let inherited = open("self");
    for target in open(&child.id().to_string()).iter().filter(|it| !inherited.contains(it)) {
        assert!(!target.starts_with('/') && !ip_sockets.contains(target), "{target}");
    }
    drop(input);
    let exit = std::thread::spawn(move || child.wait());
    eventually("the sandbox ends", || exit.is_finished());
    assert!(exit.join().expect("no panic").expect("a child").success());
}
