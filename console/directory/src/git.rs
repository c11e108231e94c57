//! Finds the files of a directory that git ignores, and those that it has committed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

/// Git may hang in a filter or on a network file system. No file counts as committed then.
const GIT_TIME_MAX: Duration = Duration::from_secs(60);

/// Returns the given paths below `root` that git ignores. Neither the files nor git need exist: the image of a pipeline
/// may lack git. The result is empty if the whole directory is ignored, since then no clone has it.
pub(crate) fn ignored<'a>(root: &Path, paths: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let Ok(root) = root.canonicalize() else { return BTreeSet::new() };
    let top = root.ancestors().find(|folder| folder.join(".git").exists());
    let mut rules = Rules { top, by_folder: BTreeMap::new(), global: Gitignore::global().0 };
    if rules.ignore(&root, true) {
        return BTreeSet::new();
    }
    paths.filter(|path| rules.ignore(&root.join(path.trim_start_matches("./")), false)).collect()
}

struct Rules<'a> {
    /// The top of the work tree. A copy of a checkout has none.
    top: Option<&'a Path>,
    by_folder: BTreeMap<PathBuf, Gitignore>,
    global: Gitignore,
}

impl Rules<'_> {
    fn ignore(&mut self, path: &Path, is_folder: bool) -> bool {
        let top = self.top;
        for folder in path.ancestors().skip(1).take_while(|folder| top.is_none_or(|top| folder.starts_with(top))) {
            let rules = self.by_folder.entry(folder.to_owned()).or_insert_with(|| rules_of(folder));
            let found = rules.matched_path_or_any_parents(path, is_folder);
            if !found.is_none() {
                return found.is_ignore();
            }
        }
        let relative = top.and_then(|top| path.strip_prefix(top).ok()).filter(|path| !path.as_os_str().is_empty());
        relative.is_some_and(|path| self.global.matched_path_or_any_parents(path, is_folder).is_ignore())
    }
}

/// Like git, skips a missing file and an invalid line.
fn rules_of(folder: &Path) -> Gitignore {
    let mut builder = GitignoreBuilder::new(folder);
    for file in [".git/info/exclude", ".gitignore"].map(|name| folder.join(name)).iter().filter(|it| it.is_file()) {
        builder.add(file);
    }
    builder.build().unwrap_or_else(|_| Gitignore::empty())
}

/// The paths below `root` of the files that are as in the last commit. Empty without git, or outside a repository.
pub(crate) fn committed(root: &Path) -> BTreeSet<String> {
    let tracked = paths(root, &["ls-files", "-z"]);
    let changed = paths(root, &["diff", "HEAD", "--name-only", "--no-renames", "--relative", "-z"]);
    tracked.zip(changed).map(|(tracked, changed)| &tracked - &changed).unwrap_or_default()
}

fn paths(root: &Path, arguments: &[&str]) -> Option<BTreeSet<String>> {
    let mut git = Command::new("git");
    git.args(["-c", "core.fsmonitor=false", "--no-optional-locks", "-C"]).arg(root).args(arguments);
    let output = output_within(git, GIT_TIME_MAX)?;
    Some(String::from_utf8_lossy(&output).split_terminator('\0').map(str::to_owned).collect())
}

/// The output of a command that succeeds within `limit`. A slower one is killed.
fn output_within(mut command: Command, limit: Duration) -> Option<Vec<u8>> {
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().ok()?;
    let mut stdout = child.stdout.take()?;
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        let mut output = Vec::new();
        sender.send(stdout.read_to_end(&mut output).map(|_| output))
    });
    let output = receiver.recv_timeout(limit);
    if output.is_err() {
        child.kill().ok()?;
    }
    let has_succeeded = child.wait().ok()?.success();
    output.ok()?.ok().filter(|_| has_succeeded)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn command_that_fails_or_hangs_has_no_output() {
        let run = |script: &str, limit| {
            let mut shell = Command::new("sh");
            shell.args(["-c", script]);
            output_within(shell, limit)
        };
        assert_eq!(run("printf a", GIT_TIME_MAX), Some(b"a".to_vec()));
        assert_eq!(run("printf a; exit 1", GIT_TIME_MAX), None);
        assert_eq!(run("printf a; exec sleep 600", Duration::from_millis(50)), None);
    }
}
