//! Loads a command's argument from a file (`@FILE`), from standard input (`-`), or from its own text.

use std::io;
use std::path::Path;

use shared_files::input::{read_file, read_stream};
use shared_go::os::OpenError;

/// The most that is read for an argument. The limit is above the size of the largest KV value in base64.
const BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("Failed to read file: {0}")]
    File(OpenError),
    #[error("Failed to read stdin: {0}")]
    Stdin(io::Error),
}

/// Loads an argument that is text, without a byte-order mark. `context` begins the text of a failure.
pub(super) fn load_text(argument: &str, context: &str) -> Result<String, super::Output> {
    let failed = |error: &dyn std::fmt::Display| super::Output::failure(format!("{context}: {error}"));
    let bytes = load(argument).map_err(|error| failed(&error))?;
    shared_files::memory::require_for_tree(&bytes).map_err(|error| failed(&error))?;
    shared_text::encoding::decode(bytes).map_err(|error| failed(&error))
}

/// Reads the data of an argument: `@FILE`, `-` for standard input, or the text itself.
pub(super) fn load(argument: &str) -> Result<Vec<u8>, LoadError> {
    load_up_to(argument, BYTES_MAX)
}

pub(super) fn load_up_to(argument: &str, bytes_max: u64) -> Result<Vec<u8>, LoadError> {
    if let Some(path) = argument.strip_prefix('@') {
        return read_file(Path::new(path), bytes_max).map_err(|cause| LoadError::File(OpenError::new(path, cause)));
    }
    if argument == "-" {
        return read_stream(io::stdin().lock(), bytes_max).map_err(LoadError::Stdin);
    }
    Ok(argument.as_bytes().to_vec())
}
