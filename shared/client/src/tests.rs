//! The client against servers with scripted responses.

use std::io::{Read, Write};
use std::net::TcpListener;

use super::*;

/// Sends each of `scripts` to one connection and closes it. Returns the server's address and the requests.
fn serve(scripts: Vec<&'static str>) -> (String, std::thread::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let server = std::thread::spawn(move || {
        let mut requests = Vec::new();
        for script in scripts {
            let (mut socket, _) = listener.accept().expect("a client");
            let mut buffer = [0; 4096];
            let read = socket.read(&mut buffer).expect("a request");
            requests.push(String::from_utf8_lossy(&buffer[..read]).into_owned());
            socket.write_all(script.as_bytes()).expect("a reader");
        }
        requests
    });
    (address, server)
}

fn client(address: &str) -> Client {
    let settings = Settings { address: address.to_owned(), token: Some("secret".into()), ..Settings::default() };
    Client::new(&settings).expect("plain settings")
}

#[track_caller]
fn run<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(work)
}

#[test]
fn a_request_carries_its_token_and_sorted_parameters() {
    let (address, server) = serve(vec!["HTTP/1.1 200 OK\r\nX-Consul-Index: 7\r\nContent-Length: 4\r\n\r\n[1]\n"]);
    let client = client(&address);
    run(async {
        let answer = client.get("/v1/kv/a b").query("stale", "").query("dc", "d/1").send().await.expect("an answer");
        assert_eq!((answer.status(), answer.index(), answer.knows_leader()), (200, Some(7), None));
        assert_eq!(answer.json::<Vec<u8>>().await.expect("JSON"), vec![1]);
    });
    let request = server.join().expect("the server").remove(0);
    assert!(request.starts_with("GET /v1/kv/a%20b?dc=d%2F1&stale= HTTP/1.1\r\n"), "{request}");
    assert!(request.contains("\r\nx-consul-token: secret\r\n"), "{request}");
}

#[test]
fn a_request_above_a_rate_limit_is_sent_again_and_another_429_is_an_answer() {
    let (address, server) = serve(vec![
        "HTTP/1.1 429 \r\nConnection: close\r\n\r\nRPC rate limit exceeded",
        "HTTP/1.1 429 \r\nConnection: close\r\nRetry-After: 0\r\n\r\nslow down",
        "HTTP/1.1 429 \r\nConnection: close\r\n\r\n",
        "HTTP/1.1 429 \r\nConnection: close\r\n\r\nwarning",
    ]);
    let client = client(&address);
    let text = run(async { client.get("/v1/kv/a").send_any().await?.text().await });
    assert_eq!(text.expect("an answer"), "warning");
    assert_eq!(server.join().expect("the server").len(), 4);
}

#[test]
fn a_large_list_is_decoded_while_it_arrives_or_refused_with_its_fault() {
    let rows: Vec<String> = (0..200_000).map(|row| format!("row \"{row}\" é")).collect();
    let whole = serde_json::to_string(&rows).expect("JSON");
    let cut = &whole[..whole.len() - 1];
    let wrong = whole.replacen(']', ",7]", 1);
    let response =
        |body: &str, length: usize| &*format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{body}").leak();
    let mut scripts = [&whole, "null", cut, &wrong].map(|body| response(body, body.len())).to_vec();
    scripts.push(response(cut, whole.len()));
    let (address, server) = serve(scripts);
    let read = || run(async { client(&address).get("/").send().await?.large_json::<Vec<String>>().await });
    assert!(read().expect("rows") == rows);
    assert_eq!(read().expect("no rows"), [""; 0]);
    for fault in ["EOF while parsing a list", "invalid type: integer `7`"] {
        assert!(matches!(read(), Err(Error::Decode { cause, .. }) if cause.starts_with(fault)), "{fault}");
    }
    assert!(matches!(read(), Err(Error::Request { .. })));
    server.join().expect("the server");
}

#[test]
fn a_file_without_certificates_is_refused_by_name() {
    let path = std::env::temp_dir().join(format!("authorities-{}", std::process::id()));
    let shown = path.display();
    for content in [&b"README"[..], b"0\x82\x01"] {
        std::fs::write(&path, content).expect("a file");
        let settings = Settings { ca_file: Some(path.clone()), ..Settings::default() };
        let error = Client::new(&settings).expect_err("no certificate").to_string();
        assert_eq!(error, format!("Error loading CA File: Couldn't parse PEM in: {shown}"));
        let client_cert = Some(path.clone());
        let client_key = Some(path.clone());
        let settings = Settings { is_tls: true, client_cert, client_key, ..Settings::default() };
        let error = Client::new(&settings).expect_err("no certificate").to_string();
        assert!(error.starts_with(&format!("load client certificate: Couldn't parse PEM in: {shown}")), "{error}");
    }
    std::fs::remove_file(&path).expect("the file");
}

#[test]
fn an_unsuccessful_response_is_an_error_with_its_text() {
    let refused = "HTTP/1.1 500 Internal Server Error\r\nContent-Length: 17\r\n\r\nNo cluster leader";
    let missing = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";
    let (address, server) = serve(vec![refused, missing]);
    run(async {
        let error = client(&address).put("/v1/kv/a").send().await.expect_err("a refusal");
        assert_eq!(error.to_string(), "Unexpected response code: 500 (No cluster leader)");
        assert_eq!(error.status(), Some(500));
        assert_eq!(client(&address).get("/v1/kv/a").json_if_found::<u8>().await.expect("none"), None);
    });
    server.join().expect("the server");
}

#[track_caller]
fn check_failure(address: &str, expected: &Failure) {
    let error = run(client(address).get("/v1/agent/members").send()).expect_err("no answer");
    assert_eq!(error.failure(), Some(expected));
    let base = if address.contains("://") { address.to_owned() } else { format!("http://{address}") };
    assert_eq!(error.to_string(), format!("Get \"{base}/v1/agent/members\": {expected}"));
}

#[test]
fn a_refused_connection_has_gos_text() {
    let closed = "127.0.0.1:1".to_owned();
    check_failure(&closed, &Failure::Refused { address: closed.clone() });
    let error = run(client(&closed).get("/x").send()).expect_err("refused").to_string();
    assert_eq!(error, format!("Get \"http://{closed}/x\": dial tcp {closed}: connect: connection refused"));
}

#[test]
fn servers_that_do_not_speak_http_are_recognized() {
    let (address, server) = serve(vec!["garbage\r\n\r\n"]);
    check_failure(&address, &Failure::NotHttp("malformed HTTP response".into()));
    server.join().expect("the server");
    let (address, server) = serve(vec![""]);
    check_failure(&address, &Failure::Closed);
    server.join().expect("the server");
    let (address, server) = serve(vec!["HTTP/1.1 400 Bad Request\r\n\r\n"]);
    check_failure(&format!("https://{address}"), &Failure::NotTls);
    server.join().expect("the server");
}

#[test]
fn a_silent_server_times_out() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let error = run(client(&address).get("/x").within(Duration::from_millis(50)).send()).expect_err("silence");
    assert_eq!(error.failure(), Some(&Failure::TimedOut));
}

#[test]
fn a_path_that_would_be_normalized_is_refused_for_writes() {
    for path in ["/v1/kv/a/../b", "/v1/kv/a/./b", "/v1/kv/a//b"] {
        let error = run(client("127.0.0.1:1").put(path).send()).expect_err("not sent");
        assert!(error.to_string().starts_with(&format!("the path {path} has an empty,")), "{error}");
    }
    // Reads use the path that an agent would redirect them to.
    let error = run(client("127.0.0.1:1").get("/v1/kv/a///b").send()).expect_err("nobody listens");
    assert!(error.to_string().starts_with("Get \"http://127.0.0.1:1/v1/kv/a/b\""), "{error}");
}

#[test]
fn null_decodes_as_an_empty_list_or_map() {
    let null = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\nnull";
    let (address, server) = serve(vec![null, null]);
    assert_eq!(run(client(&address).get("/x").json::<Vec<u8>>()).expect("a list"), Vec::<u8>::new());
    let map = run(client(&address).get("/x").json::<std::collections::BTreeMap<String, u8>>());
    assert!(map.expect("a map").is_empty());
    server.join().expect("the server");
}

const OK: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

#[test]
fn path_node_and_datacenter_of_an_address_apply_to_its_requests() {
    for (suffix, path, expected) in [
        ("/consul/", "/v1/kv/a", "/consul/v1/kv/a"),
        ("/a b/c", "/v1/kv/a", "/a%20b/c/v1/kv/a"),
        ("/consul#a/b c", "/v1/agent/self", "/consul/v1/node/a%2Fb%20c/agent/self"),
        ("#a", "/v1/kv/a", "/v1/kv/a"),
        ("?dc=far", "/v1/kv/a", "/v1/kv/a?dc=far"),
    ] {
        let (address, server) = serve(vec![OK]);
        run(client(&format!("http://{address}{suffix}")).get(path).send()).expect("an answer");
        let request = server.join().expect("the server").remove(0);
        assert!(request.starts_with(&format!("GET {expected} HTTP")), "{request}");
    }
}

#[test]
fn a_change_that_would_hit_the_agents_own_datacenter_is_not_sent() {
    for path in
        ["/v1/agent/force-leave/a", "/v1/operator/raft/transfer-leader", "/v1/catalog/deregister", "/v1/acl/token"]
    {
        let error = run(client("127.0.0.1:1?dc=far").put(path).send()).expect_err("a refusal");
        assert!(matches!(error, Error::NotForwarded { .. }), "{error}");
    }
}

#[test]
fn a_request_that_another_node_refused_is_sent_again_up_to_a_limit() {
    let refusal = "HTTP/1.1 421 Misdirected Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    for (scripts, expected) in [(vec![refusal, refusal, OK], 200), (vec![refusal; BALANCER_ATTEMPTS_MAX], 421)] {
        let (address, _) = serve(scripts);
        let answer = run(client(&format!("{address}#a")).put("/v1/agent/leave").send_any());
        assert_eq!(answer.expect("an answer").status(), expected);
    }
}

#[test]
fn a_refusal_of_the_agent_between_is_not_that_of_the_node() {
    let refusal = "HTTP/1.1 502 Bad Gateway\r\nX-Quorate-Relay-Error: refused\r\nContent-Length: 0\r\n\r\n";
    let (address, server) = serve(vec![refusal]);
    let ask = |at: &str| run(client(&format!("{at}#a")).get("/v1/agent/self").send()).expect_err("no answer");
    assert!(matches!(ask(&address).failure(), Some(Failure::Refused { .. })));
    server.join().expect("the server");
    assert!(matches!(ask("127.0.0.1:1").failure(), Some(Failure::Unreachable { .. })));
}

#[test]
fn behind_a_balancer_a_relay_is_the_second_choice() {
    let refusal = "HTTP/1.1 421 Misdirected Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let (address, server) = serve([vec![refusal; BALANCER_ATTEMPTS_MAX / 2], vec![OK]].concat());
    run(client(&address).for_balanced_node("a").get("/v1/agent/self").send()).expect("an answer");
    let requests = server.join().expect("the server");
    assert_eq!(requests.iter().position(|it| !it.contains("max-forwards: 0")), Some(BALANCER_ATTEMPTS_MAX / 2));
}
