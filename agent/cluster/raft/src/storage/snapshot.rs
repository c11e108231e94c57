//! Snapshots on disk. Each is written to a temporary file, synced and renamed. The newest two are kept, so that a
//! damaged one does not take the state with it. `state_machine` writes and reads them; the body is `store`'s.
//!
//! ```text
//! magic[8] format u32 crc u32 (of all but these 16 bytes) meta length u32 zero[4] body length u64
//! meta body
//! ```

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::file::{Disk, File, MemoryDisk, read_exact_at};
use super::record::{self, Encoded, LogIdRecord, SnapshotMetadata};
use crate::types::{LogId, SnapshotMeta, consul_index_of};

const MAGIC: [u8; 8] = *b"quosnap\x01";
const FORMAT: u32 = 2;
/// The format of earlier versions, whose metadata is positional.
const LEGACY_FORMAT: u32 = 1;
const HEAD_BYTES: usize = 32;
/// The checksum covers the file from here on.
const UNSUMMED_BYTES: u64 = 16;
const META_BYTES_MAX: u32 = 1 << 20;
const KEPT_COUNT: usize = 2;
const BUFFER_BYTES: usize = 64 << 10;
/// A snapshot file is synced after each this many bytes. Otherwise a sync of the log would have to wait until the disk
/// has taken the whole snapshot.
const UNSYNCED_BYTES_MAX: u64 = 4 << 20;
/// The name of a snapshot that is being written.
const TEMPORARY_NAME: &str = "new.tmp";

/// Identifies a snapshot file, here and on the wire: two with the same size and checksum are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotFileId {
    pub(crate) last: Option<LogIdRecord>,
    pub(crate) size: u64,
    pub(crate) crc: u32,
}

/// An open snapshot. It can still be read after a newer one replaced it.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) meta: SnapshotMetadata,
    file: Arc<dyn File>,
    offset: u64,
    length: u64,
    /// The name of a received file among the snapshots, which [`Snapshots::adopt`] renames.
    pub(crate) temporary_name: Option<String>,
}

impl SnapshotFile {
    /// Reads the body from its start.
    pub(crate) fn reader(&self) -> impl Read {
        let reader = FileReader { file: Arc::clone(&self.file), at: self.offset, end: self.offset + self.length };
        io::BufReader::with_capacity(BUFFER_BYTES, reader)
    }

    /// Bytes of the whole file.
    pub(crate) fn size(&self) -> u64 {
        self.offset + self.length
    }

    pub(crate) fn file_id(&self) -> io::Result<SnapshotFileId> {
        let mut crc = [0; 4];
        read_exact_at(&*self.file, 12, &mut crc)?;
        let last = self.meta.last.map(Into::into);
        Ok(SnapshotFileId { last, size: self.size(), crc: u32::from_le_bytes(crc) })
    }

    /// Reads up to `length` bytes of the whole file, its head included.
    pub(crate) fn read_chunk(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let rest = usize::try_from((self.offset + self.length).saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut bytes = vec![0; length.min(rest)];
        read_exact_at(&*self.file, offset, &mut bytes)?;
        Ok(bytes)
    }

    /// The snapshot of an empty state.
    pub(crate) fn empty() -> Self {
        let file = MemoryDisk::default().create(TEMPORARY_NAME, 0).expect("a new directory in memory takes any name");
        Self { meta: SnapshotMetadata::default(), file, offset: 0, length: 0, temporary_name: None }
    }

    pub(crate) fn openraft_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.meta.last, last_membership: self.meta.membership.clone() }
    }
}

/// Why a file is no usable snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotFileError {
    #[error("read a snapshot")]
    Io(#[from] io::Error),
    #[error("it is damaged")]
    Damaged,
    #[error("it has format {0}, this version reads up to {FORMAT}")]
    Newer(u32),
}

/// Why the snapshots could not be opened. Nothing on disk was changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenSnapshotsError {
    #[error("read the Raft snapshots")]
    Io(#[from] io::Error),
    /// No usable snapshot continues into the log. The text tells an operator what to do.
    #[error("{0}")]
    Refused(String),
}

/// The snapshots of one server.
pub(crate) struct Snapshots {
    disk: Arc<dyn Disk>,
    /// A lock that is held while a snapshot is written, which takes seconds. It is separate from `newest`, whose
    /// readers are async tasks and must not wait that long.
    writing: Mutex<()>,
    newest: Mutex<Option<SnapshotFile>>,
    /// Index of the last entry in the older of the two kept snapshots, counted from 1 as in Consul, where openraft
    /// counts from 0. The index is 0 while fewer than two snapshots exist.
    older: AtomicU64,
    /// Names of damaged snapshots, which are deleted with the next valid one.
    damaged: Vec<String>,
}

impl Snapshots {
    /// Finds the newest valid snapshot, and reports each damaged one with `on_damaged`. The log cannot continue a
    /// snapshot that ends before `purged`.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        purged: Option<LogId>,
        mut on_damaged: impl FnMut(&str),
    ) -> Result<Self, OpenSnapshotsError> {
        let mut names = names(&*disk)?;
        let mut reasons = Vec::new();
        let mut damaged = Vec::new();
        let mut newest = None;
        while let Some(name) = names.pop() {
            match open_snapshot(disk.open(&name)?) {
                Ok(body) => {
                    newest = Some(body);
                    break;
                }
                Err(SnapshotFileError::Io(error)) => return Err(error.into()),
                Err(error) => {
                    let text = format!("snapshot {name} in {}: {error}", disk.place());
                    on_damaged(&text);
                    reasons.push(text);
                    damaged.push(name);
                }
            }
        }
        let reached = newest.as_ref().and_then(|body| body.meta.last);
        if reached < purged {
            let why = if reasons.is_empty() { "there is no later snapshot".to_owned() } else { reasons.join("; ") };
            return Err(OpenSnapshotsError::Refused(format!(
                "the Raft log begins after entry {} and no valid snapshot in {} reaches that far: {why}; nothing was \
                 changed. Restore the data directory from a backup, or, where other servers have the data, remove this \
                 server from the configuration, move the contents of its data directory aside and let it join again",
                consul_index_of(purged.as_ref()),
                disk.place()
            )));
        }
        // The older snapshot is counted without verifying it; it is most likely valid.
        let older = if newest.is_some() { names.last().map_or(0, |name| index_of(name)) } else { 0 };
        Ok(Self { disk, writing: Mutex::default(), newest: Mutex::new(newest), older: AtomicU64::new(older), damaged })
    }

    pub(crate) fn newest(&self) -> Option<SnapshotFile> {
        self.newest.lock().clone()
    }

    /// The path of the snapshots' directory, for messages.
    pub(crate) fn place(&self) -> String {
        self.disk.place()
    }

    /// Index of the last entry in the older of the two kept snapshots; none while there are not two.
    pub(crate) fn older(&self) -> Option<u64> {
        self.older.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Writes a snapshot, which is the newest when this returns, unless there is a later one. An error leaves the
    /// existing ones, and no other file.
    pub(crate) fn write(
        &self,
        meta: &SnapshotMetadata,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        let _writing = self.writing.lock();
        match self.disk.remove(TEMPORARY_NAME) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // Any temporary file of an interrupted write is gone now.
            _ => {}
        }
        let file = match self.write_temporary(meta, fill) {
            Ok(file) => file,
            Err(error) => {
                // The temporary file is removed, since the log may need the space. If that fails, the next write
                // removes it first.
                let _ = self.disk.remove(TEMPORARY_NAME);
                return Err(error);
            }
        };
        self.keep(TEMPORARY_NAME, meta, file)
    }

    /// Gives a complete and synced file the name of a snapshot. The caller holds `writing`.
    fn keep(&self, temporary_name: &str, meta: &SnapshotMetadata, file: Arc<dyn File>) -> io::Result<SnapshotFile> {
        self.disk.rename(temporary_name, &name(meta.last.as_ref()))?;
        self.disk.sync()?;
        let body = open_head(file).map_err(io::Error::other)?;
        if self.newest().is_none_or(|old| old.meta.last <= meta.last) {
            *self.newest.lock() = Some(body.clone());
        }
        // An error is ignored: the new snapshot is valid anyway, and the next write removes the files that are left.
        let _ = self.remove_old(&name(meta.last.as_ref()));
        Ok(body)
    }

    fn write_temporary(
        &self,
        meta: &SnapshotMetadata,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Arc<dyn File>> {
        let file = self.disk.create(TEMPORARY_NAME, 0)?;
        write_file(&*file, &record::write_meta(meta, Vec::new()), fill)?;
        file.sync()?;
        Ok(file)
    }

    /// Stores a snapshot from another server; returns the existing one if it is the same. A received file is renamed,
    /// since a copy would need room for a fourth snapshot.
    pub(crate) fn adopt(&self, body: &SnapshotFile) -> io::Result<SnapshotFile> {
        if let Some(ours) = self.newest().filter(|ours| ours.meta == body.meta) {
            return Ok(ours);
        }
        if let Some(received) = &body.temporary_name {
            let _writing = self.writing.lock();
            match self.keep(received, &body.meta, Arc::clone(&body.file)) {
                // A later transfer has removed the name. The file can still be read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                kept => return kept,
            }
        }
        self.write(&body.meta, |out| io::copy(&mut body.reader(), out).map(|_| ()))
    }

    fn remove_old(&self, written: &str) -> io::Result<()> {
        let is_damaged = |name: &String| name != written && self.damaged.contains(name);
        let (mut old, mut names): (Vec<String>, Vec<String>) = names(&*self.disk)?.into_iter().partition(is_damaged);
        let kept = names.split_off(names.len().saturating_sub(KEPT_COUNT));
        let older = match kept.first() {
            Some(name) if kept.len() == KEPT_COUNT => index_of(name),
            _ => 0,
        };
        self.older.store(older, Ordering::Relaxed);
        old.append(&mut names);
        for old in old {
            self.disk.remove(&old)?;
        }
        Ok(())
    }
}

/// The file name of a snapshot. Such names sort by the snapshot's last entry.
fn name(last: Option<&LogId>) -> String {
    format!("{:016x}-{:016x}.snap", consul_index_of(last), last.map_or(0, |id| id.leader_id.term))
}

/// The index that [`name`] begins with; 0 for other names.
fn index_of(name: &str) -> u64 {
    name.get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok()).unwrap_or(0)
}

/// The names of the snapshots, oldest first.
pub(crate) fn names(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let mut names: Vec<String> = disk.list()?.into_iter().filter(|name| name.ends_with(".snap")).collect();
    names.sort_unstable();
    Ok(names)
}

fn write_file(file: &dyn File, meta: &[u8], fill: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let start = HEAD_BYTES as u64 + meta.len() as u64;
    let out = FileWriter { file, at: start, crc: crc32fast::Hasher::new() };
    let mut out = io::BufWriter::with_capacity(BUFFER_BYTES, out);
    fill(&mut out)?;
    let written = out.into_inner().map_err(io::IntoInnerError::into_error)?;
    let mut head = [0; HEAD_BYTES];
    head[..8].copy_from_slice(&MAGIC);
    head[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    head[16..20].copy_from_slice(&u32::try_from(meta.len()).map_err(io::Error::other)?.to_le_bytes());
    head[24..32].copy_from_slice(&(written.at - start).to_le_bytes());
    let mut crc = crc32fast::Hasher::new();
    crc.update(&head[UNSUMMED_BYTES as usize..]);
    crc.update(meta);
    crc.combine(&written.crc);
    head[12..16].copy_from_slice(&crc.finalize().to_le_bytes());
    file.write_at(HEAD_BYTES as u64, meta)?;
    file.write_at(0, &head)
}

/// Opens a snapshot and verifies its checksum.
pub(crate) fn open_snapshot(file: Arc<dyn File>) -> Result<SnapshotFile, SnapshotFileError> {
    let body = open_head(Arc::clone(&file))?;
    let mut rest = FileReader { file: Arc::clone(&file), at: UNSUMMED_BYTES, end: body.offset + body.length };
    let mut crc = crc32fast::Hasher::new();
    let mut bytes = vec![0; BUFFER_BYTES];
    loop {
        match rest.read(&mut bytes)? {
            0 => break,
            read => crc.update(&bytes[..read]),
        }
    }
    let mut expected = [0; 4];
    read_exact_at(&*file, 12, &mut expected)?;
    if crc.finalize() == u32::from_le_bytes(expected) { Ok(body) } else { Err(SnapshotFileError::Damaged) }
}

fn open_head(file: Arc<dyn File>) -> Result<SnapshotFile, SnapshotFileError> {
    let size = file.size()?;
    let mut head = [0; HEAD_BYTES];
    if file.read_at(0, &mut head)? != HEAD_BYTES || head[..8] != MAGIC {
        return Err(SnapshotFileError::Damaged);
    }
    let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if !(LEGACY_FORMAT..=FORMAT).contains(&word(8)) {
        return Err(SnapshotFileError::Newer(word(8)));
    }
    let length = u64::from(word(24)) | u64::from(word(28)) << 32;
    let offset = HEAD_BYTES as u64 + u64::from(word(16));
    if word(16) > META_BYTES_MAX || offset.checked_add(length) != Some(size) {
        return Err(SnapshotFileError::Damaged);
    }
    let mut meta = vec![0; word(16) as usize];
    read_exact_at(&*file, HEAD_BYTES as u64, &mut meta)?;
    let meta = if word(8) == LEGACY_FORMAT { Encoded::Positional(&meta) } else { Encoded::Tagged(&meta) };
    let meta = record::read_meta(meta).map_err(|_| SnapshotFileError::Damaged)?;
    Ok(SnapshotFile { meta, file, offset, length, temporary_name: None })
}

/// Writes the next part of a snapshot file, and syncs at each multiple of [`UNSYNCED_BYTES_MAX`].
pub(crate) fn append(file: &dyn File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.write_at(offset, bytes)?;
    let is_sync_due = (offset + bytes.len() as u64) / UNSYNCED_BYTES_MAX > offset / UNSYNCED_BYTES_MAX;
    if is_sync_due { file.sync() } else { Ok(()) }
}

struct FileReader {
    file: Arc<dyn File>,
    at: u64,
    end: u64,
}

impl Read for FileReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let rest = usize::try_from(self.end - self.at).unwrap_or(usize::MAX).min(into.len());
        let read = self.file.read_at(self.at, &mut into[..rest])?;
        self.at += read as u64;
        Ok(read)
    }
}

struct FileWriter<'a> {
    file: &'a dyn File,
    at: u64,
    crc: crc32fast::Hasher,
}

impl Write for FileWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        append(self.file, self.at, bytes)?;
        self.crc.update(bytes);
        self.at += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use shared_time::WallTime;

    use super::*;
    use crate::types::{Membership, Peer, ServerId, StoredMembership};

    fn meta(index: u64) -> SnapshotMetadata {
        let peer = Peer { name: "one".to_owned(), address: "10.0.0.1:8300".to_owned() };
        let membership = Membership::from(std::collections::BTreeMap::from([(ServerId(1), peer)]));
        SnapshotMetadata {
            last: Some(LogId::new_term_index(2, index)),
            membership: StoredMembership::new(Some(LogId::new_term_index(0, 0)), membership),
            at: WallTime::from_micros(3),
            lineage: crate::Lineage::assumed(Some(LogId::new_term_index(2, index)), 3),
        }
    }

    fn open(disk: &MemoryDisk, purged: Option<u64>) -> Result<(Snapshots, Vec<String>), OpenSnapshotsError> {
        let mut skipped = Vec::new();
        let purged = purged.map(|index| LogId::new_term_index(2, index));
        let snapshots = Snapshots::open(Arc::new(disk.clone()), purged, |text| skipped.push(text.to_owned()))?;
        Ok((snapshots, skipped))
    }

    fn write(snapshots: &Snapshots, index: u64, text: &str) {
        snapshots.write(&meta(index), |out| out.write_all(text.as_bytes())).expect("written");
    }

    fn text(snapshots: &Snapshots) -> Option<String> {
        let mut text = String::new();
        snapshots.newest()?.reader().read_to_string(&mut text).expect("readable");
        Some(text)
    }

    #[test]
    fn the_newest_two_snapshots_are_kept() {
        let disk = MemoryDisk::default();
        let (snapshots, _) = open(&disk, None).expect("opens");
        assert_eq!(text(&snapshots), None);
        for (index, body) in [(5, "five"), (9, "nine"), (12, "twelve")] {
            write(&snapshots, index, body);
        }
        assert_eq!(names(&disk).expect("names").len(), 2);
        assert_eq!(snapshots.older(), Some(9));
        let (again, skipped) = open(&disk, Some(12)).expect("opens");
        assert_eq!((text(&again).as_deref(), skipped.len()), (Some("twelve"), 0));
        assert_eq!(again.newest().map(|body| body.meta), Some(meta(12)));
        assert_eq!(again.older(), Some(9));
    }

    #[test]
    fn a_damaged_snapshot_is_deleted_before_a_valid_older_one() {
        let disk = MemoryDisk::default();
        let (snapshots, _) = open(&disk, None).expect("opens");
        write(&snapshots, 5, "five");
        write(&snapshots, 9, "nine");
        disk.open(&name(meta(9).last.as_ref())).expect("there").write_at(40, b"bad").expect("written");
        let (again, skipped) = open(&disk, None).expect("opens");
        assert_eq!((skipped.len(), again.older()), (1, None));
        write(&again, 12, "twelve");
        assert_eq!(names(&disk).expect("names"), [name(meta(5).last.as_ref()), name(meta(12).last.as_ref())]);
        assert_eq!(again.older(), Some(5));
    }

    #[test]
    fn a_damaged_snapshot_is_skipped_if_the_log_reaches_back_to_the_older_one() {
        let disk = MemoryDisk::default();
        let (snapshots, _) = open(&disk, None).expect("opens");
        write(&snapshots, 5, "five");
        write(&snapshots, 9, "nine");
        let newest = disk.open(&name(meta(9).last.as_ref())).expect("there");
        for at in [0, 9, 13, 17, 40, newest.size().expect("size") - 1] {
            let mut byte = [0];
            newest.read_at(at, &mut byte).expect("read");
            newest.write_at(at, &[byte[0] ^ 4]).expect("written");
            let (again, skipped) = open(&disk, Some(5)).expect("opens");
            assert_eq!((text(&again).as_deref(), skipped.len()), (Some("five"), 1), "a flip at byte {at}");
            let refused = open(&disk, Some(6)).err().expect("refused").to_string();
            assert!(refused.contains("begins after entry 7"), "{refused}");
            newest.write_at(at, &byte).expect("written");
        }
    }

    #[test]
    fn a_failed_write_leaves_the_existing_snapshots() {
        let disk = MemoryDisk::default();
        let (snapshots, _) = open(&disk, None).expect("opens");
        write(&snapshots, 5, "five");
        let failed = snapshots.write(&meta(9), |out| {
            out.write_all(b"half")?;
            Err(io::Error::other("the disk is full"))
        });
        assert!(failed.is_err());
        assert_eq!(text(&snapshots).as_deref(), Some("five"));
        assert_eq!(disk.list().expect("names"), [name(meta(5).last.as_ref())], "the temporary file is left");
        write(&snapshots, 10, "ten");
        assert_eq!(open(&disk, None).map(|(s, _)| text(&s)).expect("opens").as_deref(), Some("ten"));
    }

    #[test]
    fn the_bytes_of_a_snapshot_stay_readable() {
        let (snapshots, _) = open(&MemoryDisk::default(), None).expect("opens");
        write(&snapshots, 5, "body");
        let tagged = "71756f736e61700102000000cebcdacaa100000000000000040000000000000084a46c61737482a47465726d02a5696e6465\
                      7805ad6d656d626572736869705f617482a47465726d00a5696e64657800aa6d656d6265727368697082a7636f6e66696773\
                      9191dc001000000000000000000000000000000001a570656572739183a26964dc0010000000000000000000000000000000\
                      01a46e616d65a36f6e65a761646472657373ad31302e302e302e313a38333030a961745f6d6963726f7303626f6479";
        let current = "71756f736e61700102000000c964ec44d500000000000000040000000000000085a46c61737482a47465726d02a5696e\
                       64657805ad6d656d626572736869705f617482a47465726d00a5696e64657800aa6d656d6265727368697082a7636f6e\
                       666967739191dc001000000000000000000000000000000001a570656572739183a26964dc0010000000000000000000\
                       00000000000001a46e616d65a36f6e65a761646472657373ad31302e302e302e313a38333030a961745f6d6963726f73\
                       03a76c696e6561676582aa6c6173745f777269746583a47465726d02a5696e64657805a961745f6d6963726f7303a566\
                       6f726b7390626f6479";
        let written = snapshots.newest().expect("written").read_chunk(0, usize::MAX).expect("read");
        assert_eq!(hex::encode(written), current);
        let positional = "71756f736e61700101000000607b5b313c000000000000000400000000000000\
                          0102050100000101000000000000000000000000000000010100000000000000000000000000000001036f6e650d\
                          31302e302e302e313a3833303006626f6479";
        for golden in [current, tagged, positional] {
            let disk = MemoryDisk::default();
            let bytes = hex::decode(golden).expect("hexadecimal");
            disk.create(&name(meta(5).last.as_ref()), 0).expect("created").write_at(0, &bytes).expect("written");
            let (snapshots, _) = open(&disk, Some(5)).expect("opens");
            assert_eq!(text(&snapshots).as_deref(), Some("body"));
            assert_eq!(snapshots.newest().map(|file| file.meta), Some(meta(5)));
        }
    }
}
