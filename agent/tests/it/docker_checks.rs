//! Checks that run in containers, with a Docker daemon of the test.

use std::io::{Read, Write};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use serde_json::json;

use crate::support::{Agent, eventually, own_address, scratch};

/// The command in the container, which prints `fine`, and ends with 1 once it may.
#[derive(Default)]
struct Command {
    starts: AtomicUsize,
    may_end: AtomicBool,
}

/// Answers every exec request of the Engine API.
fn daemon(listener: UnixListener, command: Arc<Command>) {
    std::thread::spawn(move || {
        for mut stream in listener.incoming().filter_map(Result::ok) {
            let mut request = [0; 4096];
            let length = stream.read(&mut request).unwrap_or(0);
            let line = String::from_utf8_lossy(&request[..length]).lines().next().unwrap_or_default().to_owned();
            let (status, body) = match line.as_str() {
                "POST /containers/web/exec HTTP/1.1" => ("201 Created", r#"{"Id":"e1"}"#.to_owned()),
                "POST /exec/e1/start HTTP/1.1" => {
                    command.starts.fetch_add(1, Ordering::SeqCst);
                    ("200 OK", "fine".to_owned())
                }
                "GET /exec/e1/json HTTP/1.1" => {
                    let is_running =
                        command.starts.load(Ordering::SeqCst) > 0 && !command.may_end.load(Ordering::SeqCst);
                    ("200 OK", json!({ "Running": is_running, "ExitCode": 1 }).to_string())
                }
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
    let command = Arc::new(Command::default());
    daemon(UnixListener::bind(&socket).expect("a socket"), Arc::clone(&command));
    let check = json!({"id": "c", "name": "c", "docker_container_id": "web", "args": ["check"], "interval": "1s",
        "timeout": "1s"});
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
    eventually("the command outlives its timeout", result, |[.., output]| output.contains("is still running"));
    assert_eq!(command.starts.load(Ordering::SeqCst), 1);
    command.may_end.store(true, Ordering::SeqCst);
    eventually("the exit code's status", result, |result| *result == ["docker", "warning", "fine"]);
    let remote = json!({"Name": "r", "DockerContainerID": "web", "Args": ["check"], "Interval": "1s"});
    let refused = agent.put("/v1/agent/check/register", &remote.to_string());
    let why =
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true";
    assert_eq!((refused.status, refused.body.as_str()), (500, why));
}
