//! Puts the terminal into raw mode and the alternate screen, and restores it at the end, after a panic and on
//! suspend. What differs between systems is in `platform`.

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
use console_platform::clock;
use console_ui::widget::capabilities::{Colors, TerminalCapabilities};
use crossterm::cursor::{Hide, Show};
use crossterm::event::{DisableBracketedPaste, EnableBracketedPaste};
use crossterm::style::ResetColor;
use crossterm::terminal::{
    BeginSynchronizedUpdate, Clear, ClearType, EndSynchronizedUpdate, EnterAlternateScreen, LeaveAlternateScreen,
    disable_raw_mode, enable_raw_mode,
};
use crossterm::{execute, queue};
use ratatui::backend::CrosstermBackend;
use ratatui::{Frame, Terminal};
use shared_files::{Access, IfExists};
use shared_i18n::Language;

pub type Screen = Terminal<CrosstermBackend<io::Stdout>>;

/// Whether the terminal is in raw mode, and must be restored.
static IS_TAKEN: AtomicBool = AtomicBool::new(false);
/// Whether the terminal reports clicks and the wheel. It then selects text only with Shift.
static USES_MOUSE: AtomicBool = AtomicBool::new(false);
/// The exit code after a panic, as Rust's own. The process exits instead of aborting, because a core dump could contain
/// the token.
const PANIC_CODE: i32 = 101;
const REPORT_TIME_MAX: Duration = Duration::from_secs(5);

/// Whether a thread has panicked, after which nothing may be drawn.
static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Fails if no screen can be drawn here. Changes nothing.
pub fn check() -> Result<()> {
    if !io::stdin().is_terminal() || !io::stdout().is_terminal() {
        bail!("standard input or output is not a terminal; use `console status` in scripts");
    }
    match terminal_type().as_deref() {
        None => bail!("TERM is not set; set it to the terminal's type, such as xterm-256color"),
        Some("dumb") => bail!(
            "TERM=dumb cannot draw a screen; use `console status`, or set TERM to the terminal's type, such as xterm"
        ),
        Some(_) => Ok(()),
    }
}

/// Chooses colours and glyphs from the flags, or else from the environment.
pub fn capabilities(colors: Option<Colors>, ascii: bool) -> TerminalCapabilities {
    let term = terminal_type().unwrap_or_default();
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

fn terminal_type() -> Option<String> {
    // This call comes first, because it also prepares a Windows console.
    let implied = console_platform::implied_terminal_type();
    env_var("TERM").or(implied.map(str::to_owned))
}

/// Whether this type of terminal has a font of only 256 or 512 characters, even in a UTF-8 locale.
fn has_few_glyphs(term: &str) -> bool {
    matches!(term, "linux" | "ansi") || term.starts_with("vt")
}

fn has_256_colors(term: &str) -> bool {
    ["256color", "kitty", "alacritty", "ghostty", "foot", "wezterm", "direct"].iter().any(|kind| term.contains(kind))
}

/// Whether the locale uses UTF-8. The first variable that is set decides.
fn is_utf8() -> bool {
    // Windows Terminal sets no locale. The fonts of the older console window lack our glyphs.
    if cfg!(windows) && env_var("WT_SESSION").is_some() {
        return true;
    }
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
    /// ratatui's `Terminal`, which is never dropped. Its destructor shows the cursor, which [`restore`] does already,
    /// and on failure it prints to standard error, which panics when the window is closed.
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
        #[cfg(unix)]
        console_platform::set_missing_size();
        let screen = Terminal::new(CrosstermBackend::new(io::stdout())).wrap_err("set up the terminal")?;
        Ok(Self { screen: ManuallyDrop::new(screen) })
    }

    /// Restores the terminal, stops until the shell continues this process, and takes the terminal again. Does
    /// nothing and returns false if no shell could continue it.
    pub fn suspend(&mut self) -> Result<bool> {
        #[cfg(unix)]
        if !console_platform::is_orphaned() {
            self.outside(console_platform::stop_process_group).wrap_err("suspend this process")?;
            return Ok(true);
        }
        Ok(false)
    }

    /// Restores the terminal for another program, and takes it again afterwards.
    pub fn outside<T>(&mut self, run: impl FnOnce() -> T) -> T {
        restore();
        let result = run();
        // An error is ignored here, because the next drawing fails too and reports the reason.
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
        // `Terminal::clear` is avoided, because it waits for the cursor position, and reads the terminal itself.
        self.screen.swap_buffers();
        execute!(io::stdout(), Clear(ClearType::All))
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        restore();
    }
}

fn enter() -> io::Result<()> {
    enable_raw_mode()?;
    IS_TAKEN.store(true, Ordering::SeqCst);
    queue!(io::stdout(), EnterAlternateScreen, EnableBracketedPaste)?;
    if USES_MOUSE.load(Ordering::SeqCst) {
        queue!(io::stdout(), console_platform::MOUSE_ON)?;
    }
    execute!(io::stdout(), Hide, Clear(ClearType::All))
}

/// Restores the terminal, if that has not been done yet. Errors are ignored, since there is nowhere to report them.
fn restore() {
    if IS_TAKEN.swap(false, Ordering::SeqCst) {
        let _ = queue!(io::stdout(), EndSynchronizedUpdate);
        if USES_MOUSE.load(Ordering::SeqCst) {
            let _ = queue!(io::stdout(), console_platform::MOUSE_OFF);
        }
        let _ = execute!(io::stdout(), ResetColor, Show, DisableBracketedPaste, LeaveAlternateScreen);
        let _ = disable_raw_mode();
    }
}

/// Copies a text to the terminal's clipboard (OSC 52). Terminals that do not support it ignore it silently.
pub fn copy(text: &str) -> io::Result<()> {
    let mut out = io::stdout();
    write!(out, "\x1b]52;c;{}\x07", STANDARD.encode(text))?;
    out.flush()
}

pub fn has_panicked() -> bool {
    HAS_PANICKED.load(Ordering::SeqCst)
}

/// Installs color-eyre's hooks. A panic restores the terminal, is printed and written to a file, and ends the process.
#[expect(clippy::exit, clippy::disallowed_methods, reason = "a panic does not return to main")]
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
            // A later panic only waits, because the thread of the first one ends the process once it has written its
            // report.
            std::thread::sleep(REPORT_TIME_MAX);
            std::process::exit(PANIC_CODE);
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
        std::process::exit(PANIC_CODE);
    }));
}

fn write_report(report: &str, seconds: i64) -> io::Result<PathBuf> {
    let directory = state_directory();
    shared_files::create_directories(&directory, Access::Owner)?;
    let path = directory.join(format!("failure-{seconds}-{}.txt", std::process::id()));
    shared_files::write(&path, Access::Owner, IfExists::Replace, report)?;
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
    fn terminals_are_classified_by_name() {
        assert!(has_256_colors("xterm-256color") && has_256_colors("xterm-kitty"));
        assert!(!has_256_colors("xterm") && !has_256_colors("linux"));
        assert!(has_few_glyphs("linux") && has_few_glyphs("vt220") && !has_few_glyphs("xterm"));
    }
}
