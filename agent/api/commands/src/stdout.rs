//! Writes to standard output and standard error, for commands that print while they run.

use std::io::Write;

/// Writes and flushes. An error means that the reader has closed the pipe, or that a disk is full.
pub fn print(text: &[u8]) -> std::io::Result<()> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text)?;
    stdout.flush()
}

/// Writes a line to standard error. A closed standard error does not change what a command does.
pub fn print_error(text: &str) {
    let _ = writeln!(std::io::stderr().lock(), "{}", text.strip_suffix('\n').unwrap_or(text));
}
