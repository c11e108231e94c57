//! PURE: errors of the operating system as Go prints them.

use std::io;

/// The text of an error in lower case, without the error number: `connection refused`.
pub fn error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let mut letters = text.chars();
    letters.next().map_or_else(String::new, |first| first.to_lowercase().chain(letters).collect())
}
