//! Windows: control events, console input and the editor. There is no job control, and files inherit their ACL.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::task::Poll;
use std::time::Duration;

use crossterm::cursor::{self, MoveTo};
use crossterm::event::{self, DisableMouseCapture, EnableMouseCapture, Event, EventStream};
use crossterm::execute;
use crossterm::style::Print;
use crossterm::terminal::{Clear, ClearType};
use futures_util::StreamExt;
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::{Replies, SignalAction};

pub const EDITOR_DEFAULT: &str = "notepad";
pub const MOUSE_ON: EnableMouseCapture = EnableMouseCapture;
pub const MOUSE_OFF: DisableMouseCapture = DisableMouseCapture;

/// Receives Control-C, Control-Break and the closing of the window.
pub struct Termination {
    interrupt: CtrlC,
    quit: CtrlBreak,
    close: CtrlClose,
}

impl Termination {
    pub fn new() -> io::Result<Self> {
        Ok(Self { interrupt: ctrl_c()?, quit: ctrl_break()?, close: ctrl_close()? })
    }

    /// Waits for Control-C, Control-Break or the closing of the window. Cancel-safe.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.quit.recv() => {}
            _ = self.close.recv() => {}
        }
    }
}

/// Receives the control events that concern the screen.
pub struct Signals(Termination);

impl Signals {
    pub fn new() -> io::Result<Self> {
        Termination::new().map(Self)
    }

    /// Waits for the next control event, and returns what the screen should do about it. Cancel-safe.
    pub async fn next(&mut self) -> SignalAction {
        self.0.requested().await;
        SignalAction::End
    }
}

/// The keys and clicks of the terminal.
#[derive(Debug, Default)]
pub struct TerminalInput {
    /// `None` until the first read, and while another program has the terminal.
    events: Option<EventStream>,
    replies: Replies,
}

impl TerminalInput {
    /// Measures the width of ★ through the console's API. The background is not asked for, since the reply would
    /// arrive as keys.
    pub fn probe(&mut self, _asks_background: bool, asks_star: bool) -> io::Result<()> {
        if !asks_star {
            return Ok(());
        }
        execute!(io::stdout(), MoveTo(0, 0), Print("★"))?;
        self.replies.is_star_wide = cursor::position().is_ok_and(|(column, _)| column > 1);
        execute!(io::stdout(), Clear(ClearType::All), MoveTo(0, 0))
    }

    pub fn replies(&self) -> Replies {
        self.replies
    }

    /// Waits for input, and returns all events that are ready. Fails with `UnexpectedEof` when the terminal is closed.
    /// Cancel-safe.
    pub async fn read(&mut self) -> io::Result<Vec<Event>> {
        let stream = self.events.get_or_insert_with(EventStream::new);
        let mut events = vec![stream.next().await.ok_or(ErrorKind::UnexpectedEof)??];
        // Poll with this task's real waker, because the stream keeps the first waker that it gets.
        while let Poll::Ready(Some(event)) = poll_fn(|context| Poll::Ready(stream.poll_next_unpin(context))).await {
            events.push(event?);
        }
        Ok(events)
    }

    /// Like [`Self::read`], and blocks the thread.
    pub fn read_blocking(&mut self) -> io::Result<Vec<Event>> {
        self.release();
        Ok(vec![event::read()?])
    }

    /// Whether the terminal has input that was not read yet. It never has, because a read empties the console's queue.
    pub fn has_more(&self) -> bool {
        false
    }

    /// Drops the keys that were typed and not read.
    pub fn discard_keys(&mut self) {
        self.release();
        while event::poll(Duration::ZERO).is_ok_and(|is_ready| is_ready) && event::read().is_ok() {}
    }

    /// Leaves the input to another program until the next read. This ends the thread of the stream, which would take
    /// its keys.
    pub fn release(&mut self) {
        self.events = None;
    }
}

/// Switches escape sequences on, and returns the type of the terminal if `TERM` is not set.
pub fn implied_terminal_type() -> Option<&'static str> {
    Some(if crossterm::ansi_support::supports_ansi() { "xterm-256color" } else { "dumb" })
}

/// Runs the editor with `cmd`, so that the variable may contain arguments. Returns its exit code.
pub fn run_editor(editor: &str, file: &Path) -> io::Result<i32> {
    run_in_foreground(&mut shell(&format!(r#"{editor} "{}""#, file.display()), true))
}

/// A command that runs this script in `cmd`. Unlike a Unix shell, `cmd` cannot take variables literally, so the caller
/// must leave out values with its special characters.
pub fn shell_with_literal_variables(script: &str) -> Command {
    shell(script, true)
}

/// Runs a program in the foreground, and returns its exit code.
pub fn run_in_foreground(command: &mut Command) -> io::Result<i32> {
    Ok(command.status()?.code().unwrap_or(1))
}

/// `cmd` with this script.
pub fn shell(script: &str, _is_attached: bool) -> Command {
    let mut command = Command::new("cmd");
    // `/s` removes the outer quotes and keeps all others.
    command.raw_arg(format!(r#"/d /s /c "{script}""#));
    command
}

/// Does nothing, because a [`shell`] has no process group on Windows.
pub fn kill_process_group(_id: u32) {}
