//! Writes an archive as a file snapshot of hashicorp/raft: a folder with `meta.json` and `state.bin`.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use agent_runtime::{atomic_file, clock};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use crc::{CRC_64_XZ, Crc, Digest};
use shared_files::Access;
use shared_snapshot::Metadata;

use crate::archive::Archive;

/// The Raft term that is written into the snapshot. It is the lowest possible, because a server without a stable store
/// begins at term 0, and because with the archive's own term a server that has only this snapshot would win elections
/// against servers with later entries.
const TERM: u64 = 1;
/// Go's `crc64.ECMA`.
static CRC_64: Crc<u64> = Crc::<u64>::new(&CRC_64_XZ);

/// Writes the archive into `folder` as a snapshot of hashicorp/raft. Returns the name that the folder must get in
/// `raft/snapshots`.
pub(crate) fn write(archive: &Archive, folder: &Path) -> io::Result<String> {
    fs::create_dir_all(folder)?;
    let mut crc = 0;
    let options = atomic_file::Options { access: Access::Owner, is_synced: true };
    atomic_file::replace_with(&folder.join("state.bin"), options, |file| {
        let mut out = Crc64Writer::new(file);
        archive.copy_state(&mut out)?;
        crc = out.digest.finalize();
        Ok(())
    })?;
    let servers = archive.metadata.configuration.servers.clone();
    let metadata =
        Metadata { size: archive.contents.size, ..Metadata::new(TERM, archive.index(), clock::wall(), servers) };
    let mut fields = serde_json::to_value(&metadata)?;
    fields["CRC"] = STANDARD.encode(crc.to_be_bytes()).into();
    atomic_file::replace(&folder.join("meta.json"), fields.to_string().as_bytes())?;
    Ok(metadata.id)
}

struct Crc64Writer<W> {
    out: W,
    digest: Digest<'static, u64>,
}

impl<W> Crc64Writer<W> {
    fn new(out: W) -> Self {
        Self { out, digest: CRC_64.digest() }
    }
}

impl<W: Write> Write for Crc64Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        self.digest.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_has_the_check_value_of_crc_64_xz() {
        let mut out = Crc64Writer::new(io::sink());
        out.write_all(b"1234").and_then(|()| out.write_all(b"56789")).expect("written");
        assert_eq!(out.digest.finalize(), 0x995d_c9bb_df19_39fa);
    }
}
