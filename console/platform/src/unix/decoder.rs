//! Decodes the bytes that a terminal sends into keys, clicks, pasted text and replies. Pure.
//!
//! `crossterm` cannot do this: it takes the reply to OSC 11 for keys, and withholds the cursor position.
//! `termina` gets one whole sequence at a time, because it takes a reply that follows `ESC` for text, and limits
//! neither sequences nor pastes.

use crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers, MouseButton, MouseEvent, MouseEventKind};
use termina::escape::csi::{Csi, Cursor};

const ESCAPE: u8 = 0x1b;
const BELL: u8 = 0x07;
/// The length at which an unfinished escape sequence is dropped. The reply with a colour has 28 bytes.
const SEQUENCE_BYTES_MAX: usize = 256;
/// A longer paste is delivered in parts.
const PASTE_BYTES_MAX: usize = 1 << 20;
const PASTE_END: &[u8] = b"\x1b[201~";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Input {
    Event(Event),
    Background {
        is_light: bool,
    },
    /// The cursor's column, counted from 1.
    Cursor {
        column: u16,
    },
}

#[derive(Debug, Default)]
pub(super) struct Decoder {
    /// The bytes of an input that is not complete yet.
    pending: Vec<u8>,
    /// The bytes that [`Self::flush`] has taken for a key, if they were the last ones.
    flushed: Vec<u8>,
    /// The first pending byte is the second `ESC` of a pair. A pair is one key, unless this byte begins a sequence.
    is_second_escape: bool,
    is_pasting: bool,
}

/// The meaning of the first bytes of the input.
enum Parsed {
    Input(Input),
    PasteStart,
    Ignored,
}

impl Decoder {
    /// Returns the inputs that these bytes complete.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Vec<Input> {
        let flushed = std::mem::take(&mut self.flushed);
        // The rest of a reply is no text, even if its first bytes came so much earlier that they have become a key.
        if bytes.len() > 1 && begins_reply(&[&flushed[..], bytes].concat()) {
            self.pending.extend(flushed);
        }
        let old_length = self.pending.len();
        self.pending.extend_from_slice(bytes);
        let mut inputs = Vec::new();
        let mut start = 0;
        while let Some((parsed, length)) = self.parse_from(start, old_length) {
            start += length;
            match parsed {
                Parsed::Input(input) => inputs.push(input),
                Parsed::PasteStart => self.is_pasting = true,
                Parsed::Ignored => {}
            }
        }
        self.pending.drain(..start);
        inputs
    }

    /// Whether the last bytes are a key if nothing follows, and otherwise the start of an escape sequence.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.ambiguous_key().is_some()
    }

    /// Takes [ambiguous](Self::is_ambiguous) bytes for a key.
    pub(super) fn flush(&mut self) -> Option<Event> {
        let key = self.ambiguous_key()?;
        self.flushed = std::mem::take(&mut self.pending);
        let is_second_escape = std::mem::take(&mut self.is_second_escape) && key.code == KeyCode::Esc;
        (!is_second_escape).then_some(Event::Key(key))
    }

    /// Whether the last bytes may begin a reply together with `next`.
    pub(super) fn may_continue_with(&self, next: u8) -> bool {
        matches!((&self.pending[..], next), ([ESCAPE], b'[' | b']') | ([ESCAPE, b']'], b'0'..=b'9'))
    }

    fn ambiguous_key(&self) -> Option<KeyEvent> {
        match self.pending[..] {
            _ if self.is_pasting => None,
            [ESCAPE] => Some(KeyCode::Esc.into()),
            [ESCAPE, b']'] => Some(KeyEvent::new(KeyCode::Char(']'), KeyModifiers::ALT)),
            _ => None,
        }
    }

    /// The first `old_length` bytes are not searched for the end of a paste again.
    fn parse_from(&mut self, start: usize, old_length: usize) -> Option<(Parsed, usize)> {
        let bytes = &self.pending[start..];
        if !self.is_pasting {
            let parsed = match bytes {
                [ESCAPE, next, ..] if self.is_second_escape && !b"[]O".contains(next) => (Parsed::Ignored, 1),
                _ => parse(bytes)?,
            };
            self.is_second_escape = !self.is_second_escape && bytes.starts_with(&[ESCAPE, ESCAPE]);
            return Some(parsed);
        }
        let paste = |text| Parsed::Input(Input::Event(Event::Paste(String::from_utf8_lossy(text).into_owned())));
        let searched = old_length.saturating_sub(start + PASTE_END.len());
        if let Some(end) = (searched..bytes.len()).find(|at| bytes[*at..].starts_with(PASTE_END)) {
            self.is_pasting = false;
            return Some((paste(&bytes[..end]), end + PASTE_END.len()));
        }
        // A part ends between two characters, and before what may be the start of the end marker.
        let last = bytes.len().checked_sub(PASTE_END.len()).filter(|last| *last >= PASTE_BYTES_MAX)?;
        let end = (last - 3..=last).rfind(|at| !is_continuation(bytes[*at])).unwrap_or(last);
        Some((paste(&bytes[..end]), end))
    }
}

fn begins_reply(bytes: &[u8]) -> bool {
    matches!(bytes, [ESCAPE, b']', b'1', ..] | [ESCAPE, b'[', b'0'..=b'9', ..])
}

/// The first input of `bytes`, and its length. `None` if it is incomplete.
fn parse(bytes: &[u8]) -> Option<(Parsed, usize)> {
    let length = match bytes {
        [] | [ESCAPE] | [ESCAPE, b']'] => return None,
        [ESCAPE, ESCAPE, ..] => 1,
        [ESCAPE, b']', b'0'..=b'9', ..] => return operating_system_command(bytes),
        [ESCAPE, b'O', ..] => 3,
        // The Linux console has its own F1 to F5.
        [ESCAPE, b'[', b'[', ..] => 4,
        // A terminal without SGR mouse reports sends three bytes.
        [ESCAPE, b'[', b'M', ..] => 6,
        [ESCAPE, b'[', ..] => control_sequence_length(bytes)?,
        [ESCAPE, rest @ ..] => 1 + character_length(rest)?,
        _ => character_length(bytes)?,
    };
    let sequence = bytes.get(..length)?;
    if sequence == b"\x1b[200~" {
        return Some((Parsed::PasteStart, length));
    }
    let mut parser = termina::Parser::default();
    parser.parse(sequence, false);
    Some((parser.pop().and_then(convert).map_or(Parsed::Ignored, Parsed::Input), length))
}

fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

/// The length of the first character, or of the bytes that are not UTF-8.
fn character_length(bytes: &[u8]) -> Option<usize> {
    let start = &bytes[..bytes.len().min(4)];
    match start.utf8_chunks().next()?.valid().chars().next() {
        Some(character) => Some(character.len_utf8()),
        None => std::str::from_utf8(start).err()?.error_len(),
    }
}

/// Parses `ESC ] text`, which ends with `BEL` or `ESC \`. Any other control character ends it too, and stays a key.
fn operating_system_command(bytes: &[u8]) -> Option<(Parsed, usize)> {
    let (text, rest) = split_sequence(bytes, |byte| !byte.is_ascii_control())?;
    let terminator_length = match rest {
        [ESCAPE] => return None,
        [ESCAPE, b'\\', ..] => 2,
        [BELL, ..] => 1,
        _ => 0,
    };
    let parsed = is_light(text).map_or(Parsed::Ignored, |is_light| Parsed::Input(Input::Background { is_light }));
    Some((parsed, 2 + text.len() + terminator_length))
}

/// Splits what follows the two first bytes of a sequence into its parameters and a rest that is not empty.
fn split_sequence(bytes: &[u8], is_parameter: impl Fn(u8) -> bool) -> Option<(&[u8], &[u8])> {
    let body = &bytes[2..];
    let end = (0..body.len()).find(|at| *at == SEQUENCE_BYTES_MAX || !is_parameter(body[*at]))?;
    Some(body.split_at(end))
}

/// Whether the colour of `11;rgb:R/G/B` is light. Each channel has one to four hexadecimal digits.
fn is_light(reply: &[u8]) -> Option<bool> {
    let (_, channels) = std::str::from_utf8(reply).ok()?.strip_prefix("11;rgb")?.split_once(':')?;
    let mut channels = channels.split('/').map(|digits| Some(digits.chars().next()?.to_digit(16)? * 17));
    let [red, green, blue] = [channels.next()??, channels.next()??, channels.next()??];
    // The luma of ITU-R BT.601, from the first digit of each channel.
    Some(299 * red + 587 * green + 114 * blue > 127_500)
}

/// The length of `ESC [ parameters final`.
fn control_sequence_length(bytes: &[u8]) -> Option<usize> {
    let (parameters, rest) = split_sequence(bytes, |byte| matches!(byte, b' '..=b'?'))?;
    Some(2 + parameters.len() + usize::from(matches!(rest[0], b'@'..=b'~')))
}

/// Converts an event of `termina`, if the console uses its kind.
fn convert(event: termina::Event) -> Option<Input> {
    Some(match event {
        termina::Event::Key(key) => Input::Event(Event::Key(convert_key(key)?)),
        termina::Event::Mouse(mouse) => Input::Event(Event::Mouse(convert_mouse(mouse)?)),
        termina::Event::Csi(Csi::Cursor(Cursor::ActivePositionReport { col, .. })) => {
            Input::Cursor { column: col.get() }
        }
        _ => return None,
    })
}

fn convert_key(key: termina::event::KeyEvent) -> Option<KeyEvent> {
    use termina::event::{KeyCode as Code, Modifiers};
    let code = match key.code {
        Code::Char(character) => KeyCode::Char(character),
        Code::Function(number) => KeyCode::F(number),
        Code::Escape => KeyCode::Esc,
        Code::Enter => KeyCode::Enter,
        Code::Backspace => KeyCode::Backspace,
        Code::Tab => KeyCode::Tab,
        Code::BackTab => KeyCode::BackTab,
        Code::Left => KeyCode::Left,
        Code::Right => KeyCode::Right,
        Code::Up => KeyCode::Up,
        Code::Down => KeyCode::Down,
        Code::Home => KeyCode::Home,
        Code::End => KeyCode::End,
        Code::PageUp => KeyCode::PageUp,
        Code::PageDown => KeyCode::PageDown,
        Code::Insert => KeyCode::Insert,
        Code::Delete => KeyCode::Delete,
        _ => return None,
    };
    let all = [
        (Modifiers::SHIFT, KeyModifiers::SHIFT),
        (Modifiers::ALT, KeyModifiers::ALT),
        (Modifiers::CONTROL, KeyModifiers::CONTROL),
        (Modifiers::SUPER, KeyModifiers::SUPER),
    ];
    let modifiers = all.into_iter().filter(|(theirs, _)| key.modifiers.contains(*theirs)).map(|(_, ours)| ours);
    Some(KeyEvent::new(code, modifiers.collect()))
}

/// A press of the left button or a turn of the wheel.
fn convert_mouse(mouse: termina::event::MouseEvent) -> Option<MouseEvent> {
    use termina::event::{MouseButton as Button, MouseEventKind as Kind};
    let kind = match mouse.kind {
        Kind::Down(Button::Left) => MouseEventKind::Down(MouseButton::Left),
        Kind::ScrollUp => MouseEventKind::ScrollUp,
        Kind::ScrollDown => MouseEventKind::ScrollDown,
        _ => return None,
    };
    Some(MouseEvent { kind, column: mouse.column, row: mouse.row, modifiers: KeyModifiers::NONE })
}

#[cfg(test)]
mod tests {
    use KeyCode::*;

    use super::*;

    const LIGHT: &str = "\x1b]11;rgb:fdfd/f6f6/e3e3\x1b\\";

    fn pressed(code: KeyCode, modifiers: KeyModifiers) -> Input {
        Input::Event(Event::Key(KeyEvent::new(code, modifiers)))
    }

    fn plain(code: KeyCode) -> Input {
        pressed(code, KeyModifiers::NONE)
    }

    /// Checks the input in pieces of every size.
    #[track_caller]
    fn check(bytes: impl AsRef<[u8]>, expected: &[Input]) {
        let bytes = bytes.as_ref();
        for size in 1..=bytes.len() {
            let mut decoder = Decoder::default();
            let inputs: Vec<Input> = bytes.chunks(size).flat_map(|piece| decoder.feed(piece)).collect();
            assert_eq!(inputs, expected, "{} in pieces of {size}", bytes.escape_ascii());
        }
    }

    #[test]
    fn keys_are_decoded_in_the_forms_of_xterm_rxvt_and_linux() {
        check("aé中\r\t\x7f", &[Char('a'), Char('é'), Char('中'), Enter, Tab, Backspace].map(plain));
        check("\x1b[A\x1bOB\x1b[H\x1b[8~\x1b[3~\x1b[6~", &[Up, Down, Home, End, Delete, PageDown].map(plain));
        check("\x1bOP\x1b[[B\x1b[15~\x1b[24~", &[F(1), F(2), F(5), F(12)].map(plain));
        check("K\x1b[Z", &[Char('K'), BackTab].map(|code| pressed(code, KeyModifiers::SHIFT)));
        check("\x1bb\x1b\x7f\x1b[1;3D", &[Char('b'), Backspace, Left].map(|code| pressed(code, KeyModifiers::ALT)));
        let with_control = [Char('c'), Right, Delete, Char('u')].map(|code| pressed(code, KeyModifiers::CONTROL));
        check("\x03\x1b[1;5C\x1b[3;5~\x1b[117;5u", &with_control);
        check(b"\xff\xe4a", &[plain(Char('a'))]);
    }

    #[test]
    fn clicks_and_the_wheel_are_decoded_in_both_forms() {
        let at =
            |kind| Input::Event(Event::Mouse(MouseEvent { kind, column: 2, row: 4, modifiers: KeyModifiers::NONE }));
        let expected = [MouseEventKind::Down(MouseButton::Left), MouseEventKind::ScrollDown].map(at);
        check("\x1b[<0;3;5M\x1b[<0;3;5m\x1b[<65;3;5M", &expected);
        check("\x1b[M #%\x1b[M##%\x1b[Ma#%", &expected);
    }

    #[test]
    fn replies_between_keys_are_no_keys() {
        let replies = [Input::Cursor { column: 3 }, Input::Background { is_light: true }];
        for (text, reply) in ["\x1b[1;3R", LIGHT].into_iter().zip(replies) {
            check(format!("2\x1b{text}q"), &[plain(Char('2')), plain(Esc), reply, plain(Char('q'))]);
        }
        check("\x1b]11;rgb:00/2b/36\x07", &[Input::Background { is_light: false }]);
        check("\x1b]11;rgba:ffff/ffff/ffff/cccc\x07", &[Input::Background { is_light: true }]);
        check("\x1b]11;rgb:ff/ff\x07\x1b]10;rgb:0/0/0\x07\x1b[?62;4c\x1b[?2026;2$y\x1b[I", &[]);
    }

    #[test]
    fn the_rest_of_a_reply_is_no_text_after_any_pause() {
        for reply in [LIGHT, "\x1b[1;2R"] {
            for (start, rest) in (1..reply.len()).map(|at| reply.as_bytes().split_at(at)) {
                let mut decoder = Decoder::default();
                assert_eq!(decoder.feed(start), []);
                decoder.flush();
                assert_eq!(decoder.feed(rest), Decoder::default().feed(reply.as_bytes()), "{}", start.escape_ascii());
            }
        }
    }

    #[test]
    fn a_pair_of_escapes_is_one_key() {
        check("\x1b\x1b2\x1b\x1b\x1b\x1b\\\x1b\x1b[A", &[Esc, Char('2'), Esc, Esc, Char('\\'), Esc, Up].map(plain));
        let mut decoder = Decoder::default();
        assert_eq!(decoder.feed(b"\x1b\x1b"), [plain(Esc)]);
        assert_eq!(decoder.flush(), None);
        assert_eq!(decoder.feed(b"2"), [plain(Char('2'))]);
    }

    #[test]
    fn a_bracket_after_escape_is_a_key() {
        let mut decoder = Decoder::default();
        assert_eq!(decoder.feed(b"\x1b"), []);
        assert_eq!(decoder.flush(), Some(Event::Key(Esc.into())));
        assert_eq!(decoder.feed(b"]"), [plain(Char(']'))]);
    }

    #[test]
    fn a_sequence_without_an_end_does_not_block_the_keys() {
        check("\x1b]11;rgb\r\x1b[1;\r", &[plain(Enter), plain(Enter)]);
        check(format!("\x1b]{}q", "1".repeat(SEQUENCE_BYTES_MAX)), &[plain(Char('q'))]);
    }

    #[test]
    fn pasted_text_is_delivered_unchanged() {
        check("\x1b[200~é\r\x1b[A\x1b[201~q", &[Input::Event(Event::Paste("é\r\x1b[A".into())), plain(Char('q'))]);
        let text = "中".repeat(PASTE_BYTES_MAX / 2);
        let mut decoder = Decoder::default();
        let mut inputs = decoder.feed(format!("\x1b[200~{text}").as_bytes());
        inputs.extend(decoder.feed(PASTE_END));
        let [Input::Event(Event::Paste(first)), Input::Event(Event::Paste(rest))] = &inputs[..] else { panic!() };
        assert!(format!("{first}{rest}") == text);
    }
}
