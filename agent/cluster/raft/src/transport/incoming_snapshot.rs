//! Assembles a snapshot that arrives in chunks, in a temporary file beside the snapshots. A transfer can be resumed
//! while this process lives. `server` adds one chunk at a time, and installs the snapshot once it is complete.

use std::io;
use std::sync::Arc;

use super::message::SnapshotChunk;
use crate::storage::file::{Disk, File};
use crate::storage::snapshot::{SnapshotFile, SnapshotFileError, SnapshotFileId, append, open_snapshot};

/// The start of the name of a transfer's file. No finished snapshot can have such a name.
const PREFIX: &str = "incoming";
/// The largest snapshot that a sender may announce; no real state is larger.
const SIZE_MAX: u64 = 1 << 40;

pub(crate) struct IncomingSnapshot {
    disk: Arc<dyn Disk>,
    current: Option<Transfer>,
    /// Gives each file its own name, so that an installation that outlasts its transfer cannot rename a later one's.
    transfers_total: u64,
}

struct Transfer {
    id: SnapshotFileId,
    name: String,
    file: Arc<dyn File>,
    received: u64,
}

/// The state of a transfer after a chunk.
pub(crate) enum TransferProgress {
    /// Bytes received so far.
    Received(u64),
    Complete(SnapshotFile),
    /// The checksum was wrong; the file is deleted.
    Damaged,
}

impl IncomingSnapshot {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, current: None, transfers_total: 0 }
    }

    /// Appends a chunk to the file, or ignores it if it does not continue what was received. Blocks on the disk.
    pub(crate) fn add(&mut self, chunk: &SnapshotChunk) -> io::Result<TransferProgress> {
        if self.current.as_ref().is_none_or(|current| current.id != chunk.file) {
            self.begin(chunk.file)?;
        }
        let Some(current) = &mut self.current else { return Ok(TransferProgress::Received(0)) };
        let length = chunk.bytes.len() as u64;
        let is_next = chunk.offset == current.received && length <= current.id.size - current.received;
        if is_next && length > 0 {
            append(&*current.file, chunk.offset, &chunk.bytes)?;
            current.received += length;
        }
        if current.received < current.id.size {
            return Ok(TransferProgress::Received(current.received));
        }
        current.file.sync()?;
        match open_snapshot(Arc::clone(&current.file)) {
            Ok(mut body) => {
                body.temporary_name = Some(current.name.clone());
                Ok(TransferProgress::Complete(body))
            }
            Err(SnapshotFileError::Io(error)) => Err(error),
            Err(SnapshotFileError::Damaged | SnapshotFileError::Newer(_)) => {
                self.discard()?;
                Ok(TransferProgress::Damaged)
            }
        }
    }

    fn begin(&mut self, id: SnapshotFileId) -> io::Result<()> {
        self.discard()?;
        if id.size > SIZE_MAX {
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a snapshot of {} bytes", id.size)));
        }
        self.transfers_total += 1;
        let name = format!("{PREFIX}-{}.tmp", self.transfers_total);
        let file = self.disk.create(&name, 0)?;
        self.current = Some(Transfer { id, name, file, received: 0 });
        Ok(())
    }

    /// Deletes the temporary file, also that of an earlier process.
    pub(crate) fn discard(&mut self) -> io::Result<()> {
        self.current = None;
        for name in self.disk.list()?.iter().filter(|name| name.starts_with(PREFIX)) {
            match self.disk.remove(name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;
    use crate::storage::file::MemoryDisk;
    use crate::storage::record::{SnapshotMetadata, VoteRecord};
    use crate::storage::snapshot::Snapshots;
    use crate::types::{LogId, ServerId, Vote};

    fn body() -> SnapshotFile {
        let snapshots = Snapshots::open(Arc::new(MemoryDisk::default()), None, |_| ()).expect("opens");
        snapshots.write(&Default::default(), |out| out.write_all(b"what there is")).expect("written")
    }

    fn chunk(body: &SnapshotFile, offset: u64, length: usize) -> SnapshotChunk {
        let vote = VoteRecord::from(&Vote::new_committed(1, ServerId(1)));
        let bytes = body.read_chunk(offset, length).expect("read");
        SnapshotChunk { vote, file: body.file_id().expect("read"), offset, bytes }
    }

    #[track_caller]
    fn received(progress: TransferProgress) -> u64 {
        match progress {
            TransferProgress::Received(received) => received,
            TransferProgress::Complete(_) => panic!("complete"),
            TransferProgress::Damaged => panic!("damaged"),
        }
    }

    #[test]
    fn chunks_in_order_complete_the_snapshot_and_others_are_ignored() {
        let body = body();
        let mut incoming = IncomingSnapshot::new(Arc::new(MemoryDisk::default()));
        assert_eq!(received(incoming.add(&chunk(&body, 0, 0)).expect("added")), 0);
        assert_eq!(received(incoming.add(&chunk(&body, 0, 20)).expect("added")), 20);
        assert_eq!(received(incoming.add(&chunk(&body, 30, 5)).expect("added")), 20, "a hole");
        assert_eq!(received(incoming.add(&chunk(&body, 0, 20)).expect("added")), 20, "a repeated chunk");
        assert_eq!(received(incoming.add(&chunk(&body, 0, 0)).expect("added")), 20, "a resumed transfer");
        let size = usize::try_from(body.file_id().expect("read").size).expect("small");
        let TransferProgress::Complete(complete) = incoming.add(&chunk(&body, 20, size - 20)).expect("added") else {
            panic!("incomplete");
        };
        let mut text = String::new();
        complete.reader().read_to_string(&mut text).expect("readable");
        assert_eq!(text, "what there is");
    }

    #[test]
    fn a_received_file_becomes_the_snapshot_unless_a_later_transfer_has_removed_it() {
        for (has_later_transfer, files) in [(false, 1), (true, 2)] {
            let meta = SnapshotMetadata { last: Some(LogId::new_term_index(1, 5)), ..Default::default() };
            let sender = Snapshots::open(Arc::new(MemoryDisk::default()), None, |_| ()).expect("opens");
            let body = sender.write(&meta, |out| out.write_all(b"state")).expect("written");
            let disk = Arc::new(MemoryDisk::default());
            let open = || Snapshots::open(disk.clone(), None, |damage| panic!("{damage}")).expect("opens");
            let mut incoming = IncomingSnapshot::new(disk.clone());
            let Ok(TransferProgress::Complete(complete)) = incoming.add(&chunk(&body, 0, usize::MAX)) else {
                panic!("incomplete");
            };
            if has_later_transfer {
                incoming.discard().expect("removed");
                incoming.add(&chunk(&body, 0, 20)).expect("added");
            }
            open().adopt(&complete).expect("adopted");
            assert_eq!(disk.list().expect("names").len(), files);
            incoming.discard().expect("removed");
            assert_eq!(disk.list().expect("names").len(), 1);
            assert_eq!(open().newest().expect("kept").file_id().ok(), body.file_id().ok());
        }
    }

    #[test]
    fn a_snapshot_with_a_wrong_checksum_is_deleted() {
        let body = body();
        let mut incoming = IncomingSnapshot::new(Arc::new(MemoryDisk::default()));
        let size = usize::try_from(body.file_id().expect("read").size).expect("small");
        let mut bad = chunk(&body, 0, size);
        bad.bytes[size - 1] ^= 1;
        assert!(matches!(incoming.add(&bad), Ok(TransferProgress::Damaged)));
        assert!(matches!(incoming.add(&chunk(&body, 0, size)), Ok(TransferProgress::Complete(_))));
    }

    #[test]
    fn another_snapshot_replaces_the_transfer_and_an_absurd_size_is_refused() {
        let body = body();
        let mut incoming = IncomingSnapshot::new(Arc::new(MemoryDisk::default()));
        assert_eq!(received(incoming.add(&chunk(&body, 0, 20)).expect("added")), 20);
        let mut other = chunk(&body, 20, 5);
        other.file.crc ^= 1;
        assert_eq!(received(incoming.add(&other).expect("added")), 0);
        other.file.size = u64::MAX;
        assert!(incoming.add(&other).is_err());
    }
}
