//! Requests each endpoint of the API and each page of the web UI, and follows the streams.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::JoinHandle;

use agent_launcher::Answer;
use serde_json::Value;

use super::cluster::{self, Cluster, MANAGEMENT_TOKEN};
use super::markers::{self, Markers};

/// The paths whose responses never end.
const STREAMS: [&str; 4] = ["/v1/agent/events", "/v1/agent/metrics/stream", "/v1/agent/monitor", "/ui/live"];
/// The requests whose whole response is the log, or says what the log says.
const LOGS: [&str; 3] = ["/v1/agent/monitor", "/v1/operator/conditions", "kind=log"];
/// The start of a condition's row on the overview.
const CONDITION_ROW: &str = r#"<tr data-key="agent/"#;
/// The endings of a path that takes a name, besides the names.
const ENDINGS: [&str; 6] =
    ["any", "?keys", "?recurse", "?recurse&view=writes", "?recurse&view=deleted", "?recurse&at=PAST"];
const WITH_PARAMETERS: [&str; 6] = [
    "/v1/agent/events?past=10000",
    "/v1/agent/events?past=10000&node=c-lost",
    "/v1/agent/events?past=10000&kind=log",
    "/v1/agent/metrics?format=prometheus",
    "/v1/agent/self-test/dns?service=a-qzservicea",
    "/v1/node/c-server/agent/events?past=10000",
];
/// The paths that report on the requests of other callers.
const REPORTS: [&str; 5] = ["/v1/agent/self-test", "/v1/operator/top", "/ui/", "/ui/dc1", "/ui/dc1/"];
const PAGES_MAX: usize = 1_000;

/// The markers that a token got at one place, except those that it had sent there.
pub(super) struct Response {
    pub(super) place: String,
    pub(super) shown: Markers,
    /// The markers in the parts that repeat an agent's log.
    pub(super) of_log: Markers,
}

impl Response {
    pub(super) fn new(place: &str, sent: &str, text: &str, log: &str) -> Self {
        let sent = markers::find(sent);
        Self { place: place.to_owned(), shown: &markers::find(text) - &sent, of_log: &markers::find(log) - &sent }
    }

    fn of(line: &str, text: &str) -> Self {
        let (text, log) = split_log(line, text);
        Self::new(line, line, &text, &log)
    }

    fn of_answer(line: &str, answer: &Answer) -> Self {
        let mut response = Self::of(line, &answer.body);
        response.shown.extend(Self::of(line, &format!("{:?}", answer.headers)).shown);
        response
    }
}

/// Separates the parts of a response that repeat an agent's log from the rest.
fn split_log(line: &str, text: &str) -> (String, String) {
    if LOGS.iter().any(|log| line.contains(log)) {
        return (String::new(), text.to_owned());
    }
    if line.ends_with("/v1/agent/self-test")
        && let Ok(Value::Object(mut test)) = serde_json::from_str(text)
    {
        let log = test.remove("Log").unwrap_or_default();
        return (Value::Object(test).to_string(), log.to_string());
    }
    if !line.ends_with("/ui/") && !line.ends_with("/ui/dc1/") && !line.ends_with("/ui/dc1") {
        return (text.to_owned(), String::new());
    }
    let mut parts = text.split(CONDITION_ROW);
    let mut rest = parts.next().unwrap_or_default().to_owned();
    let mut log = String::new();
    for (row, after) in parts.map(|part| part.split_once("</tr>").expect("the row's end")) {
        log += row;
        rest += after;
    }
    (rest, log)
}

/// Returns the lines of the requests that each token sends: one for each method of each endpoint and for each page, and
/// all further ones whose response to the management token has a marker.
pub(super) fn requests(cluster: &Cluster) -> BTreeSet<String> {
    let subjects = cluster.subjects();
    let index = cluster.manage("GET /v1/kv/a-qzkeya", &Value::Null)[0]["ModifyIndex"].as_u64().expect("an index");
    let endings = ENDINGS.map(|ending| ending.replace("at=PAST", &format!("to-index={}", index - 1)));
    let mut lines = BTreeSet::from(WITH_PARAMETERS.map(|path| format!("GET {path}")));
    for (path, methods) in agent_http::endpoints().filter(|(path, _)| !STREAMS.contains(path)) {
        for method in methods {
            let line = format!("{method} {path}");
            let takes_name = path.ends_with('/');
            if takes_name && method == "GET" {
                let named = subjects.iter().chain(&endings).map(|ending| format!("{line}{ending}"));
                lines.extend(named.filter(|line| has_markers(line, &ask_as_management(cluster, line))));
            }
            lines.insert(if takes_name { format!("{line}a-qzkeya") } else { line });
        }
    }
    lines.extend(pages(cluster, &subjects));
    &lines - &reports()
}

/// Returns the lines to send before those of [`requests`], which ask for each name as if it were of each kind. A report
/// would then rightly show the name of a hidden node as that of a missing key.
pub(super) fn reports() -> BTreeSet<String> {
    REPORTS.map(|path| format!("GET {path}")).into()
}

/// Follows the links from each page of the web UI's table, and from the addresses of all objects.
fn pages(cluster: &Cluster, subjects: &[String]) -> BTreeSet<String> {
    let of_table: BTreeSet<String> = agent_web::page_paths().map(|path| format!("/ui/dc1/{path}")).collect();
    let of_subject = |it: &String| [format!("nodes/{it}"), format!("sessions/{it}"), format!("history?key={it}")];
    let mut pending: Vec<String> = subjects.iter().flat_map(of_subject).map(|path| format!("/ui/dc1/{path}")).collect();
    pending.extend(of_table.iter().cloned());
    let mut visited = BTreeSet::new();
    let mut lines = BTreeSet::new();
    while let Some(page) = pending.pop() {
        assert!(visited.len() < PAGES_MAX, "the links lead to ever new pages: {page}");
        if !visited.insert(page.clone()) {
            continue;
        }
        let line = format!("GET {page}");
        let answer = ask_as_management(cluster, &line);
        pending.extend(answer.header("location").map(str::to_owned));
        pending.extend(links(&page, &answer.body));
        if of_table.contains(&page) || has_markers(&line, &answer) {
            lines.insert(line);
        }
    }
    lines
}

/// The links to other pages, except those that only sort a list.
fn links(page: &str, html: &str) -> Vec<String> {
    let path = page.split('?').next().unwrap_or_default();
    let targets =
        html.split(r#"<a "#).skip(1).filter_map(|tag| tag.split_once(r#"href=""#)?.1.split(['"', '#']).next());
    let absolute = targets.map(|it| if it.starts_with('?') { format!("{path}{it}") } else { it.to_owned() });
    absolute.filter(|it| it.starts_with("/ui/") && !it.contains("sort=")).map(|it| it.replace("&amp;", "&")).collect()
}

fn ask_as_management(cluster: &Cluster, line: &str) -> Answer {
    cluster::send(cluster.client(), MANAGEMENT_TOKEN, line, "")
}

fn has_markers(line: &str, answer: &Answer) -> bool {
    !Response::of_answer(line, answer).shown.is_empty()
}

/// Sends the requests to the server and the client. The management token only reads, since its writes would succeed.
pub(super) fn send(cluster: &Cluster, token: &str, lines: &BTreeSet<String>) -> Vec<Response> {
    let mut responses = Vec::new();
    for line in lines.iter().filter(|line| token != MANAGEMENT_TOKEN || line.starts_with("GET ")) {
        for agent in cluster.asked() {
            let answer = cluster::send(agent, token, line, "");
            // Consul: the refusal to read an agent's service by its ID names the service.
            let names_service =
                answer.status == 403 && line.starts_with("GET /v1/agent/") && line.contains("qzlocalid");
            if !names_service {
                responses.push(Response::of_answer(line, &answer));
            }
        }
    }
    responses
}

/// The streams of one token, each with the thread that reads it until its agent stops.
pub(super) struct Streams(Vec<(&'static str, JoinHandle<String>)>);

impl Streams {
    pub(super) fn open(cluster: &Cluster, token: &str) -> Self {
        let mut streams = Self(Vec::new());
        streams.follow(cluster, token, &STREAMS);
        streams
    }

    pub(super) fn open_again(&mut self, cluster: &Cluster, token: &str) {
        self.follow(cluster, token, &STREAMS[..1]);
    }

    pub(super) fn read(self) -> impl Iterator<Item = Response> {
        self.0
            .into_iter()
            .map(|(path, reader)| Response::of(&format!("stream {path}"), &reader.join().expect("a text")))
    }

    fn follow(&mut self, cluster: &Cluster, token: &str, paths: &[&'static str]) {
        for (agent, path) in cluster.asked().iter().flat_map(|agent| paths.iter().map(move |path| (agent, *path))) {
            let mut stream = TcpStream::connect(agent.http()).expect("a connection");
            write!(stream, "GET {path} HTTP/1.0\r\nX-Consul-Token: {token}\r\n\r\n").expect("a request is sent");
            let read = move || {
                let mut bytes = Vec::new();
                // The agent is killed in the end, which may reset the connection.
                let _ = stream.read_to_end(&mut bytes);
                String::from_utf8_lossy(&bytes).into_owned()
            };
            self.0.push((path, std::thread::spawn(read)));
        }
    }
}
