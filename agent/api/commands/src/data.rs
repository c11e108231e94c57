//! The group `data`: works in the data directory of this host's agent, as the owner of that directory.

use std::io::{self, ErrorKind};
use std::os::unix::fs::lchown;
use std::path::{Path, PathBuf};

use agent_runtime::atomic_file::{self, Options};
use shared_files::Access;
use shared_go::flags::{Flag, Kind};
use shared_go::os::error_text;

use super::service_user::{self, CONFIG_DIR, User};
use super::{Call, Command, Entry, Group, Output, RaftWork, Target};

pub(super) const GROUP: Group = Group {
    path: "data",
    synopsis: "Works in the data directory of this host's agent",
    arguments: "[options] [args]",
    description: "  Finds the data directory in the configuration of this host, and works there\n  \
            as the directory's owner.\n\n      \
            $ {program} data write bootstrap.snap <backup.snap",
    commands: &[Entry::Command(&PATH), Entry::Command(&SET_ASIDE), Entry::Command(&WRITE)],
};

pub(super) const CONFIG_DIR_FLAG: Flag =
    Flag::new("config-dir", Kind::String, "Configuration directory of the agent.").default(CONFIG_DIR);
pub(super) const DATA_DIR_FLAG: Flag =
    Flag::new("data-dir", Kind::String, "Data directory of the agent, if not that in -config-dir.");

const PATH: Command = Command {
    path: "data path",
    synopsis: "Prints the path of the data directory",
    arguments: "[options]",
    description: "  Prints the configured data directory, also if it does not exist yet.",
    flags: &[CONFIG_DIR_FLAG],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(path(call)) }),
};

const SET_ASIDE: Command = Command {
    path: "data set-aside",
    synopsis: "Moves the Raft data of a stopped server aside",
    arguments: "[options]",
    description: "  Moves the Raft data to raft/set-aside, so that the server starts without\n  \
            state. It keeps its node ID, gossip keys, tokens and services.\n  \
            The agent must be stopped.",
    flags: &[CONFIG_DIR_FLAG, DATA_DIR_FLAG],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(set_aside(call)) }),
};

const WRITE: Command = Command {
    path: "data write",
    synopsis: "Writes a file into the data directory",
    arguments: "[options] NAME",
    description: "  Writes standard input to a file in the data directory, and creates that\n  \
            directory if it is missing. NAME is one of these:\n\n      \
            bootstrap.snap         the snapshot from which a new cluster starts\n      \
            consul.snap            a snapshot for \"snapshot unpack\"\n      \
            raft/peers.json        the remaining servers, after a lost quorum\n      \
            acl-bootstrap-reset    the index that allows another \"acl bootstrap\"\n      \
            acl-replication-reset  lets a secondary datacenter replace its ACLs",
    flags: &[CONFIG_DIR_FLAG, DATA_DIR_FLAG],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(write(call)) }),
};

/// The files that an operator may write. Any other name would be ignored, or damage the agent's own files.
const NAMES: [&str; 5] =
    ["bootstrap.snap", "consul.snap", "raft/peers.json", "acl-bootstrap-reset", "acl-replication-reset"];

/// The data directories that `quorate.service` may write. Root creates only these for the agent's user, who may own the
/// configuration, and so could name any place.
const SERVICE_DIRECTORIES: [&str; 4] = ["/var/lib/quorate", "/opt/consul", "/var/lib/consul", "/var/consul"];

/// The user as whom a command works in a data directory.
pub struct DataOwner(Option<User>);

impl DataOwner {
    /// Runs `work` with no more permissions than that user has.
    pub fn run(&self, work: impl FnOnce() -> Output + Send) -> Output {
        service_user::run_as(self.0.as_ref(), work)
            .unwrap_or_else(|error| Output::failure(format!("Error working in the data directory: {error}")))
    }
}

/// Returns the directory of `-data-dir`, or else that of the configuration.
fn directory(call: &Call) -> Result<PathBuf, Output> {
    match call.flags.text("data-dir") {
        "" => configured(call, "give -config-dir or -data-dir"),
        given => Ok(given.into()),
    }
}

fn configured(call: &Call, advice: &str) -> Result<PathBuf, Output> {
    let config_dir = call.flags.text("config-dir");
    let failed = |reason: String| Output::failure(format!("Error finding the data directory: {reason}; {advice}"));
    let (settings, _skipped) =
        agent_config::load_settings(&[config_dir.to_owned()]).map_err(|errors| failed(errors.plain()))?;
    service_user::data_dir(&settings).ok_or_else(|| failed(format!("{config_dir} sets no absolute data_dir")))
}

/// Returns the user as whom root works. That is not root in a directory that another user's configuration has named.
fn worker(call: &Call, directory: &Path) -> Option<User> {
    let is_configured = call.flags.text("data-dir").is_empty();
    let author = || service_user::owner(Path::new(call.flags.text("config-dir"))).filter(|_| is_configured);
    service_user::of_data(directory).or_else(author)
}

fn path(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    Ok(Output::success(format!("{}\n", configured(call, "give -config-dir")?.display())))
}

fn set_aside(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    work_on_raft(call, RaftWork::SetAside)
}

pub(super) fn work_on_raft(call: &Call, work: RaftWork<'_>) -> Result<Output, Output> {
    let directory = directory(call)?;
    Ok((call.raft_work)(&directory, &DataOwner(worker(call, &directory)), work))
}

fn write(call: &Call) -> Result<Output, Output> {
    let name = call.at_most_one()?.filter(|name| NAMES.contains(name));
    let name = name.ok_or_else(|| Output::failure(format!("NAME must be one of {}", NAMES.join(", "))))?;
    let directory = directory(call)?;
    if matches!(directory.try_exists(), Ok(false)) {
        create(&directory, Path::new(call.flags.text("config-dir")))?;
    }
    let path = directory.join(name);
    let options = Options { access: Access::Owner, is_synced: true };
    let copy = || atomic_file::replace_with(&path, options, |file| io::copy(&mut io::stdin(), file).map(drop));
    let written = service_user::run_as(worker(call, &directory).as_ref(), copy).and_then(|done| Ok(done?));
    written.map_err(|cause| Output::failure(format!("Error writing {}: {}", path.display(), error_text(&cause))))?;
    Ok(Output::success(format!("Wrote {}\n", path.display())))
}

/// Creates the data directory for the agent's user.
fn create(directory: &Path, config_dir: &Path) -> Result<(), Output> {
    let user = service_user::of_agent(config_dir, None);
    let create = || shared_files::create_directories(directory, Access::Owner);
    let created = match &user {
        Some(user) if SERVICE_DIRECTORIES.iter().any(|known| directory == Path::new(known)) => {
            create().and_then(|()| lchown(directory, Some(user.uid), Some(user.gid)))
        }
        user => service_user::run_as(user.as_ref(), create).and_then(|created| created),
    };
    created.and_then(|()| atomic_file::sync_parent(directory)).map_err(|cause| {
        let directory = directory.display();
        let user = user.filter(|_| cause.kind() == ErrorKind::PermissionDenied);
        let advice = user.map(|user| format!("; run: install -d -o {} {directory}", user.name)).unwrap_or_default();
        Output::failure(format!("Error creating the data directory {directory}: {}{advice}", error_text(&cause)))
    })
}
