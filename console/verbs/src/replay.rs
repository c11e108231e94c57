//! `console record` and `console replay`: from the command line's flags to a recorder, or to a screen without agents.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use color_eyre::eyre::{Result, bail, eyre};
use console_config::configuration::Configuration;
use console_config::options::Options;
use console_platform::clock;
use console_recording::{Limits, Recording};
use console_terminal::main_loop::{self, Launch, RecordingSource};
use console_ui::messages::{Screen, Seek, SeekTo};
use shared_client::Settings;
use shared_time::WallTime;

/// Records until the process is asked to stop.
pub fn record(agents: &[Settings], options: &Options) -> Result<ExitCode> {
    let mut limits = Limits::default();
    if let Some(age) = &options.keep {
        limits.age = console_recording::parse_age(age).map_err(|error| eyre!("--keep: {error}"))?;
    }
    if let Some(size) = &options.size {
        limits.bytes = console_recording::parse_size(size).map_err(|error| eyre!("--size: {error}"))?;
    }
    let directory = options.recording.as_ref().map(PathBuf::from).or_else(console_recording::own_directory);
    let Some(directory) = directory else { bail!("no home directory: name a directory with --recording") };
    console_recording::record(agents, options.discover(), &directory, limits)?;
    Ok(ExitCode::SUCCESS)
}

/// Shows a recording.
pub fn replay(options: &Options) -> Result<ExitCode> {
    let path = match (options.arguments.as_slice(), &options.recording) {
        ([path], _) => PathBuf::from(path),
        ([], Some(path)) => PathBuf::from(path),
        ([], None) => {
            match console_recording::default_directories().into_iter().find(|path| Recording::open(path).is_ok()) {
                Some(path) => path,
                None => bail!("no recorder has run on this machine: name the directory or file of a recording"),
            }
        }
        _ => bail!("replay shows one recording"),
    };
    let failed = |error: console_recording::ReadError| eyre!("{}: {error}", path.display());
    let recording = Recording::open(&path).map_err(|error| eyre!("{}: {error}", path.display()))?;
    let end = Seek { to: SeekTo::End, screen: Screen::Overview, leaders: false };
    let last = recording.load(end).map_err(failed)?;
    let ended_at = last.history.ended_at().unwrap_or_else(|| recording.start());
    let (seek, loaded) = match &options.at {
        None => (end, last),
        Some(text) => {
            let at = start_time(text, recording.start(), ended_at)?;
            let seek = Seek { to: SeekTo::At(at), ..end };
            (seek, recording.load(seek).map_err(failed)?)
        }
    };
    let configuration = Configuration::load_or_default(options.config.as_deref())?;
    let mut launch = Launch::new(Vec::new(), options, &configuration).without_contexts();
    launch.read_only = true;
    launch.recording = RecordingSource::Replay { path, seek, loaded: Box::new(loaded) };
    main_loop::run(launch, None)?;
    Ok(ExitCode::SUCCESS)
}

/// The recordings of this machine, for a console that shows the present.
pub fn beside(options: &Options) -> RecordingSource {
    let directories = directories(options);
    if directories.is_empty() { RecordingSource::None } else { RecordingSource::Beside(directories) }
}

/// The directory that the options name, or those where recorders of this machine write.
pub fn directories(options: &Options) -> Vec<PathBuf> {
    match &options.recording {
        Some(directory) => vec![PathBuf::from(directory)],
        None => console_recording::default_directories().into_iter().filter(|path| has_files(path)).collect(),
    }
}

/// Whether the directory exists. It counts even if it may not be read, so that opening it shows the user the reason.
fn has_files(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|metadata| metadata.is_dir())
}

/// Parses `--at`: a time of day, a date and time, or an age before the end of the recording.
fn start_time(text: &str, start: WallTime, end: WallTime) -> Result<WallTime> {
    let age = console_recording::parse_age(text).ok().and_then(|age| i64::try_from(age.as_micros()).ok());
    let at = match age {
        Some(age_us) => Some(WallTime::from_micros(end.micros().saturating_sub(age_us))),
        None => clock::parse_local(text, end),
    };
    let Some(at) = at else {
        bail!("--at must be a time such as 02:25, 2026-12-24T02:25 or 30m, not {text:?}");
    };
    if at < start || at > end {
        let local = |at| clock::format_local(at);
        bail!("--at {text}: the recording covers {} to {}", local(start), local(end));
    }
    Ok(at)
}
