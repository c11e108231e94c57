//! The user of `quorate.service`. Root prepares the service's files, and would not notice that this user cannot read
//! them.

use std::path::Path;

use nix::unistd::{User, geteuid};

const NAME: &str = "quorate";
/// The configuration directory of the service.
pub(super) const CONFIG_DIR: &str = "/etc/quorate";

/// Returns the service's user if this process is root's and `path` is in the service's configuration directory.
pub(super) fn reading(path: &Path) -> Option<User> {
    let is_configuration = std::path::absolute(path).is_ok_and(|path| path.starts_with(CONFIG_DIR));
    if is_configuration && geteuid().is_root() { User::from_name(NAME).ok()? } else { None }
}

/// Runs `work` with the permissions of `user`. Returns `None` if this process may not change its user.
#[cfg(target_os = "linux")]
pub(super) fn run_as<T: Send>(user: &User, work: impl FnOnce() -> T + Send) -> Option<T> {
    use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_groups, set_thread_uid};

    let name = std::ffi::CString::new(user.name.as_str()).ok()?;
    let groups = nix::unistd::getgrouplist(&name, user.gid).ok()?;
    let groups: Vec<Gid> = groups.into_iter().map(|group| Gid::from_raw(group.as_raw())).collect();
    // Linux keeps credentials for each thread, so the rest of the process stays root.
    let as_user = || {
        set_thread_groups(&groups).ok()?;
        set_thread_gid(Gid::from_raw(user.gid.as_raw())).ok()?;
        set_thread_uid(Uid::from_raw(user.uid.as_raw())).ok()?;
        Some(work())
    };
    std::thread::scope(|scope| std::thread::Builder::new().spawn_scoped(scope, as_user).ok()?.join().ok()?)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn run_as<T>(_: &User, _: impl FnOnce() -> T) -> Option<T> {
    None
}
