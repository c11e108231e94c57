//! `provider=file`: a file with addresses, read again for each attempt.

use std::path::Path;

use shared_files::input::read_settings;

use super::context::Context;
use super::error::Error;

const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, thiserror::Error)]
enum ListError {
    #[error("invalid JSON list")]
    InvalidJson(#[from] serde_json::Error),
    #[error("{0:?} is not one address: write one per line")]
    InvalidLine(String),
}

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
    let path = context.need("path")?;
    parse_addresses(&read(path).await?).map_err(|error| Error::invalid_file(path, error))
}

/// Reads a text file of limited size. Other providers use this for their credentials too.
pub(super) async fn read(path: impl AsRef<Path>) -> Result<String, Error> {
    let path = path.as_ref();
    let bytes = read_bytes(path).await?;
    let text = shared_text::encoding::decode(&bytes).map_err(|error| Error::invalid_file(path, error))?;
    Ok(text.into_owned())
}

pub(super) async fn read_bytes(path: &Path) -> Result<Vec<u8>, Error> {
    let owned = path.to_owned();
    let read = tokio::task::spawn_blocking(move || read_settings(&owned, FILE_BYTES_MAX)).await;
    read.map_err(std::io::Error::from).flatten().map_err(|source| Error::ReadFile { path: path.to_owned(), source })
}

/// Reads one address per line, with comments after `#`, or a JSON list of strings.
fn parse_addresses(text: &str) -> Result<Vec<String>, ListError> {
    if text.trim_start().starts_with('[') && text.trim_end().ends_with(']') && text.contains('"') {
        return Ok(serde_json::from_str(text)?);
    }
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    lines
        .filter(|line| !line.is_empty())
        .map(|line| {
            if line.contains(char::is_whitespace) {
                Err(ListError::InvalidLine(line.to_owned()))
            } else {
                Ok(line.to_owned())
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &[&str]) {
        assert_eq!(parse_addresses(text).expect("a valid list"), expected);
    }

    #[test]
    fn file_has_one_address_per_line_or_a_json_list() {
        check(
            "10.0.0.1\n\n# all of them\n node-b:9000  # the second\n[::1]:8301\n",
            &["10.0.0.1", "node-b:9000", "[::1]:8301"],
        );
        check("[\"10.0.0.1\", \"10.0.0.2:8301\"]\n", &["10.0.0.1", "10.0.0.2:8301"]);
        check("", &[]);
        assert!(parse_addresses("[\"10.0.0.1\" 5]").is_err());
        assert!(parse_addresses("10.0.0.1 10.0.0.2").is_err());
    }

    #[tokio::test]
    async fn missing_file_is_named() {
        let dir = tempfile::tempdir().expect("a directory");
        let error = shared_text::error::chain(&read(dir.path().join("none")).await.expect_err("no such file"));
        assert!(error.contains("none: No such file"), "{error}");
    }
}
