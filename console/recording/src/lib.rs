//! Recordings: what `console record` writes, and `console replay` and the live console read.
//!
//! A recording is a directory of segments of up to half an hour, one JSON object a line. The first line is a
//! [`Header`]. The next ones are the keyframe: messages that rebuild the state at the start, so that a segment can be
//! read without those before it. Then follow the messages as they arrived. Finished segments are compressed and have an
//! [`Index`] of their steps. Readers skip lines that they do not know. The format is in
//! `assets/docs/console-reference.md`.

mod check_changes;
mod keyframe;
mod reader;
mod recorder;
mod redact;
mod writer;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use console_platform::clock;
use console_ui::messages::Seek;
use console_ui::messages::field::{FIELDS_MAX, Field};
use console_ui::model::Model;
use console_ui::model::history::{LoadedSegment, Step};
use serde::{Deserialize, Serialize};
use shared_client::Settings;
use shared_i18n::t;
use shared_time::WallTime;

pub use reader::{OpenError, ReadError, Recording};
pub use recorder::{Recorder, record};
pub use redact::Redactor;
pub use writer::{Limits, Writer};

/// The format that this version writes, and the newest that it reads. New kinds of lines and new fields do not change
/// it.
pub const FORMAT: u32 = 1;
/// Directory of the recorder that runs as a service.
pub const SYSTEM_DIRECTORY: &str = "/var/lib/quorate-recorder";
const EXTENSION: &str = ".ndjson";
const PACKED_EXTENSION: &str = ".ndjson.gz";
/// The extension that is appended to a file's name while the file is being written.
const TEMPORARY_EXTENSION: &str = ".tmp";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeaderLine {
    pub recording: Header,
}

/// The first line of a segment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub format: u32,
    /// The version of the console that wrote the segment.
    pub version: String,
    pub start: WallTime,
    /// Addresses of the agents, without user names and passwords.
    #[serde(default)]
    pub agents: Vec<String>,
    /// Whether the previous segment ends where this one starts, so that nothing is missing between them.
    #[serde(default)]
    pub continues: bool,
    /// The number of lines in the keyframe that follows the header. The released format calls this field `picture`.
    #[serde(default, rename = "picture")]
    pub keyframe: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexLine {
    pub index: Index,
}

/// The second line of a finished segment, which lists its steps: the moments at which stepping through time stops.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub steps: Vec<Step>,
}

/// Directories where a recorder of this machine writes: the service, or one that the user started.
pub fn default_directories() -> Vec<PathBuf> {
    [Some(PathBuf::from(SYSTEM_DIRECTORY)), own_directory()].into_iter().flatten().collect()
}

/// Where `console record` writes by default.
pub fn own_directory() -> Option<PathBuf> {
    let dirs = directories::ProjectDirs::from("", "", "quorate")?;
    Some(dirs.state_dir().unwrap_or_else(|| dirs.data_local_dir()).join("recording"))
}

/// Loads the part of a recording that contains the moment `seek`. Uses the first of `paths` that holds a recording.
pub fn read(paths: &[PathBuf], seek: Seek) -> Result<LoadedSegment, ReadError> {
    let mut error = ReadError::NoRecorder;
    for path in paths {
        match Recording::open(path) {
            Ok(recording) => return recording.load(seek),
            Err(cause) => error = ReadError::Open { path: path.clone(), cause },
        }
    }
    Err(error)
}

/// The state at the end of the recording of the same cluster.
pub fn recorded_model(model: &Model, recordings: &[PathBuf]) -> Option<Model> {
    let recorded = recordings.iter().find_map(|path| Recording::open(path).ok()?.last_model().ok())?;
    (!model.cluster.raft.is_other_cluster(&recorded.cluster.raft.peers)).then_some(recorded)
}

/// The recorded status changes of these checks, newest first.
pub fn check_history(recordings: &[PathBuf], node: &str, checks: &[String]) -> Vec<Field> {
    let Some(recording) = recordings.iter().find_map(|path| Recording::open(path).ok()) else { return Vec::new() };
    let head = t!("status changes since {time}", time = clock::format_local(recording.start()));
    let changes = recording.check_changes(node, checks).into_iter().rev().take(FIELDS_MAX);
    let lines =
        changes.map(|(at, id, status)| Field::new("", format!("{}  {status:8}  {id}", clock::format_local(at))));
    std::iter::once(Field::new(t!("recorded"), head)).chain(lines).collect()
}

/// The files of a recording, oldest first.
fn segment_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_temporary = name.ends_with(&format!("{PACKED_EXTENSION}{TEMPORARY_EXTENSION}"));
        if is_temporary || name.ends_with(EXTENSION) || name.ends_with(PACKED_EXTENSION) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

/// The address of an agent without a user name and password.
fn public_address(agent: &Settings) -> String {
    agent.address.rsplit_once('@').map_or(agent.address.as_str(), |(_, host)| host).to_owned()
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitError {
    #[error("{0:?} is no duration, such as 7d, 12h or 90m")]
    Age(String),
    #[error("{0:?} is no size of at least 1M, such as 500M or 2G")]
    Size(String),
}

/// Parses a duration such as `7d`, `12h` or `90m`.
pub fn parse_age(text: &str) -> Result<Duration, LimitError> {
    let wrong = || LimitError::Age(text.to_owned());
    let unit = text.chars().last().ok_or_else(wrong)?;
    let seconds = match unit {
        'd' => 86_400,
        'h' => 3_600,
        'm' => 60,
        _ => return Err(wrong()),
    };
    let count: u64 = text[..text.len() - 1].parse().map_err(|_| wrong())?;
    let total = count.checked_mul(seconds).filter(|total| *total > 0).ok_or_else(wrong)?;
    Ok(Duration::from_secs(total))
}

/// Parses a size such as `500M` or `2G`.
pub fn parse_size(text: &str) -> Result<u64, LimitError> {
    let wrong = || LimitError::Size(text.to_owned());
    let unit = text.chars().last().ok_or_else(wrong)?;
    let factor = match unit {
        'M' => 1 << 20,
        'G' => 1 << 30,
        _ => return Err(wrong()),
    };
    let count: u64 = text[..text.len() - 1].parse().map_err(|_| wrong())?;
    count.checked_mul(factor).filter(|bytes| *bytes > 0).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_and_sizes_have_units() {
        assert_eq!(parse_age("7d"), Ok(Duration::from_secs(604_800)));
        assert_eq!(parse_age("90m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(parse_size("2G"), Ok(2 << 30));
        for wrong in ["", "7", "d", "0d", "-1h", "9x", "7é", "99999999999999999999d", "999999999999999999d"] {
            assert!(parse_age(wrong).is_err(), "{wrong}");
        }
        assert!(parse_size("0M").is_err() && parse_size("5").is_err() && parse_size("5K").is_err());
    }
}
