//! Windows: control events, console input and the editor. There is no job control, and files inherit their ACL.

use std::io;
use std::os::windows::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crossterm::cursor::{self, MoveTo};
use crossterm::event::{self, DisableMouseCapture, EnableMouseCapture};
use crossterm::execute;
use crossterm::style::Print;
use crossterm::terminal::{Clear, ClearType};
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::{ProbeResult, SignalAction};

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

/// The width of ★. The console's API reports the cursor position at once, so no key arrives meanwhile.
pub struct Probe {
    columns: u16,
}

impl Probe {
    /// Measures the width of ★. The background is not asked for, since the report would arrive as keys.
    pub fn request(_asks_background: bool, asks_star: bool) -> Option<Self> {
        if !asks_star {
            return None;
        }
        execute!(io::stdout(), MoveTo(0, 0), Print("★")).ok()?;
        let position = cursor::position();
        execute!(io::stdout(), Clear(ClearType::All), MoveTo(0, 0)).ok()?;
        Some(Self { columns: position.ok()?.0 })
    }

    pub async fn receive(&mut self) -> ProbeResult {
        ProbeResult { is_star_wide: self.columns > 1, ..ProbeResult::default() }
    }
}

/// Switches escape sequences on, and returns the type of the terminal if `TERM` is not set.
pub fn implied_terminal_type() -> Option<&'static str> {
    Some(if crossterm::ansi_support::supports_ansi() { "xterm-256color" } else { "dumb" })
}

/// Whether the terminal has input that `crossterm` has not read. On Windows it never has, because `crossterm` empties
/// the console's queue.
pub fn has_unread_input() -> bool {
    false
}

/// Drops the keys that were typed and not read.
pub fn discard_input() {
    while event::poll(Duration::ZERO).is_ok_and(|is_ready| is_ready) && event::read().is_ok() {}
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
