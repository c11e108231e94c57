//! A small disk that a test can fill: a tmpfs that only this thread and its child processes see.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::thread::{UnshareFlags, unshare_unsafe};

static BLOCK: [u8; 64 << 10] = [1; 64 << 10];

pub(crate) struct SmallDisk {
    pub(crate) path: PathBuf,
}

impl SmallDisk {
    /// Mounts a disk of `mib` MiB at `path`, which is created.
    pub(crate) fn new(path: PathBuf, mib: u32) -> Self {
        super::reserve_core();
        mount(&path, mib).expect("a small disk needs root and `mount`");
        Self { path }
    }

    fn ballast(&self) -> PathBuf {
        self.path.join("ballast")
    }

    /// Fills the disk.
    pub(crate) fn fill(&self) {
        let mut file = File::options().append(true).create(true).open(self.ballast()).expect("a file");
        let full = std::iter::repeat_with(|| file.write_all(&BLOCK)).find_map(Result::err).expect("a disk has an end");
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    }

    /// Frees the space taken by [`SmallDisk::fill`].
    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.ballast()).expect("it was full");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A failure is ignored, because the kernel removes the disk with the last process that sees it.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn mount(path: &Path, mib: u32) -> Result<(), String> {
    std::fs::create_dir_all(path).map_err(|e| format!("{}: {e}", path.display()))?;
    // SAFETY: changes only the mounts that this thread sees, and no file descriptors.
    #[expect(unsafe_code, reason = "there is no other way to a namespace")]
    unsafe { unshare_unsafe(UnshareFlags::NEWNS) }.map_err(|e| format!("no mount namespace: {e}"))?;
    let run = |arguments: &[&str]| {
        let made = Command::new("mount").args(arguments).output().map_err(|e| format!("no `mount`: {e}"))?;
        if made.status.success() {
            Ok(())
        } else {
            Err(format!("`mount`: {}", String::from_utf8_lossy(&made.stderr).trim()))
        }
    };
    // Make the mounts private, or the new one would be visible outside of this namespace.
    run(&["--make-rprivate", "/"])?;
    run(&["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs", &path.to_string_lossy()])
}
