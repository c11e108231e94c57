//! The services of the demo's shop, and the HTTP endpoint that their checks ask.
//!
//! All checks pass, except that of the canary while the guide explains its failure.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use console_ui::model::tour::{CANARY_NODE, DRAINED_NODE, DRAINED_SERVICE};
use serde_json::{Value, json};

/// The time limit for reading a request. Requests are answered one at a time, so a paused node must not hold up the
/// checks of the others.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_BYTES_MAX: u64 = 4_096;

static IS_CANARY_FAILING: AtomicBool = AtomicBool::new(false);

pub(super) fn set_canary_failing(is_failing: bool) {
    IS_CANARY_FAILING.store(is_failing, Ordering::Relaxed);
}

/// The configuration file of a node: its zone and its services.
pub(super) fn of_node(node: &str, endpoint: SocketAddr) -> String {
    let service = |name: &str, port: u16, tags: &[&str], team: &str, version: &str, mut check: Value| {
        // A check would be critical until its first result.
        check["status"] = json!("passing");
        json!({"name": name, "port": port, "tags": tags, "meta": {"team": team, "version": version}, "check": check})
    };
    let script = |name: &str, output: &str| json!({"name": name, "args": ["/bin/sh", "-c", format!("echo {output}")], "interval": "5s", "timeout": "3s"});
    let http = |path: &str| json!({"name": "health", "http": format!("http://{endpoint}/{path}"), "interval": "2s", "timeout": "3s"});
    let web = |tag, version| service("web", 8080, &[tag, "public"], "storefront", version, http("web"));
    let payments = |tag, version, path| service(DRAINED_SERVICE, 9090, &[tag, "pci"], "payments", version, http(path));
    let services = match node {
        "srv-3" => {
            vec![service("batch", 8083, &["nightly"], "finance", "0.9.4", json!({"name": "report", "ttl": "168h"}))]
        }
        DRAINED_NODE => vec![
            web("v1", "1.42.0"),
            payments("stable", "2.7.1", "payments"),
            service("files", 8081, &["primary"], "platform", "3.1.0", script("queue", "2 uploads are queued")),
        ],
        CANARY_NODE => vec![
            web("v2", "2.0.3"),
            payments("canary", "2.8.0-rc1", "payments-canary"),
            service("redis", 6379, &["primary"], "platform", "7.2.4", script("ping", "PONG")),
            service("search-api", 9200, &["internal"], "storefront", "5.3.2", http("search")),
        ],
        _ => Vec::new(),
    };
    let zone = match node {
        "srv-1" | DRAINED_NODE => "euw1-a",
        "srv-2" | CANARY_NODE => "euw1-b",
        _ => "euw1-c",
    };
    let configuration = json!({
        "services": services,
        "node_meta": {"zone": zone},
        "enable_script_checks": true,
        // The default of 5 min would delay the output of checks on the screen.
        "check_update_interval": "1s",
    });
    configuration.to_string()
}

/// Answers on loopback until the process ends, and returns the address.
pub(super) fn serve_health() -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    std::thread::Builder::new().name("health".to_owned()).spawn(move || {
        for stream in listener.incoming().flatten() {
            // An error is ignored here, because the check that asked reports the failure.
            let _ = answer(&stream);
        }
    })?;
    Ok(address)
}

fn answer(mut stream: &TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    let lines = BufReader::new(stream.take(REQUEST_BYTES_MAX)).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let (status, body) = match head.first().and_then(|line| line.split(' ').nth(1)) {
        Some("/payments") => ("200 OK", r#"{"status":"up","database":"12 of 50 connections in use"}"#),
        Some("/payments-canary") if IS_CANARY_FAILING.load(Ordering::Relaxed) => {
            ("503 Service Unavailable", r#"{"status":"down","database":"db-1:5432 refused the connection"}"#)
        }
        _ => ("200 OK", r#"{"status":"up"}"#),
    };
    let response = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len());
    stream.write_all(response.as_bytes())
}
