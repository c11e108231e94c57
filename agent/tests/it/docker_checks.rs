//! Checks that run in containers, with a Docker daemon of the test.

use std::io::{Read, Write};
use std::os::unix::net::UnixListener;

use serde_json::json;

use crate::support::{Agent, eventually, own_address, scratch};

/// Answers every exec request of the Engine API: the command prints `fine` and ends with this code.
fn daemon(listener: UnixListener, code: i32) {
    std::thread::spawn(move || {
        for mut stream in listener.incoming().filter_map(Result::ok) {
            let mut request = [0; 4096];
            let length = stream.read(&mut request).unwrap_or(0);
            let line = String::from_utf8_lossy(&request[..length]).lines().next().unwrap_or_default().to_owned();
            let (status, body) = match line.as_str() {
                "POST /containers/web/exec HTTP/1.1" => ("201 Created", r#"{"Id":"e1"}"#.to_owned()),
                "POST /exec/e1/start HTTP/1.1" => ("200 OK", "fine".to_owned()),
                "GET /exec/e1/json HTTP/1.1" => ("200 OK", json!({ "Running": false, "ExitCode": code }).to_string()),
                _ => ("404 Not Found", r#"{"message":"page not found"}"#.to_owned()),
            };
            let _ = write!(stream, "HTTP/1.1 {status}\r\nContent-Type: application/json\r\n\r\n{body}");
        }
    });
}

#[test]
fn a_command_in_a_container_is_a_check_where_scripts_are_allowed() {
    let dir = scratch();
    let socket = dir.path().join("docker.sock");
    daemon(UnixListener::bind(&socket).expect("a socket"), 1);
    let check = json!({"id": "c", "name": "c", "docker_container_id": "web", "args": ["check"], "interval": "1s"});
    let file = dir.path().join("config.json");
    std::fs::write(&file, json!({ "enable_local_script_checks": true, "check": check }).to_string()).expect("written");
    let environment = vec![("DOCKER_HOST", format!("unix://{}", socket.display()))];
    let data = dir.path().join("data");
    let file = file.to_string_lossy().into_owned();
    let arguments = ["-node=one", "-data-dir", &data.to_string_lossy(), "-config-file", &file];
    let agent = Agent::launch_in(environment, own_address(), None, dir.path(), &arguments);
    agent.wait_for_http();
    let result = || {
        let check = agent.get("/v1/agent/checks").json()["c"].clone();
        ["Type", "Status", "Output"].map(|key| check[key].as_str().unwrap_or_default().to_owned())
    };
    eventually("the exit code's status", result, |result| *result == ["docker", "warning", "fine"]);
    let remote = json!({"Name": "r", "DockerContainerID": "web", "Args": ["check"], "Interval": "1s"});
    let refused = agent.put("/v1/agent/check/register", &remote.to_string());
    let why =
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true";
    assert_eq!((refused.status, refused.body.as_str()), (500, why));
}
