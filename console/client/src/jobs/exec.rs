//! Runs the operator's command for one server, or for a backup.
//!
//! Name and address come from gossip. The shell never parses them: it gets references to variables in their place.

use std::process::Stdio;
use std::time::Duration;

use console_platform::kill_process_group;
use shared_i18n::t;
use shared_text::format;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

use crate::base::job_error::JobError;

/// How many bytes are kept from the end of a command's error output.
const OUTPUT_BYTES_MAX: usize = 400;
/// How long the error output is read after the command has exited. A process that it has left behind may keep the pipe
/// open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

/// A placeholder, its environment variable and its value.
type Variable<'a> = (&'static str, &'static str, &'a str);

/// The values of a command's placeholders.
#[derive(Clone, Copy, Debug)]
pub struct Values<'a> {
    pub node: &'a str,
    pub address: &'a str,
    pub file: Option<&'a str>,
}

impl Values<'_> {
    fn variables(&self) -> impl Iterator<Item = Variable<'_>> {
        let file = self.file.map(file_variable);
        [("{node}", "QUORATE_NODE", self.node), ("{address}", "QUORATE_ADDRESS", self.address)].into_iter().chain(file)
    }
}

#[derive(Debug)]
pub enum Input {
    Terminal,
    /// The command has no terminal, and the end of its error output becomes part of a failure.
    Detached(Stdio),
    /// The command has no terminal and no input. If it is abandoned, its children are killed too, since repeated runs
    /// would pile them up.
    Scheduled,
}

pub async fn run(template: &str, values: Values<'_>, limit: Duration, input: Input) -> Result<String, JobError> {
    let variables: Vec<_> = values.variables().collect();
    execute(template, values.node, &variables, limit, input).await
}

/// Runs the command that ships a backup.
pub async fn ship(template: &str, datacenter: &str, file: &str, limit: Duration) -> Result<(), JobError> {
    execute(template, datacenter, &[file_variable(file)], limit, Input::Scheduled).await.map(drop)
}

fn file_variable(file: &str) -> Variable<'_> {
    ("{file}", "QUORATE_FILE", file)
}

/// Kills a process group when it is dropped.
struct GroupGuard(Option<u32>);

impl Drop for GroupGuard {
    fn drop(&mut self) {
        if let Some(id) = self.0 {
            kill_process_group(id);
        }
    }
}

async fn execute(
    template: &str,
    subject: &str,
    variables: &[Variable<'_>],
    limit: Duration,
    input: Input,
) -> Result<String, JobError> {
    let is_scheduled = matches!(input, Input::Scheduled);
    let script = script(template, variables, cfg!(windows));
    let mut command = Command::from(console_platform::shell(&script, matches!(input, Input::Terminal)));
    command.envs(variables.iter().map(|(_, name, value)| (name, value))).kill_on_drop(true);
    match input {
        // Send the command's output to standard error, because standard output is reserved for the console's list of
        // steps.
        Input::Terminal => command.stdout(std::io::stderr()),
        Input::Detached(input) => command.stdin(input).stdout(Stdio::null()).stderr(Stdio::piped()),
        Input::Scheduled => command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()),
    };
    let mut child = command.spawn().map_err(JobError::Start)?;
    let mut group = GroupGuard(if is_scheduled { child.id() } else { None });
    let mut tail = Vec::new();
    let output = child.stderr.take();
    let status = {
        let mut reading = std::pin::pin!(keep_tail(output, &mut tail));
        let wait = async {
            tokio::select! {
                status = child.wait() => {
                    let _ = timeout(OUTPUT_TIMEOUT, reading).await;
                    status
                }
                () = &mut reading => child.wait().await,
            }
        };
        timeout(limit, wait).await
    };
    if status.is_ok() {
        group.0.take();
    }
    let output = String::from_utf8_lossy(&tail).split_whitespace().collect::<Vec<_>>().join(" ");
    let problem = match status {
        Ok(Ok(status)) if status.success() => return Ok(t!("the command for {node} has succeeded", node = subject)),
        Ok(status) => status.map_err(JobError::Start)?.to_string(),
        Err(_) if is_scheduled && cfg!(unix) => {
            t!("timed out after {time}, so it was killed", time = format::millis(shared_time::millis(limit)))
        }
        Err(_) => t!(
            "timed out after {time}, and what it has started may still run",
            time = format::millis(shared_time::millis(limit))
        ),
    };
    Err(JobError::Refused(t!("the command for {node} has failed: {problem} {output}", node = subject, problem, output)))
}

async fn keep_tail(output: Option<impl AsyncRead + Unpin>, tail: &mut Vec<u8>) {
    let Some(mut output) = output else { return };
    while output.read_buf(tail).await.is_ok_and(|count| count > 0) {
        tail.drain(..tail.len().saturating_sub(OUTPUT_BYTES_MAX));
        tail.reserve(4_096);
    }
}

/// Replaces each placeholder by a reference that expands to one word, within the quotes that are open there.
fn script(template: &str, variables: &[Variable<'_>], is_cmd: bool) -> String {
    let mut script = String::new();
    let mut rest = template;
    let mut quote = None;
    while let Some(c) = rest.chars().next() {
        let placeholder =
            variables.iter().find(|(placeholder, ..)| rest.starts_with(placeholder) && !script.ends_with('$'));
        if let Some((placeholder, name, _)) = placeholder {
            script += &match quote {
                _ if is_cmd => format!("%{name}%"),
                None => format!("\"${{{name}}}\""),
                Some('"') => format!("${{{name}}}"),
                Some(_) => format!("'\"${{{name}}}\"'"),
            };
            rest = &rest[placeholder.len()..];
            continue;
        }
        let is_escape = c == '\\' && quote != Some('\'') && !is_cmd;
        let escaped = if is_escape { rest.chars().nth(1) } else { None };
        let (taken, after) = rest.split_at(c.len_utf8() + escaped.map_or(0, char::len_utf8));
        quote = match (quote, c) {
            (None, '"' | '\'') => Some(c),
            (Some(open), _) if open == c => None,
            _ => quote,
        };
        script += taken;
        rest = after;
    }
    script
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn outcome(template: &str, node: &str, limit: Duration) -> String {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let values = Values { node, address: "10.0.0.1", file: None };
        runtime
            .block_on(run(template, values, limit, Input::Detached(Stdio::null())))
            .unwrap_or_else(|error| error.to_string())
    }

    #[test]
    fn a_name_stays_one_word_of_data_in_any_quotes() {
        for word in ["{node}", "\"{node}\"", "'{node}'", "\"$(echo x >/dev/null){node}\"", "''{node}\"\""] {
            let text = outcome(
                &format!("printf '<%s>' {word} \\'{{address}} >&2; false"),
                "a b;$(c)'",
                Duration::from_secs(60),
            );
            assert!(text.ends_with("exit status: 1 <a b;$(c)'><'10.0.0.1>"), "{word}: {text}");
        }
    }

    #[test]
    fn a_command_ends_at_its_limit_and_not_with_its_background_processes() {
        assert!(outcome("exec sleep 60", "a", Duration::from_millis(50)).contains("timed out after 50ms"));
        assert!(outcome("sleep 2 &", "a", Duration::from_secs(60)).ends_with("has succeeded"));
    }
}
