//! Puts the terminal into raw mode and the alternate screen, and restores it at the end, after a panic and on
//! suspend. No other file changes the terminal's modes.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use color_eyre::config::{HookBuilder, Theme};
use color_eyre::eyre::{Result, WrapErr, bail};
use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::event::{DisableBracketedPaste, EnableBracketedPaste, KeyCode, KeyEvent, KeyModifiers};
use crossterm::style::{Print, ResetColor};
use crossterm::terminal::{
    BeginSynchronizedUpdate, Clear, ClearType, EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen,
    disable_raw_mode, enable_raw_mode,
};
use crossterm::{execute, queue};
use nix::unistd::{Pid, getpgid, getpgrp, getppid, getsid};
use ratatui::backend::CrosstermBackend;
use ratatui::{Frame, Terminal};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{OptionalActions, Winsize, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize};
use shared_text::Language;
use shared_time::WallTime;

use crate::clock;
use crate::model::{Colors, TerminalCapabilities};

/// Time for the terminal to report its cursor position. Most respond at once, one behind a slow connection needs a few
/// hundred milliseconds, and some never do.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the report is looked for. Most are there at the first time.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Keys kept until the terminal has reported. Further ones are dropped.
const EARLY_KEYS_MAX: usize = 64;
/// Bytes copied to the clipboard. Terminals limit the length of OSC 52.
const COPY_BYTES_MAX: usize = 8_192;

pub type Screen = Terminal<CrosstermBackend<io::Stdout>>;

/// The terminal is in raw mode and must be restored.
static IS_TAKEN: AtomicBool = AtomicBool::new(false);
/// The terminal reports clicks and the wheel, and selects text only with shift.
static USES_MOUSE: AtomicBool = AtomicBool::new(false);
/// Reports clicks and the wheel, but no motion, which would wake the console for nothing.
const MOUSE_ON: &str = "\x1b[?1000h\x1b[?1006h";
const MOUSE_OFF: &str = "\x1b[?1006l\x1b[?1000l";
/// A thread panicked. Nothing may be drawn any more.
static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Fails if no screen can be drawn here. Changes nothing.
pub fn check() -> Result<()> {
    if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        bail!("standard input or output is not a terminal; use `console status` in scripts");
    }
    match env_var("TERM").as_deref() {
        None => bail!("TERM is not set; set it to the terminal's type, such as xterm-256color"),
        Some("dumb") => bail!(
            "TERM=dumb cannot draw a screen; use `console status`, or set TERM to the terminal's type, such as xterm"
        ),
        Some(_) => Ok(()),
    }
}

/// Chooses colours and glyphs from the flags, or else from the environment.
pub fn look(colors: Option<Colors>, ascii: bool) -> TerminalCapabilities {
    let term = env_var("TERM").unwrap_or_default();
    let auto = if env_var("NO_COLOR").is_some() || term.starts_with("vt") {
        Colors::None
    } else if env_var("COLORTERM").is_some() || has_256_colors(&term) {
        Colors::Indexed
    } else {
        Colors::Sixteen
    };
    let background = env_var("COLORFGBG").and_then(|pair| pair.rsplit(';').next()?.parse::<u8>().ok());
    let light = matches!(background, Some(7 | 15));
    let ascii = ascii || !is_utf8() || has_few_glyphs(&term);
    TerminalCapabilities { colors: colors.unwrap_or(auto), ascii, light, ..TerminalCapabilities::default() }
}

/// Terminals with a font of 256 or 512 characters, even in a UTF-8 locale.
fn has_few_glyphs(term: &str) -> bool {
    matches!(term, "linux" | "ansi") || term.starts_with("vt")
}

fn has_256_colors(term: &str) -> bool {
    ["256color", "kitty", "alacritty", "ghostty", "foot", "wezterm", "direct"].iter().any(|kind| term.contains(kind))
}

/// Whether the locale uses UTF-8. The first variable that is set decides.
fn is_utf8() -> bool {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(env_var).unwrap_or_default().to_ascii_lowercase();
    locale.contains("utf-8") || locale.contains("utf8")
}

/// The language of the locale.
pub fn language() -> Language {
    let locale = ["LC_ALL", "LC_MESSAGES", "LANG"].into_iter().find_map(env_var).unwrap_or_default();
    if locale.starts_with("zh") { Language::Chinese } else { Language::English }
}

/// An environment variable; an empty one counts as unset.
fn env_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The terminal in raw mode. Dropping it restores the terminal.
pub struct Guard {
    /// Never dropped: ratatui's `Terminal` shows the cursor when dropped, which [`restore`] does already. If that
    /// fails, it prints to standard error, which panics when the window is closed.
    pub screen: ManuallyDrop<Screen>,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").finish_non_exhaustive()
    }
}

impl Guard {
    pub fn take(uses_mouse: bool) -> Result<Self> {
        USES_MOUSE.store(uses_mouse, Ordering::SeqCst);
        enter().wrap_err("set up the terminal")?;
        set_missing_size();
        let screen = Terminal::new(CrosstermBackend::new(io::stdout())).wrap_err("set up the terminal")?;
        Ok(Self { screen: ManuallyDrop::new(screen) })
    }

    /// Asks the terminal how wide it draws ★. The next frame covers the star. `None` if the terminal cannot be asked.
    pub fn measure_star(&self) -> Option<StarReport> {
        let mut out = io::stdout();
        queue!(out, MoveTo(0, 0), Print("★\x1b[6n"), Clear(ClearType::All), MoveTo(0, 0)).ok()?;
        out.flush().ok()?;
        Some(StarReport { until: clock::after(REPORT_TIMEOUT), sequence: Vec::new(), keys: Vec::new() })
    }

    /// Restores the terminal, stops until the shell continues this process, and takes the terminal again. Does
    /// nothing and returns false if no shell could continue it.
    pub fn suspend(&mut self) -> Result<bool> {
        if is_orphaned() {
            return Ok(false);
        }
        self.outside(stop_process_group).wrap_err("suspend this process")?;
        Ok(true)
    }

    /// Restores the terminal for another program, and takes it again afterwards.
    pub fn outside<T>(&mut self, run: impl FnOnce() -> T) -> T {
        restore();
        let result = run();
        // Without a terminal, the next drawing fails and reports why.
        let _ = enter();
        result
    }

    /// Draws a frame as one synchronized update. A frame takes several writes, between which the terminal would show a
    /// mixture of two frames.
    pub fn draw(&mut self, render: impl FnOnce(&mut Frame)) -> io::Result<()> {
        queue!(io::stdout(), BeginSynchronizedUpdate)?;
        self.screen.draw(render)?;
        execute!(io::stdout(), EndSynchronizedUpdate)
    }

    /// Clears the screen, so that the next frame is written completely.
    pub fn clear(&mut self) -> io::Result<()> {
        // `Terminal::clear` requests the cursor position, and the key stream would read the response.
        self.screen.swap_buffers();
        execute!(io::stdout(), Clear(ClearType::All))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        restore();
    }
}

/// Stops the whole process group until the shell continues it, as the terminal does for Control-Z. The shell waits for
/// the job's first process, which may be `cargo run` or `sudo`. The agents of a demo have their own groups and keep
/// running.
pub fn stop_process_group() -> io::Result<()> {
    Ok(rustix::process::kill_current_process_group(rustix::process::Signal::STOP)?)
}

/// Whether this is an orphaned process group as POSIX defines it: no process of the same session but another group is
/// a parent of one in it, as a shell with job control would be. That is the case after `ssh -t host console` and in
/// containers, where the kernel ignores Control-Z too.
pub fn is_orphaned() -> bool {
    // `rustix` panics where a group or session has the ID 0: its leader is outside this container.
    let (group, session) = (getpgrp(), getsid(None));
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

/// Known on Linux only.
fn parent_of(pid: Pid) -> Option<Pid> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    Some(Pid::from_raw(status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?))
}

/// Sets the size to 80x24 if the terminal reports none, as serial lines do.
fn set_missing_size() {
    let out = io::stdout();
    if let Ok(size) = tcgetwinsize(&out)
        && (size.ws_col == 0 || size.ws_row == 0)
    {
        // If this fails, the screen stays empty.
        let _ = tcsetwinsize(&out, Winsize { ws_col: 80, ws_row: 24, ..size });
    }
}

fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    IS_TAKEN.store(true, Ordering::SeqCst);
    let mouse = if USES_MOUSE.load(Ordering::SeqCst) { MOUSE_ON } else { "" };
    execute!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste, Print(mouse), Hide, Clear(ClearType::All))
}

/// Restores the terminal, once. There is nowhere to report an error.
fn restore() {
    if IS_TAKEN.swap(false, Ordering::SeqCst) {
        let mouse = if USES_MOUSE.load(Ordering::SeqCst) { MOUSE_OFF } else { "" };
        let _ = execute!(
            io::stdout(),
            EndSynchronizedUpdate,
            Print(mouse),
            ResetColor,
            Show,
            DisableBracketedPaste,
            LeaveAlternateScreen
        );
        let _ = disable_raw_mode();
    }
}

/// Whether the terminal has input that `crossterm` has not read. It reads one buffer, then waits for new input.
/// Setting the terminal's modes to their current values wakes it.
pub fn has_unread_input() -> bool {
    let stdin = io::stdin();
    let is_ready = has_input(&stdin);
    if is_ready && let Ok(modes) = tcgetattr(&stdin) {
        // If this fails, the next key wakes it.
        let _ = tcsetattr(&stdin, OptionalActions::Now, &modes);
    }
    is_ready
}

/// Copies a text to the terminal's clipboard (OSC 52). Terminals that do not support it ignore it silently.
pub fn copy(text: &str) -> io::Result<()> {
    let end = (0..=COPY_BYTES_MAX.min(text.len())).rev().find(|index| text.is_char_boundary(*index)).unwrap_or(0);
    let mut out = io::stdout();
    write!(out, "\x1b]52;c;{}\x07", STANDARD.encode(&text.as_bytes()[..end]))?;
    out.flush()
}

/// The terminal's report on the width of ★, while it arrives. A key stream would take it, so it must be opened later.
pub struct StarReport {
    until: WallTime,
    /// The escape sequence that has begun.
    sequence: Vec<u8>,
    /// Keys pressed meanwhile.
    keys: Vec<KeyEvent>,
}

impl StarReport {
    /// Returns whether ★ takes two columns, which misaligns every line that contains it, and the keys that were pressed
    /// meanwhile. A terminal that does not respond in time is assumed to draw it in one. Cancel safe.
    pub async fn receive(&mut self) -> (bool, Vec<KeyEvent>) {
        let stdin = io::stdin();
        while clock::now() < self.until {
            // Byte by byte: what follows the report belongs to the key stream.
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

/// Returns the columns before the cursor once the report is complete. Other sequences are dropped, such as arrow keys.
fn take_byte(byte: u8, sequence: &mut Vec<u8>, keys: &mut Vec<KeyEvent>) -> Option<u16> {
    if sequence.is_empty() && byte != b'\x1b' {
        keys.extend(key_of(byte).filter(|_| keys.len() < EARLY_KEYS_MAX));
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

fn has_input(input: &io::Stdin) -> bool {
    poll(&mut [PollFd::new(input, PollFlags::IN)], Some(&Timespec::default())).is_ok_and(|count| count > 0)
}

/// The column of `ESC [ row ; column R`.
fn column(report: &[u8]) -> Option<u16> {
    let text = String::from_utf8_lossy(report);
    let (_, report) = text.rsplit_once("\x1b[")?;
    let (position, _) = report.split_once('R')?;
    position.split_once(';')?.1.parse().ok()
}

pub fn has_panicked() -> bool {
    HAS_PANICKED.load(Ordering::SeqCst)
}

/// Installs color-eyre's hooks. A panic first restores the terminal, then is printed and written to a file.
pub fn install_hooks() {
    let theme =
        if io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none() { Theme::dark() } else { Theme::new() };
    let (panic_hook, error_hook) = HookBuilder::default().theme(theme).display_env_section(false).into_hooks();
    // Fails only if a hook is installed already.
    let _ = error_hook.install();
    std::panic::set_hook(Box::new(move |info| {
        let is_first = !HAS_PANICKED.swap(true, Ordering::SeqCst);
        restore();
        if !is_first {
            return;
        }
        let now = clock::now();
        let trace = std::backtrace::Backtrace::force_capture();
        let report = format!("console {} failed at {now}\n{info}\n\n{trace}\n", env!("CARGO_PKG_VERSION"));
        let written = write_report(&report, now.micros() / 1_000_000);
        let mut err = io::stderr();
        let _ = writeln!(err, "console: internal error\n{}", panic_hook.panic_report(info));
        let _ = match written {
            Ok(path) => writeln!(err, "a report is in {}", path.display()),
            Err(error) => writeln!(err, "the report could not be written: {error}\n{trace}"),
        };
    }));
}

fn write_report(report: &str, seconds: i64) -> io::Result<PathBuf> {
    let directory = state_directory();
    std::fs::create_dir_all(&directory)?;
    let path = directory.join(format!("failure-{seconds}-{}.txt", std::process::id()));
    std::fs::write(&path, report)?;
    Ok(path)
}

/// The user's state directory, or a temporary one.
fn state_directory() -> PathBuf {
    directories::ProjectDirs::from("", "", "quorate")
        .map(|dirs| dirs.state_dir().unwrap_or_else(|| dirs.data_local_dir()).to_owned())
        .unwrap_or_else(|| std::env::temp_dir().join("quorate"))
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
        let (mut sequence, mut keys) = (Vec::new(), Vec::new());
        let mut take = |text: &str| text.bytes().find_map(|byte| take_byte(byte, &mut sequence, &mut keys));
        assert_eq!(take("2\x1b[A\x03\x1b[1;3"), None);
        assert_eq!(take("R"), Some(2));
        assert_eq!(keys, [KeyCode::Char('2').into(), KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)]);
    }

    #[test]
    fn terminals_are_classified_by_name() {
        assert!(has_256_colors("xterm-256color") && has_256_colors("xterm-kitty"));
        assert!(!has_256_colors("xterm") && !has_256_colors("linux"));
        assert!(has_few_glyphs("linux") && has_few_glyphs("vt220") && !has_few_glyphs("xterm"));
    }
}
