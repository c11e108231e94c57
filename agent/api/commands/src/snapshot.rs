//! The group `snapshot`, with `save`, `restore` and `unpack`. `snapshot_contents` has the commands that read a file.

use std::fs::File;
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use agent_archive::Contents;
use agent_runtime::atomic_file;
use agent_state_file::Record;
use serde_json::Value;
use shared_api::query;
use shared_api::snapshot::KeptState;
use shared_client::{Answer, Client};
use shared_files::{Access, IfExists};
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;
use shared_snapshot::Metadata;

use super::snapshot_contents::{DECODE, INSPECT};
use super::{Call, Command, Entry, Group, Output, RaftWork, Target, data, failure};

pub(super) const GROUP: Group = Group {
    path: "snapshot",
    synopsis: "Saves, restores and inspects snapshots of the state",
    arguments: "[options] [args]",
    description: "  A snapshot has the whole state of the servers at one moment: keys, the\n  \
            catalog, sessions and prepared queries. Its format is Consul's, so it also\n  \
            moves a cluster from Consul and back.\n\n      \
            $ {program} snapshot save backup.snap\n\n      \
            $ {program} snapshot inspect backup.snap\n\n      \
            $ {program} snapshot restore backup.snap\n\n  \
            \"snapshot agent\", which saves regularly, exists only in Consul Enterprise. Run\n  \
            \"{program} snapshot save\" from cron or a systemd timer.",
    commands: &[
        Entry::Command(&DECODE),
        Entry::Command(&INSPECT),
        Entry::Command(&RESTORE),
        Entry::Command(&SAVE),
        Entry::Command(&UNPACK),
    ],
};

const RESTORE: Command = Command {
    path: "snapshot restore",
    synopsis: "Replaces the state of the servers by a snapshot",
    arguments: "[options] FILE",
    description: "  Replaces the whole state of the servers by that of the snapshot. Nothing\n  \
            changes unless the whole file is valid. The servers keep the replaced state\n  \
            as a snapshot for a week; the command prints\n  \
            where.\n\n      \
            $ {program} snapshot restore backup.snap",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(restore(call).await) }),
};

const SAVE: Command = Command {
    path: "snapshot save",
    synopsis: "Saves the state of the servers to a file",
    arguments: "[options] FILE",
    description: "  Saves the state as the leader has it, and verifies the file. With -stale, any\n  \
            server may answer, even without a leader. Only the file's owner may read it.\n\n      \
            $ {program} snapshot save backup.snap",
    flags: &[Flag::new(
        "append-filename",
        Kind::String,
        "Adds facts about the agent to the file's name: some of version, dc, node and status, with commas.",
    )],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(save(call).await) }),
};

const UNPACK: Command = Command {
    path: "snapshot unpack",
    synopsis: "Hands a server's data directory to HashiCorp Consul",
    arguments: "[options] FILE",
    description: "  Prepares the data directory of a stopped server, so that HashiCorp Consul\n  \
            starts there with the state of the snapshot. Run it on every server with the\n  \
            same file. The Raft data is kept in raft/set-aside.\n\n      \
            $ {program} snapshot unpack last.snap\n\n  \
            To return to that data, without what Consul has written since:\n\n      \
            $ {program} snapshot unpack -undo",
    flags: &[
        data::CONFIG_DIR_FLAG,
        data::DATA_DIR_FLAG,
        Flag::new("undo", Kind::Bool, "Put the Raft data back, and set Consul's aside. Takes no FILE."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(unpack(call)) }),
};

pub(super) fn file_argument(call: &Call) -> Result<&Path, Output> {
    let file = call.at_most_one()?.filter(|file| !file.is_empty());
    file.map(Path::new).ok_or_else(|| Output::failure("Missing FILE argument"))
}

pub(super) fn open(path: &Path) -> Result<File, Output> {
    File::open(path)
        .map_err(|error| Output::failure(format!("Error opening snapshot file: {}", OpenError::new(path, error))))
}

/// Verifies an archive as a restore would, in one pass. Calls `visit` with each record, the name of its type and its size.
pub(super) fn verify(
    archive: &mut dyn Read,
    visit: &mut dyn FnMut(&Record, String, usize),
) -> Result<(Metadata, Contents), Output> {
    let read =
        shared_snapshot::read(BufReader::new(archive), u64::MAX >> 1, |state| agent_archive::survey(state, visit));
    read.map_err(|error| Output::failure(format!("Error verifying snapshot: {error}")))
}

async fn restore(call: &Call) -> Result<Output, Output> {
    let file = open(file_argument(call)?)?;
    refuse_large_other_file(&file)?;
    let client = call.client()?;
    let request = call.scoped(client.put("/v1/snapshot")).streaming().body_file(file);
    let response = request.send().await.map_err(failure("Error restoring snapshot"))?;
    let warning = response.header(query::WARNING).map(|warning| format!("Warning: {warning}\n"));
    let kept = KeptState::from_headers(|name| response.header(name)).map(|kept| undo_advice(&call.program, &kept));
    // Consul: standard output has this one line, which scripts compare.
    Ok(Output { stderr: warning.into_iter().chain(kept).collect(), ..Output::success("Restored snapshot\n") })
}

fn undo_advice(program: &str, KeptState { server, file }: &KeptState) -> String {
    let is_plain = file.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c));
    let file = if is_plain { file.clone() } else { format!("'{}'", file.replace('\'', r"'\''")) };
    format!(
        "The replaced state is kept on the server {server}, for a week.\n\
         To put it back, run this there as root or the agent's user; with ACLs, give a token of the restored state:\n  \
         {program} snapshot restore {file}\n"
    )
}

/// Refuses a large file that is not an archive before sending it, because the servers verify an archive only after the
/// whole upload.
fn refuse_large_other_file(file: &File) -> Result<(), Output> {
    const UNCHECKED_BYTES_MAX: u64 = 128 << 20;
    const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
    let size = file.metadata().map_or(0, |metadata| metadata.len());
    let mut start = [0; 2];
    let is_other_file = file.read_exact_at(&mut start, 0).is_ok() && start != GZIP_MAGIC;
    if is_other_file && size > UNCHECKED_BYTES_MAX {
        return Err(Output::failure(format!("Error restoring snapshot: the file of {size} bytes is no gzip archive")));
    }
    Ok(())
}

fn unpack(call: &Call) -> Result<Output, Output> {
    if !call.flags.is_on("undo") {
        return data::work_on_raft(call, RaftWork::Unpack { archive: file_argument(call)? });
    }
    if !call.flags.rest().is_empty() {
        return Err(Output::failure("-undo takes no FILE argument"));
    }
    data::work_on_raft(call, RaftWork::UndoUnpack)
}

async fn save(call: &Call) -> Result<Output, Output> {
    let path = file_argument(call)?;
    let client = call.client()?;
    let path = &match call.flags.text("append-filename") {
        "" => path.to_owned(),
        facts => with_facts(call, path, facts, &client).await?,
    };
    let response = call.scoped(client.get("/v1/snapshot")).streaming().send().await;
    let response = response.map_err(failure("Error saving snapshot"))?;
    let unverified = Unverified::create(path)?;
    let (metadata, _) = unverified.receive(response).await?;
    unverified.rename(path)?;
    Ok(Output::success(format!("Saved and verified snapshot to index {}\n", metadata.index)))
}

/// Inserts the values that `-append-filename` asks for (version, datacenter, node, status) into the file name, before
/// the extension. Consul: they always appear in that order.
async fn with_facts(call: &Call, path: &Path, wanted: &str, client: &Client) -> Result<PathBuf, Output> {
    let agent: Value = client.get("/v1/agent/self").json().await.map_err(failure("Error querying agent"))?;
    let of_config = |name: &str| agent["Config"][name].as_str().unwrap_or_default();
    let status = if agent["Stats"]["consul"]["leader"] == "true" { "leader" } else { "follower" };
    let datacenter = Some(call.flags.text("datacenter")).filter(|name| !name.is_empty());
    let facts = [
        ("version", of_config("Version")),
        ("dc", datacenter.unwrap_or_else(|| of_config("Datacenter"))),
        ("node", of_config("NodeName")),
        ("status", status),
    ];
    let wanted: Vec<_> = wanted.split(',').map(str::trim).collect();
    if let Some(unknown) = wanted.iter().find(|name| facts.iter().all(|(known, _)| known != *name)) {
        return Err(Output::failure(format!("Invalid -append-filename {unknown:?}: use version, dc, node or status")));
    }
    let mut name = path.file_stem().unwrap_or_default().to_owned();
    for (_, fact) in facts.iter().filter(|(name, _)| wanted.contains(name)) {
        name.push(format!("-{}", fact.replace('/', "_")));
    }
    name.extend(path.extension().into_iter().flat_map(|extension| [".".as_ref(), extension]));
    Ok(path.with_file_name(name))
}

/// A temporary file beside the final archive. It is removed on drop unless it was renamed to the final name.
struct Unverified {
    path: PathBuf,
    file: File,
}

impl Unverified {
    fn create(path: &Path) -> Result<Self, Output> {
        // The rename would replace a pipe or a device, or a link such as `/dev/stdout`.
        let is_special = path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir());
        if is_special || path.parent() == Some(Path::new("/dev")) {
            return Err(write_error(&format!("{} is a pipe or a device; name a regular file", path.display())));
        }
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".unverified.tmp{}", std::process::id()));
        let unverified = PathBuf::from(name);
        // Only the owner may read the file, because an archive holds the secrets of all tokens.
        let created = shared_files::create(&unverified, Access::Owner, IfExists::Replace);
        let file = created.map_err(|error| write_error(&OpenError::new(&unverified, error)))?;
        Ok(Self { path: unverified, file })
    }

    async fn receive(&self, mut response: Answer) -> Result<(Metadata, Contents), Output> {
        let error = |error: std::io::Error| {
            write_error(&format!("write {}: {}", self.path.display(), shared_go::os::error_text(&error)))
        };
        let mut file = &self.file;
        while let Some(chunk) = response.chunk().await.map_err(failure("Error saving snapshot"))? {
            file.write_all(&chunk).map_err(error)?;
        }
        file.sync_all().map_err(error)?;
        verify(&mut open(&self.path)?, &mut |_, _, _| {})
    }

    fn rename(self, path: &Path) -> Result<(), Output> {
        std::fs::rename(&self.path, path).map_err(|error| {
            let from = self.path.display();
            let to = path.display();
            let reason = shared_go::os::error_text(&error);
            Output::failure(format!("Error renaming \"{from}\" to \"{to}\": rename {from} {to}: {reason}"))
        })?;
        match atomic_file::sync_parent(path) {
            // A directory that its user may write but not read cannot be opened for a sync.
            Err(error) if error.kind() != std::io::ErrorKind::PermissionDenied => {
                let reason = shared_go::os::error_text(&error);
                Err(Output::failure(format!("Error syncing the directory of \"{}\": {reason}", path.display())))
            }
            _ => Ok(()),
        }
    }
}

impl Drop for Unverified {
    fn drop(&mut self) {
        // The error is ignored, because the temporary file no longer exists after a successful rename.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn write_error(reason: &(impl std::fmt::Display + ?Sized)) -> Output {
    Output::failure(format!("Error writing unverified snapshot file: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_replaces_only_a_regular_file() {
        let directory = shared_files::temporary_directory("snapshot").expect("a directory");
        let socket = directory.path().join("socket");
        let _listener = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");
        assert!(Unverified::create(&socket).is_err());
        assert!(Unverified::create(&directory.path().join("backup.snap")).is_ok());
    }
}
