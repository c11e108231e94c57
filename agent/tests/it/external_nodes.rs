//! Nodes without an agent, which libraries and monitors such as consul-esm write to the catalog.

use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::dns::{lines, questions};
use crate::login::ask;
use crate::support::single_server::{ACL, ROOT, client, run, server_with_acls};
use crate::support::{Agent, eventually, scratch, simulate};

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) {
    let answer = agent.put(&format!("/v1/{path}?{ROOT}"), &body.to_string());
    assert_eq!(answer.status, 200, "{path}: {answer:?}");
}

/// The texts at `pointer` in the rows of a list. `path` ends with `?` or `&`.
#[track_caller]
fn column(agent: &Agent, path: &str, pointer: &str) -> Vec<String> {
    let rows = agent.get(&format!("/v1/{path}{ROOT}")).json();
    let text = |row: &Value| row.pointer(pointer).and_then(Value::as_str).unwrap().to_owned();
    rows.as_array().unwrap().iter().map(text).collect()
}

fn register(agent: &Agent, node: &str, status: &str) {
    let check = json!({"CheckID": "c", "ServiceID": "web", "Status": status});
    let service = json!({"Service": "web", "Port": 80, "Weights": {"Passing": 5, "Warning": 3}});
    put(agent, "catalog/register", &json!({"Node": node, "Address": "10.0.0.9", "Service": service, "Check": check}));
}

pub(crate) fn register_at(agent: &Agent, node: &str, place: f64) {
    register(agent, node, "passing");
    let coordinate = json!({"Vec": [place, 0, 0, 0, 0, 0, 0, 0], "Error": 0.5, "Height": 0.001});
    put(agent, "coordinate/update", &json!({"Node": node, "Coord": coordinate}));
}

pub(crate) fn resolve(agent: &Agent, question: &str) -> String {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    socket.send_to(&questions(question)[0].bytes(), (agent.address.as_str(), 8600)).unwrap();
    let mut answer = [0; 1232];
    let length = socket.recv(&mut answer).unwrap();
    lines(&answer[..length]).join("\n")
}

fn save_and_restore(server: &Agent, dir: &Path, between: impl FnOnce()) {
    let file = dir.join("saved.snap");
    run(server, &format!("snapshot save {}", file.display()));
    between();
    run(server, &format!("snapshot restore {}", file.display()));
}

#[test]
fn any_status_is_kept_and_neither_passes_nor_leaves_dns() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server_with_acls(dirs[0].path());
    let client = client(dirs[1].path(), &server, &[ACL, r#"-hcl=acl { tokens { default = "root" } }"#]);
    register(&client, "a", "unknown");
    register(&client, "b", "maintenance");
    save_and_restore(&server, dirs[0].path(), || register(&client, "a", "critical"));
    assert_eq!(column(&client, "health/checks/web?", "/Status"), ["unknown", "maintenance"]);
    assert_eq!(column(&client, "health/service/web?index=1&", "/Checks/0/Status"), ["unknown", "maintenance"]);
    assert_eq!(column(&client, "health/state/unknown?", "/Node"), ["a"]);
    assert_eq!(column(&client, "health/state/maintenance?", "/Node"), ["b"]);
    for path in ["health/service/web?passing&", "health/state/warning?", "health/state/critical?"] {
        assert_eq!(column(&client, path, "/Node"), [""; 0], "{path}");
    }
    let answer = resolve(&client, "web.service.consul SRV");
    assert!(answer.contains("1 1 80 a.node") && answer.contains("1 1 80 b.node"), "{answer}");
}

#[test]
fn a_coordinate_is_known_everywhere_until_its_node_is_deregistered() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server_with_acls(dirs[0].path());
    let client = client(dirs[1].path(), &server, &[ACL]);
    for (node, place, agent) in [("a-far", 0.9, &client), ("b-near", 0.1, &server), ("c-middle", 0.5, &client)] {
        register_at(agent, node, place);
    }
    let query = json!({"Name": "q", "Token": "root", "Service": {"Service": "web", "Near": "b-near"}});
    assert_eq!(ask(&client.http(), "root", "POST /v1/query", &query).0, 200);
    let deregister = |server: &Agent| put(server, "catalog/deregister", &json!({"Node": "a-far"}));
    let status = |agent: &Agent| agent.get(&format!("/v1/coordinate/node/a-far?{ROOT}")).status;
    save_and_restore(&server, dirs[0].path(), || deregister(&server));
    server.stop(Signal::KILL);
    server.restart();
    let nearest = ["b-near", "c-middle", "a-far"];
    for agent in [&server, &client] {
        eventually("the coordinate", || status(agent), |status| *status == 200);
        assert_eq!(column(agent, "catalog/service/web?near=b-near&", "/Node"), nearest);
        // The anonymous token reads no node, and the query's token does.
        let executed = agent.get("/v1/query/q/execute").json();
        assert_eq!([0, 1, 2].map(|row| executed["Nodes"][row]["Node"]["Node"].clone()), nearest);
        assert_eq!(agent.get("/v1/coordinate/nodes").json(), json!([]));
    }
    deregister(&server);
    register(&server, "a-far", "passing");
    assert_eq!([status(&server), status(&client)], [404, 404]);
}

#[test]
fn a_client_sorts_cached_instances_by_distance_while_no_server_answers() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server_with_acls(dirs[0].path());
    let client = client(dirs[1].path(), &server, &[ACL]);
    for (node, place) in [("a-far", 0.9), ("b-near", 0.1), ("c-middle", 0.5)] {
        register_at(&server, node, place);
    }
    let sorted = || column(&client, "health/service/web?cached&near=b-near&", "/Node/Node");
    let nearest = ["b-near", "c-middle", "a-far"];
    assert_eq!(sorted(), nearest);
    server.stop(Signal::KILL);
    // The outage outlasts the copy of the coordinates, and the time in which gossip declares the server failed.
    for _ in 0..10 {
        std::thread::sleep(Duration::from_secs(6));
        assert_eq!(sorted(), nearest);
    }
}
