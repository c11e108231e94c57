//! An HTTP server that answers as a script says, and a client whose messages a test can read.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use console_client::base::settings::{Periods, QUEUE_CAPACITY};
use console_client::session::Client;
use console_ui::messages::connection::{AgentId, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, PollError, Source};
use shared_client::Settings;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

/// How long a test waits for a message. It is longer than the client's `REQUEST_TIMEOUT`.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Clone)]
pub(crate) enum Reply {
    /// A complete response: status, extra header lines, body.
    Full(u16, &'static str, String),
    /// A stream that sends this text and stays open.
    OpenStream(String),
    /// A stream that sends this text and ends.
    ClosedStream(String),
    /// Raw bytes.
    Raw(&'static [u8]),
    /// No response, on an open connection.
    Silence,
    /// Closes the connection without reading the request, which resets it.
    Reset,
    /// A stream that sends this text for ever. Notifies when the client closes it.
    Flood(String, Arc<Notify>),
}

/// The path that a script gets for a TLS ClientHello.
pub(crate) const TLS_HELLO: &str = "tls";

pub(crate) const PAST_EVENTS: &str = "/v1/agent/events?past";

pub(crate) fn json(body: &str) -> Reply {
    Reply::Full(200, "content-type: application/json\r\nx-consul-index: 5\r\n", body.to_owned())
}

pub(crate) fn status(code: u16, body: &str) -> Reply {
    Reply::Full(code, "", body.to_owned())
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) host: String,
    /// Path and query.
    pub(crate) target: String,
    pub(crate) last_event_id: Option<String>,
    pub(crate) token: Option<String>,
}

impl Request {
    /// The path of the request without its query. The request for past events counts as an endpoint of its own.
    pub(crate) fn path(&self) -> &str {
        if self.target.contains("past=") {
            return PAST_EVENTS;
        }
        self.target.split('?').next().unwrap_or_default()
    }
}

pub(crate) struct FakeAgent {
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl FakeAgent {
    /// Calls `script` for each request, on a thread per connection.
    pub(crate) fn new(script: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind a port");
        let address = listener.local_addr().expect("the bound address").to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let script = Arc::new(script);
        let log = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let script = script.clone();
                let log = log.clone();
                std::thread::spawn(move || serve(stream, &*script, &log));
            }
        });
        Self { address, requests }
    }

    /// Requests for the event stream so far.
    pub(crate) fn stream_requests(&self) -> Vec<Request> {
        let requests = self.requests.lock().expect("no thread panicked");
        requests.iter().filter(|request| request.path() == "/v1/agent/events").cloned().collect()
    }

    pub(crate) fn request_count(&self, path: &str) -> usize {
        self.requests.lock().expect("no thread panicked").iter().filter(|request| request.path() == path).count()
    }
}

fn serve(mut stream: TcpStream, script: &(dyn Fn(&Request) -> Reply + Send + Sync), log: &Mutex<Vec<Request>>) {
    let mut reader = BufReader::new(stream.try_clone().expect("clone the socket"));
    let mut head = Vec::new();
    // A TLS record starts with its type, 22 for a handshake.
    if reader.fill_buf().is_ok_and(|bytes| bytes.first() == Some(&0x16)) {
        reply(&mut stream, script(&Request { target: TLS_HELLO.to_owned(), ..Request::default() }));
        return;
    }
    loop {
        let mut line = String::new();
        match reader.read_line(&mut line) {
            Ok(read) if read > 0 => {}
            _ => return,
        }
        if !line.trim().is_empty() {
            head.push(line.trim().to_owned());
            continue;
        }
        let request = Request {
            host: head.iter().find_map(|line| line.strip_prefix("host: ")).unwrap_or_default().to_owned(),
            target: head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default().to_owned(),
            last_event_id: head.iter().find_map(|line| line.strip_prefix("last-event-id: ")).map(str::to_owned),
            token: head.iter().find_map(|line| line.strip_prefix("x-consul-token: ")).map(str::to_owned),
        };
        head.clear();
        log.lock().expect("no thread panicked").push(request.clone());
        if !reply(&mut stream, script(&request)) {
            return;
        }
    }
}

/// Returns whether the connection stays open.
fn reply(stream: &mut TcpStream, reply: Reply) -> bool {
    let stream_head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\nconnection: close\r\n\r\n";
    match reply {
        Reply::Full(code, lines, body) => {
            let length = body.len();
            write!(stream, "HTTP/1.1 {code} X\r\n{lines}content-length: {length}\r\n\r\n{body}").is_ok()
        }
        Reply::OpenStream(text) => {
            let _ = write!(stream, "{stream_head}{text}");
            read_until_closed(stream)
        }
        Reply::ClosedStream(text) => {
            let _ = write!(stream, "{stream_head}{text}");
            let _ = stream.shutdown(std::net::Shutdown::Both);
            false
        }
        Reply::Raw(bytes) => {
            let _ = stream.write_all(bytes);
            let _ = stream.shutdown(std::net::Shutdown::Write);
            read_until_closed(stream)
        }
        Reply::Silence => read_until_closed(stream),
        Reply::Reset => {
            let _ = stream.shutdown(std::net::Shutdown::Both);
            false
        }
        Reply::Flood(text, closed) => {
            let mut is_open = write!(stream, "{stream_head}").is_ok();
            while is_open {
                is_open = stream.write_all(text.as_bytes()).is_ok();
            }
            closed.notify_one();
            false
        }
    }
}

fn read_until_closed(stream: &mut TcpStream) -> bool {
    let _ = std::io::copy(stream, &mut std::io::sink());
    false
}

/// A real client, and the messages that it sends to the main loop.
pub(crate) struct TestClient {
    pub(crate) client: Client,
    pub(crate) messages: mpsc::Receiver<Msg>,
    /// All messages so far, as text.
    pub(crate) log: Vec<String>,
}

impl TestClient {
    pub(crate) fn new(addresses: &[&str]) -> Self {
        Self::with_periods(addresses, Periods::new())
    }

    pub(crate) fn with_periods(addresses: &[&str], periods: Periods) -> Self {
        let agent = |address: &&str| Settings { address: (*address).to_owned(), ..Settings::default() };
        let agents: Vec<Settings> = addresses.iter().map(agent).collect();
        let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
        Self {
            client: Client::start_with_periods(&agents, periods, &sender).expect("valid settings"),
            messages,
            log: Vec::new(),
        }
    }

    /// Waits for the first message for which `pick` returns a value.
    pub(crate) async fn wait_for<T>(&mut self, what: &str, mut pick: impl FnMut(&Msg) -> Option<T>) -> T {
        let found = timeout(PATIENCE, async {
            loop {
                let msg = self.messages.recv().await.expect("the client is running");
                let found = pick(&msg);
                self.log.push(format!("{msg:?}"));
                if let Some(found) = found {
                    return found;
                }
            }
        });
        let found = found.await;
        found.unwrap_or_else(|_| panic!("timeout waiting for {what}; messages:\n{}", self.log.join("\n")))
    }

    pub(crate) async fn wait_for_link(&mut self, what: &str, pick: impl Fn(&ConnectionState) -> bool) -> AgentId {
        self.wait_for(what, |msg| match msg {
            Msg::Connection { agent, state, .. } if pick(state) => Some(*agent),
            _ => None,
        })
        .await
    }

    pub(crate) async fn wait_for_lost(&mut self) -> (AgentId, ConnectionError) {
        self.wait_for("a lost connection", |msg| match msg {
            Msg::Connection { agent, state: ConnectionState::Lost { error, .. }, .. } => Some((*agent, error.clone())),
            _ => None,
        })
        .await
    }

    pub(crate) async fn wait_for_polled<T>(&mut self, what: &str, pick: impl Fn(&Polled) -> Option<T>) -> T {
        self.wait_for(what, |msg| match msg {
            Msg::Polled { polled, .. } => pick(polled),
            _ => None,
        })
        .await
    }

    pub(crate) async fn wait_for_denied(&mut self, source: Source) -> PollError {
        self.wait_for("a denied request", |msg| match msg {
            Msg::PollFailed { source: denied, error, .. } if *denied == source => Some(*error),
            _ => None,
        })
        .await
    }
}

/// One event of the stream. `rest` holds the fields of its kind.
pub(crate) fn event(seq: u64, kind: &str, rest: &str) -> String {
    format!(
        "id: ab-{seq}\nevent: {kind}\ndata: {{\"ID\":\"ab-{seq}\",\"Origin\":{{\"Node\":\"one\",\"Boot\":\"ab\",\
         \"Seq\":{seq}}},\"Time\":\"2026-11-21T10:00:00.000000Z\",\"Node\":\"one\",\"Kind\":\"{kind}\",{rest}}}\n\n"
    )
}

/// The response of `/v1/agent/self` from a server whose HTTP API is at `listener`.
pub(crate) fn agent_self(node: &str, term: &str, listener: &str) -> Reply {
    let id = node.replace("srv", "id");
    let response = serde_json::json!({
        "Config": {"Datacenter": "dc1", "NodeName": node, "NodeID": id, "Server": true, "Version": "1.8.7"},
        "DebugConfig": {"HTTPAddrs": [format!("tcp://{listener}")]},
        "Member": {"Addr": "127.0.9.1"},
        "Stats": {"raft": {"term": term}},
    });
    json(&response.to_string())
}

/// A script for a HashiCorp agent.
pub(crate) fn hashicorp(request: &Request) -> Reply {
    match request.path() {
        "/v1/agent/self" => agent_self("srv-1", "2", &request.host),
        "/v1/status/leader" => json("\"127.0.9.1:8300\""),
        "/v1/agent/members" => json("null"),
        "/v1/health/state/any" if request.target.contains("index=") => Reply::Silence,
        "/v1/health/state/any" => json("[]"),
        "/v1/operator/raft/configuration" => status(403, "Permission denied"),
        "/v1/status/peers" => json("[\"127.0.9.1:8300\"]"),
        "/v1/operator/autopilot/health" => {
            Reply::Full(429, "", r#"{"Healthy":false,"FailureTolerance":0,"Servers":null}"#.to_owned())
        }
        "/v1/agent/monitor" => Reply::OpenStream(
            "T [DEBUG] agent.http: Request finished: method=GET url=/v1/agent/members from=x\nT [INFO]  agent: hello\n\
             T [INFO]  agent.server.raft: election won: tally=2\n"
                .to_owned(),
        ),
        _ => status(404, ""),
    }
}
