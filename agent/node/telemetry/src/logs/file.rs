//! A log file with Consul's names: `consul.log` becomes `consul-TIME.log` by size and age, and the oldest are removed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_runtime::clock;
use shared_files::{Access, IfExists};
use shared_time::Moment;

const NAME: &str = "consul.log";
/// The length of the time, in nanoseconds, in the name of an older file.
const TIME_DIGITS: usize = 19;
const AGE_MAX: Duration = Duration::from_secs(24 * 3_600);

#[derive(Clone, Debug)]
pub struct FileSettings {
    /// The path of the log file, or of its folder if it ends with a slash. Rotated files get a timestamp in their
    /// names.
    pub path: PathBuf,
    /// The size at which a new file is started; 0 disables rotation by size.
    pub bytes_max: u64,
    /// The age at which a new file is started; zero selects [`AGE_MAX`].
    pub age_max: Duration,
    /// How many rotated files to keep: 0 keeps all, and a negative number keeps none.
    pub archives_max: i64,
    /// Permissions of a new file, before the umask.
    pub mode: u32,
}

pub struct LogFile {
    settings: FileSettings,
    directory: PathBuf,
    /// The stem and the extension of the log file's name.
    name: (String, String),
    current: PathBuf,
    file: File,
    bytes: u64,
    opened_at: Moment,
    /// How old the current file already was when it was opened.
    age_when_opened: Duration,
    /// Whether the path is a device, a pipe, or a link such as `/dev/stdout`, which a rotation must not rename.
    is_stream: bool,
    /// Whether the file is standard output or error, which the agent's own log shares.
    is_standard: bool,
}

impl LogFile {
    pub fn open(settings: FileSettings) -> io::Result<Self> {
        let (directory, name) = split(&settings.path);
        let names_folder = is_folder(&settings.path) || settings.path.is_dir();
        let current =
            if names_folder { directory.join(format!("{}.{}", name.0, name.1)) } else { settings.path.clone() };
        let standard = standard_stream(&current);
        let is_standard = standard.is_some();
        let file = standard.map_or_else(|| create(&current, settings.mode), Ok)?;
        let metadata = file.metadata()?;
        let age_when_opened = metadata.created().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
        let is_device_link = current.is_symlink() && current.starts_with("/dev");
        let log = Self {
            is_standard,
            is_stream: is_standard || is_device_link || !metadata.is_file(),
            settings,
            directory,
            name,
            current,
            file,
            bytes: metadata.len(),
            opened_at: clock::now(),
            age_when_opened,
        };
        // Remove old files at the start too. An agent that restarts more often than it rotates would otherwise never
        // remove any.
        log.remove_oldest();
        Ok(log)
    }

    pub fn write(&mut self, line: &str) -> io::Result<()> {
        // If the rotation fails, keep writing to the old file.
        if !self.is_stream
            && self.is_full()
            && let Ok(file) = self.rotate()
        {
            (self.file, self.bytes, self.opened_at) = (file, 0, clock::now());
            self.age_when_opened = Duration::ZERO;
            self.remove_oldest();
        }
        let line = format!("{line}\n");
        // Hold the lock of standard output, because a pipe would interleave the parts of long lines from two writers.
        let _turn = self.is_standard.then(|| io::stdout().lock());
        let written = self.file.write_all(line.as_bytes());
        match written {
            Ok(()) => self.bytes += line.len() as u64,
            Err(_) if self.is_stream => {}
            // Cut off a partly written line so that it does not precede the next one, unless another program has
            // changed the file.
            Err(_) if (self.bytes..self.bytes + line.len() as u64).contains(&self.file.metadata()?.len()) => {
                self.file.set_len(self.bytes)?
            }
            Err(_) => {}
        }
        written
    }

    /// Whether another program has renamed or removed the current file.
    pub fn was_moved(&self) -> bool {
        let inode = |metadata: io::Result<fs::Metadata>| metadata.ok().map(|metadata| metadata.ino());
        inode(self.current.metadata()) != inode(self.file.metadata())
    }

    /// Renames the current file to a name with its timestamp, and returns a new file.
    fn rotate(&self) -> io::Result<File> {
        let (stem, extension) = &self.name;
        let older = self.directory.join(format!("{stem}-{:0TIME_DIGITS$}.{extension}", clock::wall().micros() * 1_000));
        match fs::rename(&self.current, older) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => create(&self.current, self.settings.mode),
        }
    }

    fn is_full(&self) -> bool {
        let age_max = if self.settings.age_max.is_zero() { AGE_MAX } else { self.settings.age_max };
        let is_large = self.settings.bytes_max > 0 && self.bytes >= self.settings.bytes_max;
        is_large || self.age_when_opened + clock::now().since(self.opened_at) >= age_max
    }

    fn remove_oldest(&self) {
        if self.settings.archives_max == 0 || self.is_stream {
            return;
        }
        let before = format!("{}-", self.name.0);
        let after = format!(".{}", self.name.1);
        let time = |name: &str| rotation_time(name.strip_prefix(&before)?.strip_suffix(&after)?);
        let files = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let mut files: Vec<(i64, PathBuf)> =
            files.filter_map(|file| Some((time(file.file_name().to_str()?)?, file.path()))).collect();
        files.sort_unstable();
        let kept = usize::try_from(self.settings.archives_max).unwrap_or(0);
        for (_, path) in files.iter().rev().skip(kept) {
            // A failed removal is ignored, and tried again at the next rotation.
            let _ = fs::remove_file(path);
        }
    }
}

/// Parses the timestamp in the name of a rotated file. Accepts only what a rotation writes, here or in Consul, so that
/// an operator's file such as `audit-2025.json` is never removed.
fn rotation_time(digits: &str) -> Option<i64> {
    let is_time = digits.len() == TIME_DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_time { digits.parse().ok() } else { None }
}

/// Returns the already open standard output or error if a link such as `/dev/stdout` leads to it. Opening the path
/// again would fail for a socket or another user's pipe.
fn standard_stream(path: &Path) -> Option<File> {
    if !path.is_symlink() {
        return None;
    }
    let target = path.metadata().ok()?;
    let is_target = |file: &File| file.metadata().is_ok_and(|it| (it.dev(), it.ino()) == (target.dev(), target.ino()));
    let streams = [io::stdout().as_fd().try_clone_to_owned(), io::stderr().as_fd().try_clone_to_owned()];
    streams.into_iter().flatten().map(File::from).find(is_target)
}

/// The folder of the log files, and the stem and the extension of their names.
fn split(path: &Path) -> (PathBuf, (String, String)) {
    let (directory, name) = match path.file_name().and_then(|name| name.to_str()) {
        Some(name) if !is_folder(path) => (path.parent().unwrap_or(Path::new("")), name),
        _ => (path, NAME),
    };
    let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
    let (stem, extension) = name.rsplit_once('.').unwrap_or((name, "log"));
    (directory.to_owned(), (stem.to_owned(), extension.to_owned()))
}

fn is_folder(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(b"/")
}

fn create(path: &Path, mode: u32) -> io::Result<File> {
    let file = shared_files::create(path, Access::Mode(mode), IfExists::Append);
    file.map_err(|error| {
        let text = shared_go::os::error_text(&error);
        io::Error::new(error.kind(), format!("open {}: {text}", path.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(directory: &Path) -> Vec<String> {
        let files = fs::read_dir(directory).expect("a folder").flatten();
        let mut names: Vec<_> = files.map(|file| file.file_name().into_string().expect("UTF-8")).collect();
        names.sort();
        names
    }

    #[test]
    fn names_are_those_of_consul() {
        let check = |path: &str, directory: &str, before: &str, after: &str| {
            assert_eq!(split(Path::new(path)), (directory.into(), (before.to_owned(), after.to_owned())), "{path}");
        };
        check("/var/log/", "/var/log/", "consul", "log");
        check("/var/log/agent", "/var/log", "agent", "log");
        check("my.txt", ".", "my", "txt");
    }

    #[test]
    fn a_full_file_is_followed_by_a_new_one_and_the_oldest_are_removed() {
        for (archives_max, expected) in [(0, 5), (2, 3), (-1, 1)] {
            let folder = tempfile::tempdir().expect("a folder");
            fs::write(folder.path().join("x-notes.log"), "").expect("another file");
            let path = folder.path().join("x.log");
            let settings = FileSettings { path, bytes_max: 10, age_max: Duration::ZERO, archives_max, mode: 0o640 };
            let mut log = LogFile::open(settings).expect("a log file");
            for n in 0..10 {
                log.write(&format!("line {n}")).expect("written");
                std::thread::sleep(Duration::from_micros(5));
            }
            let names = names(folder.path());
            assert_eq!((names.len(), &*names[expected - 1]), (expected + 1, "x-notes.log"));
            let newest = fs::read_to_string(folder.path().join("x.log")).expect("text");
            assert_eq!(newest, "line 8\nline 9\n", "{archives_max}");
        }
    }

    #[test]
    fn only_the_oldest_rotated_files_of_both_programs_are_removed_at_the_start() {
        let folder = tempfile::tempdir().expect("a folder");
        let kept = [
            "x-+700000000000000123.log",
            "x-1700000000.log",
            "x-1700000000000000123.log.gz",
            "x-1700000003000000123.log",
            "x-2025.log",
            "x-20251231.log",
            "x-9999999999999999999.log",
            "x.log",
        ];
        for name in kept.iter().chain(&["x-1700000001000000123.log", "x-1700000002000000000.log"]) {
            fs::write(folder.path().join(name), "").expect("an old file");
        }
        let path = folder.path().join("x.log");
        LogFile::open(FileSettings { path, bytes_max: 0, age_max: Duration::ZERO, archives_max: 1, mode: 0o640 })
            .expect("opened");
        assert_eq!(names(folder.path()), kept);
    }

    #[test]
    fn a_restart_continues_the_current_file_up_to_its_size() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("x");
        let settings =
            FileSettings { path: path.clone(), bytes_max: 4, age_max: Duration::ZERO, archives_max: 0, mode: 0o640 };
        for (line, expected) in [("a", "a\n"), ("b", "a\nb\n"), ("c", "c\n")] {
            LogFile::open(settings.clone()).expect("opened").write(line).expect("written");
            assert_eq!(fs::read_to_string(&path).expect("text"), expected);
        }
    }

    #[test]
    fn a_missing_folder_is_named() {
        let path = PathBuf::from("/nonexistent/x.log");
        let settings = FileSettings { path, bytes_max: 0, age_max: Duration::ZERO, archives_max: 0, mode: 0o640 };
        let error = LogFile::open(settings).err().expect("no folder").to_string();
        assert!(
            error.starts_with("open /nonexistent/x.log") && error.ends_with(": no such file or directory"),
            "{error}"
        );
    }
}
