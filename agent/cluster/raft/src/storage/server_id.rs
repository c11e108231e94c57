//! The server whose Raft data a data directory holds: `server-id` beside `raft/`, so that a missing `raft/` is noticed.
//! `open` writes it once a log is on disk. `datadir` compares it with the node's own ID before anything else.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use agent_runtime::atomic_file;
use uuid::Uuid;

pub const NAME: &str = "server-id";
/// The most bytes that are read of the file: more than an ID takes.
const BYTES_MAX: u64 = 256;

/// The server whose Raft data is, or was, in the data directory `data`; none when it never had any. A file that holds
/// no ID is [`io::ErrorKind::InvalidData`].
pub fn read(data: &Path) -> io::Result<Option<Uuid>> {
    let file = match File::open(data.join(NAME)) {
        Ok(file) => file,
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut text = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut text)?;
    let id = std::str::from_utf8(&text).ok().and_then(|text| Uuid::parse_str(text.trim()).ok());
    let invalid = || io::Error::new(io::ErrorKind::InvalidData, format!("{NAME} does not hold a node ID"));
    id.map(Some).ok_or_else(invalid)
}

/// Records that `data` holds the Raft data of server `id`, durably.
pub fn write(data: &Path, id: Uuid) -> io::Result<()> {
    if read(data)? == Some(id) {
        return Ok(());
    }
    atomic_file::replace(&data.join(NAME), id.to_string().as_bytes())
}
