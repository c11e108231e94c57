//! The work of the commands `snapshot unpack` and `data set-aside` in a data directory, and their output.

use std::path::Path;

use agent_commands::{DataOwner, Output, RaftWork};
use agent_datadir::{Archive, Unpacked};
use shared_text::error::chain;

pub(crate) fn run(data_dir: &Path, owner: &DataOwner, work: RaftWork<'_>) -> Output {
    match work {
        // The caller opens the archive, which the directory's owner may not be allowed to read.
        RaftWork::Unpack { archive } => match Archive::open(archive) {
            Ok(archive) => owner.run(|| unpack(data_dir, archive)),
            Err(error) => unpack_failure(&error),
        },
        RaftWork::UndoUnpack => owner.run(|| undo(data_dir)),
        RaftWork::SetAside => owner.run(|| set_aside(data_dir)),
    }
}

fn set_aside(data_dir: &Path) -> Output {
    match agent_datadir::set_all_raft_data_aside(data_dir) {
        Ok(folders) if folders.is_empty() => Output::success(format!("{} has no Raft data\n", data_dir.display())),
        Ok(folders) => {
            let lines: Vec<_> = folders.iter().map(|it| format!("Moved Raft data to {}\n", it.display())).collect();
            Output::success(lines.concat())
        }
        Err(error) => Output::failure(format!("Error setting the Raft data aside: {}", chain(&error))),
    }
}

fn unpack(data_dir: &Path, archive: Archive) -> Output {
    match agent_datadir::unpack(data_dir, archive) {
        Ok(Some(Unpacked { index, folder, warnings })) => {
            let kept = folder.map(|it| format!("The Raft data is kept in {}\n", it.display())).unwrap_or_default();
            let warnings: Vec<String> = warnings.iter().map(|warning| format!("Warning: {warning}")).collect();
            let text = format!("Unpacked snapshot of index {index} for HashiCorp Consul\n{kept}");
            Output { stderr: warnings.join("\n"), ..Output::success(text) }
        }
        Ok(None) => Output::success("This snapshot is unpacked already, nothing changed\n"),
        Err(error) => unpack_failure(&error),
    }
}

fn unpack_failure(error: &agent_datadir::Error) -> Output {
    Output::failure(format!("Error unpacking snapshot: {}", chain(error)))
}

fn undo(data_dir: &Path) -> Output {
    match agent_datadir::undo_unpack(data_dir) {
        Ok(true) => Output::success("Put the Raft data back\n"),
        Ok(false) => Output::success("The Raft data is in place, nothing changed\n"),
        Err(error) => Output::failure(format!("Error undoing the unpack: {}", chain(&error))),
    }
}
