//! Reads a recording: finds the segment of a moment, and rebuilds the model from it and the segment before it.
//!
//! The previous segment fills the event log and the timeline; after quiet hours, events come from earlier ones. Lines
//! that this version does not know are skipped and counted; a last line that was not written completely is ignored.

use std::collections::HashMap;
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use console_client::base::json;
use console_ui::cluster::event_log::EventLog;
use console_ui::messages::connection::{AgentId, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, Seek, SeekTo};
use console_ui::model::history::{LoadedSegment, Retention, Step, StepFilter};
use console_ui::model::{Model, Setup};
use console_ui::update::{past, refresh_derived, update};
use flate2::bufread::MultiGzDecoder;
use shared_time::WallTime;

use crate::{FORMAT, Header, HeaderLine, Index, IndexLine, PACKED_EXTENSION, segment_files};

const SECOND_US: u64 = 1_000_000;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// The longest line that is read, which limits the memory that a damaged or foreign file can take.
const LINE_BYTES_MAX: u64 = 64 << 20;
const SEGMENT_BYTES_MAX: u64 = 512 << 20;
/// Size of the screen that derived state is computed for.
const SCREEN: Msg = Msg::Resize { width: 120, height: 36 };
/// Earlier segments are read until this many events precede the wanted segment. [`EARLIER_SEGMENTS_MAX`] limits the
/// number of those segments.
const EARLIER_EVENTS: usize = 50;
const EARLIER_SEGMENTS_MAX: usize = 3;

/// Why the part of a recording around a moment cannot be shown.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("no recorder has run on this machine")]
    NoRecorder,
    #[error("{path}: {cause}")]
    Open { path: PathBuf, cause: OpenError },
    #[error("{path}: {cause}")]
    Segment { path: PathBuf, cause: io::Error },
    #[error("there is no {side} event in the recording")]
    NoEvent { side: &'static str },
}

/// Why a file or directory cannot be opened as a recording.
#[derive(Debug)]
pub enum OpenError {
    Io(io::Error),
    Empty,
    Pipe,
    /// A directory without segments.
    NoSegments,
    NotARecording,
    /// A later version of the console has written the recording, in a format that this one cannot read.
    Later {
        format: u64,
        version: String,
    },
    /// The file ends within its first line.
    Truncated,
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => write!(f, "{error}"),
            Self::Empty => f.write_str("the file is empty"),
            Self::Pipe => f.write_str("this is a pipe, and a recording is read several times: save it to a file"),
            Self::NoSegments => f.write_str("this directory holds no recording"),
            Self::NotARecording => f.write_str("this is no recording of `console record`"),
            Self::Later { format, version } => write!(
                f,
                "the recording has format {format}, and this version reads up to {FORMAT}: use console {version} or later"
            ),
            Self::Truncated => f.write_str("the file is truncated: it ends within its first line"),
        }
    }
}

impl std::error::Error for OpenError {}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A recording on disk. Its segments are read when they are needed.
#[derive(Debug)]
pub struct Recording {
    /// The path and header of each segment, oldest first. There is at least one.
    segments: Vec<(PathBuf, Header)>,
}

/// Messages that were left out while reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Omitted {
    unknown: usize,
    is_truncated: bool,
}

impl Recording {
    /// Opens a directory, or one segment of it.
    pub fn open(path: &Path) -> Result<Self, OpenError> {
        if shared_files::pipe::is_pipe(path) {
            return Err(OpenError::Pipe);
        }
        if !path.is_dir() {
            return Ok(Self { segments: vec![(path.to_owned(), read_header(path)?)] });
        }
        let mut segments = Vec::new();
        let mut first_error = None;
        for file in segment_files(path)? {
            match read_header(&file) {
                Ok(header) => segments.push((file, header)),
                // The file is gone because the recorder has compressed it meanwhile.
                Err(OpenError::Io(error)) if error.kind() == io::ErrorKind::NotFound => {
                    let packed = file.with_extension(PACKED_EXTENSION.trim_start_matches('.'));
                    if let Ok(header) = read_header(&packed) {
                        segments.push((packed, header));
                    }
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        segments.sort_by_key(|(_, header)| header.start);
        segments.dedup_by_key(|(_, header)| header.start);
        if segments.is_empty() {
            return Err(first_error.unwrap_or(OpenError::NoSegments));
        }
        Ok(Self { segments })
    }

    pub fn start(&self) -> WallTime {
        self.segments[0].1.start
    }

    /// Reads the part of the recording that contains the moment.
    pub fn load(&self, seek: Seek) -> Result<LoadedSegment, ReadError> {
        let last = self.segments.len() - 1;
        let up_to = |at: WallTime| self.segments.partition_point(|(_, header)| header.start <= at).saturating_sub(1);
        let (candidates, at): (Vec<usize>, _) = match seek.to {
            SeekTo::End => return self.read(last),
            SeekTo::At(at) => return self.read(up_to(at)),
            SeekTo::Before(at) => ((0..=up_to(at)).rev().collect(), at),
            SeekTo::After(at) => ((up_to(at)..=last).collect(), at),
        };
        let is_before = matches!(seek.to, SeekTo::Before(_));
        let filter = StepFilter::from(seek);
        for segment in candidates {
            let is_match = |step: &Step| filter.matches(step) && if is_before { step.at < at } else { step.at > at };
            let index = read_index(&self.segments[segment].0);
            if index.is_some_and(|index| !index.steps.iter().any(is_match)) {
                continue;
            }
            let loaded = self.read(segment)?;
            if loaded.history.steps.iter().any(is_match) {
                return Ok(loaded);
            }
        }
        let side = if is_before { "earlier" } else { "later" };
        Err(ReadError::NoEvent { side })
    }

    /// The state at the end of the recording, with the events of at least its last file.
    pub fn last_model(&self) -> Result<Model, ReadError> {
        Ok(self.read_model(self.segments.len() - 1)?.0)
    }

    /// The state at the end, with the events and elections from `start` on.
    pub fn model_since(&self, start: WallTime) -> Result<Model, ReadError> {
        let first = self.segments.partition_point(|(_, header)| header.start <= start).saturating_sub(1);
        let mut model = self.empty_model(first);
        let mut begin = Some(Start { retention: Retention::Steps, earlier: EventLog::default() });
        for (path, header) in &self.segments[first..] {
            let read = play(&mut model, path, header, begin.take().as_ref());
            read.map_err(|cause| ReadError::Segment { path: path.clone(), cause })?;
        }
        Ok(model)
    }

    /// The history of these checks as time, check ID and status: the first status of each, and then each change.
    /// Damaged files are skipped.
    pub fn check_changes(&self, node: &str, checks: &[String]) -> Vec<(WallTime, String, String)> {
        let mut changes = Vec::new();
        let mut statuses = HashMap::new();
        for mut lines in self.segments.iter().filter_map(|(path, _)| Lines::open(path).ok()) {
            while let Ok(Some(line)) = lines.next() {
                // Select lines by their bytes first: most lines are of other kinds, and decoding days of them would
                // take long.
                let is_wanted =
                    line.starts_with(br#"{"Polled""#) && line.windows(7).take(200).any(|it| it == br#"{"Check"#);
                if !is_wanted {
                    continue;
                }
                let Ok(Msg::Polled {
                    at,
                    polled: Polled::Checks(rows) | Polled::CheckChanges { changed: rows, .. },
                    ..
                }) = json::message(line)
                else {
                    continue;
                };
                for row in rows.into_iter().filter(|row| row.node == node && checks.contains(&row.check_id)) {
                    if statuses.insert(row.check_id.clone(), row.status.clone()).as_ref() != Some(&row.status) {
                        changes.push((at, row.check_id, row.status));
                    }
                }
            }
        }
        changes
    }

    fn read(&self, segment: usize) -> Result<LoadedSegment, ReadError> {
        let (model, omitted) = self.read_model(segment)?;
        Ok(LoadedSegment {
            history: model.history,
            peers: model.cluster.raft.observed.peers,
            has_earlier: self.first_of(segment) > 0,
            next: self.segments.get(segment + 1).map(|(_, header)| header.start),
            note: omitted.describe(),
        })
    }

    /// The segment at which reading begins: the previous one if it was recorded from the same agents, or else `segment`
    /// itself.
    fn first_of(&self, segment: usize) -> usize {
        let agents = |segment: usize| &self.segments[segment].1.agents;
        let has_lead = segment > 0 && agents(segment - 1) == agents(segment);
        if has_lead { segment - 1 } else { segment }
    }

    /// Builds a model from a segment and the one before it.
    fn read_model(&self, segment: usize) -> Result<(Model, Omitted), ReadError> {
        let first = self.first_of(segment);
        let mut model = self.empty_model(segment);
        let mut start = Some(Start { retention: Retention::All, earlier: self.earlier_events(first, segment) });
        let mut omitted = Omitted::default();
        for (at, (path, header)) in self.segments.iter().enumerate().take(segment + 1).skip(first) {
            let read = play(&mut model, path, header, start.take().as_ref());
            // A segment that cannot be read must not hide the one that was asked for.
            if let Err(error) = read.map(|found| omitted = omitted.and(found))
                && at == segment
            {
                return Err(ReadError::Segment { path: path.clone(), cause: error });
            }
        }
        Ok((model, omitted))
    }

    fn empty_model(&self, segment: usize) -> Model {
        let mut model = Model::new(Setup { addresses: self.segments[segment].1.agents.clone(), ..Setup::default() });
        update(&mut model, SCREEN);
        model
    }

    /// The last events of the segments before `first`, which is where reading for `segment` begins. Segments whose
    /// index lists no steps are skipped.
    fn earlier_events(&self, first: usize, segment: usize) -> EventLog {
        let steps = |at: usize| read_index(&self.segments[at].0).map(|index| index.steps.len());
        let known = (first..segment).filter_map(steps).sum::<usize>();
        let is_same_cluster = |at: &usize| self.segments[*at].1.agents == self.segments[segment].1.agents;
        let eventful = (0..first).rev().take_while(is_same_cluster).filter(|at| steps(*at) != Some(0));
        let mut events = EventLog::default();
        for at in eventful.take(EARLIER_SEGMENTS_MAX) {
            if known + events.store().len() >= EARLIER_EVENTS {
                break;
            }
            let mut model = self.empty_model(at);
            let (path, header) = &self.segments[at];
            let start = Start { retention: Retention::Steps, earlier: EventLog::default() };
            // A damaged segment gives the events before the damage.
            let _ = play(&mut model, path, header, Some(&start));
            events.merge(&model.cluster.event_log);
        }
        events
    }
}

/// Settings for the first segment that a model reads.
struct Start {
    retention: Retention,
    /// The events of the segments before the first one that is read.
    earlier: EventLog,
}

impl Omitted {
    fn and(self, other: Self) -> Self {
        Self { unknown: self.unknown + other.unknown, is_truncated: other.is_truncated }
    }

    fn describe(self) -> Option<String> {
        let unknown = match self.unknown {
            0 => None,
            1 => Some("1 line of a later version was skipped".to_owned()),
            count => Some(format!("{count} lines of a later version were skipped")),
        };
        let truncated = self.is_truncated.then(|| "the last line is incomplete and was ignored".to_owned());
        let notes: Vec<String> = unknown.into_iter().chain(truncated).collect();
        (!notes.is_empty()).then(|| notes.join("; "))
    }
}

/// Applies the messages of a segment to the model.
fn play(model: &mut Model, path: &Path, header: &Header, start: Option<&Start>) -> Result<Omitted, io::Error> {
    let is_first = start.is_some();
    let mut lines = Lines::open(path)?;
    let mut omitted = Omitted::default();
    let mut number = 0;
    let mut sampled = header.start;
    if !is_first && !header.continues {
        // The recorder did not run between the two segments, so the agents count as disconnected for that time.
        let at = model.cluster.now;
        for agent in 0..header.agents.len().min(usize::from(u8::MAX)) {
            let agent = AgentId(u8::try_from(agent).unwrap_or(u8::MAX));
            update(model, Msg::Connection { agent, at, state: ConnectionState::Idle });
        }
    }
    if header.keyframe == 0
        && let Some(start) = start
    {
        past::start_history(model, header.start, &start.earlier, start.retention);
    }
    while let Some(line) = lines.next()? {
        if serde_json::from_slice::<HeaderLine>(line).is_ok() || serde_json::from_slice::<IndexLine>(line).is_ok() {
            continue;
        }
        number += 1;
        let is_keyframe = number <= header.keyframe;
        if is_keyframe && !is_first && header.continues {
            continue;
        }
        match json::message(line) {
            Ok(msg) => {
                let at = msg.at().unwrap_or(model.cluster.now);
                if !is_keyframe && at.micros_since(sampled) >= SECOND_US {
                    sampled = at;
                    update(model, Msg::Tick { now: at });
                    refresh_derived(model);
                }
                update(model, msg);
            }
            Err(_) if lines.is_last_incomplete => {}
            Err(_) => omitted.unknown += 1,
        }
        if number == header.keyframe
            && let Some(start) = start
        {
            past::start_history(model, header.start, &start.earlier, start.retention);
        }
    }
    omitted.is_truncated = lines.is_last_incomplete;
    Ok(omitted)
}

/// The lines of a segment, compressed or not.
struct Lines {
    reader: Box<dyn BufRead>,
    line: Vec<u8>,
    /// Whether the file ended within its last line, or within compressed data.
    is_last_incomplete: bool,
}

impl Lines {
    fn open(path: &Path) -> io::Result<Self> {
        let mut file = BufReader::new(File::open(path)?);
        let reader: Box<dyn BufRead> = if file.fill_buf()?.starts_with(&GZIP_MAGIC) {
            Box::new(BufReader::new(MultiGzDecoder::new(file).take(SEGMENT_BYTES_MAX)))
        } else {
            Box::new(file.take(SEGMENT_BYTES_MAX))
        };
        Ok(Self { reader, line: Vec::new(), is_last_incomplete: false })
    }

    /// Returns the next line that is not empty.
    fn next(&mut self) -> io::Result<Option<&[u8]>> {
        loop {
            self.line.clear();
            match self.reader.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut self.line) {
                Ok(0) => return Ok(None),
                Ok(_) => {}
                // The compressed file was cut off, which counts as an incomplete last line.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    self.is_last_incomplete = true;
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }
            self.is_last_incomplete = self.line.last() != Some(&b'\n');
            if self.line.iter().any(|byte| !byte.is_ascii_whitespace()) {
                return Ok(Some(&self.line));
            }
        }
    }
}

fn read_header(path: &Path) -> Result<Header, OpenError> {
    let mut lines = Lines::open(path)?;
    let first = lines.next().map(|line| line.map(<[u8]>::to_vec));
    let line = match first {
        Ok(Some(line)) => line,
        Ok(None) if lines.is_last_incomplete => return Err(OpenError::Truncated),
        Ok(None) => return Err(OpenError::Empty),
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => return Err(OpenError::NotARecording),
        Err(error) => return Err(error.into()),
    };
    shared_files::memory::require_for_tree(&line).map_err(|_| OpenError::NotARecording)?;
    let value: serde_json::Value = match serde_json::from_slice(&line) {
        Ok(value) => value,
        Err(_) if lines.is_last_incomplete && line.starts_with(br#"{"recording""#) => return Err(OpenError::Truncated),
        Err(_) => return Err(OpenError::NotARecording),
    };
    let Some(header) = value.get("recording") else { return Err(OpenError::NotARecording) };
    match header.get("format").and_then(serde_json::Value::as_u64) {
        Some(format) if format > u64::from(FORMAT) => {
            let version = header.get("version").and_then(serde_json::Value::as_str).unwrap_or("?").to_owned();
            Err(OpenError::Later { format, version })
        }
        _ => serde_json::from_value(header.clone()).map_err(|_| OpenError::NotARecording),
    }
}

fn read_index(path: &Path) -> Option<Index> {
    let mut lines = Lines::open(path).ok()?;
    lines.next().ok()??;
    let line: IndexLine = serde_json::from_slice(lines.next().ok()??).ok()?;
    Some(line.index)
}

/// Start of the newest segment in a directory.
pub(crate) fn newest_start(directory: &Path) -> Option<WallTime> {
    Some(Recording::open(directory).ok()?.segments.last()?.1.start)
}
