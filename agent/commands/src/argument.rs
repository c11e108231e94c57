//! Arguments whose data may come from elsewhere.

use std::io::Read;
use std::path::Path;

use shared_client::open_text;

/// Reads the data of an argument: `@FILE`, `-` for standard input, or the text itself.
pub(super) fn load(argument: &str) -> Result<Vec<u8>, String> {
    if let Some(path) = argument.strip_prefix('@') {
        let path = Path::new(path);
        return std::fs::read(path).map_err(|error| format!("Failed to read file: {}", open_text(path, &error)));
    }
    if argument == "-" {
        let mut data = Vec::new();
        let read = std::io::stdin().lock().read_to_end(&mut data);
        return read.map(|_| data).map_err(|error| format!("Failed to read stdin: {error}"));
    }
    Ok(argument.as_bytes().to_vec())
}
