//! Replaces several files, or none of them.
//!
//! All new contents are written and synced beside their places first, and then renamed in order. A failure undoes the
//! renames in reverse order. A crash stops between two renames, so the caller orders them to be valid at each point.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use agent_runtime::atomic_file::sync_parent;
use shared_files::{Access, IfExists};
use shared_go::os::error_text;

use crate::service_user::User;

pub(super) enum Content {
    /// A file that only its owner may read.
    Private(String),
    Public(String),
    /// A symbolic link to this name in the same directory.
    Link(&'static str),
}

/// The new content of a path. A path may have several steps.
pub(super) type Step = (PathBuf, Content);

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("Error writing {}: {}; no file was changed", .0.display(), error_text(.1))]
    Undone(PathBuf, io::Error),
    #[error("Error writing {}: {}; the old files cannot be put back either, so retry the command", .0.display(), error_text(.1))]
    NotUndone(PathBuf, io::Error),
}

/// Takes all steps, and creates missing directories. New files and directories are given to `recipient`.
pub(super) fn commit(steps: &[Step], recipient: Option<&User>) -> Result<(), Error> {
    let files: Vec<_> = steps.iter().enumerate().map(|(number, step)| Replacement::new(number, step)).collect();
    let mut directories = Vec::new();
    let mut undo_log = Vec::new();
    let outcome = each(&files, |file| create_parents(file.path, recipient, &mut directories))
        .and_then(|()| each(&files, |file| file.stage(recipient)))
        .and_then(|()| each(&files, |file| file.rename(&mut undo_log)));
    let outcome = match outcome {
        Ok(()) => Ok(()),
        Err((path, cause)) if undo_log.iter().rev().try_for_each(Undo::run).is_ok() => Err(Error::Undone(path, cause)),
        Err((path, cause)) => return Err(Error::NotUndone(path, cause)),
    };
    // Errors are ignored: most of these names do not exist, and no program reads them.
    for file in &files {
        let _ = fs::remove_file(&file.staged);
        let _ = fs::remove_file(&file.backup);
    }
    if outcome.is_err() {
        for directory in directories.iter().rev() {
            let _ = fs::remove_dir(directory);
        }
    }
    outcome
}

fn each<'a>(
    files: &'a [Replacement<'a>],
    mut work: impl FnMut(&'a Replacement<'a>) -> io::Result<()>,
) -> Result<(), (PathBuf, io::Error)> {
    files.iter().try_for_each(|file| work(file).map_err(|cause| (file.path.to_owned(), cause)))
}

fn create_parents(path: &Path, recipient: Option<&User>, created: &mut Vec<PathBuf>) -> io::Result<()> {
    let is_missing = |parent: &&Path| !parent.as_os_str().is_empty() && !parent.exists();
    let Some(parent) = path.parent().filter(is_missing) else { return Ok(()) };
    create_parents(parent, recipient, created)?;
    shared_files::create_directory(parent, Access::Owner)?;
    created.push(parent.to_owned());
    recipient.map_or(Ok(()), |user| lchown(parent, Some(user.uid), Some(user.gid)))?;
    sync_parent(parent)
}

struct Replacement<'a> {
    path: &'a Path,
    content: &'a Content,
    staged: PathBuf,
    backup: PathBuf,
}

enum Undo<'a> {
    Restore(&'a Replacement<'a>),
    Remove(&'a Path),
}

impl<'a> Replacement<'a> {
    fn new(number: usize, (path, content): &'a Step) -> Self {
        let beside = |suffix: &str| {
            let mut name = path.as_os_str().to_owned();
            name.push(format!(".{number}.{suffix}"));
            PathBuf::from(name)
        };
        Self { path, content, staged: beside("new"), backup: beside("old") }
    }

    fn stage(&self, recipient: Option<&User>) -> io::Result<()> {
        if self.path.is_dir() {
            return Err(rustix::io::Errno::ISDIR.into());
        }
        // A killed command leaves these names behind. If one stays, its next use fails.
        let _ = fs::remove_file(&self.staged);
        let _ = fs::remove_file(&self.backup);
        let (text, access) = match self.content {
            Content::Private(text) => (text, Access::Owner),
            Content::Public(text) => (text, Access::Everyone),
            Content::Link(name) => return symlink(name, &self.staged),
        };
        let mut file = shared_files::create(&self.staged, access, IfExists::Fail)?;
        recipient.map_or(Ok(()), |user| fchown(&file, Some(user.uid), Some(user.gid)))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()
    }

    fn rename(&'a self, undo_log: &mut Vec<Undo<'a>>) -> io::Result<()> {
        if self.path.symlink_metadata().is_ok() {
            // Some file systems have no hard links, and Linux refuses one to another user's file.
            fs::hard_link(self.path, &self.backup).or_else(|_| fs::rename(self.path, &self.backup))?;
            undo_log.push(Undo::Restore(self));
            fs::rename(&self.staged, self.path)?;
        } else {
            fs::rename(&self.staged, self.path)?;
            undo_log.push(Undo::Remove(self.path));
        }
        sync_parent(self.path)
    }
}

impl Undo<'_> {
    fn run(&self) -> io::Result<()> {
        match self {
            Self::Restore(file) => fs::rename(&file.backup, file.path).and_then(|()| sync_parent(file.path)),
            Self::Remove(path) => fs::remove_file(path).and_then(|()| sync_parent(path)),
        }
    }
}
