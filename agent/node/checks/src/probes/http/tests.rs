//! HTTP checks against a server of the test: requests, early responses, redirects, compressed bodies, proxies.

use std::collections::BTreeMap;
use std::io::Write;

use agent_tls::Certificates;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;

use super::proxy::Proxies;
use super::*;

const LONG: Duration = Duration::from_secs(30);

fn get(url: &str) -> Http {
    Http { url: url.to_owned(), method: "GET".to_owned(), ..Http::default() }
}

/// Compares the lines of the request with those of Consul 1.8.7.
#[track_caller]
fn sends(check: &Http, first: &str, others: &[&str]) {
    let request = Request::new(check).and_then(|request| request.encode(None)).expect("a request");
    let request = String::from_utf8(request).expect("text");
    let expected = format!("{first} HTTP/1.1\r\n{}\r\n\r\n{}", others.join("\r\n"), check.body);
    assert_eq!(request, expected);
}

const AGENT: &str = "User-Agent: Consul Health Check";
const ACCEPT: &str = "Accept: text/plain, text/*, */*";
const GZIP: &str = "Accept-Encoding: gzip";
const CLOSE: &str = "Connection: close";

#[test]
fn requests_are_those_of_consul() {
    sends(&get("http://h:8/x?y"), "GET /x?y", &["Host: h:8", AGENT, ACCEPT, GZIP, CLOSE]);
    let post = Http { method: "POST".to_owned(), ..get("http://h/") };
    sends(&post, "POST /", &["Host: h", AGENT, "Content-Length: 0", ACCEPT, GZIP, CLOSE]);
    let body = Http { body: "hello".to_owned(), ..post };
    sends(&body, "POST /", &["Host: h", AGENT, "Content-Length: 5", ACCEPT, GZIP, CLOSE]);
    let lower = Http { method: "post".to_owned(), ..get("http://h/") };
    sends(&lower, "post /", &["Host: h", AGENT, ACCEPT, GZIP, CLOSE]);
    let user = "Authorization: Basic dXMgZXI6cEBzcw==";
    sends(&get("http://us%20er:p%40ss@h/"), "GET /", &["Host: h", AGENT, ACCEPT, user, GZIP, CLOSE]);
}

#[test]
fn headers_of_a_check_are_sent_unchanged() {
    let with = |pairs: &[(&str, &[&str])]| {
        let pairs =
            pairs.iter().map(|(name, values)| ((*name).to_owned(), values.iter().map(|v| (*v).to_owned()).collect()));
        Http { header: pairs.collect::<BTreeMap<_, _>>(), ..get("http://h/") }
    };
    let own = with(&[
        ("Host", &["other"]),
        ("Range", &["bytes=0-"]),
        ("X-b", &["1", " gr\u{fc}n "]),
        ("Content-Length", &["9"]),
    ]);
    sends(&own, "GET /", &["Host: other", AGENT, ACCEPT, "Range: bytes=0-", "X-b: 1", "X-b: gr\u{fc}n", CLOSE]);
    let refused = |check: &Http| {
        Request::new(check).and_then(|request| request.encode(None)).expect_err("no request").to_string()
    };
    assert_eq!(refused(&with(&[("X A", &["b"])])), "net/http: invalid header field name \"X A\"");
    let problem = "net/http: invalid header field value for \"X-A\"";
    assert_eq!(refused(&with(&[("X-A", &["a\nb"])])), problem);
}

#[test]
fn a_redirect_keeps_the_host_header_unless_its_location_has_a_scheme() {
    let header = BTreeMap::from([("Host".to_owned(), vec!["app.test".to_owned()])]);
    let check = Http { header, ..get("http://h/health") };
    for (location, host) in [
        ("/login", "app.test"),
        ("/login?next=http://app.test/health", "app.test"),
        ("login#http://i/", "app.test"),
        ("/proxy/http://i/", "app.test"),
        ("//i/login", "app.test"),
        ("http://h/login", "h"),
        ("HTTPS://i/login", "i"),
    ] {
        let mut request = Request::new(&check).expect("a request");
        request.redirect(location, false).expect(location);
        let sent = String::from_utf8(request.encode(None).expect(location)).expect("text");
        assert!(sent.contains(&format!("\r\nHost: {host}\r\n")), "{location}: {sent}");
    }
}

/// Runs a check against a server that reads `reads` bytes of each connection, sends the next of `answers` and closes.
/// Returns the status, the output and what the server has read.
async fn run_check(check: &Http, answers: &[&[u8]], reads: usize) -> (CheckStatus, String, String) {
    run_with_proxy("", check, answers, reads).await
}

/// Like [`run_check`], with this `HTTP_PROXY` and `HTTPS_PROXY`. `HOST` in it is the server.
async fn run_with_proxy(proxy: &str, check: &Http, answers: &[&[u8]], reads: usize) -> (CheckStatus, String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let mut requests = Vec::new();
    let serve = async {
        for answer in answers {
            let (mut stream, _) = listener.accept().await.expect("a client");
            let mut chunk = vec![0; reads];
            let count = if reads == 0 { 0 } else { stream.read(&mut chunk).await.expect("a request") };
            requests.extend_from_slice(&chunk[..count]);
            stream.write_all(answer).await.expect("a reader");
        }
        std::future::pending().await
    };
    let check = Http { url: check.url.replace("HOST", &address), ..check.clone() };
    let proxies = Proxies::new(|name| name.starts_with("HTTP").then(|| proxy.replace("HOST", &address)));
    let clients = Clients::new(Certificates::default(), proxies);
    let (status, output) = tokio::select! {
        result = run("web", &clients, &check, LONG, 100) => result,
        never = serve => never,
    };
    (status, output.replace(&address, "HOST"), String::from_utf8_lossy(&requests).replace(&address, "HOST"))
}

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

#[tokio::test]
async fn a_response_before_the_end_of_the_request_counts() {
    let large = Http { method: "POST".to_owned(), body: "x".repeat(8 << 20), ..get("http://HOST/") };
    for reads in [0, 100] {
        let (status, output, _) = run_check(&large, &[OK], reads).await;
        assert_eq!((status, output.as_str()), (CheckStatus::Passing, "HTTP POST http://HOST/: 200 OK Output: ok"));
    }
}

#[tokio::test]
async fn a_redirect_is_followed_with_the_headers_that_go_sends() {
    let check = Http { method: "POST".to_owned(), body: "hello".to_owned(), ..get("http://u:p@HOST/a/b") };
    let see_other = b"HTTP/1.1 303 See Other\r\nLocation: ../c?d\r\n\r\n";
    let (status, output, requests) = run_check(&check, &[see_other, OK], 4096).await;
    assert_eq!((status, output.as_str()), (CheckStatus::Passing, "HTTP POST http://***@HOST/a/b: 200 OK Output: ok"));
    let second = requests.split_once("hello").expect("the body of the first").1;
    let expected = [
        "GET /c?d HTTP/1.1",
        "Host: HOST",
        AGENT,
        ACCEPT,
        "Authorization: Basic dTpw",
        "Referer: http://HOST/a/b",
        GZIP,
        CLOSE,
        "\r\n",
    ];
    assert_eq!(second, expected.join("\r\n"));
    let nowhere = run_check(&get("http://HOST/"), &[b"HTTP/1.1 302 Found\r\n\r\n"], 4096).await;
    assert_eq!((nowhere.0, nowhere.1.as_str()), (CheckStatus::Critical, "HTTP GET http://HOST/: 302 Found Output: "));
    let kept = run_check(&get("http://HOST/"), &[b"HTTP/1.1 307 Odd\r\n\r\nok"], 4096).await;
    assert_eq!((kept.0, kept.1.as_str()), (CheckStatus::Critical, "HTTP GET http://HOST/: 307 Odd Output: ok"));
}

#[tokio::test]
async fn the_secrets_of_a_url_are_sent_and_are_in_no_output() {
    const URL: &str = "http://me:hush@HOST/up?token=hush";
    let echo = b"HTTP/1.1 404 Not Found\r\n\r\nno /up?token=hush here";
    let (_, output, request) = run_check(&get(URL), &[echo], 4096).await;
    assert_eq!(output, "HTTP GET http://***@HOST/up?token=***: 404 Not Found Output: no /up?token=*** here");
    assert!(request.starts_with("GET /up?token=hush ") && request.contains("Basic bWU6aHVzaA=="), "{request}");
    for (url, location, expected) in [
        (URL, "ftp://h/?key=hush", r#"Get "ftp://h/?key=***": unsupported protocol scheme"#),
        (URL, "/%zz?key=hush", r#"parse "/%zz?key=***": invalid URL escape"#),
        ("http://me:hush@127.0.0.1:1/?token=hush", "", r#"Get "http://***@127.0.0.1:1/?token=***": dial tcp"#),
        ("http://me:hush/hush@HOST/", "", r#"parse "http://***": invalid character or escape in the masked part"#),
        ("http://me:%hush@HOST/", "", "in the masked part"),
    ] {
        let redirect = format!("HTTP/1.1 302 Found\r\nLocation: {location}\r\n\r\n");
        let (_, output, _) = run_check(&get(url), &[redirect.as_bytes()], 4096).await;
        assert!(output.contains(expected) && !output.contains("hu"), "{output}");
    }
}

#[tokio::test]
async fn a_compressed_body_is_readable() {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    packed.write_all(b"readable").expect("memory");
    let packed = packed.finish().expect("memory");
    let head = b"HTTP/1.1 200 OK\r\nContent-Encoding: GZIP\r\n\r\n";
    for cut in [0, 9] {
        let answer = [head, &packed[..packed.len() - cut]].concat();
        let (_, output, _) = run_check(&get("http://HOST/"), &[&answer], 4096).await;
        assert_eq!(output, "HTTP GET http://HOST/: 200 OK Output: readable");
    }
    let (status, output, _) = run_check(&get("http://HOST/"), &[&[head, &b"plain"[..]].concat()], 4096).await;
    assert_eq!((status, output.as_str()), (CheckStatus::Passing, "HTTP GET http://HOST/: 200 OK Output: "));
}

#[tokio::test]
async fn a_proxy_gets_the_whole_url_and_its_login_except_for_loopback() {
    let (status, _, request) = run_with_proxy("http://u:p@HOST", &get("http://web.test:8/x?y"), &[OK], 4096).await;
    let login = "Proxy-Authorization: Basic dTpw";
    let expected =
        ["GET http://web.test:8/x?y HTTP/1.1", "Host: web.test:8", AGENT, ACCEPT, GZIP, CLOSE, login, "\r\n"];
    assert_eq!((status, request), (CheckStatus::Passing, expected.join("\r\n")));
    let (status, _, request) = run_with_proxy("http://u:p@127.0.0.1:1", &get("http://HOST/x"), &[OK], 4096).await;
    assert_eq!(status, CheckStatus::Passing);
    assert!(request.starts_with("GET /x ") && !request.contains(login), "{request}");
}

#[tokio::test]
async fn a_failure_of_the_proxy_is_the_output() {
    for (proxy, expected) in [
        ("u:p@HOST", "Forbidden"),
        ("u:p@127.0.0.1:1", "proxyconnect tcp: dial tcp 127.0.0.1:1: connect: connection refused"),
        ("socks5://HOST", "proxyconnect tcp: unsupported proxy scheme \"socks5\""),
    ] {
        let refusal = b"HTTP/1.1 403 Forbidden\r\n\r\n";
        let (status, output, _) = run_with_proxy(proxy, &get("https://web.test/"), &[refusal], 4096).await;
        assert_eq!(status, CheckStatus::Critical);
        assert!(output.starts_with(&format!("Get \"https://web.test/\": {expected}")), "{output}");
    }
}

#[tokio::test]
async fn an_https_check_begins_its_handshake_in_a_tunnel() {
    const CONNECT: &str = "CONNECT web.test:443 HTTP/1.1\r\nHost: web.test:443\r\nUser-Agent: Go-http-client/1.1\r\n\
                           Proxy-Authorization: Basic dTpw\r\n\r\n";
    const TLS_HANDSHAKE: u8 = 22;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let proxies = Proxies::new(|name| (name == "HTTPS_PROXY").then(|| format!("u:p@{address}")));
    let clients = Clients::new(Certificates::default(), proxies);
    let serve = async {
        let (mut stream, _) = listener.accept().await.expect("a client");
        let mut request = vec![0; CONNECT.len()];
        stream.read_exact(&mut request).await.expect("a request");
        assert_eq!(String::from_utf8_lossy(&request), CONNECT);
        stream.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await.expect("a reader");
        stream.read_u8().await.expect("a record")
    };
    let check = get("https://web.test/");
    tokio::select! {
        biased;
        first_byte = serve => assert_eq!(first_byte, TLS_HANDSHAKE),
        result = run("web", &clients, &check, LONG, 100) => panic!("the check has ended: {result:?}"),
    }
}
