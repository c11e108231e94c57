//! Measures the width of ★ with a cursor position report, and keeps the keys that are pressed meanwhile.

use std::io::{self, Write};
use std::time::Duration;

use crossterm::cursor::MoveTo;
use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use crossterm::queue;
use crossterm::style::Print;
use crossterm::terminal::{Clear, ClearType};
use shared_time::WallTime;

use super::has_input;
use crate::clock;

/// Time for the terminal to report its cursor position. Most respond at once, one behind a slow connection needs a few
/// hundred milliseconds, and some never do.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the terminal's input is checked for the report. Most terminals have answered by the first check.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The most keys that are kept while the terminal's report is awaited. Further ones are dropped.
const EARLY_KEYS_MAX: usize = 64;

/// Receives the terminal's report on the width of ★. The key stream would swallow the report, so it must be opened
/// afterwards.
pub struct StarReport {
    until: WallTime,
    /// The bytes of an escape sequence that is not complete yet.
    sequence: Vec<u8>,
    /// The keys that were pressed while the report was awaited.
    keys: Vec<KeyEvent>,
}

impl StarReport {
    /// Asks the terminal how wide it draws ★. The next frame covers the star. `None` if the terminal cannot be asked.
    pub fn request() -> Option<Self> {
        let mut out = io::stdout();
        queue!(out, MoveTo(0, 0), Print("★\x1b[6n"), Clear(ClearType::All), MoveTo(0, 0)).ok()?;
        out.flush().ok()?;
        Some(Self { until: clock::after(REPORT_TIMEOUT), sequence: Vec::new(), keys: Vec::new() })
    }

    /// Returns whether ★ takes two columns, which misaligns every line that contains it, and the keys that were pressed
    /// meanwhile. A terminal that does not respond in time is assumed to draw it in one. Cancel safe.
    pub async fn receive(&mut self) -> (bool, Vec<KeyEvent>) {
        let stdin = io::stdin();
        while clock::now() < self.until {
            // Read byte by byte, because the input after the report belongs to the key stream.
            let mut byte = [0];
            // Nothing can be read from a closed terminal. A signal ends the console then.
            if !has_input(&stdin) || rustix::io::read(&stdin, &mut byte) != Ok(1) {
                tokio::time::sleep(REPORT_POLL_INTERVAL).await;
                continue;
            }
            if let Some(columns) = take_byte(byte[0], &mut self.sequence, &mut self.keys) {
                return (columns > 1, std::mem::take(&mut self.keys));
            }
        }
        (false, std::mem::take(&mut self.keys))
    }
}

/// Processes one byte of input, and returns the number of columns before the cursor once the report is complete. Other
/// escape sequences, such as arrow keys, are dropped.
fn take_byte(byte: u8, sequence: &mut Vec<u8>, keys: &mut Vec<KeyEvent>) -> Option<u16> {
    if sequence.is_empty() && byte != b'\x1b' {
        if keys.len() < EARLY_KEYS_MAX {
            keys.extend(key_of(byte));
        }
        return None;
    }
    sequence.push(byte);
    let is_complete = sequence.len() > 2 && matches!(byte, b'@'..=b'~');
    if !is_complete {
        return None;
    }
    column(&std::mem::take(sequence))?.checked_sub(1)
}

/// The key that sends this byte alone.
fn key_of(byte: u8) -> Option<KeyEvent> {
    let letter = |byte: u8| KeyCode::Char(char::from(byte));
    Some(match byte {
        b'\r' => KeyCode::Enter.into(),
        b'\t' => KeyCode::Tab.into(),
        1..=26 => KeyEvent::new(letter(byte - 1 + b'a'), KeyModifiers::CONTROL),
        b' '..=b'~' => letter(byte).into(),
        _ => return None,
    })
}

/// The column of `ESC [ row ; column R`.
fn column(report: &[u8]) -> Option<u16> {
    let text = String::from_utf8_lossy(report);
    let (_, report) = text.rsplit_once("\x1b[")?;
    let (position, _) = report.split_once('R')?;
    position.split_once(';')?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_is_parsed_from_a_cursor_report() {
        assert_eq!(column(b"\x1b[1;2R"), Some(2));
        assert_eq!(column(b"\x1b[1;"), None);
        assert_eq!(column(b""), None);
    }

    #[test]
    fn keys_before_the_report_are_kept() {
        let mut sequence = Vec::new();
        let mut keys = Vec::new();
        let mut take = |text: &str| text.bytes().find_map(|byte| take_byte(byte, &mut sequence, &mut keys));
        assert_eq!(take("2\x1b[A\x03\x1b[1;3"), None);
        assert_eq!(take("R"), Some(2));
        assert_eq!(keys, [KeyCode::Char('2').into(), KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)]);
    }
}
