//! The registrations of requests on disk, for the next start of the agent: `registrations` in the data directory.
//!
//! The file holds the lines of `record`, followed by preallocated zeros: a change is one write and one sync of blocks
//! that exist already. It is rewritten when most lines are obsolete. Called by `registry`; blocks on the disk.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use agent_runtime::atomic_file::{self, ReplaceError, replace_with};
use shared_files::Access;

use super::record::{self, LINE_BYTES_MAX, Registrations};
use super::salvage;

pub(super) const NAME: &str = "registrations";

const PREALLOCATED_BYTES: usize = 256 * 1024;

/// The allowance for obsolete lines. The journal is rewritten when it is longer than twice its length after the last
/// rewrite, plus this many bytes.
const OBSOLETE_BYTES_MAX: u64 = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Journal {
    path: PathBuf,
    /// The open journal; `None` if there is no file yet or its contents are uncertain. The next change then rewrites
    /// the file.
    file: Option<File>,
    /// The position after the last line.
    end: u64,
    /// The position after the preallocated zeros.
    size: u64,
    /// `end` after the last rewrite.
    rewritten_end: u64,
}

/// The contents of a journal.
#[derive(Debug, Default)]
pub(super) struct Recovered {
    pub(super) registrations: Registrations,
    /// A warning for each kind of damage that was found.
    pub(super) warnings: Vec<String>,
}

impl Journal {
    /// Creates the handle for the journal of a data directory, without touching the disk.
    pub(super) fn new(data_dir: &Path) -> Self {
        Self { path: data_dir.join(NAME), file: None, end: 0, size: 0, rewritten_end: 0 }
    }

    /// Reads the file. If lines are damaged, takes the others, keeps a copy as `registrations.bad`, and rewrites the
    /// file with the next change.
    pub(super) fn open(&mut self) -> Recovered {
        let mut recovered = Recovered::default();
        match self.read(&mut recovered.registrations) {
            Ok(damages) if damages.is_empty() => {}
            Ok(damages) => {
                self.file = None;
                recovered.warnings.push(copy_damaged(&self.path, &damages));
            }
            Err(problem) if problem.kind() == io::ErrorKind::NotFound => {}
            Err(problem) => {
                self.file = None;
                let bad = self.path.with_extension("bad");
                let renamed = match fs::rename(&self.path, &bad) {
                    Ok(()) => format!("the file was renamed to {}", bad.display()),
                    Err(problem) => format!("the file cannot be renamed: {problem}"),
                };
                let warning = format!("failed to read all of {}: {problem}; {renamed}", self.path.display());
                recovered.warnings.push(warning);
            }
        }
        recovered
    }

    /// Applies the journal's lines to `registrations`. Returns a description of each damaged line.
    fn read(&mut self, registrations: &mut Registrations) -> io::Result<Vec<String>> {
        let file = OpenOptions::new().read(true).write(true).open(&self.path)?;
        let mut damages = Vec::new();
        let mut reader = BufReader::new(&file);
        let mut line = Vec::new();
        let mut at = 0;
        loop {
            line.clear();
            let length = io::Read::take(&mut reader, LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)? as u64;
            if length == 0 {
                break;
            }
            let is_preallocated = line.iter().all(|byte| *byte == 0);
            if !is_preallocated {
                match registrations.apply_line(&line) {
                    Ok(()) if line.ends_with(b"\n") => self.end = at + length,
                    Ok(()) => damages.push(format!("at byte {at}: the line feed is missing")),
                    Err(why) => {
                        damages.push(format!("at byte {at}: {why}"));
                        // A lost disk page reads as zeros, which no valid line contains. A valid line may follow them,
                        // so try the text after the last zero.
                        let after_zeros = line.rsplit(|byte| *byte == 0).next().unwrap_or_default();
                        let _ = registrations.apply_line(after_zeros);
                        // A torn line was never acknowledged, unlike a whole one that was damaged later.
                        let is_whole = line.ends_with(b"\n") && after_zeros.len() == line.len();
                        if is_whole {
                            add_placeholders(&line, registrations);
                        }
                    }
                }
            }
            at += length;
        }
        (self.size, self.rewritten_end) = (at, self.end);
        self.file = Some(file);
        Ok(damages)
    }

    /// Appends `lines` to the journal and syncs them. After an error, none of them is in the journal. If the file must
    /// be rewritten, `all` is called for the lines of everything that was registered before.
    pub(super) fn append(&mut self, lines: &[u8], all: impl FnOnce() -> Vec<u8>) -> io::Result<()> {
        if self.file.is_none() {
            return self.rewrite(&[all().as_slice(), lines].concat());
        }
        if self.end > self.rewritten_end.saturating_mul(2).saturating_add(OBSOLETE_BYTES_MAX) {
            match self.rewrite(&[all().as_slice(), lines].concat()) {
                Ok(()) => return Ok(()),
                // A failed rewrite is not fatal: the old file is valid, only longer. The next try comes when it has
                // grown as much again.
                Err(problem) => {
                    self.rewritten_end = self.end;
                    tracing::warn!(target: "agent", error = %problem, "failed to compact {}, appending to it", self.path.display());
                }
            }
        }
        self.reserve(self.end + lines.len() as u64)?;
        let Some(file) = &self.file else { return Err(io::ErrorKind::NotFound.into()) };
        if let Err(problem) = file.write_all_at(lines, self.end).and_then(|()| file.sync_data()) {
            self.discard_tail();
            return Err(problem);
        }
        self.end += lines.len() as u64;
        Ok(())
    }

    /// Truncates the file after a failed write, which may have reached the disk in part. The next change rewrites it.
    fn discard_tail(&mut self) {
        let Some(file) = self.file.take() else { return };
        if let Err(problem) = file.set_len(self.end).and_then(|()| file.sync_all()) {
            tracing::error!(
                target: "agent",
                error = %problem,
                "failed to truncate {}; rejected registrations may remain in it until the next rewrite",
                self.path.display()
            );
        }
    }

    /// Makes the next change rewrite the whole journal. Call this when a change has taken effect but could not be
    /// written.
    pub(super) fn mark_stale(&mut self) {
        self.file = None;
    }

    /// Preallocates zeros up to `end` and beyond. After an error the file has at worst some additional zeros.
    fn reserve(&mut self, end: u64) -> io::Result<()> {
        if end <= self.size {
            return Ok(());
        }
        let Some(file) = &self.file else { return Ok(()) };
        let size = end + PREALLOCATED_BYTES as u64;
        write_zeros(file, self.size, size)?;
        self.size = size;
        Ok(())
    }

    /// Replaces the journal's contents by `lines`. After an error the old contents remain, unless the new file had
    /// already been renamed into place.
    pub(super) fn rewrite(&mut self, lines: &[u8]) -> io::Result<()> {
        let header = record::header();
        let end = (header.len() + lines.len()) as u64;
        let size = end + PREALLOCATED_BYTES as u64;
        // Only the owner may read the journal, because the headers of HTTP checks may be secret.
        let options = atomic_file::Options { access: Access::Owner, is_synced: true };
        let replaced = replace_with(&self.path, options, |file| {
            file.write_all(&header)?;
            file.write_all(lines)?;
            write_zeros(file, end, size)
        });
        match replaced {
            Ok(file) => {
                self.file = Some(file);
                (self.end, self.size, self.rewritten_end) = (end, size, end);
                Ok(())
            }
            Err(ReplaceError { is_replaced, source }) => {
                if is_replaced {
                    // The rename has happened, so the open handle refers to the replaced file and must not be written.
                    self.file = None;
                }
                Err(source)
            }
        }
    }
}

/// Gives each unknown check of a damaged line a placeholder.
fn add_placeholders(line: &[u8], registrations: &mut Registrations) {
    for mut check in salvage::from_line(line) {
        check.notes = format!("{NAME}.bad in the data directory: its line is damaged");
        registrations.checks.entry(check.id.clone()).or_insert(check);
    }
}

fn write_zeros(file: &File, from: u64, to: u64) -> io::Result<()> {
    let block = vec![0; PREALLOCATED_BYTES];
    let mut at = from;
    while at < to {
        let length = block.len().min(usize::try_from(to - at).unwrap_or(usize::MAX));
        file.write_all_at(&block[..length], at)?;
        at += length as u64;
    }
    Ok(())
}

/// Copies a damaged journal for the operator and returns the warning.
fn copy_damaged(path: &Path, damages: &[String]) -> String {
    let bad = path.with_extension("bad");
    let count = damages.len();
    let first = damages.first().map(String::as_str).unwrap_or_default();
    let warning = format!("skipped {count} damaged lines in {}, the first {first}", path.display());
    match fs::copy(path, &bad) {
        Ok(_) => format!("{warning}; the damaged file was copied to {}", bad.display()),
        Err(problem) => format!("{warning}; the damaged file cannot be copied: {problem}"),
    }
}

#[cfg(test)]
mod tests {
    use agent_config::service_definition::ServiceDefinition;
    use agent_store::command::ServiceFields;

    use super::super::record::RecordRef;
    use super::*;

    fn line(id: &str) -> Vec<u8> {
        let service = ServiceFields { id: id.to_owned(), name: "web".to_owned(), ..ServiceFields::default() };
        let mut line = Vec::new();
        let service = ServiceDefinition { fields: service, ..ServiceDefinition::default() };
        record::append_line(&RecordRef { services: vec![(&service).into()], ..RecordRef::default() }, &mut line);
        line
    }

    fn ids(recovered: &Recovered) -> Vec<&str> {
        recovered.registrations.services.keys().map(String::as_str).collect()
    }

    fn reopen(dir: &Path) -> (Journal, Recovered) {
        let mut journal = Journal::new(dir);
        let recovered = journal.open();
        (journal, recovered)
    }

    #[test]
    fn a_reopened_journal_has_its_lines_and_takes_more() {
        let dir = tempfile::tempdir().expect("a directory");
        let (mut journal, recovered) = reopen(dir.path());
        assert!(ids(&recovered).is_empty() && recovered.warnings.is_empty());
        assert!(!dir.path().join(NAME).exists(), "no file before the first change");
        journal.append(&line("a"), Vec::new).expect("written");
        journal.append(&line("b"), || panic!("no rewrite")).expect("written");
        let (mut journal, recovered) = reopen(dir.path());
        assert_eq!((ids(&recovered), recovered.warnings.len()), (vec!["a", "b"], 0));
        journal.append(&line("c"), || panic!("no rewrite")).expect("written");
        assert_eq!(ids(&reopen(dir.path()).1), ["a", "b", "c"]);
    }

    #[test]
    fn a_long_journal_is_rewritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut journal = Journal::new(dir.path());
        let all = || line("all of before");
        let many = line("a").repeat(PREALLOCATED_BYTES / 100);
        let mut longest = 0;
        for _ in 0..64 {
            journal.append(&many, all).expect("written");
            longest = longest.max(journal.end);
        }
        let room = OBSOLETE_BYTES_MAX + 4 * many.len() as u64;
        assert!(longest > OBSOLETE_BYTES_MAX && longest <= room, "{longest}");
        assert_eq!(ids(&reopen(dir.path()).1), ["a", "all of before"]);
    }

    /// A line can be torn by a kill during a write, or by a power failure, which may lose a page and keep the next one.
    #[test]
    fn a_torn_line_is_skipped_with_a_warning_and_a_copy_of_the_file() {
        let whole = line("torn");
        for length in 1..whole.len() {
            let dir = tempfile::tempdir().expect("a directory");
            let mut journal = Journal::new(dir.path());
            journal.append(&line("a"), Vec::new).expect("written");
            let file = journal.file.as_ref().expect("open");
            file.write_all_at(&whole[..length], journal.end).expect("written");
            file.write_all_at(&line("behind"), journal.end + 8192).expect("written");
            let (mut journal, recovered) = reopen(dir.path());
            assert_eq!(ids(&recovered), ["a", "behind"], "{length}");
            assert_eq!(recovered.warnings.len(), 1, "{:?}", recovered.warnings);
            assert!(dir.path().join("registrations.bad").exists());
            journal.append(&line("b"), || line("a")).expect("written");
            let (_, recovered) = reopen(dir.path());
            assert_eq!((ids(&recovered), recovered.warnings.len()), (vec!["a", "b"], 0));
        }
    }

    #[test]
    fn a_failed_write_keeps_the_old_lines_and_the_next_one_may_succeed() {
        let dir = tempfile::tempdir().expect("a directory");
        let obstacle = dir.path().join("registrations.tmp");
        let mut journal = Journal::new(dir.path());
        journal.append(&line("a"), Vec::new).expect("written");
        journal.file = Some(File::open(dir.path().join(NAME)).expect("open, for reading only"));
        journal.append(&line("b"), Vec::new).expect_err("read-only");
        assert_eq!(ids(&reopen(dir.path()).1), ["a"]);
        fs::create_dir(&obstacle).expect("in the way of a rewrite");
        journal.append(&line("b"), || line("a")).expect_err("it cannot be rewritten");
        assert_eq!(ids(&reopen(dir.path()).1), ["a"]);
        fs::remove_dir(&obstacle).expect("out of the way");
        journal.append(&line("b"), || line("a")).expect("written");
        assert_eq!(ids(&reopen(dir.path()).1), ["a", "b"]);
        // Grow the journal enough for a rewrite and make that fail: the change must then be appended to the old file.
        journal.append(&line("c").repeat(20_000), Vec::new).expect("written");
        fs::create_dir(&obstacle).expect("in the way of a rewrite");
        journal.append(&line("d"), || line("a")).expect("appended");
        assert_eq!(ids(&reopen(dir.path()).1), ["a", "b", "c", "d"]);
    }
}
