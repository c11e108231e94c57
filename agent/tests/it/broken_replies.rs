//! A reply that has begun is finished, or its caller gets an error.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;

use crate::request_forwarding::client;
use crate::support::{Agent, scratch, simulate};

const VERSIONS: [&str; 2] = ["1.0", "1.1"];
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

/// A response of which only the status has been read.
struct Begun(TcpStream);

impl Begun {
    fn get(agent: &Agent, path: &str, version: &str) -> Self {
        let mut stream = TcpStream::connect(agent.http()).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        write!(stream, "GET {path} HTTP/{version}\r\nHost: x\r\nConnection: close\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert!(status.ends_with(b" 200"), "{path}: {}", status.escape_ascii());
        Self(stream)
    }

    /// Returns the rest of the response. None if an HTTP client would report that it has broken off.
    fn finish(mut self) -> Option<Vec<u8>> {
        let mut rest = Vec::new();
        if let Err(error) = self.0.read_to_end(&mut rest) {
            assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
            return None;
        }
        let is_chunked = String::from_utf8_lossy(&rest).contains("Transfer-Encoding: chunked");
        (!is_chunked || rest.ends_with(LAST_CHUNK)).then_some(rest)
    }
}

#[test]
fn a_long_list_is_finished_without_its_server() {
    simulate!();
    let dir = scratch();
    let mut server = Agent::server(dir.path());
    let client = client(dir.path(), &server, &[]);
    for number in 0..16 {
        assert_eq!(server.put(&format!("/v1/kv/long/{number}"), &"v".repeat(500_000)).status, 200);
    }
    let path = "/v1/kv/long/?recurse";
    let whole = server.get(path).body;
    let responses = VERSIONS.map(|version| Begun::get(&client, path, version));
    server.stop(Signal::KILL);
    for response in responses {
        assert!(response.finish().is_some_and(|rest| rest.ends_with(whole.as_bytes())));
    }
}

#[test]
fn a_body_of_unknown_length_ends_in_good_order_only_if_it_is_complete() {
    simulate!();
    for (is_server_stopped, signal) in [(true, Signal::KILL), (false, Signal::KILL), (false, Signal::TERM)] {
        let dir = scratch();
        let mut server = Agent::server(dir.path());
        let mut client = client(dir.path(), &server, &[]);
        for version in VERSIONS {
            assert!(Begun::get(&client, "/v1/snapshot", version).finish().is_some(), "HTTP/{version}");
        }
        let responses = VERSIONS.map(|version| (version, Begun::get(&client, "/v1/node/one/agent/events", version)));
        let stopped = if is_server_stopped { &mut server } else { &mut client };
        stopped.stop(signal);
        for (version, response) in responses {
            assert!(response.finish().is_none(), "HTTP/{version}, {signal:?}, of the server: {is_server_stopped}");
        }
    }
}
