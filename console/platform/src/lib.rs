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

pub enum SignalAction {
    End,
    #[cfg(unix)]
    Suspend,
    /// The terminal was resized. On Windows there is no such signal, because a resize is reported as input.
    #[cfg(unix)]
    Resize,
}
