//! Reads a pipe that a user gives in place of a file, such as `/dev/stdin` or `<(command)`, although it yields each byte
//! only once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::input::read_stream;
use crate::memory;

/// The last contents of a pipe; `None` before its first read.
type Contents = Arc<Mutex<Option<Vec<u8>>>>;

/// The pipes of settings. Like its descriptors, they belong to the process.
static SETTINGS: Mutex<BTreeMap<PathBuf, Contents>> = Mutex::new(BTreeMap::new());

#[cfg(unix)]
pub fn is_pipe(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt;
    path.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo())
}

#[cfg(not(unix))]
pub fn is_pipe(_: &Path) -> bool {
    false
}

pub fn is_file_or_pipe(path: &Path) -> bool {
    path.is_file() || is_pipe(path)
}

/// Reads a pipe of settings. Only the first read waits for a writer. A later one returns the last contents, unless a
/// writer has new ones, so that a token or a configuration does not turn into an empty one.
pub(crate) fn read_settings(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let contents = SETTINGS.lock().unwrap_or_else(PoisonError::into_inner).entry(path.to_owned()).or_default().clone();
    // The pipe's own lock is held while reading, or two threads would each get a part.
    let mut last = contents.lock().unwrap_or_else(PoisonError::into_inner);
    let pipe = if last.is_some() { open_without_writer(path) } else { File::open(path) };
    let bytes = read_stream(pipe?, bytes_max)?;
    let last = last.get_or_insert_default();
    if !bytes.is_empty() {
        *last = bytes;
    }
    Ok(last.clone())
}

/// Opens a pipe at once. Reads wait for a writer that has it open, and find its end otherwise.
#[cfg(unix)]
fn open_without_writer(path: &Path) -> io::Result<File> {
    use rustix::fs::{Mode, OFlags, fcntl_setfl, open};
    let pipe = open(path, OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?;
    fcntl_setfl(&pipe, OFlags::empty())?;
    Ok(pipe.into())
}

#[cfg(not(unix))]
fn open_without_writer(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// A file or pipe that is read twice. The bytes of a pipe are kept in memory, so that no secret reaches a disk.
pub struct Rereadable {
    file: File,
    /// `None` for a file that can be rewound.
    kept: Option<Vec<u8>>,
}

impl Rereadable {
    pub fn new(mut file: File) -> Self {
        let kept = file.stream_position().is_err().then(Vec::new);
        Self { file, kept }
    }

    /// Returns the whole input from its start.
    pub fn reread(mut self) -> io::Result<impl Read> {
        if self.kept.is_none() {
            self.file.rewind()?;
        }
        Ok(Cursor::new(self.kept.unwrap_or_default()).chain(self.file))
    }
}

impl Read for Rereadable {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let length = self.file.read(into)?;
        if let Some(kept) = &mut self.kept {
            // A growing vector has its old and its doubled buffer for a moment.
            if memory::require(3 * kept.len() as u64).is_err() {
                return Err(io::Error::other("the pipe has more than fits into memory: save it to a file"));
            }
            kept.extend_from_slice(&into[..length]);
        }
        Ok(length)
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::Write;
    use std::os::fd::OwnedFd;

    use rustix::fs::{CWD, Mode, mkfifoat};

    use super::*;
    use crate::input::read_text;

    #[test]
    fn a_pipe_of_settings_keeps_its_contents_until_a_writer_has_new_ones() {
        let directory = crate::temporary_directory("files-").unwrap();
        let path = directory.path().join("token");
        mkfifoat(CWD, &path, Mode::RWXU).unwrap();
        let read = || read_text(&path, 100).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| std::fs::write(&path, "first").unwrap());
            assert_eq!([read(), read()], ["first"; 2]);
        });
        // Another reader keeps the written bytes in the pipe.
        let _reader = open_without_writer(&path).unwrap();
        std::fs::write(&path, "second").unwrap();
        assert_eq!([read(), read()], ["second"; 2]);
    }

    #[test]
    fn a_file_and_a_pipe_are_reread_whole_wherever_the_first_read_stopped() {
        for length in 0..=3 {
            let (pipe, mut writer) = io::pipe().unwrap();
            writer.write_all(b"abc").unwrap();
            drop(writer);
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(b"abc").and_then(|()| file.rewind()).unwrap();
            for mut input in [file, OwnedFd::from(pipe).into()].map(Rereadable::new) {
                input.read_exact(&mut vec![0; length]).unwrap();
                assert_eq!(io::read_to_string(input.reread().unwrap()).unwrap(), "abc");
            }
        }
    }
}
