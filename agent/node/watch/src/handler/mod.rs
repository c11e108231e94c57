//! Calls the handlers of watches, and logs how that ended. Each call has a time limit.

mod http;
mod program;

use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::shell_words;
use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use self::http::{Clients, HttpError};
use self::program::{ProgramError, Programs};
use super::definition::{Definition, Handler};

/// Consul: the bytes of output that are logged.
const OUTPUT_MAX: usize = 4096;

/// Calls handlers. Shared by all watches.
pub(super) struct Caller {
    programs: Programs,
    clients: Clients,
}

impl Caller {
    /// `descriptors` is the limit of open files for programs, if it is not that of this process.
    pub(super) fn new(descriptors: Option<u64>) -> Self {
        Self { programs: Programs::new(descriptors), clients: Clients::default() }
    }

    /// Calls the handler with a value and waits until it has ended. `end` asks it to do so.
    pub(super) async fn call(&self, watch: &Definition, index: u64, value: Bytes, end: &CancellationToken) {
        metrics::counter!("quorate.watch.calls").increment(1);
        let mut tail = Tail::new(OUTPUT_MAX);
        let is_good = match &watch.handler {
            Handler::Program(words) => {
                let result = self.programs.run(words, watch.timeout, index, value, &mut tail, end).await;
                log_program(&format!("[{}]", words.join(", ")), &result, tail);
                result.is_ok()
            }
            Handler::Shell(line) => {
                let result = self.programs.run(&shell_words(line), watch.timeout, index, value, &mut tail, end).await;
                log_program(line, &result, tail);
                result.is_ok()
            }
            Handler::Http(handler) => tokio::select! {
                result = self.clients.send(handler, watch.timeout, index, value, &mut tail) => {
                    log_response(&handler.url, &result, tail)
                }
                () = end.cancelled() => true,
            },
        };
        if !is_good {
            metrics::counter!("quorate.watch.failed_calls").increment(1);
        }
    }
}

fn log_program(watch_handler: &str, result: &Result<(), ProgramError>, tail: Tail) {
    if let Err(error) = result {
        tracing::error!(target: "agent", watch_handler, %error, "Failed to run watch handler");
    }
    tracing::debug!(target: "agent", watch_handler, output = tail.into_output(), "watch handler output");
}

/// Returns whether the server accepted the value.
fn log_response(watch: &str, result: &Result<reqwest::StatusCode, HttpError>, tail: Tail) -> bool {
    let output = tail.into_output();
    match result {
        Ok(status) if status.is_success() => {
            tracing::trace!(target: "agent", watch, output, "http watch handler output");
            return true;
        }
        Ok(status) => tracing::error!(target: "agent", watch, %status, output, "http watch handler failed with output"),
        Err(error) => tracing::error!(target: "agent", watch, %error, "Failed to invoke http watch handler"),
    }
    false
}
