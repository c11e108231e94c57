//! The work of the command `snapshot unpack` in a data directory, and its output.

use std::path::Path;

use agent_commands::Output;
use agent_datadir::Unpacked;
use shared_text::error::chain;

/// Unpacks the archive, or undoes that if there is none.
pub(crate) fn run(data_dir: &Path, archive: Option<&Path>) -> Output {
    let Some(archive) = archive else { return undo(data_dir) };
    match agent_datadir::unpack(data_dir, archive) {
        Ok(Some(Unpacked { index, folder, warnings })) => {
            let kept = folder.map(|it| format!("The Raft data is kept in {}\n", it.display())).unwrap_or_default();
            let warnings: Vec<String> = warnings.iter().map(|warning| format!("Warning: {warning}")).collect();
            let text = format!("Unpacked snapshot of index {index} for HashiCorp Consul\n{kept}");
            Output { stderr: warnings.join("\n"), ..Output::success(text) }
        }
        Ok(None) => Output::success("This snapshot is unpacked already, nothing changed\n"),
        Err(error) => Output::failure(format!("Error unpacking snapshot: {}", chain(&error))),
    }
}

fn undo(data_dir: &Path) -> Output {
    match agent_datadir::undo_unpack(data_dir) {
        Ok(true) => Output::success("Put the Raft data back\n"),
        Ok(false) => Output::success("The Raft data is in place, nothing changed\n"),
        Err(error) => Output::failure(format!("Error undoing the unpack: {}", chain(&error))),
    }
}
