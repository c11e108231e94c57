//! Asks for a token at the terminal, while the console has left its screen. The token is not shown.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Write};

use console_client::secret::Secret;
use console_ui::connection::{ConnectionError, ConnectionState};
use console_ui::model::cluster::Cluster;
use console_ui::msg::Source;
use console_ui::text_width;
use crossterm::terminal::{disable_raw_mode, enable_raw_mode};
use shared_i18n::t;
use shared_text::format;

/// The most bytes that the prompt accepts. Longer input cannot be a token.
const BYTES_MAX: usize = 4_096;
const COLUMNS: usize = 80;

/// Says why a token is asked for, and which permissions it needs, a sentence on each line.
pub(crate) fn reason(cluster: &Cluster, has_token: bool) -> String {
    let Some(agent) = cluster.agent() else { return String::new() };
    let address = format::clean(&agent.address);
    let lacking = lacking_permissions(cluster).join(", ");
    let why = match &agent.connection {
        ConnectionState::Lost { error: error @ ConnectionError::UnknownToken(_), .. } => {
            format!("{address} {}", format::clean(&error.text()))
        }
        _ if lacking.is_empty() => return t!("The token that you enter goes to {address}.", address),
        _ if has_token && agent.gets_token() => t!("At {address}, your token lacks {lacking}.", address, lacking),
        _ => t!("{address} has ACLs, so the console needs a token.", address),
    };
    let why = text_width::wrap(&why, COLUMNS).join("\n");
    format!("{why}\n{}", t!("The screens need agent:read, node:read, service:read and operator:read."))
}

/// The permissions that the agent in use has refused so far, or whose lists it has emptied.
fn lacking_permissions(cluster: &Cluster) -> Vec<&'static str> {
    let mut sources: Vec<Source> = cluster.poll_errors.keys().copied().filter(|it| cluster.is_forbidden(*it)).collect();
    sources.extend(cluster.is_refused().then_some(Source::Identity));
    sources.extend(cluster.sees_no_members().then_some(Source::Members));
    sources.extend((cluster.services.known && cluster.sees_no_services()).then_some(Source::Services));
    sources.into_iter().map(Source::permission).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Prints the reason, and blocks until a token is entered. `None` if the operator gives none.
pub(crate) fn ask(reason: &str) -> Option<Secret> {
    let mut stdin = io::stdin().lock();
    let mut out = io::stdout();
    // Discard earlier keys, which were meant for the screen and are no part of the token.
    console_platform::discard_input();
    let _ = writeln!(out, "{reason}");
    let text = t!("Token (not shown; enter alone skips this): ");
    // Enter raw mode before the prompt is printed, so that no key of the answer is echoed. This fails without a
    // terminal, where nobody could answer.
    enable_raw_mode().ok()?;
    let _ = write!(out, "{text}").and_then(|()| out.flush());
    let mut line = Line::default();
    while !line.is_complete {
        let Ok(bytes @ [_, ..]) = stdin.fill_buf() else { break };
        bytes.iter().for_each(|byte| line.press(*byte));
        // Consume the whole buffer, or its rest would become the start of the next token.
        let count = bytes.len();
        stdin.consume(count);
    }
    let _ = disable_raw_mode();
    let _ = writeln!(out);
    line.token()
}

/// The line that is being typed at the prompt, built from the bytes of a terminal in raw mode.
#[derive(Default)]
struct Line {
    bytes: Vec<u8>,
    is_complete: bool,
    is_cancelled: bool,
}

impl Line {
    fn press(&mut self, byte: u8) {
        const CONTROL_C: u8 = 0x03;
        const CONTROL_U: u8 = 0x15;
        const ESCAPE: u8 = 0x1b;
        match byte {
            // Ignore what follows the end of the line, such as further pasted lines.
            _ if self.is_complete => {}
            b'\r' | b'\n' => self.is_complete = true,
            CONTROL_C | ESCAPE => (self.is_complete, self.is_cancelled) = (true, true),
            CONTROL_U => self.bytes.clear(),
            0x08 | 0x7f => {
                self.bytes.pop();
            }
            0x20..=0x7e if self.bytes.len() < BYTES_MAX => self.bytes.push(byte),
            _ => {}
        }
    }

    fn token(self) -> Option<Secret> {
        let text = String::from_utf8(self.bytes).unwrap_or_default();
        let is_given = self.is_complete && !self.is_cancelled && !text.trim().is_empty();
        is_given.then(|| Secret::new(text.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(typed: &str, expected: Option<&str>) {
        let mut line = Line::default();
        typed.bytes().for_each(|byte| line.press(byte));
        assert_eq!(line.token().as_ref().map(Secret::reveal), expected, "{typed:?}");
    }

    #[test]
    fn typed_and_corrected_token_is_taken_at_the_end_of_the_line() {
        check("abd\x7fc\r", Some("abc"));
        check("wrong\x15right\rrest\r", Some("right"));
        check(" abc \n", Some("abc"));
        check("\r", None);
        check("abc", None);
        check("abc\x03", None);
        check("abc\x1b", None);
    }
}
