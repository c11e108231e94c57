//! Loads a command's argument from a file (`@FILE`), from standard input (`-`), or from its own text.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use shared_files::input::{read_file, read_stream};
use shared_go::os::OpenError;
use shared_text::encoding;

/// The most that is read for an argument. The limit is above the size of the largest KV value in base64.
const BYTES_MAX: u64 = 128 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("Failed to read file: {0}")]
    File(OpenError),
    #[error("Failed to read stdin: {0}")]
    Stdin(io::Error),
    #[error(transparent)]
    Memory(io::Error),
}

/// Loads an argument that is text. `context` begins the text of a failure.
pub(super) fn load_text(argument: &str, context: &str) -> Result<String, super::Output> {
    text(argument).map_err(|error| super::Output::failure(format!("{context}: {error}")))
}

/// Loads an argument that is text, unless the memory would not suffice to parse it.
pub(super) fn text(argument: &str) -> Result<String, LoadError> {
    let bytes = load(argument)?;
    let text = decode(argument, &bytes)?;
    shared_files::memory::require_for_tree(text.as_bytes()).map_err(LoadError::Memory)?;
    Ok(text.into_owned())
}

/// Decodes the data that was loaded for `argument`.
pub(super) fn decode<'a>(argument: &str, bytes: &'a [u8]) -> Result<Cow<'a, str>, LoadError> {
    encoding::decode(bytes).map_err(io::Error::other).map_err(|cause| match argument.strip_prefix('@') {
        Some(path) => LoadError::File(OpenError::new(path, cause)),
        None => LoadError::Stdin(cause),
    })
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
