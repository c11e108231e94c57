//! Linux and macOS: signals, job control, terminal input, the editor and file modes.

mod decoder;
mod input;

use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use crossterm::style::Print;
pub use input::TerminalInput;
use nix::unistd::{Pid, getpgid, getpgrp, getppid, getsid};
use rustix::process::{self, Signal, WaitOptions, kill_process, waitpid};
use rustix::termios::{Winsize, tcgetwinsize, tcsetwinsize};
use tokio::signal::unix::{self, SignalKind, signal};

use super::SignalAction;

pub const EDITOR_DEFAULT: &str = "vi";
/// The escape sequence that makes the terminal report clicks and the wheel. Motion is not reported, since it would wake
/// the console for nothing.
pub const MOUSE_ON: Print<&str> = Print("\x1b[?1000h\x1b[?1006h");
pub const MOUSE_OFF: Print<&str> = Print("\x1b[?1006l\x1b[?1000l");

/// Receives SIGINT and SIGTERM.
pub struct Termination {
    interrupt: unix::Signal,
    terminate: unix::Signal,
}

impl Termination {
    pub fn new() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for SIGINT or SIGTERM. Cancel-safe.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Receives the signals that concern the screen.
pub struct Signals {
    termination: Termination,
    hangup: unix::Signal,
    quit: unix::Signal,
    stop: unix::Signal,
    size: unix::Signal,
}

impl Signals {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            termination: Termination::new()?,
            hangup: signal(SignalKind::hangup())?,
            quit: signal(SignalKind::quit())?,
            // `kill -TSTP` sends SIGTSTP, for which tokio has no name.
            stop: signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?,
            size: signal(SignalKind::window_change())?,
        })
    }

    /// Waits for the next signal, and returns what the screen should do about it. Cancel-safe.
    pub async fn next(&mut self) -> SignalAction {
        tokio::select! {
            () = self.termination.requested() => SignalAction::End,
            _ = self.hangup.recv() => SignalAction::End,
            _ = self.quit.recv() => SignalAction::End,
            _ = self.stop.recv() => SignalAction::Suspend,
            _ = self.size.recv() => SignalAction::Resize,
        }
    }
}

/// The type of the terminal if `TERM` is not set. On Unix nothing else tells it, so this is always `None`.
pub fn implied_terminal_type() -> Option<&'static str> {
    None
}

/// Stops the whole process group until the shell continues it, as the terminal does for Control-Z. The shell waits for
/// the job's first process, which may be `cargo run` or `sudo`. The agents of a demo have their own groups and keep
/// running.
pub fn stop_process_group() -> io::Result<()> {
    Ok(process::kill_current_process_group(Signal::STOP)?)
}

/// Whether this is an orphaned process group as POSIX defines it: no process of the same session but another group is
/// a parent of one in it, as a shell with job control would be. That is the case after `ssh -t host console` and in
/// containers, where the kernel ignores Control-Z too.
pub fn is_orphaned() -> bool {
    // Use `nix` instead of `rustix`, which panics if a group or session has the ID 0. That is so if its leader is
    // outside this container.
    let group = getpgrp();
    let session = getsid(None);
    let mut parent = Some(getppid());
    while let Some(pid) = parent.filter(|pid| pid.as_raw() > 0) {
        if getsid(Some(pid)) != session {
            return true;
        }
        if getpgid(Some(pid)) != Ok(group) {
            return false;
        }
        parent = parent_of(pid);
    }
    true
}

/// The parent of a process, which is known on Linux only.
fn parent_of(pid: Pid) -> Option<Pid> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(Pid::from_raw(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?))
}

/// Sets the size to 80x24 if the terminal reports none, as serial lines do.
pub fn set_missing_size() {
    let out = io::stdout();
    if let Ok(size) = tcgetwinsize(&out)
        && (size.ws_col == 0 || size.ws_row == 0)
    {
        // An error is ignored, since nothing else can be done: the screen then stays empty.
        let _ = tcsetwinsize(&out, Winsize { ws_col: 80, ws_row: 24, ..size });
    }
}

/// A command that runs this script in the shell, shielded from `C-c`. Unless it is attached, it cannot read from the
/// terminal.
pub fn shell(script: &str, is_attached: bool) -> Command {
    let mut command = Command::new("/bin/sh");
    if is_attached {
        // Ignore SIGINT in the shell. Its children inherit that, so `C-c` does not cut an upgrade short.
        command.args(["-c", &format!("trap '' INT\n{script}")]);
    } else {
        command.args(["-c", script]).process_group(0);
    }
    command
}

/// Kills a detached [`shell`] and its children.
pub fn kill_process_group(id: u32) {
    if let Some(group) = i32::try_from(id).ok().and_then(process::Pid::from_raw) {
        // An error is ignored, because the group may have ended already.
        let _ = process::kill_process_group(group, Signal::KILL);
    }
}

/// Runs the editor as Git does: the variable may contain arguments. Returns its exit code.
pub fn run_editor(editor: &str, file: &Path) -> io::Result<i32> {
    let script = format!("{editor} \"$@\"");
    run_in_foreground(Command::new("/bin/sh").args(["-c", &script, editor]).arg(file))
}

/// A command that runs this script in a shell that neither splits a variable into words nor expands it as a pattern of
/// files.
pub fn shell_with_literal_variables(script: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-f", "-c", &format!("IFS=; {script}")]);
    command
}

/// Runs a program in the foreground, and returns its exit code. If the program is suspended, this process is suspended
/// too, so that the shell takes over.
pub fn run_in_foreground(command: &mut Command) -> io::Result<i32> {
    let pid = process::Pid::from_child(&command.spawn()?);
    loop {
        let status = match waitpid(Some(pid), WaitOptions::UNTRACED) {
            Ok(Some((_, status))) => status,
            Ok(None) | Err(rustix::io::Errno::INTR) => continue,
            Err(error) => return Err(error.into()),
        };
        if !status.stopped() {
            return Ok(status.exit_status().unwrap_or(1));
        }
        if is_orphaned() {
            // Continue the program instead of suspending the console, because no shell could resume this process.
            kill_process(pid, Signal::CONT)?;
        } else {
            stop_process_group()?;
        }
    }
}
