//! The `console` program in a pseudo-terminal: starts it, types keys, reads its screen.

#![expect(clippy::disallowed_methods, reason = "how long to wait is nobody else's business here")]

use std::io::{Read, Write};
use std::num::NonZeroU16;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use agent_launcher::reserve_core;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use portable_pty::{Child, CommandBuilder, MasterPty, PtySize, native_pty_system};
use rustix::process::{Pid, Signal, kill_process};

/// How long a test waits for the screen. It is much longer than a busy machine needs, so only a failing test waits this
/// long.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_console");
/// Requests the cursor position.
const CURSOR_POSITION_REQUEST: &[u8] = b"\x1b[6n";

/// The screen of the pseudo-terminal, and a signal for its changes.
pub(crate) struct TerminalScreen {
    parser: Mutex<vt100::Parser>,
    changed: Condvar,
    /// The text that the console has last sent to the clipboard.
    clipboard: Mutex<Option<String>>,
}

pub(crate) struct Console {
    screen: Arc<TerminalScreen>,
    keys: Arc<Mutex<Box<dyn Write + Send>>>,
    pub(crate) child: Box<dyn Child + Send + Sync>,
    terminal: Box<dyn MasterPty + Send>,
    /// The terminal's modes before the start.
    modes: String,
    is_demo: bool,
}

pub(crate) struct Launch<'a> {
    pub(crate) arguments: &'a [&'a str],
    pub(crate) environment: &'a [(&'a str, &'a str)],
    /// The width of ★ that the terminal reports. 0: it reports nothing.
    pub(crate) star_width: u8,
    /// The working directory.
    pub(crate) directory: &'a Path,
}

impl Launch<'_> {
    pub(crate) fn run(self) -> Console {
        self.spawn(CommandBuilder::new(PROGRAM))
    }

    /// Runs the program as a job of a shell. The script starts it as `"$@"`.
    pub(crate) fn run_in_shell(self, script: &str) -> Console {
        let mut shell = CommandBuilder::new("/bin/sh");
        shell.args(["-mc", script, "sh", PROGRAM]);
        self.spawn(shell)
    }

    fn spawn(self, mut command: CommandBuilder) -> Console {
        let is_demo = self.arguments.first() == Some(&"demo");
        if is_demo {
            // A demo runs five agents. More demos than cores would delay each other's heartbeats.
            reserve_core();
        }
        let size = PtySize { rows: 36, cols: 120, pixel_width: 0, pixel_height: 0 };
        let pair = native_pty_system().openpty(size).expect("a terminal");
        command.args(self.arguments);
        command.env_clear();
        command.cwd(self.directory);
        for (name, value) in [("TERM", "xterm-256color"), ("LANG", "C.UTF-8"), ("HOME", "/nonexistent")] {
            command.env(name, value);
        }
        for (name, value) in self.environment {
            command.env(name, value);
        }
        let modes = modes(&*pair.master);
        let screen = Arc::new(TerminalScreen {
            parser: Mutex::new(emulator()),
            changed: Condvar::new(),
            clipboard: Mutex::default(),
        });
        let keys = Arc::new(Mutex::new(pair.master.take_writer().expect("a keyboard")));
        let mut reader = pair.master.try_clone_reader().expect("a screen");
        let shared_screen = screen.clone();
        let answers = keys.clone();
        let star_width = self.star_width;
        std::thread::spawn(move || {
            let mut buffer = [0; 65_536];
            let mut pending = Vec::new();
            while let Ok(read) = reader.read(&mut buffer) {
                if read == 0 {
                    break;
                }
                pending.extend_from_slice(&buffer[..read]);
                if let Some(text) = copied(&pending) {
                    *shared_screen.clipboard.lock().expect("no panic") = Some(text);
                }
                let complete = complete_frames(&pending);
                shared_screen.parser.lock().expect("no panic").process(&pending[..complete]);
                pending.drain(..complete);
                if star_width > 0
                    && buffer[..read].windows(CURSOR_POSITION_REQUEST.len()).any(|part| part == CURSOR_POSITION_REQUEST)
                {
                    let answer = format!("\x1b[1;{}R", star_width + 1);
                    answers.lock().expect("no panic").write_all(answer.as_bytes()).expect("an answer");
                }
                shared_screen.changed.notify_all();
            }
        });
        let child = pair.slave.spawn_command(command).expect("the console");
        Console { screen, keys, child, terminal: pair.master, modes, is_demo }
    }
}

/// The text of an OSC 52 sequence in the output.
fn copied(output: &[u8]) -> Option<String> {
    let output = String::from_utf8_lossy(output);
    let (encoded, _) = output.split_once("\x1b]52;c;")?.1.split_once('\x07')?;
    String::from_utf8(STANDARD.decode(encoded).ok()?).ok()
}

/// The length of the output up to the first incomplete frame: terminals with synchronized updates show only complete
/// ones.
fn complete_frames(output: &[u8]) -> usize {
    const BEGIN: &[u8] = b"\x1b[?2026h";
    const END: &[u8] = b"\x1b[?2026l";
    let last = |marker: &[u8]| output.windows(marker.len()).rposition(|part| part == marker);
    match (last(BEGIN), last(END)) {
        (Some(begin), end) if end.is_none_or(|end| end < begin) => begin,
        // Hold back the end of the output if it may be the first part of a marker that begins a frame.
        _ => {
            let partial = (1..BEGIN.len()).rev().find(|length| output.ends_with(&BEGIN[..*length]));
            output.len() - partial.unwrap_or(0)
        }
    }
}

/// The terminal's modes as text.
fn modes(terminal: &dyn MasterPty) -> String {
    let modes = terminal.get_termios().expect("the terminal's modes");
    format!("{:?} {:?} {:?}", modes.input_flags, modes.output_flags, modes.local_flags)
}

pub(crate) fn console(arguments: &[&str]) -> Console {
    Launch { arguments, environment: &[], star_width: 1, directory: &std::env::temp_dir() }.run()
}

impl Console {
    pub(crate) fn press(&self, keys: &str) {
        self.keys.lock().expect("no panic").write_all(keys.as_bytes()).expect("the console reads keys");
    }

    /// Waits until the screen fulfils a condition.
    #[track_caller]
    pub(crate) fn wait_until(&self, what: &str, holds: impl Fn(&vt100::Screen) -> bool) {
        let end = Instant::now() + PATIENCE;
        let mut parser = self.screen.parser.lock().expect("no panic");
        while !holds(parser.screen()) {
            let left = end.saturating_duration_since(Instant::now());
            assert!(!left.is_zero(), "waiting for {what}, last seen:\n{}", parser.screen().contents());
            parser = self.screen.changed.wait_timeout(parser, left).expect("no panic").0;
        }
    }

    /// Whether the text appears within `patience`.
    pub(crate) fn shows_within(&self, text: &str, patience: Duration) -> bool {
        let end = Instant::now() + patience;
        let mut parser = self.screen.parser.lock().expect("no panic");
        while !parser.screen().contents().contains(text) {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return false;
            }
            parser = self.screen.changed.wait_timeout(parser, left).expect("no panic").0;
        }
        true
    }

    #[track_caller]
    pub(crate) fn wait_for_text(&self, text: &str) {
        self.wait_until(text, |screen| screen.contents().contains(text));
    }

    /// Waits until the console accepts keys in a dialog that has just opened. The clock on screen shows that a second
    /// has passed.
    #[track_caller]
    pub(crate) fn wait_until_readable(&self) {
        let clock = |screen: &vt100::Screen| {
            let contents = screen.contents();
            contents.lines().next().and_then(|line| line.split_whitespace().next_back()).map(str::to_owned)
        };
        for _ in 0..2 {
            let seen = clock(self.screen.parser.lock().expect("no panic").screen());
            self.wait_until("the next second", |screen| clock(screen) != seen);
        }
    }

    #[track_caller]
    pub(crate) fn wait_until_gone(&self, text: &str) {
        self.wait_until(&format!("no {text}"), |screen| !screen.contents().contains(text));
    }

    pub(crate) fn resize(&self, rows: u16, cols: u16) {
        // Keep at least two rows: with one, the emulator panics when a line of the previous, wider frame wraps.
        self.screen.parser.lock().expect("no panic").screen_mut().set_size(cells(rows.max(2)), cells(cols));
        self.terminal.resize(PtySize { rows, cols, pixel_width: 0, pixel_height: 0 }).expect("another size");
    }

    /// Whether the terminal has the modes of before the start.
    pub(crate) fn has_initial_modes(&self) -> bool {
        modes(&*self.terminal) == self.modes
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = self.child.process_id().and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        kill_process(pid.expect("it runs"), signal).expect("it is told");
    }

    /// Waits for the end, checks that the terminal is restored, and returns the exit code.
    #[track_caller]
    pub(crate) fn wait_for_exit(&mut self) -> u32 {
        let end = Instant::now() + PATIENCE;
        let status = loop {
            if let Some(status) = self.child.try_wait().expect("its status") {
                break status;
            }
            assert!(
                Instant::now() < end,
                "it does not end:\n{}",
                self.screen.parser.lock().expect("no panic").screen().contents()
            );
            std::thread::sleep(POLL_INTERVAL);
        };
        self.wait_until("the screen from before", |screen| !screen.alternate_screen() && !screen.hide_cursor());
        assert!(self.has_initial_modes(), "the terminal is restored");
        status.exit_code()
    }

    pub(crate) fn clipboard(&self) -> Option<String> {
        self.screen.clipboard.lock().expect("no panic").clone()
    }

    /// The current screen.
    pub(crate) fn contents(&self) -> String {
        self.screen.parser.lock().expect("no panic").screen().contents()
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        // Let a demo end by itself first: `kill` allows only a quarter of a second, which on a busy machine is too
        // short for a demo to remove its files.
        if self.is_demo && matches!(self.child.try_wait(), Ok(None)) {
            self.signal(Signal::TERM);
            self.signal(Signal::CONT);
            let end = Instant::now() + PATIENCE;
            while matches!(self.child.try_wait(), Ok(None)) && Instant::now() < end {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[track_caller]
pub(crate) fn eventually(what: &str, holds: impl Fn() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < end, "waited for {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// An empty screen of the size with which each console starts.
pub(crate) fn emulator() -> vt100::Parser {
    vt100::Parser::new(cells(36), cells(120), 0)
}

fn cells(count: u16) -> NonZeroU16 {
    NonZeroU16::new(count).expect("at least one cell")
}
