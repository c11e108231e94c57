//! Asks the terminal for its background and the width of ★, and keeps the keys that are pressed meanwhile.

use std::io;
use std::time::Duration;

use crossterm::cursor::MoveTo;
use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use crossterm::style::Print;
use crossterm::terminal::{Clear, ClearType};
use crossterm::{execute, queue};
use shared_time::WallTime;

use super::has_input;
use crate::{ProbeResult, clock};

/// Time for the terminal to report its cursor position. Most respond at once, one behind a slow connection needs a few
/// hundred milliseconds, and some never do.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the terminal's input is checked for the report. Most terminals have answered by the first check.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The most keys that are kept while the terminal's report is awaited. Further ones are dropped.
const EARLY_KEYS_MAX: usize = 64;
/// The longest escape sequence that is read. The report of a colour has 28 bytes.
const SEQUENCE_MAX: usize = 64;

const ESCAPE: u8 = 0x1b;
const BELL: u8 = 0x07;

/// Receives the terminal's reports. The key stream would swallow them, so it must be opened afterwards.
pub struct Probe {
    until: WallTime,
    /// The bytes of an escape sequence that is not complete yet.
    sequence: Vec<u8>,
    result: ProbeResult,
}

impl Probe {
    /// Asks the terminal for its background (OSC 11) and for the width of ★, as far as they matter. The cursor
    /// position is requested last, so its report also ends the wait for a terminal that ignores OSC 11. `None` if
    /// nothing is asked.
    pub fn request(asks_background: bool, asks_star: bool) -> Option<Self> {
        if !asks_background && !asks_star {
            return None;
        }
        let background = if asks_background { "\x1b]11;?\x1b\\" } else { "" };
        let star = if asks_star { "★" } else { "" };
        let mut out = io::stdout();
        queue!(out, Print(background), MoveTo(0, 0), Print(star), Print("\x1b[6n")).ok()?;
        execute!(out, Clear(ClearType::All), MoveTo(0, 0)).ok()?;
        Some(Self::new())
    }

    fn new() -> Self {
        Self { until: clock::after(REPORT_TIMEOUT), sequence: Vec::new(), result: ProbeResult::default() }
    }

    /// Returns the reports that arrive in time. Cancel safe.
    pub async fn receive(&mut self) -> ProbeResult {
        let stdin = io::stdin();
        while clock::now() < self.until {
            // Read byte by byte, because the input after the report belongs to the key stream.
            let mut byte = [0];
            // Nothing can be read from a closed terminal. A signal ends the console then.
            if !has_input(&stdin) || rustix::io::read(&stdin, &mut byte) != Ok(1) {
                tokio::time::sleep(REPORT_POLL_INTERVAL).await;
            } else if self.take_byte(byte[0]) {
                break;
            }
        }
        std::mem::take(&mut self.result)
    }

    /// Processes one byte of input, and returns whether it completes the report of the cursor position. Other escape
    /// sequences, such as arrow keys, are dropped.
    fn take_byte(&mut self, byte: u8) -> bool {
        if matches!(byte, ESCAPE | BELL) {
            self.result.is_light = is_light(&self.sequence).or(self.result.is_light);
            self.sequence.clear();
        }
        if self.sequence.is_empty() && byte != ESCAPE {
            if byte != BELL && self.result.keys.len() < EARLY_KEYS_MAX {
                self.result.keys.extend(key_of(byte));
            }
            return false;
        }
        self.sequence.push(byte);
        let is_complete = matches!(self.sequence[..], [_, b'\\'] | [_, b'[' | b'O', .., b'@'..=b'~']);
        if !is_complete && self.sequence.len() < SEQUENCE_MAX {
            return false;
        }
        let column = column(&std::mem::take(&mut self.sequence));
        self.result.is_star_wide = column > Some(2);
        column.is_some()
    }
}

/// Whether the colour of `ESC ] 11 ; rgb:R/G/B` is light. Each channel has one to four hexadecimal digits.
fn is_light(report: &[u8]) -> Option<bool> {
    let (_, channels) = std::str::from_utf8(report).ok()?.strip_prefix("\x1b]11;rgb")?.split_once(':')?;
    let mut channels = channels.split('/').map(|digits| Some(digits.chars().next()?.to_digit(16)? * 17));
    let [red, green, blue] = [channels.next()??, channels.next()??, channels.next()??];
    // The luma of ITU-R BT.601, from the first digit of each channel.
    Some(299 * red + 587 * green + 114 * blue > 127_500)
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

    /// Feeds the input, whose last byte must end the probe.
    #[track_caller]
    fn probe(input: &str) -> ProbeResult {
        let mut probe = Probe::new();
        assert_eq!(input.bytes().position(|byte| probe.take_byte(byte)), Some(input.len() - 1), "{input:?}");
        probe.result
    }

    #[test]
    fn keys_before_the_report_are_kept() {
        let result = probe("2\x1b[A\x1b\x1b]11;rgb:0/0/0\x1b\\\x03\x1b[1;3R");
        assert!(result.is_star_wide);
        assert_eq!(result.keys, [KeyCode::Char('2').into(), KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)]);
    }

    #[test]
    fn background_is_read_in_every_form_of_its_report() {
        for (report, expected) in [
            ("\x1b]11;rgb:fdfd/f6f6/e3e3\x1b\\", Some(true)),
            ("\x1b]11;rgb:00/2b/36\x07", Some(false)),
            ("\x1b]11;rgba:ffff/ffff/ffff/cccc\x07", Some(true)),
            ("\x1b]11;rgb:ff/ff\x07", None),
            ("", None),
        ] {
            let result = probe(&format!("{report}\x1b[1;2R"));
            assert_eq!(
                (result.is_light, result.is_star_wide, result.keys),
                (expected, false, Vec::new()),
                "{report:?}"
            );
        }
    }
}
