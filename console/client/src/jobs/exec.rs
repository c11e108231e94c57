//! Runs the operator's command for one server.
//!
//! Name and address come from gossip. The shell never parses them: it gets references to variables in their place.

use std::process::Stdio;
use std::time::Duration;

use shared_text::{format, t};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;
use tokio::time::timeout;

use super::JobError;

const VARIABLES: [(&str, &str); 2] = [("{node}", "QUORATE_NODE"), ("{address}", "QUORATE_ADDRESS")];
/// The end of the error output that is kept.
const OUTPUT_BYTES_MAX: usize = 400;
/// A process that the command has left behind may keep the output open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) async fn run(
    template: &str,
    node: &str,
    address: &str,
    limit: Duration,
    is_attached: bool,
) -> Result<String, JobError> {
    let mut command = Command::from(console_platform::shell(&script(template, cfg!(windows)), is_attached));
    command.envs(VARIABLES.iter().map(|(_, name)| name).zip([node, address])).kill_on_drop(true);
    if is_attached {
        // Standard output has the steps.
        command.stdout(std::io::stderr());
    } else {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    }
    let mut child = command.spawn().map_err(JobError::Start)?;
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
    let output = String::from_utf8_lossy(&tail).split_whitespace().collect::<Vec<_>>().join(" ");
    let problem = match status {
        Ok(Ok(status)) if status.success() => return Ok(t!("the command for {node} has succeeded", node)),
        Ok(status) => status.map_err(JobError::Start)?.to_string(),
        Err(_) => t!(
            "no end within {time}, and what it has started may still run",
            time = format::millis(shared_time::millis(limit))
        ),
    };
    Err(JobError::Refused(t!("the command for {node} has failed: {problem} {output}", node, problem, output)))
}

async fn keep_tail(output: Option<impl AsyncRead + Unpin>, tail: &mut Vec<u8>) {
    let Some(mut output) = output else { return };
    while output.read_buf(tail).await.is_ok_and(|count| count > 0) {
        tail.drain(..tail.len().saturating_sub(OUTPUT_BYTES_MAX));
        tail.reserve(4_096);
    }
}

/// Replaces each placeholder by a reference that expands to one word, within the quotes that are open there.
fn script(template: &str, is_cmd: bool) -> String {
    let mut script = String::new();
    let mut rest = template;
    let mut quote = None;
    while let Some(c) = rest.chars().next() {
        let placeholder =
            VARIABLES.iter().find(|(placeholder, _)| rest.starts_with(placeholder) && !script.ends_with('$'));
        if let Some((placeholder, name)) = placeholder {
            script += &match quote {
                _ if is_cmd => format!("%{name}%"),
                None => format!("\"${{{name}}}\""),
                Some('"') => format!("${{{name}}}"),
                Some(_) => format!("'\"${{{name}}}\"'"),
            };
            rest = &rest[placeholder.len()..];
            continue;
        }
        let escaped = rest.chars().nth(1).filter(|_| c == '\\' && quote != Some('\'') && !is_cmd);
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
        runtime.block_on(run(template, node, "10.0.0.1", limit, false)).unwrap_or_else(|error| error.to_string())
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
        assert!(outcome("exec sleep 60", "a", Duration::from_millis(50)).contains("no end within 50ms"));
        assert!(outcome("sleep 2 &", "a", Duration::from_secs(60)).ends_with("has succeeded"));
    }
}
