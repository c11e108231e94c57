//! Arguments whose data may come from elsewhere.

use std::io::{self, Read};

use shared_go::os::OpenError;

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("Failed to read file: {0}")]
    File(OpenError),
    #[error("Failed to read stdin: {0}")]
    Stdin(io::Error),
}

/// Reads the data of an argument: `@FILE`, `-` for standard input, or the text itself.
pub(super) fn load(argument: &str) -> Result<Vec<u8>, LoadError> {
    if let Some(path) = argument.strip_prefix('@') {
        return std::fs::read(path).map_err(|cause| LoadError::File(OpenError::new(path, cause)));
    }
    if argument == "-" {
        let mut data = Vec::new();
        let read = io::stdin().lock().read_to_end(&mut data);
        return read.map(|_| data).map_err(LoadError::Stdin);
    }
    Ok(argument.as_bytes().to_vec())
}
