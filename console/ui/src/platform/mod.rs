//! What differs between Unix and Windows: signals, job control, terminal input, the editor and file permissions.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

pub(crate) enum SignalAction {
    End,
    #[cfg(unix)]
    Suspend,
    /// Windows reports a resize as input.
    #[cfg(unix)]
    Resize,
}
