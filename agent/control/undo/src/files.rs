//! The files for undo, and the one order in which they give up their room. Blocks on the disk.
//!
//! No file stays open and no lock is held during an access, so Raft can remove any of them at any moment. An access to
//! that file then fails.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use agent_runtime::reclaim::Reclaimable;
use agent_store::history::LogPosition;
use jiff::Timestamp;
use parking_lot::Mutex;
use shared_api::kv_history::TRASH_BYTES_MAX;
use shared_api::trash::ServerTrash;
use shared_files::{Access, IfExists};
use shared_time::WallTime;

const TRASH_DIRECTORY: &str = "trash";
const STATE_PREFIX: &str = "before-restore-";
/// Files stay until they take this many times the free space. New ones get less, so that a dip costs nothing.
const TIMES_FREE_SPACE_MAX: u64 = 4;
/// With `-dev` the files are in memory, and may take that divided by this.
const PARTS_OF_MEMORY: u64 = 8;
/// The memory that is assumed where the host does not tell it.
const MEMORY_BYTES_FALLBACK: u64 = 2 << 30;
const DROPPED_STATES_MAX: usize = 16;
/// A file is synced whenever it has grown by this much, because one large writeback would stall the log on that disk.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

/// The variants are in the order in which they go, except that the oldest state goes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Name {
    /// The keys of the segment that begins with the deletion of this number.
    Keys(u64),
    /// The heads of that segment. They outlast its keys, and so tell what was dropped.
    Heads(u64),
    /// The snapshot of the state that was replaced at this time of the log, which is the same on all servers.
    State(WallTime),
    UnfinishedState(WallTime),
}

/// The deletions in a segment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    pub(crate) kept: u64,
    /// The number of deletions that had no room for their keys from the start.
    pub(crate) lost: u64,
    pub(crate) first: LogPosition,
    pub(crate) last: LogPosition,
    pub(crate) last_number: u64,
}

pub(crate) struct Files {
    /// `None` with `-dev`.
    data_dir: Option<PathBuf>,
    inventory: Mutex<Inventory>,
}

#[derive(Default)]
struct Inventory {
    files: BTreeMap<Name, Stored>,
    bytes: u64,
    dropped_states: VecDeque<WallTime>,
}

#[derive(Default)]
struct Stored {
    bytes: u64,
    /// Only for heads.
    span: Span,
    /// Only with `-dev`.
    contents: Vec<u8>,
}

impl Name {
    fn path(self, data_dir: &Path) -> PathBuf {
        let state = |at: WallTime| format!("{STATE_PREFIX}{}.snap", at.to_string().replace(['-', ':'], ""));
        data_dir.join(match self {
            Self::Keys(first) => format!("{TRASH_DIRECTORY}/{first:012}.keys"),
            Self::Heads(first) => format!("{TRASH_DIRECTORY}/{first:012}.heads"),
            Self::State(at) => state(at),
            Self::UnfinishedState(at) => state(at) + ".tmp",
        })
    }

    /// `None` for any other file, such as a snapshot that an operator has renamed to keep it.
    fn of(path: &Path, data_dir: &Path) -> Option<Self> {
        let text = path.file_name()?.to_str()?;
        let candidates = match text.strip_prefix(STATE_PREFIX) {
            Some(rest) => {
                let at = WallTime::from_micros(rest.split_once(".snap")?.0.parse::<Timestamp>().ok()?.as_microsecond());
                [Self::State(at), Self::UnfinishedState(at)]
            }
            None => {
                let first = text.split_once('.')?.0.parse().ok()?;
                [Self::Keys(first), Self::Heads(first)]
            }
        };
        candidates.into_iter().find(|name| name.path(data_dir) == path)
    }
}

impl Inventory {
    /// The oldest state is likely the one from before all mistakes.
    fn oldest_state(&self) -> Option<Name> {
        self.files.keys().copied().find(|name| matches!(name, Name::State(_)))
    }

    /// All files but the oldest state, the least valuable first.
    fn expendable(&self) -> impl Iterator<Item = (Name, u64)> {
        let oldest_state = self.oldest_state();
        self.files.iter().map(|(name, file)| (*name, file.bytes)).filter(move |(name, _)| Some(*name) != oldest_state)
    }

    fn resize(&mut self, name: Name, bytes: u64) -> io::Result<&mut Stored> {
        let file = self.files.get_mut(&name).ok_or(ErrorKind::NotFound)?;
        self.bytes = self.bytes - file.bytes + bytes;
        file.bytes = bytes;
        Ok(file)
    }

    fn insert(&mut self, name: Name, bytes: u64) {
        self.take(name);
        self.bytes += bytes;
        self.files.insert(name, Stored { bytes, ..Stored::default() });
    }

    fn take(&mut self, name: Name) -> Option<Stored> {
        self.files.remove(&name).inspect(|file| self.bytes -= file.bytes)
    }
}

impl Files {
    /// Finds the files. One that cannot be listed counts as absent.
    pub(crate) fn open(data_dir: Option<PathBuf>) -> Self {
        let mut inventory = Inventory::default();
        if let Some(data_dir) = &data_dir {
            let directories = [data_dir.clone(), data_dir.join(TRASH_DIRECTORY)];
            for entry in directories.iter().flat_map(fs::read_dir).flatten().flatten() {
                if let Some(name) = Name::of(&entry.path(), data_dir)
                    && let Ok(metadata) = entry.metadata()
                {
                    inventory.insert(name, metadata.len());
                }
            }
        }
        Self { data_dir, inventory: Mutex::new(inventory) }
    }

    /// `None` with `-dev`.
    pub(crate) fn path(&self, name: Name) -> Option<PathBuf> {
        Some(name.path(self.data_dir.as_ref()?))
    }

    pub(crate) fn names(&self) -> Vec<Name> {
        self.inventory.lock().files.keys().copied().collect()
    }

    pub(crate) fn size(&self, name: Name) -> Option<u64> {
        Some(self.inventory.lock().files.get(&name)?.bytes)
    }

    /// The first number of each segment with its deletions, in order.
    pub(crate) fn segments(&self) -> Vec<(u64, Span)> {
        let segment = |(name, file): (&Name, &Stored)| match name {
            Name::Heads(first) => Some((*first, file.span)),
            _ => None,
        };
        self.inventory.lock().files.iter().filter_map(segment).collect()
    }

    pub(crate) fn set_span(&self, first: u64, span: Span) {
        if let Some(heads) = self.inventory.lock().files.get_mut(&Name::Heads(first)) {
            heads.span = span;
        }
    }

    /// Creates an empty file that only its owner may read, since it will have secrets.
    pub(crate) fn create(&self, name: Name) -> io::Result<()> {
        if let Some(path) = self.path(name) {
            path.parent().map_or(Ok(()), |parent| shared_files::create_directories(parent, Access::Owner))?;
            shared_files::create(&path, Access::Owner, IfExists::Replace)?;
        }
        self.inventory.lock().insert(name, 0);
        Ok(())
    }

    /// Returns the offset of the new bytes.
    pub(crate) fn append(&self, name: Name, bytes: &[u8]) -> io::Result<u64> {
        let offset = self.size(name).ok_or(ErrorKind::NotFound)?;
        let end = offset + bytes.len() as u64;
        if let Err(error) = self.write_at(name, offset, bytes) {
            // The part that was written must not take room unaccounted. The first error is the one to report.
            let _ = self.truncate(name, offset);
            return Err(error);
        }
        self.inventory.lock().resize(name, end)?;
        if offset / UNSYNCED_BYTES_MAX < end / UNSYNCED_BYTES_MAX {
            self.sync(name)?;
        }
        Ok(offset)
    }

    pub(crate) fn write_at(&self, name: Name, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Some(file) = self.on_disk(name)? {
            return file.write_all_at(bytes, offset);
        }
        let mut inventory = self.inventory.lock();
        let contents = &mut inventory.files.get_mut(&name).ok_or(ErrorKind::NotFound)?.contents;
        let place = offset as usize..offset as usize + bytes.len();
        contents.resize(contents.len().max(place.end), 0);
        contents[place].copy_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn read_at(&self, name: Name, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        if self.size(name).ok_or(ErrorKind::NotFound)? < offset.saturating_add(length) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if let Some(file) = self.on_disk(name)? {
            let mut bytes = vec![0; length as usize];
            return file.read_exact_at(&mut bytes, offset).map(|()| bytes);
        }
        let inventory = self.inventory.lock();
        let place = offset as usize..(offset + length) as usize;
        Ok(inventory.files.get(&name).and_then(|file| file.contents.get(place)).ok_or(ErrorKind::NotFound)?.to_vec())
    }

    pub(crate) fn truncate(&self, name: Name, bytes: u64) -> io::Result<()> {
        self.on_disk(name)?.map_or(Ok(()), |file| file.set_len(bytes))?;
        self.inventory.lock().resize(name, bytes)?.contents.truncate(bytes as usize);
        Ok(())
    }

    pub(crate) fn sync(&self, name: Name) -> io::Result<()> {
        self.on_disk(name)?.map_or(Ok(()), |file| file.sync_data())
    }

    /// Makes a file durable under another name.
    pub(crate) fn finish(&self, from: Name, to: Name) -> io::Result<()> {
        let Some((old, new)) = self.path(from).zip(self.path(to)) else { return Err(ErrorKind::Unsupported.into()) };
        self.sync(from)?;
        fs::rename(old, &new)?;
        let mut inventory = self.inventory.lock();
        let Some(file) = inventory.take(from) else {
            drop(inventory);
            return fs::remove_file(new).and(Err(ErrorKind::NotFound.into()));
        };
        inventory.insert(to, file.bytes);
        drop(inventory);
        agent_runtime::atomic_file::sync_parent(&new)
    }

    pub(crate) fn remove(&self, name: Name) {
        let is_known = self.inventory.lock().take(name).is_some();
        let Some(path) = self.path(name).filter(|_| is_known) else { return };
        let opened = self.on_disk(name);
        if let Err(error) = fs::remove_file(&path)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::warn!(target: "agent.server.undo", file = %path.display(), %error, "cannot remove a file");
        }
        // The room must be free at once, also if another thread is syncing the file. An operator may still be reading
        // a snapshot, or have linked it elsewhere.
        if !matches!(name, Name::State(_))
            && let Ok(Some(file)) = opened
        {
            let _ = file.set_len(0);
        }
    }

    /// Forgets the files that an operator has renamed or removed. The newest segment stands for the whole trash.
    pub(crate) fn forget_missing(&self) {
        let is_missing = |name: &Name| self.path(*name).is_some_and(|path| !path.exists());
        let (states, trash): (Vec<_>, Vec<_>) = self.names().into_iter().partition(|it| matches!(it, Name::State(_)));
        let trash = if trash.last().is_some_and(is_missing) { trash } else { Vec::new() };
        states.into_iter().chain(trash).filter(is_missing).for_each(|name| self.remove(name));
    }

    /// Removes a file before its time, and says so.
    pub(crate) fn drop_early(&self, name: Name, reason: &str) {
        match name {
            Name::Keys(first) => {
                let span = self.inventory.lock().files.get(&Name::Heads(first)).map(|it| it.span).unwrap_or_default();
                tracing::warn!(
                    target: "agent.server.undo",
                    { deletions = span.kept, from_index = span.first.index, to_index = span.last.index, reason },
                    "dropped deleted keys from this server's trash"
                );
            }
            Name::Heads(first) if self.size(Name::Keys(first)).is_some() => self.drop_early(Name::Keys(first), reason),
            Name::Heads(_) | Name::UnfinishedState(_) => {}
            Name::State(at) => self.report_dropped_state(at, reason),
        }
        self.remove(name);
    }

    pub(crate) fn report_dropped_state(&self, at: WallTime, reason: &str) {
        let file = self.state_path(at);
        tracing::warn!(target: "agent.server.undo", file, reason, "dropped a replaced state from this server");
        let dropped = &mut self.inventory.lock().dropped_states;
        dropped.push_back(at);
        dropped.drain(..dropped.len().saturating_sub(DROPPED_STATES_MAX));
    }

    /// The bytes that all files may take together when one is added: as much as they leave free.
    pub(crate) fn room(&self) -> u64 {
        match &self.data_dir {
            Some(_) => self.free_bytes().saturating_add(self.bytes()) / 2,
            None => shared_files::memory::usable_bytes().unwrap_or(MEMORY_BYTES_FALLBACK) / PARTS_OF_MEMORY,
        }
    }

    /// Like [`Self::room`], for new keys.
    pub(crate) fn room_for_keys(&self) -> u64 {
        self.room().min(TRASH_BYTES_MAX + self.state_bytes())
    }

    /// Drops the least valuable files that `may_drop` names, until `bytes` more fit into `room`. Drops none, and
    /// returns false, if that would not be enough.
    pub(crate) fn make_room(&self, bytes: u64, room: u64, may_drop: impl Fn(Name) -> bool) -> bool {
        let inventory = self.inventory.lock();
        let mut excess = (inventory.bytes + bytes).saturating_sub(room);
        if excess == 0 {
            return true;
        }
        let mut victims = Vec::new();
        for (name, bytes) in inventory.expendable().filter(|(name, _)| may_drop(*name)) {
            if excess > 0 {
                victims.push(name);
                excess = excess.saturating_sub(bytes);
            }
        }
        drop(inventory);
        if excess == 0 {
            victims.into_iter().for_each(|name| self.drop_early(name, "newer ones need the room"));
        }
        excess == 0
    }

    /// Gives up room if others have nearly filled the disk. Only Raft would ask for it.
    pub(crate) fn shrink(&self) {
        while self.bytes() / TIMES_FREE_SPACE_MAX > self.free_bytes() && self.give_up_one() {}
    }

    pub(crate) fn usage(&self) -> ServerTrash {
        let state_bytes = self.state_bytes();
        let mut usage = ServerTrash {
            bytes: self.bytes().saturating_sub(state_bytes),
            max_bytes: self.room_for_keys().saturating_sub(state_bytes),
            ..ServerTrash::default()
        };
        let inventory = self.inventory.lock();
        for (name, Stored { span, .. }) in &inventory.files {
            match *name {
                Name::Heads(first) if inventory.files.contains_key(&Name::Keys(first)) => {
                    usage.deletions += span.kept;
                    usage.dropped_deletions += span.lost;
                }
                Name::Heads(_) => usage.dropped_deletions += span.kept + span.lost,
                Name::State(at) => usage.states.push(self.state_path(at)),
                Name::Keys(_) | Name::UnfinishedState(_) => {}
            }
        }
        usage.dropped_states = inventory.dropped_states.iter().map(|at| self.state_path(*at)).collect();
        usage
    }

    fn state_bytes(&self) -> u64 {
        let inventory = self.inventory.lock();
        inventory.files.iter().filter(|(name, _)| matches!(name, Name::State(_))).map(|(_, file)| file.bytes).sum()
    }

    fn state_path(&self, at: WallTime) -> String {
        self.path(Name::State(at)).unwrap_or_default().display().to_string()
    }

    fn free_bytes(&self) -> u64 {
        self.data_dir.as_deref().and_then(shared_files::space::free_bytes).unwrap_or(u64::MAX)
    }

    fn on_disk(&self, name: Name) -> io::Result<Option<File>> {
        self.path(name).map(|path| File::options().read(true).write(true).open(path)).transpose()
    }
}

impl Reclaimable for Files {
    fn bytes(&self) -> u64 {
        self.inventory.lock().bytes
    }

    fn give_up_one(&self) -> bool {
        let inventory = self.inventory.lock();
        let least_valuable = inventory.expendable().next().map(|(name, _)| name).or(inventory.oldest_state());
        drop(inventory);
        least_valuable.inspect(|name| self.drop_early(*name, "the disk is nearly full")).is_some()
    }
}
