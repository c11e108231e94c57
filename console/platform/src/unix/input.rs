//! Reads the terminal. All its input passes one decoder, so a reply is never taken for keys, whenever it arrives.

use std::io::{self, ErrorKind};
use std::time::Duration;

use crossterm::cursor::MoveTo;
use crossterm::event::Event;
use crossterm::style::Print;
use crossterm::terminal::{Clear, ClearType};
use crossterm::{execute, queue};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::decoder::{Decoder, Input};
use crate::Replies;

/// How long the replies are due. Meanwhile a single `ESC` may be the start of one on a stalled link, so it waits for
/// the next byte. Most terminals reply at once, and some never do.
const REPLY_TIME: Duration = Duration::from_secs(5);
/// How long the background is still due after the cursor position. GNU screen reports the position itself, and passes
/// the other request on to its terminal.
const BACKGROUND_TIME: Duration = Duration::from_secs(1);
/// The most bytes of one read, which is the size of a terminal's buffer.
const READ_BYTES_MAX: usize = 4_096;

/// The keys, clicks and replies of the terminal. It reads only while it is asked to.
#[derive(Debug, Default)]
pub struct TerminalInput {
    decoder: Decoder,
    replies: Replies,
    awaits_background: bool,
    awaits_position: bool,
    /// `None` if no reply is due.
    due_until: Option<Instant>,
    /// Completes when the terminal has input.
    readable: Option<oneshot::Receiver<()>>,
}

impl TerminalInput {
    /// Asks the terminal for its background (OSC 11) and for the width of ★, as far as they matter. The cursor
    /// position is requested last, so its report also shows a terminal that ignores OSC 11.
    pub fn probe(&mut self, asks_background: bool, asks_star: bool) -> io::Result<()> {
        if !asks_background && !asks_star {
            return Ok(());
        }
        self.awaits_background = asks_background;
        self.awaits_position = true;
        self.due_until = Some(Instant::now() + REPLY_TIME);
        let background = if asks_background { "\x1b]11;?\x1b\\" } else { "" };
        let star = if asks_star { "★" } else { "" };
        let mut out = io::stdout();
        queue!(out, Print(background), MoveTo(0, 0), Print(star), Print("\x1b[6n"))?;
        execute!(out, Clear(ClearType::All), MoveTo(0, 0))
    }

    pub fn replies(&self) -> Replies {
        self.replies
    }

    /// Waits for input, and returns its events, which are none after a mere reply. Fails with `UnexpectedEof` when the
    /// terminal is closed. Cancel-safe.
    pub async fn read(&mut self) -> io::Result<Vec<Event>> {
        while !self.has_more() && self.escape_wait() != Some(Duration::ZERO) {
            let wait = self.escape_wait().unwrap_or(Duration::MAX);
            let readable = match &mut self.readable {
                Some(readable) => readable,
                None => self.readable.insert(watch_input()?),
            };
            if tokio::time::timeout(wait, readable).await.is_ok() {
                self.readable = None;
            }
        }
        self.read_ready()
    }

    /// Like [`Self::read`], and blocks the thread.
    pub fn read_blocking(&mut self) -> io::Result<Vec<Event>> {
        wait_for_input(self.escape_wait());
        self.read_ready()
    }

    /// Whether the terminal has input that was not read yet.
    pub fn has_more(&self) -> bool {
        wait_for_input(Some(Duration::ZERO))
    }

    /// Drops the keys that were typed and not read, and keeps the replies among them.
    pub fn discard_keys(&mut self) {
        /// An endless input must not keep the caller waiting.
        const READS_MAX: usize = 1_024;
        for _ in 0..READS_MAX {
            if !self.has_more() || self.read_ready().is_err() {
                break;
            }
        }
        // An `ESC` that still waits for its next byte was typed earlier too.
        self.decoder.flush();
    }

    /// Leaves the input to another program until the next read. On Unix, nothing reads between two calls.
    pub fn release(&mut self) {}

    /// How long a single `ESC` still waits for its next byte. `None` if there is none.
    fn escape_wait(&self) -> Option<Duration> {
        self.decoder.is_ambiguous().then(|| self.reply_time_left())
    }

    fn reply_time_left(&self) -> Duration {
        self.due_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    fn read_ready(&mut self) -> io::Result<Vec<Event>> {
        let mut buffer = [0; READ_BYTES_MAX];
        let read = if self.has_more() { rustix::io::read(io::stdin(), &mut buffer) } else { Err(Errno::AGAIN) };
        let mut events = match read {
            Ok(0) | Err(Errno::IO) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(length) => self.decode(&buffer[..length]),
            Err(Errno::AGAIN | Errno::INTR) => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        if self.escape_wait() == Some(Duration::ZERO) && !self.has_more() {
            events.extend(self.decoder.flush());
        }
        Ok(events)
    }

    fn decode(&mut self, bytes: &[u8]) -> Vec<Event> {
        let mut events = Vec::new();
        // An `ESC` that has waited for a reply is a key of its own, and not the Alt of the next one.
        if !self.reply_time_left().is_zero() && !self.decoder.may_continue_with(bytes[0]) {
            events.extend(self.decoder.flush());
        }
        for input in self.decoder.feed(bytes) {
            match input {
                Input::Event(event) => events.push(event),
                Input::Background { is_light } => {
                    self.replies.is_light = Some(is_light);
                    self.awaits_background = false;
                    self.due_until = self.due_until.filter(|_| self.awaits_position);
                }
                Input::Cursor { column } if self.awaits_position => {
                    self.replies.is_star_wide = column > 2;
                    self.awaits_position = false;
                    self.due_until = self.awaits_background.then(|| Instant::now() + BACKGROUND_TIME);
                }
                // Only the first position counts, since F3 with a modifier looks like one.
                Input::Cursor { .. } => {}
            }
        }
        events
    }
}

/// Starts a thread that waits for input and reads none. The runtime does not wait, since network I/O may keep it busy.
fn watch_input() -> io::Result<oneshot::Receiver<()>> {
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new().name("terminal".to_owned()).spawn(move || {
        wait_for_input(None);
        let _ = sender.send(());
    })?;
    Ok(receiver)
}

/// Returns whether a read would return at once. A signal may end the wait early.
fn wait_for_input(limit: Option<Duration>) -> bool {
    let stdin = io::stdin();
    let limit = limit.and_then(|limit| Timespec::try_from(limit).ok());
    poll(&mut [PollFd::new(&stdin, PollFlags::IN)], limit.as_ref()).is_ok_and(|count| count > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escape_does_not_wait_once_both_replies_have_arrived() {
        let background = "\x1b]11;rgb:0/0/0\x07";
        let position = "\x1b[1;2R";
        for replies in [[background, position], [position, background]] {
            let due_until = Some(Instant::now() + REPLY_TIME);
            let mut input =
                TerminalInput { awaits_background: true, awaits_position: true, due_until, ..TerminalInput::default() };
            input.decode(replies[0].as_bytes());
            assert!(input.due_until.is_some(), "{replies:?}");
            input.decode(replies[1].as_bytes());
            input.decode(b"\x1b[1;5R\x1b");
            assert_eq!(input.escape_wait(), Some(Duration::ZERO), "{replies:?}");
            assert_eq!(input.replies(), Replies { is_star_wide: false, is_light: Some(false) });
        }
    }
}
