//! `data set-aside`: empties `raft/` of a stopped server, so that it starts without state.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::error::{Error, unusable};
use crate::raft_dir::{RaftDir, rename};
use crate::{lock, read_format};

/// Moves the Raft data of Quorate and of Consul to `raft/set-aside`, and returns the folders that have received files.
/// The caller is the directory's owner. After a failure it can be repeated.
pub fn set_all_raft_data_aside(data_dir: &Path) -> Result<Vec<PathBuf>, Error> {
    if matches!(data_dir.try_exists(), Ok(false)) {
        return Ok(Vec::new());
    }
    let raft = RaftDir::of(data_dir);
    let _lock = lock(data_dir)?;
    read_format(data_dir)?;
    raft.check_consul_stopped()?;
    set_raft_data_aside(data_dir)
}

/// Like [`set_all_raft_data_aside`], for the agent that holds the directory's lock.
pub fn set_raft_data_aside(data_dir: &Path) -> Result<Vec<PathBuf>, Error> {
    move_all(&RaftDir::of(data_dir)).map_err(|source| unusable(data_dir, "set its Raft data aside", source))
}

fn move_all(raft: &RaftDir) -> io::Result<Vec<PathBuf>> {
    let of_consul = raft.set_consul_aside()?;
    let name = raft.new_own_folder();
    raft.set_own_aside(&name)?;
    let folder = raft.path.join(name);
    // The remaining files are about that data, and some would prevent a start without it, such as `peers.json`.
    for entry in fs::read_dir(&raft.path).into_iter().flatten() {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            rename(&entry.path(), &folder.join(entry.file_name()))?;
        }
    }
    Ok(of_consul.into_iter().chain(folder.exists().then_some(folder)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_both_programs_moves_unless_an_agent_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = |name: &str| dir.path().join(name);
        assert!(set_all_raft_data_aside(&path("missing")).expect("nothing to do").is_empty());
        assert!(set_all_raft_data_aside(dir.path()).expect("nothing to do").is_empty());
        fs::create_dir_all(path("raft/log")).expect("a directory");
        for name in ["node-id", "server-id", "raft/log/1.log", "raft/raft.db", "raft/peers.json"] {
            fs::write(path(name), "").expect("a file");
        }
        let running = lock(dir.path()).expect("the lock");
        assert!(matches!(set_all_raft_data_aside(dir.path()), Err(Error::InUse { .. })));
        assert!(path("raft/log/1.log").exists());
        drop(running);
        let folders = ["raft/set-aside/001-consul", "raft/set-aside/002-quorate"].map(path);
        assert_eq!(set_all_raft_data_aside(dir.path()).expect("moved"), folders);
        assert!(folders[0].join("raft.db").exists() && folders[1].join("log/1.log").exists());
        assert_eq!(fs::read_dir(path("raft")).expect("a directory").count(), 1);
        assert!(path("node-id").exists() && !path("server-id").exists());
    }
}
