//! The reasons why a migration does not begin, or does not go on.

use std::io;
use std::path::PathBuf;

use console_client::base::job_error::JobError;
use console_platform::executor::StartError;
use console_rehearsal::succession::Unfit;
use console_ui::model::rollout::PlanError;
use shared_i18n::t;

use crate::Program;

/// Why a migration does not begin. Nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}", t!("a migration needs your commands: start the console with {flags}; see console migrate --help", flags = .0))]
    MissingCommands(String),
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("{}", t!("{path} has an unfinished migration to {to} through {address}: finish it with the same --to and --addr, or give another cluster its own --journal", path = .path.display(), to = .to, address = .address))]
    OtherMigration { path: PathBuf, to: Program, address: String },
    #[error("{}", t!("--undo needs an unfinished migration whose new servers never formed a cluster; otherwise go back with --to"))]
    NothingToUndo,
    #[error("{}", t!("the servers run {to} already; --to names the other direction", to = .0))]
    AlreadyThere(Program),
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error("{}", t!("a single server cannot lose its quorum, so its writes cannot be fenced: add two servers first"))]
    SingleServer,
    #[error(transparent)]
    Unfit(#[from] Unfit),
    #[error("{}", t!("{node} is out of sight: {cause}. Connect to each server, with --send-token or with --addr ssh://HOST --ssh-servers", node = .node, cause = .cause))]
    OutOfSight { node: String, cause: String },
    #[error("{}", t!("{node} runs an earlier version of Quorate: upgrade it first", node = .0))]
    EarlierVersion(String),
    #[error("{}", t!("cannot rehearse: {cause}; --skip-check begins without", cause = shared_text::error::chain(.0)))]
    Rehearsal(#[from] console_rehearsal::Error),
    #[error("{}", t!("the rehearsal says no go: remove its causes, or accept them with --skip-check"))]
    NoGo,
    #[error("{}", t!("the plan was not confirmed, and nothing has changed"))]
    Declined,
    #[error(transparent)]
    Runtime(#[from] StartError),
    #[error("{}", t!("the servers have changed since the plan was made: run it again"))]
    PlanOutdated,
    #[error("{}", t!("cannot read the cluster, which needs a leader and a management token: {cause}", cause = .0))]
    Request(#[from] JobError),
}

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("{}", t!("there is no home directory for the journal: give a directory with --journal"))]
    NoHome,
    #[error("{}", t!("another migration is running with the journal {path}", path = .0.display()))]
    Locked(PathBuf),
    #[error("{}", t!("cannot use the journal {path}: {cause}", path = .path.display(), cause = .cause))]
    Io { path: PathBuf, cause: io::Error },
}

/// Why a step of a migration has failed. The migration is then undone if that is safe.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{}", t!("stopped by you"))]
    Interrupted,
    #[error("{}", t!("giving up, because a command has failed"))]
    Command,
    #[error("{}", t!("{node} runs again after its stop: make --stop tell the supervisor that restarts it", node = .0))]
    Restarted(String),
    #[error("{}", t!("a server was removed from Raft: --stop must not make it leave, and slow commands need cleanup_dead_servers switched off"))]
    Removed,
    #[error("{}", t!("the leadership has changed, so the snapshot might lack writes"))]
    LeaderChanged,
    #[error("{}", t!("the snapshot ends at index {index}, but {committed} is committed", index = .index, committed = .committed))]
    SnapshotBehind { index: u64, committed: u64 },
    #[error("{}", t!("{node} has not started from this snapshot: Quorate needs -bootstrap-snapshot, and Consul needs agent snapshot unpack, with the file that --copy writes", node = .0))]
    WithoutSnapshot(String),
    #[error("{}", t!("the new servers have formed a cluster, and may have acknowledged writes"))]
    Formed,
    #[error("{}", t!("not within {time}: {goal}; {servers}", time = .time, goal = .goal, servers = .servers))]
    TimedOut { goal: &'static str, time: String, servers: String },
    #[error(transparent)]
    Request(#[from] JobError),
    #[error(transparent)]
    Journal(#[from] JournalError),
}

impl From<shared_client::Error> for Error {
    fn from(error: shared_client::Error) -> Self {
        Self::Request(error.into())
    }
}
