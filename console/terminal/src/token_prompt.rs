//! Asks for a token at the terminal, while the console has left its screen. The token is not shown.

use std::collections::BTreeSet;
use std::io::{self, Write};

use console_client::base::secret::Secret;
use console_platform::TerminalInput;
use console_ui::cluster::Cluster;
use console_ui::messages::Source;
use console_ui::messages::connection::{ConnectionError, ConnectionState};
use console_ui::text::text_width;
use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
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
pub(crate) fn ask(reason: &str, input: &mut TerminalInput) -> Option<Secret> {
    let mut out = io::stdout();
    let _ = writeln!(out, "{reason}");
    let text = t!("Token (not shown; enter alone skips this): ");
    // Enter raw mode before the prompt is printed, so that no key of the answer is echoed. This fails without a
    // terminal, where nobody could answer.
    enable_raw_mode().ok()?;
    // Discard earlier keys, which were meant for the screen and are no part of the token.
    input.discard_keys();
    let _ = write!(out, "{text}").and_then(|()| out.flush());
    let mut line = Line::default();
    while !line.is_complete
        && let Ok(events) = input.read_blocking()
    {
        events.iter().filter_map(Event::as_key_press_event).for_each(|key| line.press(key));
    }
    let _ = disable_raw_mode();
    let _ = writeln!(out);
    line.token()
}

/// The line that is being typed at the prompt.
#[derive(Default)]
struct Line {
    text: String,
    is_complete: bool,
    is_cancelled: bool,
}

impl Line {
    fn press(&mut self, key: KeyEvent) {
        let has_control = key.modifiers == KeyModifiers::CONTROL;
        match (key.code, has_control) {
            // Ignore what follows the end of the line, such as further pasted lines.
            _ if self.is_complete => {}
            // Escape arrives as Alt if the next key comes with it.
            _ if key.modifiers - KeyModifiers::SHIFT == KeyModifiers::ALT => self.press(KeyCode::Esc.into()),
            (KeyCode::Enter, _) | (KeyCode::Char('j'), true) => self.is_complete = true,
            (KeyCode::Esc, _) | (KeyCode::Char('c'), true) => (self.is_complete, self.is_cancelled) = (true, true),
            (KeyCode::Char('u'), true) => self.text.clear(),
            (KeyCode::Backspace, _) | (KeyCode::Char('h'), true) => {
                self.text.pop();
            }
            (KeyCode::Char(character @ ' '..='~'), false) if self.text.len() < BYTES_MAX => self.text.push(character),
            _ => {}
        }
    }

    fn token(self) -> Option<Secret> {
        let is_given = self.is_complete && !self.is_cancelled && !self.text.trim().is_empty();
        is_given.then(|| Secret::new(self.text.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_together_with_the_next_key_cancels() {
        let mut line = Line::default();
        line.press(KeyCode::Char('a').into());
        line.press(KeyEvent::new(KeyCode::Char('q'), KeyModifiers::ALT));
        assert!(line.is_complete && line.token().is_none());
    }

    #[track_caller]
    fn check(typed: &str, expected: Option<&str>) {
        let key = |byte: u8| match byte {
            b'\r' => KeyCode::Enter.into(),
            0x1b => KeyCode::Esc.into(),
            0x7f => KeyCode::Backspace.into(),
            0x01..=0x1a => KeyEvent::new(KeyCode::Char(char::from(byte - 1 + b'a')), KeyModifiers::CONTROL),
            _ => KeyCode::Char(char::from(byte)).into(),
        };
        let mut line = Line::default();
        typed.bytes().for_each(|byte| line.press(key(byte)));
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
