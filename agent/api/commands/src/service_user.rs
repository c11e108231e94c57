//! The user that runs the agent of this host. Root prepares the agent's files, and would not notice that this user
//! cannot read them.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_config::Settings;
use nix::unistd::{self, geteuid};

/// The user of `quorate.service`, unless a drop-in names another.
const NAME: &str = "quorate";
/// The configuration directory of the service.
pub(super) const CONFIG_DIR: &str = "/etc/quorate";

/// A user other than root, for whom a process of root works.
#[derive(Clone, Debug)]
pub(super) struct User {
    /// The number, if the user has no name on this host.
    pub(super) name: String,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl From<unistd::User> for User {
    fn from(user: unistd::User) -> Self {
        Self { name: user.name, uid: user.uid.as_raw(), gid: user.gid.as_raw() }
    }
}

/// Returns the owner of a file, unless that is root or this process is not root's.
pub(super) fn owner(path: &Path) -> Option<User> {
    owner_of(path.metadata())
}

fn owner_of(file: io::Result<Metadata>) -> Option<User> {
    let file = file.ok().filter(|file| file.uid() != 0 && geteuid().is_root())?;
    let named = unistd::User::from_uid(file.uid().into()).ok().flatten().map(User::from);
    Some(named.unwrap_or_else(|| User { name: file.uid().to_string(), uid: file.uid(), gid: file.gid() }))
}

/// Returns the owner of a data directory. A volume may belong to root while the files in it belong to the agent.
pub(super) fn of_data(data_dir: &Path) -> Option<User> {
    // A link counts as its maker's, or one to root's files would make root work there.
    let entries = [data_dir.components().collect(), data_dir.join("node-id"), data_dir.join("raft")];
    owner(data_dir).or_else(|| entries.iter().find_map(|entry: &PathBuf| owner_of(entry.symlink_metadata())))
}

/// Returns the user of the agent with this configuration: the owner of its data, or else the owner of the
/// configuration, or else the user of the packaged service.
pub(super) fn of_agent(config_dir: &Path, data_dir: Option<&Path>) -> Option<User> {
    let packaged = || {
        let is_packaged = is_in_config_dir(config_dir) && geteuid().is_root();
        if is_packaged { unistd::User::from_name(NAME).ok()?.map(User::from) } else { None }
    };
    data_dir.and_then(of_data).or_else(|| owner(config_dir)).or_else(packaged)
}

/// Returns the service's user if this process is root's and `path` is in the service's configuration directory.
pub(super) fn reading(path: &Path) -> Option<User> {
    if !is_in_config_dir(path) {
        return None;
    }
    let settings = agent_config::load_settings(&[CONFIG_DIR.to_owned()]).ok();
    of_agent(Path::new(CONFIG_DIR), settings.and_then(|(settings, _skipped)| data_dir(&settings)).as_deref())
}

/// Returns the configured data directory, unless it depends on the agent's working directory.
pub(super) fn data_dir(settings: &Settings) -> Option<PathBuf> {
    Some(PathBuf::from(settings.value("data_dir")?.as_str()?)).filter(|path| path.is_absolute())
}

/// After a migration, the service's directory is a link to Consul's, and has two names.
fn is_in_config_dir(path: &Path) -> bool {
    let Ok(path) = std::path::absolute(path) else { return false };
    path.starts_with(CONFIG_DIR) || Path::new(CONFIG_DIR).canonicalize().is_ok_and(|target| path.starts_with(target))
}

/// Runs `work` with the permissions of `user`, if there is one. New files then belong to that user, and a link that it
/// has planted leads only to what it may write anyway.
pub(super) fn run_as<T: Send>(user: Option<&User>, work: impl FnOnce() -> T + Send) -> io::Result<T> {
    let Some(user) = user else { return Ok(work()) };
    let as_user = || change_thread_user(user).map(|()| work());
    let done = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, as_user)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    done.map_err(|cause| io::Error::other(format!("become the user {}: {cause}; run this as that user", user.name)))
}

/// Linux keeps credentials for each thread, so the rest of the process stays root.
#[cfg(target_os = "linux")]
fn change_thread_user(user: &User) -> io::Result<()> {
    use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_groups, set_thread_uid};

    let groups = unistd::getgrouplist(&std::ffi::CString::new(user.name.as_str())?, user.gid.into())?;
    let groups: Vec<Gid> = groups.into_iter().map(|group| Gid::from_raw(group.as_raw())).collect();
    set_thread_groups(&groups)?;
    set_thread_gid(Gid::from_raw(user.gid))?;
    Ok(set_thread_uid(Uid::from_raw(user.uid))?)
}

#[cfg(not(target_os = "linux"))]
fn change_thread_user(_: &User) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
