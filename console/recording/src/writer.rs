//! Writes a recording: one growing segment, and finished ones, which are compressed and removed when they are too old
//! or too many.
//!
//! Responses about Raft are all written, since their arrival shows that a server is alive. Another response that
//! repeats what is known is not written, except from time to time where the console judges by its age. Large ones are
//! written less often, so that a large cluster does not shorten the recording to hours.

use std::collections::{HashMap, VecDeque};
use std::fs::{self, File, TryLockError};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, Source};
use console_ui::model::history::{History, Step};
use flate2::Compression;
use flate2::write::GzEncoder;
use shared_client::Settings;
use shared_files::{Access, IfExists};
use shared_text::format::clean_document;
use shared_time::WallTime;

use crate::check_changes::CheckChanges;
use crate::keyframe::{Keyframe, Subject, subject};
use crate::{
    EXTENSION, FORMAT, Header, HeaderLine, Index, IndexLine, PACKED_EXTENSION, Redactor, TEMPORARY_EXTENSION,
    public_address, segment_files,
};

const SECOND_US: u64 = 1_000_000;
/// A segment is finished after this time. It is finished sooner if it reaches [`SEGMENT_BYTES`] and several times the
/// size of its keyframe.
const SEGMENT_US: u64 = 1_800 * SECOND_US;
const SEGMENT_BYTES: u64 = 8 << 20;
const KEYFRAMES_PER_SEGMENT: u64 = 4;
/// Pause after a failed write.
const RETRY_US: u64 = 10 * SECOND_US;
/// The average rate at which the changed responses of one endpoint may be written.
const BYTES_PER_SECOND: u64 = 16 << 10;
/// The average rate at which the unchanged responses of one endpoint may be written. `REPEAT_US` is the shortest pause
/// between them.
const REPEATED_BYTES_PER_SECOND: u64 = 256;
const REPEAT_US: u64 = 10 * SECOND_US;
const COORDINATES_US: u64 = 60 * SECOND_US;

/// Limits of a recording. The oldest segments are removed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub age: Duration,
    pub bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { age: Duration::from_secs(7 * 86_400), bytes: 512 << 20 }
    }
}

#[derive(Debug)]
pub struct Writer {
    directory: PathBuf,
    /// The lock on the directory, which keeps a second recorder out until this process ends.
    _lock: File,
    limits: Limits,
    agents: Vec<String>,
    redactor: Redactor,
    keyframe: Keyframe,
    /// The last written response of each endpoint.
    written: HashMap<Subject, Written>,
    /// Changed responses that are held back until the rate limit of their endpoint lets them be written.
    held: HashMap<Subject, Held>,
    check_changes: CheckChanges,
    segment: Option<Segment>,
    /// Lines that are not written yet.
    buffer: Vec<u8>,
    /// Start of the newest segment.
    last_start: WallTime,
    /// When to try again after an error.
    retry_at: WallTime,
    /// Messages that could not be written since the last error.
    lost: u64,
}

#[derive(Clone, Copy, Debug)]
struct Written {
    at: WallTime,
    /// The hash of the written response. It is `None` once changes were written on top of it, because the same response
    /// is then no repetition.
    hash: Option<u64>,
}

#[derive(Debug)]
struct Held {
    msg: Msg,
    hash: u64,
    due: WallTime,
}

#[derive(Debug)]
struct Segment {
    file: File,
    path: PathBuf,
    start: WallTime,
    bytes: u64,
    keyframe_bytes: u64,
}

impl Writer {
    /// Opens the directory, and creates it if it does not exist. Fails if another recorder uses it.
    pub fn open(directory: &Path, limits: Limits, agents: &[Settings], now: WallTime) -> io::Result<Self> {
        shared_files::create_directories(directory, Access::Group)?;
        let lock = lock(directory)?;
        let redactor = Redactor::new(agents);
        let addresses = agents.iter().map(public_address).collect();
        let mut writer = Self {
            directory: directory.to_owned(),
            _lock: lock,
            limits,
            agents: addresses,
            redactor,
            keyframe: Keyframe::default(),
            written: HashMap::new(),
            held: HashMap::new(),
            check_changes: CheckChanges::default(),
            segment: None,
            buffer: Vec::new(),
            last_start: WallTime::default(),
            retry_at: now,
            lost: 0,
        };
        writer.finish_old_segments()?;
        writer.remove_old(now)?;
        writer.start_segment(now, false)?;
        Ok(writer)
    }

    /// Adds a message. It is written by the next [`Self::flush`].
    pub fn add(&mut self, msg: &Msg) {
        if !History::records(msg) {
            return;
        }
        if self.is_due(msg) {
            self.write(msg);
        } else {
            self.write_check_changes(msg);
        }
    }

    fn write_check_changes(&mut self, msg: &Msg) {
        let Msg::Polled { agent, at, polled: Polled::Checks(rows) } = msg else { return };
        let Some(polled) = self.check_changes.take(*at, rows) else { return };
        self.write(&Msg::Polled { agent: *agent, at: *at, polled });
        if let Some(written) = subject(msg).and_then(|subject| self.written.get_mut(&subject)) {
            written.hash = None;
        }
    }

    /// Whether a message is to be written now. Most responses are not if they repeat what is known, or exceed the rate
    /// limit of their endpoint.
    fn is_due(&mut self, msg: &Msg) -> bool {
        let Some(at) = msg.at() else { return true };
        let Some(subject) = subject(msg) else { return true };
        if let Msg::Polled { agent, polled: Polled::Services(catalog), .. } = msg {
            self.written.retain(|other, _| !other.is_removed_service(*agent, catalog));
        }
        let content = match msg {
            Msg::Polled { polled, .. } => serde_json::to_vec(polled),
            Msg::PollFailed { error, .. } => serde_json::to_vec(error),
            // Forget what was written for this agent, so that its next responses are all written: the model loads
            // everything again after a lost connection.
            Msg::Connection { agent, .. } => {
                self.written.retain(|subject, _| subject.agent() != *agent);
                return true;
            }
            _ => return true,
        };
        let content = content.unwrap_or_default();
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        let hash = hasher.finish();
        let bytes = u64::try_from(content.len()).unwrap_or(u64::MAX);
        // A success ends a failure of the same endpoint and vice versa, so the next message of the other kind is no
        // repetition.
        let agent = subject.agent();
        let source = subject.source();
        let is_failure = matches!(subject, Subject::Failure(..));
        self.written.retain(|other, _| {
            other.agent() != agent || other.source() != source || matches!(other, Subject::Failure(..)) == is_failure
        });
        if !is_failure && matches!(source, Some(Source::Stats | Source::Leader | Source::Autopilot)) {
            return true;
        }
        if let Some(written) = self.written.get(&subject) {
            let age_us = at.micros_since(written.at);
            if written.hash == Some(hash) {
                self.held.remove(&subject);
                let is_timed = matches!(source, Some(Source::Members | Source::WanMembers));
                let pause_us = REPEAT_US.max(bytes * SECOND_US / REPEATED_BYTES_PER_SECOND);
                if is_failure || !is_timed || age_us < pause_us {
                    return false;
                }
            } else {
                let least_us = if source == Some(Source::Coordinates) { COORDINATES_US } else { 0 };
                let pause_us = least_us.max(bytes * SECOND_US / BYTES_PER_SECOND);
                if age_us < pause_us {
                    let due = after(written.at, pause_us);
                    self.held.insert(subject, Held { msg: msg.clone(), hash, due });
                    return false;
                }
            }
        }
        self.held.remove(&subject);
        self.written.insert(subject, Written { at, hash: Some(hash) });
        true
    }

    fn write(&mut self, msg: &Msg) {
        let Some(encoded) = self.redactor.encode(msg) else { return };
        self.keyframe.add(msg, &encoded);
        if let Msg::Polled { polled: Polled::Checks(rows), .. } = msg {
            self.check_changes.set_written(rows);
        }
        if self.segment.is_none() {
            self.lost += 1;
            return;
        }
        // Writing to memory does not fail.
        let _ = writeln!(self.buffer, "{}", clean_document(&encoded.to_string()));
    }

    /// Writes what was added, and starts the next segment when it is time. `steps` are the newest steps of the history.
    /// Returns what the operator should know: errors, and their end.
    pub fn flush(&mut self, now: WallTime, steps: &VecDeque<Step>) -> Vec<String> {
        let mut notes = Vec::new();
        for (subject, held) in self.held.extract_if(|_, held| held.due <= now).collect::<Vec<_>>() {
            self.written.insert(subject, Written { at: now, hash: Some(held.hash) });
            self.write(&held.msg);
        }
        if self.segment.is_none() {
            if now < self.retry_at {
                return notes;
            }
            // A failed retry is not reported, because the error was reported when it first appeared.
            if self.remove_old(now).and_then(|()| self.start_segment(now, false)).is_err() {
                self.retry_at = after(now, RETRY_US);
                return notes;
            }
            notes.push(match std::mem::take(&mut self.lost) {
                1 => "recording again; 1 message was lost".to_owned(),
                lost => format!("recording again; {lost} messages were lost"),
            });
        }
        if let Err(error) = self.write_buffer().and_then(|()| self.rotate(now, steps)) {
            notes.push(format!("{}: {error}; recording stops until this is solved", self.directory.display()));
            self.retry_at = after(now, RETRY_US);
        }
        notes
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        let Some(segment) = &mut self.segment else { return Ok(()) };
        let result = segment.append(&self.buffer);
        if result.is_err() {
            self.lost += u64::try_from(self.buffer.iter().filter(|byte| **byte == b'\n').count()).unwrap_or(0);
            self.segment = None;
        }
        self.buffer.clear();
        result
    }

    fn rotate(&mut self, now: WallTime, steps: &VecDeque<Step>) -> io::Result<()> {
        let Some(segment) = &self.segment else { return Ok(()) };
        let bytes_max = SEGMENT_BYTES.max(KEYFRAMES_PER_SEGMENT * segment.keyframe_bytes).min(self.limits.bytes / 4);
        let is_full = segment.bytes >= bytes_max;
        let is_due = is_full || now.micros_since(segment.start) >= SEGMENT_US;
        if !is_due || self.keyframe.is_changing() {
            return Ok(());
        }
        let path = segment.path.clone();
        let start = segment.start;
        self.segment = None;
        let steps = steps.iter().filter(|step| step.at >= start).copied().collect();
        let packed = pack(&path, Some(&Index { steps }));
        self.remove_old(now)?;
        self.start_segment(now, true)?;
        // Report a failed compression only now, after the next segment has begun. The uncompressed segment is complete,
        // only larger.
        packed
    }

    fn start_segment(&mut self, now: WallTime, continues: bool) -> io::Result<()> {
        // Segments must start in ascending order, even if the clock has been set back.
        let start = now.max(after(self.last_start, 1));
        let path = self.directory.join(format!("{}{EXTENSION}", start.to_string().replace(':', "-")));
        let lines = self.keyframe.lines();
        let header = Header {
            format: FORMAT,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            start,
            agents: self.agents.clone(),
            continues,
            keyframe: lines.len(),
        };
        let mut text = serde_json::to_vec(&HeaderLine { recording: header }).map_err(io::Error::other)?;
        text.push(b'\n');
        for line in lines {
            text.extend_from_slice(clean_document(&line).as_bytes());
            text.push(b'\n');
        }
        // The file is not opened in append mode, in which Windows cannot truncate it.
        let file = shared_files::create(&path, Access::Group, IfExists::Fail)?;
        let mut segment = Segment { file, path, start, bytes: 0, keyframe_bytes: 0 };
        if let Err(error) = segment.append(&text) {
            // Remove the file, because a segment without its keyframe is useless.
            let _ = fs::remove_file(&segment.path);
            return Err(error);
        }
        segment.keyframe_bytes = segment.bytes;
        self.last_start = start;
        self.segment = Some(segment);
        Ok(())
    }

    /// Compresses segments that an earlier recorder could not finish.
    fn finish_old_segments(&mut self) -> io::Result<()> {
        for path in own_files(&self.directory)? {
            let name = path.to_string_lossy();
            if name.ends_with(TEMPORARY_EXTENSION) {
                fs::remove_file(&path)?;
            } else if name.ends_with(EXTENSION) {
                // An error is ignored, because a full disk must not prevent the start of the recorder.
                let _ = pack(&path, None);
            }
        }
        if let Some(newest) = super::reader::newest_start(&self.directory) {
            self.last_start = newest;
        }
        Ok(())
    }

    fn remove_old(&self, now: WallTime) -> io::Result<()> {
        let mut files = Vec::new();
        for path in own_files(&self.directory)? {
            let metadata = fs::metadata(&path)?;
            files.push((path, metadata.len(), metadata.modified()?));
        }
        let mut bytes: u64 = files.iter().map(|(_, bytes, _)| bytes).sum();
        let now = std::time::UNIX_EPOCH + Duration::from_micros(u64::try_from(now.micros()).unwrap_or(0));
        for (path, size, modified) in files {
            let age = now.duration_since(modified).unwrap_or_default();
            if bytes + SEGMENT_BYTES.min(self.limits.bytes / 4) <= self.limits.bytes && age <= self.limits.age {
                break;
            }
            fs::remove_file(&path)?;
            bytes -= size;
        }
        Ok(())
    }
}

impl Segment {
    /// Appends complete lines, or nothing.
    fn append(&mut self, lines: &[u8]) -> io::Result<()> {
        if let Err(error) = self.file.write_all(lines) {
            let _ = self.file.set_len(self.bytes).and_then(|()| self.file.seek(SeekFrom::Start(self.bytes)));
            return Err(error);
        }
        self.bytes += u64::try_from(lines.len()).unwrap_or(0);
        Ok(())
    }
}

/// The segments with exactly the names that a recorder gives. Other files are neither packed nor removed.
fn own_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let is_own = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().replace(|c: char| c.is_ascii_digit(), "0");
        let rest = name.strip_prefix("0000-00-00T00-00-00.000000Z").unwrap_or_default();
        [EXTENSION, PACKED_EXTENSION].contains(&rest.trim_end_matches(TEMPORARY_EXTENSION))
    };
    Ok(segment_files(directory)?.into_iter().filter(is_own).collect())
}

fn after(at: WallTime, us: u64) -> WallTime {
    WallTime::from_micros(at.micros().saturating_add(i64::try_from(us).unwrap_or(i64::MAX)))
}

/// Compresses a finished segment. Header and index are a gzip member of their own, which is read without the rest.
fn pack(path: &Path, index: Option<&Index>) -> io::Result<()> {
    let packed = path.with_extension(PACKED_EXTENSION.trim_start_matches('.'));
    let temporary = path.with_extension(format!("{PACKED_EXTENSION}{TEMPORARY_EXTENSION}").trim_start_matches('.'));
    let result = pack_to(path, &temporary, index).and_then(|()| fs::rename(&temporary, &packed));
    match result {
        Ok(()) => fs::remove_file(path),
        Err(error) => {
            let _ = fs::remove_file(&temporary);
            Err(error)
        }
    }
}

fn pack_to(path: &Path, temporary: &Path, index: Option<&Index>) -> io::Result<()> {
    let mut from = BufReader::new(File::open(path)?);
    let to = shared_files::create(temporary, Access::Group, IfExists::Replace)?;
    let mut head = GzEncoder::new(BufWriter::new(to), Compression::default());
    let mut header = Vec::new();
    io::BufRead::read_until(&mut from, b'\n', &mut header)?;
    head.write_all(&header)?;
    if let Some(index) = index {
        serde_json::to_writer(&mut head, &IndexLine { index: index.clone() })?;
        head.write_all(b"\n")?;
    }
    let mut body = GzEncoder::new(head.finish()?, Compression::default());
    io::copy(&mut from, &mut body)?;
    let file = body.finish()?.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.sync_data()
}

/// Takes the lock. The file also holds the process ID, for the error message of a second recorder.
fn lock(directory: &Path) -> io::Result<File> {
    let path = directory.join("lock");
    let mut file = shared_files::create(&path, Access::Group, IfExists::Keep)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut text = String::new();
            let _ = file.take(32).read_to_string(&mut text);
            let pid = text.trim().parse::<u32>().map_or(String::new(), |pid| format!(" (process {pid})"));
            return Err(io::Error::new(
                io::ErrorKind::ResourceBusy,
                format!("another recorder{pid} uses this directory"),
            ));
        }
        Err(TryLockError::Error(error)) => return Err(error),
    }
    // The process ID is optional, so a full disk does not prevent the lock.
    let _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}
