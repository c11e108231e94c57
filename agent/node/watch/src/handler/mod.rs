//! Calls the handlers of watches, and logs how that ended. Each call has a time limit.

mod http;
mod program;

use std::hash::{DefaultHasher, Hash, Hasher};

use agent_config::watch::{Definition, Handler};
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::shell_words;
use bytes::Bytes;
use shared_api::conditions::Kind;
use shared_go::url;
use tokio_util::sync::CancellationToken;

use self::http::{Clients, HttpError};
use self::program::{ProgramError, Programs};

/// Consul: the bytes of output that are logged.
const OUTPUT_MAX: usize = 4096;

/// Calls handlers. Shared by all watches.
pub(super) struct Caller {
    programs: Programs,
    clients: Clients,
}

impl Caller {
    /// Creates the caller. `descriptors` is the limit of open files for programs, if it differs from this process's.
    pub(super) fn new(descriptors: Option<u64>) -> Self {
        Self { programs: Programs::new(descriptors), clients: Clients::default() }
    }

    /// Calls the handler with a value and waits until it has ended. Cancelling `end` asks the handler to stop.
    pub(super) async fn call(&self, watch: &Definition, index: u64, value: Bytes, end: &CancellationToken) {
        metrics::counter!("quorate.watch.calls").increment(1);
        let mut tail = Tail::new(OUTPUT_MAX);
        let failure = match &watch.handler {
            Handler::Program(words) => {
                let result = self.programs.run(words, watch.timeout, index, value, &mut tail, end).await;
                log_program(&format!("[{}]", words.join(", ")), &result, tail);
                result.err().map(|error| error.to_string())
            }
            Handler::Shell(line) => {
                let result = self.programs.run(&shell_words(line), watch.timeout, index, value, &mut tail, end).await;
                log_program(line, &result, tail);
                result.err().map(|error| error.to_string())
            }
            Handler::Http(handler) => tokio::select! {
                result = self.clients.send(handler, watch.timeout, index, value, &mut tail) => {
                    log_response(&url::masked(&handler.url), &result, tail)
                }
                () = end.cancelled() => None,
            },
        };
        let Some(failure) = failure else { return conditions::clear(Kind::WatchFailed, &subject(watch)) };
        metrics::counter!("quorate.watch.failed_calls").increment(1);
        let evidence = || format!("the handler of a {} watch has failed: {failure}", watch.plan.name);
        conditions::set(Kind::WatchFailed, &subject(watch), evidence);
    }
}

/// Returns the name under which a watch appears in the agent's conditions: its handler's name, and a short hash that
/// tells watches with the same handler apart.
pub(super) fn subject(watch: &Definition) -> String {
    let mut hasher = DefaultHasher::new();
    format!("{watch:?}").hash(&mut hasher);
    format!("{} #{:04x}", handler_name(&watch.handler), hasher.finish() as u16)
}

/// Names the handler by its program or its host, since arguments and the rest of a URL may have secrets.
fn handler_name(handler: &Handler) -> String {
    match handler {
        Handler::Program(words) => words.first().cloned().unwrap_or_default(),
        Handler::Shell(line) => {
            line.split_whitespace().next().filter(|word| !word.contains('=')).unwrap_or("sh").to_owned()
        }
        Handler::Http(handler) => {
            let masked = url::masked(&handler.url);
            let rest = masked.split_once("://").map_or(masked.as_str(), |(_, rest)| rest);
            rest.split(['/', '?']).next().and_then(|it| it.rsplit('@').next()).unwrap_or_default().to_owned()
        }
    }
}

fn log_program(watch_handler: &str, result: &Result<(), ProgramError>, tail: Tail) {
    if let Err(error) = result {
        tracing::error!(name: EXPLAINED, target: "agent", watch_handler, %error, "Failed to run watch handler");
    }
    tracing::debug!(target: "agent", watch_handler, output = tail.into_output(), "watch handler output");
}

/// Logs the response of an HTTP handler. Returns the reason of the failure, or `None` for a 2xx status.
fn log_response(watch: &str, result: &Result<reqwest::StatusCode, HttpError>, tail: Tail) -> Option<String> {
    let output = tail.into_output();
    match result {
        Ok(status) if status.is_success() => {
            tracing::trace!(target: "agent", watch, output, "http watch handler output");
            None
        }
        Ok(status) => {
            tracing::error!(name: EXPLAINED, target: "agent", watch, %status, output, "http watch handler failed with output");
            Some(format!("status {status}"))
        }
        Err(error) => {
            tracing::error!(name: EXPLAINED, target: "agent", watch, %error, "Failed to invoke http watch handler");
            Some(error.without_url())
        }
    }
}
