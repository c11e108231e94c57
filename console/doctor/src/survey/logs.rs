//! Reads an agent's log. Quorate agents have a buffer of it; Consul agents are followed until the survey ends.

use std::collections::BTreeSet;
use std::time::Duration;

use console_client::follow::{monitor, past_events};
use console_platform::clock;
use shared_api::self_test::LogLine;
use shared_client::Error;
use shared_cluster::dependents::ANONYMOUS;
use shared_diagnosis::LogEntry;
use shared_events::{Body, Event, Level, LogEvent};
use shared_i18n::t;
use shared_time::WallTime;
use tokio::time::{Instant, timeout_at};

use super::agent::Contact;
use super::{AgentApi, BUFFER_LIMIT, DENIED, OwnRequests, Surveyed};

const LISTEN_MIN: Duration = Duration::from_secs(2);
const BYTES_MAX: usize = 4 << 20;

impl Surveyed {
    /// Groups the log lines of each agent. This runs after the survey, when the errors that the doctor itself has
    /// caused are known.
    pub(crate) fn group_lines(&mut self) {
        for agent in &mut self.survey.agents {
            let lines = self.lines.remove(&agent.node).unwrap_or_default();
            let is_refusal = |line: &str| self.own.is_refusal(&agent.node, line);
            let own_refusals: BTreeSet<&str> =
                lines.iter().filter(|line| is_refusal(&line.text)).map(|line| error_of(&line.text)).collect();
            for line in &lines {
                let text = line.text.replace("\\\"", "\"");
                // A client also logs the call behind a refused request. That of a program keeps its own line.
                let is_call = text.contains("RPC failed to server") && own_refusals.contains(error_of(&line.text));
                let has_own_error = self.own.errors.iter().any(|error| text.contains(error));
                let is_own = is_call || has_own_error || is_refusal(&text);
                agent.log.read(line, line.level >= Level::Info && !is_own);
            }
            if agent.log.dropped > 0 {
                self.omissions.add(
                    "logs",
                    t!("too many different errors to list them all at"),
                    &agent.node,
                    t!("read its log"),
                );
            }
        }
    }
}

impl OwnRequests {
    /// Whether a line is the refusal of a request of the survey, or of the polls that observe the cluster meanwhile.
    fn is_refusal(&self, node: &str, line: &str) -> bool {
        let Some((_, url)) = line.split_once("Request error: method=GET url=") else { return false };
        let path = url.trim_start_matches('"').split([' ', '?', '"']).next().unwrap_or_default();
        let is_polled = monitor::is_own_request(line);
        let was_requested = is_polled || self.targets.contains(path);
        match line.split_once("AccessorID '") {
            Some((_, accessor_id)) => was_requested && accessor_id.split('\'').next() == Some(&self.accessor_id),
            // Consul: later versions also log that ACLs are off, or that a request has no token.
            None if path.starts_with("/v1/acl/") => was_requested,
            // The other targets include the repeated lookups of programs, which may have no token.
            None => is_polled && line.contains(DENIED) && !self.has_token_at(node),
        }
    }

    fn has_token_at(&self, node: &str) -> bool {
        self.token_receivers.contains(node) && !["", ANONYMOUS].contains(&self.accessor_id.as_str())
    }
}

fn error_of(line: &str) -> &str {
    line.split_once(" error=").map_or(line, |(_, error)| error)
}

/// Prepends the log lines of a source that reaches further back in time.
pub(crate) fn prepend(older: Vec<LogEntry>, lines: &mut Vec<LogEntry>) {
    let begin = lines.first().map(|line| line.at);
    lines.splice(..0, older.into_iter().filter(|line| begin.is_none_or(|begin| line.at < begin)));
}

/// Reads an agent's log, oldest line first. The warnings of its self-test reach further back than its buffer of all
/// levels.
pub(super) async fn read(contact: &Contact<'_>) -> Option<Vec<LogEntry>> {
    if !contact.api.is_anonymous {
        contact.api.run.own.borrow_mut().token_receivers.insert(contact.api.node.clone());
    }
    let asked = clock::now();
    let (lines, self_test) = tokio::join!(read_all_levels(contact), contact.self_test());
    let dated = |line: &LogLine| {
        let at =
            WallTime::from_micros(asked.micros().saturating_sub_unsigned(line.age_milliseconds.saturating_mul(1_000)));
        LogEntry { at, level: Level::Warn, text: line.message.clone(), times: 1 }
    };
    let Some(test) = self_test else { return lines };
    let notices = lines.into_iter().flatten().filter(|line| line.level < Level::Warn);
    let warnings = test.log.iter().filter(|line| !line.is_explained).map(dated);
    Some(notices.chain(warnings).collect())
}

async fn read_all_levels(contact @ Contact { api, .. }: &Contact<'_>) -> Option<Vec<LogEntry>> {
    let request = api.get(past_events::PATH).query("level", "info").within(BUFFER_LIMIT);
    if let Some(events) = past_events::read(request, "log").await {
        let entry = |event: Event| {
            let Body::Log(LogEvent::Line { level, logger, message }) = event.body else { return None };
            Some(LogEntry {
                at: contact.by_own_clock(event.time),
                level,
                text: format!("{logger}: {message}"),
                times: 1,
            })
        };
        return Some(events.into_iter().filter_map(entry).collect());
    }
    if contact.keeps_conditions().await {
        api.run.omissions.borrow_mut().add_unread_events("logs", &api.node);
        return None;
    }
    if api.run.time_left() < LISTEN_MIN {
        api.run.omit("logs", t!("no time was left for"), &api.node, t!("run it again"));
        return None;
    }
    let chunks = api.or_omit("logs", "agent:read", follow(api, "info", api.run.end).await)?;
    if chunks.iter().map(|(_, chunk)| chunk.len()).sum::<usize>() >= BYTES_MAX {
        api.run.omit("logs", t!("only 4 MiB were read at"), &api.node, t!("find out what fills the log"));
    }
    Some(parse(&chunks))
}

/// Returns up to 4 MiB of the log in parts, each with the time of its arrival.
pub(super) async fn follow(api: &AgentApi<'_>, level: &str, until: Instant) -> Result<Vec<(WallTime, Vec<u8>)>, Error> {
    let mut chunks = Vec::new();
    let request = api.get("/v1/agent/monitor").query("loglevel", level).streaming();
    // Consul: 1.8 sends the head of the response with the first line.
    let Ok(answer) = timeout_at(until, request.send()).await else { return Ok(chunks) };
    let mut answer = answer?;
    let mut bytes = 0;
    while bytes < BYTES_MAX
        && let Ok(chunk) = timeout_at(until, answer.chunk()).await
        && let Some(chunk) = chunk?
    {
        bytes += chunk.len();
        chunks.push((clock::now(), chunk.to_vec()));
    }
    Ok(chunks)
}

/// Parses log entries of the form `TIME [LEVEL]  logger: message`. Further lines of a message are indented.
fn parse(chunks: &[(WallTime, Vec<u8>)]) -> Vec<LogEntry> {
    let mut entries: Vec<LogEntry> = Vec::new();
    let mut unfinished = Vec::new();
    for (at, chunk) in chunks {
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            unfinished.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                continue;
            }
            let line = String::from_utf8_lossy(&unfinished);
            match (first_line(line.trim_end()), entries.last_mut()) {
                (Some((level, message)), _) => {
                    entries.push(LogEntry { at: *at, level, text: message.into(), times: 1 })
                }
                (None, Some(entry)) => entry.text.extend(["\n", line.trim_end()]),
                (None, None) => {}
            }
            unfinished.clear();
        }
    }
    entries
}

fn first_line(line: &str) -> Option<(Level, &str)> {
    if !line.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let (head, message) = line.split_once("] ")?;
    Some((head.rsplit_once('[')?.1.parse().ok()?, message.trim_start()))
}

#[cfg(test)]
mod tests {
    use shared_api::conditions::Kind;
    use shared_diagnosis::{AgentFacts, Log};

    use super::*;

    #[test]
    fn a_refusal_of_the_doctor_does_not_hide_that_of_a_program() {
        let line = |accessor: &str| {
            let error = format!(r#"Permission denied: token with AccessorID '{accessor}' lacks 'key:list' on \"\""#);
            let text = format!("agent.http: Request error: method=GET error=\"{error}\"");
            LogEntry { at: WallTime::default(), level: Level::Error, text, times: 1 }
        };
        let mut surveyed = Surveyed::default();
        surveyed.survey.agents.push(AgentFacts::default());
        surveyed.own.errors.insert(r#"AccessorID 'a1' lacks 'key:list' on """#.to_owned());
        surveyed.lines.insert(String::new(), vec![line("b2"), line("a1")]);
        surveyed.group_lines();
        let log = format!("{:?}", surveyed.survey.agents[0].log);
        assert!(log.contains("'b2'") && !log.contains("'a1'"), "{log}");
    }

    #[test]
    fn refusals_of_the_polls_are_no_findings_in_any_version_of_consul() {
        let named = |accessor| format!("{DENIED}: token with AccessorID '{accessor}' lacks permission 'operator:read'");
        let anonymous = format!("{DENIED}: anonymous token lacks permission 'operator:read'");
        let health = "/v1/operator/autopilot/health";
        for (path, error, is_reported) in [
            (health, named("a1"), false),
            (health, anonymous.clone(), false),
            (health, DENIED.to_owned(), false),
            ("/v1/kv/read?raw", named("a1"), false),
            ("/v1/acl/token/self", "ACL support disabled".to_owned(), false),
            (health, named("b2"), true),
            ("/v1/kv/other", named("a1"), true),
            ("/v1/kv/read", anonymous, true),
            (health, "unexpected".to_owned(), true),
        ] {
            let error = format!("error=\"rpc error making call: {error}\"");
            let lines = [
                format!(
                    "agent.client: RPC failed to server: method=Operator.ServerHealth server=10.0.0.1:8300 {error}"
                ),
                format!("agent.http: Request error: method=GET url={path} from=127.0.0.1:1 {error}"),
            ];
            let entry = |text| LogEntry { at: WallTime::default(), level: Level::Error, text, times: 1 };
            let mut surveyed = Surveyed::default();
            surveyed.survey.agents.push(AgentFacts::default());
            surveyed.own.accessor_id = "a1".to_owned();
            surveyed.own.targets.insert("/v1/kv/read".to_owned());
            surveyed.lines.insert(String::new(), lines.map(entry).into());
            surveyed.group_lines();
            let log = format!("{:?}", surveyed.survey.agents[0].log);
            assert_eq!(log.contains("rpc error"), is_reported, "{path} {error}");
        }
    }

    #[test]
    fn a_program_without_a_token_is_not_taken_for_polls_that_have_one() {
        for error in [DENIED.to_owned(), format!("{DENIED}: anonymous token lacks permission 'agent:read'")] {
            let line = format!("agent.http: Request error: method=GET url=/v1/agent/metrics error={error:?}");
            for (accessor_id, node, is_own) in [("a1", "a", false), ("a1", "b", true), ("", "a", true)] {
                let token_receivers = ["a".to_owned()].into();
                let own = OwnRequests { accessor_id: accessor_id.into(), token_receivers, ..OwnRequests::default() };
                assert_eq!(own.is_refusal(node, &line), is_own, "{accessor_id} {node} {error}");
            }
        }
    }

    #[test]
    fn a_message_of_several_lines_and_chunks_is_one_symptom() {
        let error = "Failed to join 10.0.0.1: No installed keys could decrypt the message";
        for rest in [format!(" error=\"1 error occurred:\n\t* {error}\n\n\""), format!("\n  error=\n  | \t* {error}")] {
            let log = format!("2026-01-01T00:00:00Z [WARN]  agent: (LAN) couldn't join: number_of_nodes=0{rest}\n");
            let chunks: Vec<_> = log.as_bytes().chunks(7).map(|chunk| (WallTime::default(), chunk.to_vec())).collect();
            let mut log = Log::default();
            parse(&chunks).iter().for_each(|line| log.read(line, true));
            assert!(log.shows(Kind::GossipKey) && format!("{log:?}").contains(&format!("join: {error}")), "{log:?}");
        }
    }
}
