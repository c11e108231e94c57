//! Clock and disk faults: a library preloaded into each agent changes its wall clock and makes writes and syncs fail or
//! take longer. A file mapped by both processes controls it.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const SOURCE: &str = include_str!("shim.c");
const PAGE_BYTES: u64 = 4_096;

/// The fields of the page, 8 bytes each.
#[derive(Clone, Copy)]
enum Field {
    AheadMicros,
    SyncMicros,
    SyncErrno,
    WriteErrno,
    Refused,
}

pub(super) const EIO: i64 = 5;
pub(super) const ENOSPC: i64 = 28;

/// Builds the library with the C compiler that Rust needs anyway.
pub(super) fn make(dir: &Path) -> PathBuf {
    let source = dir.join("shim.c");
    let library = dir.join("shim.so");
    std::fs::write(&source, SOURCE).expect("a file");
    let mut compiler = Command::new("cc");
    compiler.args(["-O1", "-Wall", "-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl");
    let made = compiler.stdin(Stdio::null()).output().expect("a C compiler `cc`");
    assert!(made.status.success(), "cc: {}", String::from_utf8_lossy(&made.stderr));
    library
}

/// The control page of an agent. The page persists over the agent's restarts.
pub(super) struct Page {
    pub(super) path: PathBuf,
    file: File,
}

impl Page {
    pub(super) fn new(path: PathBuf) -> Self {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path).expect("a page");
        file.set_len(PAGE_BYTES).expect("room for a page");
        Self { path, file }
    }

    fn set(&self, field: Field, value: i64) {
        self.file.write_all_at(&value.to_ne_bytes(), field as u64 * 8).expect("a page is written");
    }

    pub(super) fn wall_clock_is_ahead_by(&self, micros: i64) {
        self.set(Field::AheadMicros, micros);
    }

    pub(super) fn syncs_take(&self, time: Duration) {
        self.set(Field::SyncMicros, i64::try_from(time.as_micros()).expect("a short time"));
    }

    /// Makes syncs fail with this error; 0 for none.
    pub(super) fn syncs_fail(&self, errno: i64) {
        self.set(Field::SyncErrno, errno);
    }

    /// Makes writes fail with this error; 0 for none.
    pub(super) fn writes_fail(&self, errno: i64) {
        self.set(Field::WriteErrno, errno);
    }

    pub(super) fn do_writes_fail(&self) -> bool {
        self.get(Field::WriteErrno) != 0
    }

    /// Returns the number of failed writes and syncs.
    pub(super) fn refused(&self) -> i64 {
        self.get(Field::Refused)
    }

    fn get(&self, field: Field) -> i64 {
        let mut bytes = [0; 8];
        self.file.read_exact_at(&mut bytes, field as u64 * 8).expect("a page is read");
        i64::from_ne_bytes(bytes)
    }
}
