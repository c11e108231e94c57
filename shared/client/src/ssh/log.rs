//! The standard error of `ssh` and of its proxies, which is kept in a file.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

use shared_files::{Access, IfExists};

/// `ssh` logs a line for each connection that fails. A longer log is emptied.
const BYTES_MAX: u64 = 64 << 10;
/// The text with which the last line ends after a failed `ProxyJump` or `ProxyCommand`.
const JUMP_FAILED: &str = "UNKNOWN port 65535";
/// Lines that are only the consequence of an earlier line, which has the cause.
const CONSEQUENCES: [&str; 3] = [JUMP_FAILED, "kex_exchange_identification", "stdio forwarding failed"];
const KEY_CHANGED: &str = "REMOTE HOST IDENTIFICATION HAS CHANGED";
const KEY_REFUSED: &str = "Host key verification failed.";

#[derive(Debug)]
pub(super) struct Log(pub(super) PathBuf);

impl Log {
    pub(super) fn writer(&self) -> io::Result<File> {
        shared_files::create(&self.0, Access::Owner, IfExists::Append)
    }

    pub(super) fn clear(&self) -> io::Result<()> {
        self.writer()?.set_len(0)
    }

    /// The position of the next line.
    pub(super) fn end(&self) -> u64 {
        let bytes = fs::metadata(&self.0).map_or(0, |log| log.len());
        if bytes > BYTES_MAX && self.clear().is_ok() { 0 } else { bytes }
    }

    /// Copies the text from a position on, and returns its length.
    pub(super) fn copy_since(&self, position: u64, to: &mut impl io::Write) -> io::Result<u64> {
        let mut file = File::open(&self.0)?;
        file.seek(SeekFrom::Start(position))?;
        io::copy(&mut file.take(BYTES_MAX), to)
    }

    /// The line that explains the state of `ssh`, among those from a position on.
    pub(super) fn cause_since(&self, position: u64) -> Option<String> {
        let mut bytes = Vec::new();
        self.copy_since(position, &mut bytes).ok()?;
        Some(shared_text::format::clean(&cause(&String::from_utf8_lossy(&bytes))?).to_string())
    }
}

fn cause(log: &str) -> Option<String> {
    let mut lines = log.lines().map(|line| line.trim().trim_start_matches("ssh: ")).filter(|line| !line.is_empty());
    let last = lines.next_back()?;
    if last == KEY_REFUSED && log.contains(KEY_CHANGED) {
        return Some("the host key has changed: verify the new one, and remove the old one with ssh-keygen -R".into());
    }
    if !last.contains(JUMP_FAILED) {
        return Some(last.to_owned());
    }
    let earlier = lines.rfind(|line| !CONSEQUENCES.iter().any(|it| line.contains(it)));
    Some(format!("the jump failed: {}", earlier.unwrap_or(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_jump_names_its_cause() {
        let log = "me@jump: Permission denied (password).\r\nkex_exchange_identification: Connection closed by remote \
                   host\r\nConnection closed by UNKNOWN port 65535\r\n";
        assert_eq!(cause(log).as_deref(), Some("the jump failed: me@jump: Permission denied (password)."));
        assert_eq!(cause("a warning\nssh: no route\n").as_deref(), Some("no route"));
    }
}
