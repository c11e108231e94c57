//! The console's access to the operating system, on Unix and Windows: the clock, signals, job control, terminal input
//! and the editor.

pub mod clock;
pub mod executor;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// The replies of the terminal to [`TerminalInput::probe`], as far as they have arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replies {
    /// Whether ★ takes two columns, which misaligns every line that contains it.
    pub is_star_wide: bool,
    /// Whether the background is light; `None` if the terminal does not say.
    pub is_light: Option<bool>,
}

pub enum SignalAction {
    End,
    #[cfg(unix)]
    Suspend,
    /// The terminal was resized. On Windows there is no such signal, because a resize is reported as input.
    #[cfg(unix)]
    Resize,
}
