//! Answers the questions of an `ssh` that has no terminal, as its `SSH_ASKPASS`.
//!
//! `ssh` offers an empty password if that program fails or cannot start, and hosts ban clients for that. A script could
//! not start from a directory mounted `noexec`, so the program is this one, by a link with a name of its own.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;

const LINK_NAME: &str = "quorate-askpass";

/// The path of this program, read at the start: after an upgrade the system would name the deleted file.
static PROGRAM: OnceLock<PathBuf> = OnceLock::new();

/// Returns the exit code if `ssh` has started this process. A program that uses `ssh://` calls this first.
pub fn answer_ssh_prompt() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    if !Path::new(&arguments.next()?).ends_with(LINK_NAME) {
        let program = std::env::current_exe().ok()?;
        PROGRAM.get_or_init(|| program);
        return None;
    }
    let prompt = arguments.next().unwrap_or_default();
    let prompt = prompt.to_string_lossy();
    let is_notice = std::env::var_os("SSH_ASKPASS_PROMPT").is_some_and(|kind| kind == "none");
    // A prompt for a passphrase is harmless: without an answer, `ssh` tries its next key.
    if !is_notice && !prompt.contains("passphrase") {
        let question = prompt.lines().next().unwrap_or_default();
        let advice = "use a key, and accept the host key beforehand";
        let _ = writeln!(io::stderr(), "it asks \"{question}\", and only the first login can ask: {advice}");
        end_parent();
    }
    Some(ExitCode::FAILURE)
}

/// Creates the link to this program in a private directory, and returns it. Fails unless `ssh` can run it.
#[cfg(unix)]
pub(super) fn link(directory: &Path) -> io::Result<PathBuf> {
    let link = directory.join(LINK_NAME);
    let program = PROGRAM.get().ok_or_else(|| io::Error::other("the path of this binary is unknown"))?;
    if !link.is_symlink() {
        std::os::unix::fs::symlink(program, &link)?;
    }
    rustix::fs::access(&link, rustix::fs::Access::EXEC_OK)
        .map_err(|error| io::Error::other(format!("it needs {} to answer prompts: {error}", program.display())))?;
    Ok(link)
}

/// Ends the `ssh` that started this process, because it would send any answer to the host as a wrong password.
fn end_parent() {
    #[cfg(unix)]
    if let Some(ssh) = rustix::process::getppid().filter(|parent| !parent.is_init()) {
        let _ = rustix::process::kill_process(ssh, rustix::process::Signal::TERM);
    }
}
