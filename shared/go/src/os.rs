//! PURE: errors of the operating system as Go prints them.

use std::io;
use std::path::{Path, PathBuf};

/// A file or directory that could not be opened, read or created: `open PATH: no such file or directory`.
#[derive(Debug, thiserror::Error)]
#[error("open {path}: {}", error_text(.cause))]
pub struct OpenError {
    pub path: PathBuf,
    pub cause: io::Error,
}

impl OpenError {
    pub fn new(path: impl AsRef<Path>, cause: io::Error) -> Self {
        Self { path: path.as_ref().to_owned(), cause }
    }
}

/// The text of an error in lower case, without the error number: `connection refused`.
pub fn error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}
