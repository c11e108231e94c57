//! Writes to standard output and standard error. Texts from a cluster cannot control the terminal, in any format.

use std::io::{self, Write};

use shared_text::format::clean_document;

/// Writes to standard output. A closed pipe is not an error.
pub(crate) fn print(text: &str) {
    let _ = try_print(text);
}

/// Writes to standard output, and returns the error of a closed pipe, for a verb that ends when nobody reads its
/// output.
pub(crate) fn try_print(text: &str) -> io::Result<()> {
    io::stdout().write_all(clean_document(text).as_bytes())
}

/// Writes a line to standard error, so that standard output stays a table or JSON.
pub(crate) fn remark(text: &str) {
    let _ = writeln!(io::stderr(), "console: {}", clean_document(text));
}
