//! Follows `/v1/agent/monitor`, the log of a HashiCorp agent. Votes and suspicions appear nowhere else.
//!
//! At debug level the agent also logs each HTTP request. Lines about this console's own requests are hidden.

use std::time::Duration;

use console_ui::messages::connection::ConnectionError;
use console_ui::messages::{PollError, Source};
use console_ui::model::kind::ObjectKind;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use shared_client::Answer;
use tokio::time::{Instant, timeout};

use super::agent_session::{AgentSession, sleep_or_refresh};
use super::poll_timer::FORBIDDEN_PAUSE_MAX;
use crate::base::backoff::{Backoff, LONGEST_PAUSE};
use crate::base::request_error::{RequestError, poll_error};

/// The length at which a line of the log is cut.
const LINE_BYTES_MAX: usize = 8 << 10;
/// Timeout for the response head of the log stream. Consul: 1.8.7 sends the head only with the first log line, which
/// this console's own requests soon cause.
const HEAD_TIMEOUT: Duration = Duration::from_secs(15);
/// A stream that lasted this long is opened again without a pause, because lines in between are lost.
/// Consul: `http_config.write_timeout` ends it, after 30 seconds in 1.22 and 15 minutes since 2.0.
pub(crate) const LASTING: Duration = Duration::from_secs(2);
/// Endpoints that this console polls. A test compares them with the code.
const POLLED_PATHS: &[&str] = &[
    "/v1/acl/token/self",
    "/v1/agent/events",
    "/v1/agent/members",
    "/v1/agent/metrics",
    "/v1/agent/monitor",
    "/v1/agent/self",
    "/v1/catalog/nodes",
    "/v1/catalog/service/consul",
    "/v1/catalog/services",
    "/v1/changes",
    "/v1/changes/checks",
    "/v1/changes/checks-by-node",
    "/v1/changes/health",
    "/v1/coordinate/nodes",
    "/v1/health/state/any",
    "/v1/internal/ui/nodes",
    "/v1/operator/autopilot/configuration",
    "/v1/operator/autopilot/health",
    "/v1/operator/raft/configuration",
    "/v1/status/leader",
    "/v1/status/peers",
];
/// The prefixes of the polled paths that end in a name, such as that of a service, a session or another node.
const POLLED_PREFIXES: &[&str] = &["/v1/acl/policy/", "/v1/health/service/", "/v1/session/info/", "/v1/node/"];

/// Selects the log lines to report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lines {
    All,
    /// Only the lines of Raft, autopilot and gossip. Nothing else is shown of an agent that is not in use.
    Cluster,
}

/// Reports log lines, and opens the stream again whenever it ends.
pub(crate) fn follow(session: &AgentSession, selected: Lines) -> BoxFuture<'_, ConnectionError> {
    async move {
        session.attributable(Source::Monitor).await;
        let mut backoff = Backoff::default();
        let mut rng: SmallRng = rand::make_rng();
        let mut refresh = session.refresh_signal();
        loop {
            let stream = match open(session).await {
                Ok(answer) => {
                    backoff.succeeded();
                    let opened = Instant::now();
                    read(session, answer, selected).await;
                    Ok(opened.elapsed())
                }
                // A broken log stream counts only as a failed poll. The polls of leader and members decide whether the
                // agent is lost.
                Err(RequestError::Connection(_)) => Err(PollError::Failed),
                Err(RequestError::Endpoint(poll_error)) => Err(poll_error),
            };
            if let Err(poll_error) = stream
                && let Err(reason) = session.report_poll_error(Source::Monitor, poll_error).await
            {
                return reason;
            }
            let Some(wait) = pause(stream, &mut backoff, &mut rng) else { return std::future::pending().await };
            sleep_or_refresh(wait, &mut refresh).await;
        }
    }
    .boxed()
}

/// The pause after a stream of this duration, or after an error. `None` if the agent offers no log.
fn pause(stream: Result<Duration, PollError>, backoff: &mut Backoff, rng: &mut SmallRng) -> Option<Duration> {
    match stream {
        Ok(lasted) if lasted >= LASTING => Some(Duration::ZERO),
        Ok(_) | Err(PollError::Failed) => Some(backoff.failed(rng, LONGEST_PAUSE)),
        Err(PollError::Forbidden) => Some(FORBIDDEN_PAUSE_MAX),
        Err(PollError::NotOffered) => None,
    }
}

async fn open(session: &AgentSession) -> Result<Answer, RequestError> {
    let request = session.get("/v1/agent/monitor").query("loglevel", "debug").streaming();
    let answer = timeout(HEAD_TIMEOUT, request.send_any()).await.map_err(|_| ConnectionError::TimedOut)??;
    match answer.status() {
        200 => Ok(answer),
        code => Err(RequestError::Endpoint(poll_error(code))),
    }
}

async fn read(session: &AgentSession, mut answer: Answer, selected: Lines) {
    let mut lines = LineSplitter::default();
    while let Ok(Some(chunk)) = answer.chunk().await {
        lines.feed(&chunk, |line| {
            let is_selected = selected == Lines::All || is_about_cluster(line);
            if is_selected && !is_own_request(line) {
                session.report_log_line(line);
            }
        });
    }
}

/// Splits a byte stream into lines of at most [`LINE_BYTES_MAX`].
#[derive(Debug, Default)]
pub(crate) struct LineSplitter {
    line: Vec<u8>,
}

impl LineSplitter {
    pub(crate) fn feed(&mut self, chunk: &[u8], mut take: impl FnMut(&str)) {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            let (text, is_complete) = match part.strip_suffix(b"\n") {
                Some(text) => (text, true),
                None => (part, false),
            };
            let room = LINE_BYTES_MAX - self.line.len();
            self.line.extend_from_slice(&text[..text.len().min(room)]);
            if is_complete {
                let line = String::from_utf8_lossy(&self.line);
                let line = line.trim_end_matches('\r');
                if !line.is_empty() {
                    take(line);
                }
                self.line.clear();
            }
        }
    }
}

fn is_about_cluster(line: &str) -> bool {
    ["raft: ", "memberlist", "autopilot: ", "error getting server health", "New leader elected"]
        .into_iter()
        .any(|part| line.contains(part))
}

/// Whether a line is about a request that this console makes. The same request of another client is hidden too: the
/// lines look alike.
pub fn is_own_request(line: &str) -> bool {
    // Consul: `agent.http: Request finished: method=GET url=/v1/… from=… latency=…`, or before 1.7
    // `http: Request GET /v1/… (1ms) from=…`. Failed requests are logged as `Request error: …`; the pane that needs
    // the data shows the error.
    let prefixes = [
        "Request finished: method=GET url=",
        "Request error: method=GET url=",
        "http: Request GET ",
        // Consul: since 1.20, this line is logged for ordinary requests too.
        "request content-type is not supported: request-path=",
        "response content-type header not explicitly set.: request-path=",
    ];
    let Some((_, path)) = prefixes.into_iter().find_map(|prefix| line.split_once(prefix)) else { return false };
    let path = path.trim_start_matches('"');
    let end = path.find([' ', '?', '"']).unwrap_or(path.len());
    let path = &path[..end];
    let is_of_kind = ObjectKind::all().filter_map(|kind| kind.request).any(|request| request.path == path);
    is_of_kind || POLLED_PATHS.contains(&path) || POLLED_PREFIXES.iter().any(|prefix| path.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::*;

    #[track_caller]
    fn check(line: &str, expected: bool) {
        assert_eq!(is_own_request(line), expected, "{line}");
    }

    #[test]
    fn only_lines_about_own_requests_are_hidden() {
        check(
            "2026-11-21T02:00:00Z [DEBUG] agent.http: Request finished: method=GET url=/v1/agent/members from=127.0.0.1:1 latency=1ms",
            true,
        );
        check(
            "… [DEBUG] agent.http: Request finished: method=GET url=/v1/health/state/any?index=5&wait=60s from=x",
            true,
        );
        check("… [DEBUG] agent.http: Request finished: method=GET url=\"/v1/agent/self?x=a b\" from=x", true);
        check("… [DEBUG] agent.http: Request finished: method=GET url=/v1/acl/tokens?stale= from=x", true);
        check("2019/01/01 [DEBUG] http: Request GET /v1/status/leader (12µs) from=127.0.0.1:1", true);
        check("… [ERROR] agent.http: Request error: method=GET url=/v1/agent/self from=x error=\"a b\"", true);
        check("… [ERROR] agent.http: Request error: method=GET url=/v1/kv/a from=x error=\"a b\"", false);
        check("… [DEBUG] agent.http: Request finished: method=GET url=/v1/health/service/web?stale= from=x", true);
        check("… [DEBUG] agent.http: Request finished: method=GET url=/v1/kv/a from=x", false);
        check("… [DEBUG] agent.http: Request finished: method=PUT url=/v1/agent/self from=x", false);
        check("… [INFO]  agent.server.raft: election won: tally=2", false);
    }

    #[test]
    fn content_type_warnings_about_own_requests_are_hidden() {
        for warning in ["request content-type is not supported", "response content-type header not explicitly set."] {
            let line = |path: &str| format!("… [DEBUG] agent: warning: {warning}: request-path={path}");
            check(&line("/v1/status/leader"), true);
            check(&line("\"/v1/health/state/any?index=5&wait=60s\""), true);
            check(&line("/v1/kv/a"), false);
        }
    }

    #[test]
    fn autopilot_lines_are_read_from_every_server() {
        assert!(is_about_cluster("… [INFO]  agent.server.autopilot: removed server: id=c1e05d70"));
        assert!(is_about_cluster("… [WARN]  agent.server: error getting server health from server: server=a error=b"));
        assert!(!is_about_cluster("… [INFO]  agent: Synced node info"));
    }

    #[test]
    fn stream_that_the_write_timeout_ended_is_opened_again_at_once() {
        let after =
            |lasted| pause(Ok(lasted), &mut Backoff::default(), &mut <SmallRng as rand::SeedableRng>::seed_from_u64(1));
        assert_eq!(after(Duration::from_secs(30)), Some(Duration::ZERO));
        assert!(after(Duration::from_millis(5)) >= Some(Duration::from_millis(500)), "no busy loop");
    }

    fn files_below(path: &Path) -> Vec<PathBuf> {
        if path.is_file() {
            return vec![path.to_owned()];
        }
        fs::read_dir(path).unwrap().flat_map(|entry| files_below(&entry.unwrap().path())).collect()
    }

    #[test]
    fn every_polled_endpoint_is_hidden() {
        // The source files that send single requests. Every other file of the package counts as polling.
        const NOT_POLLING: &[&str] = &[
            "history/backup_comparison.rs",
            "inquiry",
            "jobs",
            "objects",
            "plan",
            "reach/datacenters.rs",
            "reach/permissions.rs",
            "session/lookups.rs",
        ];
        // The polled paths whose log lines stay visible, because hiding the console's reads of keys would also hide
        // those of all applications. Only the read of the whole store is hidden, which the list of locks polls.
        const VISIBLE: [&str; 1] = ["kv/NAME"];

        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        let mut visible = Vec::new();
        for file in files_below(&root) {
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("\nmod tests {").next().unwrap();
            if NOT_POLLING.iter().any(|name| file.starts_with(root.join(name))) {
                assert!(!code.contains("AgentSession"), "{} has the means to poll", file.display());
                continue;
            }
            let paths = code.split("\"/v1/").skip(1).filter_map(|rest| rest.split(['"', '{', ' ']).next());
            for path in paths.map(|path| if path == "kv/" { VISIBLE[0] } else { path }) {
                if !is_own_request(&format!("Request finished: method=GET url=/v1/{path} from=x")) {
                    visible.push(path.to_owned());
                }
            }
        }
        visible.dedup();
        assert_eq!(visible, VISIBLE);
    }

    #[test]
    fn lines_are_complete_for_every_chunk_size() {
        let text = format!("one\r\n\ntwo é\n{}\nthree", "x".repeat(2 * LINE_BYTES_MAX));
        for size in [1, 2, 3, 1000, text.len()] {
            let mut lines = LineSplitter::default();
            let mut seen = Vec::new();
            for chunk in text.as_bytes().chunks(size) {
                lines.feed(chunk, |line| seen.push(line.to_owned()));
            }
            assert_eq!(seen, ["one".to_owned(), "two é".to_owned(), "x".repeat(LINE_BYTES_MAX)], "by {size}");
        }
    }
}
