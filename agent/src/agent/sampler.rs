//! Sets the conditions that only a measurement shows: room in the data directory, descriptors, and changed files.
//!
//! Each measurement has a blocking thread of its own, and never a second one, so a file system that hangs stops no
//! other measurement.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_config::LastRead;
use agent_http::Api;
use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, conditions, exhaustion};
use rustix::fs::Access;
use rustix::process::{Resource, getrlimit};
use shared_api::conditions::Kind;
use shared_go::os::error_text;
use shared_time::Moment;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(3);
/// A measurement that takes longer than this counts as hanging.
const MEASUREMENT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a changed configuration file is not reported, because a reload usually follows an edit within this time.
const RELOAD_GRACE: Duration = Duration::from_secs(10);

const USED_PERCENT_MAX: u64 = 90;
/// With this much free space a disk is not reported as full, whatever share is used: logs and snapshots still have
/// room.
const BYTES_ENOUGH: u64 = 20 << 30;
const INODES_ENOUGH: u64 = 100_000;
/// The free space below which a server's nearly full disk is reported as full. It is less than a few segments of the
/// Raft log.
const SERVER_BYTES_MIN: u64 = 256 << 20;
const CLIENT_BYTES_MIN: u64 = 1 << 20;
const INODES_MIN: u64 = 8;
const DESCRIPTORS_PERCENT_MAX: u64 = 80;

pub(super) fn start(data_dir: Option<PathBuf>, is_server: bool, api: Arc<Api>, tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("sampler", async move {
        let disk = async {
            if let Some(path) = &data_dir {
                watch_data_dir(path, is_server).await;
            }
        };
        end.run_until_cancelled(async { tokio::join!(disk, watch_descriptors(), watch_files(&api)) }).await;
    });
}

/// Runs `work` on a blocking thread. Calls `on_hang` when the work takes too long, and still waits for it.
async fn measure<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static, on_hang: impl FnOnce()) -> Option<T> {
    let mut running = spawn_blocking(work);
    if let Ok(result) = timeout(MEASUREMENT_TIME_MAX, &mut running).await {
        return result.ok();
    }
    on_hang();
    running.await.ok()
}

async fn watch_data_dir(data_dir: &Path, is_server: bool) {
    let path = &*data_dir.to_string_lossy();
    loop {
        let owned = data_dir.to_owned();
        let on_hang = || conditions::set(Kind::WriteFailed, path, || "its file system does not answer".to_owned());
        let found = measure(move || examine_data_dir(&owned, is_server), on_hang).await.flatten();
        for kind in [Kind::DiskFull, Kind::DiskNearlyFull, Kind::WriteFailed] {
            match &found {
                Some((found, evidence)) if *found == kind => conditions::set(kind, path, || evidence.clone()),
                _ => conditions::clear(kind, path),
            }
        }
        sleep(INTERVAL).await;
    }
}

fn examine_data_dir(path: &Path, is_server: bool) -> Option<(Kind, String)> {
    let disk = match rustix::fs::access(path, Access::WRITE_OK).and_then(|()| rustix::fs::statvfs(path)) {
        Ok(disk) => disk,
        Err(error) => {
            let evidence = format!("the data directory cannot be written: {}", error_text(&error.into()));
            return Some((Kind::WriteFailed, evidence));
        }
    };
    let bytes = Room {
        used: disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize),
        free: shared_files::space::free_bytes(path).unwrap_or(0),
    };
    let inodes = Room { used: disk.f_files.saturating_sub(disk.f_ffree), free: disk.f_favail };
    let measured = judge_room(bytes, inodes, is_server);
    match exhaustion::recent_full_disk() {
        Some(cause) if !matches!(measured, Some((Kind::DiskFull, _))) => {
            Some((Kind::DiskFull, format!("a write has failed ({cause}); {} MiB are free", bytes.free >> 20)))
        }
        _ => measured,
    }
}

#[derive(Clone, Copy)]
struct Room {
    used: u64,
    free: u64,
}

impl Room {
    /// Returns the used share in percent; 0 for a file system that reports no total, as btrfs does for inodes.
    fn used_percent(self) -> u64 {
        self.used.saturating_mul(100).checked_div(self.used.saturating_add(self.free)).unwrap_or(0)
    }

    fn kind(self, free_min: u64, enough: u64) -> Option<Kind> {
        let is_short = self.used_percent() >= USED_PERCENT_MAX && self.free < enough;
        is_short.then_some(if self.free < free_min { Kind::DiskFull } else { Kind::DiskNearlyFull })
    }
}

fn judge_room(bytes: Room, inodes: Room, is_server: bool) -> Option<(Kind, String)> {
    let bytes_min = if is_server { SERVER_BYTES_MIN } else { CLIENT_BYTES_MIN };
    let of_bytes = bytes.kind(bytes_min, BYTES_ENOUGH).map(|kind| {
        (kind, format!("its file system is {} % full, {} MiB are free", bytes.used_percent(), bytes.free >> 20))
    });
    let of_inodes = inodes.kind(INODES_MIN, INODES_ENOUGH).map(|kind| {
        (kind, format!("its file system has used {} % of its inodes, {} are free", inodes.used_percent(), inodes.free))
    });
    of_bytes.into_iter().chain(of_inodes).min_by_key(|(kind, _)| *kind)
}

async fn watch_descriptors() {
    loop {
        if let Ok(Some(evidence)) = spawn_blocking(examine_descriptors).await {
            exhaustion::report_descriptors(|| evidence.clone());
        }
        sleep(INTERVAL).await;
    }
}

fn examine_descriptors() -> Option<String> {
    let limit = getrlimit(Resource::Nofile).current?;
    let open = match count_descriptors() {
        Ok(open) => open,
        Err(error) if exhaustion::lacks_descriptor(&error) => limit,
        Err(_) => return None,
    };
    let is_short = open.saturating_mul(100) >= limit.saturating_mul(DESCRIPTORS_PERCENT_MAX);
    is_short.then(|| format!("{open} of {limit} file descriptors are open"))
}

/// Counts the open file descriptors. Since Linux 6.2 the count is the size of `/proc/self/fd`, which needs neither a
/// descriptor nor a listing.
fn count_descriptors() -> std::io::Result<u64> {
    const IS_LINUX: bool = cfg!(target_os = "linux");
    let directory = if IS_LINUX { "/proc/self/fd" } else { "/dev/fd" };
    match std::fs::metadata(directory)?.len() {
        count if IS_LINUX && count > 0 => Ok(count),
        _ => Ok(std::fs::read_dir(directory)?.count() as u64),
    }
}

async fn watch_files(api: &Api) {
    let mut changed_at: BTreeMap<String, Moment> = BTreeMap::new();
    loop {
        let last_read = api.context.info.last_read.lock().clone();
        let compared = last_read.clone();
        let on_hang = || {
            let evidence = || "the file system of the configuration or the certificates does not answer".to_owned();
            conditions::set(Kind::ConfigurationNotApplied, "", evidence);
        };
        let changed = measure(move || compared.changed_files(), on_hang).await.unwrap_or_default();
        let now = clock::now();
        let changed = changed.into_iter().filter(|file| is_read(Path::new(file), &last_read));
        changed_at = changed.map(|file| (file.clone(), changed_at.get(&file).copied().unwrap_or(now))).collect();
        conditions::replace(Kind::ConfigurationNotApplied, &not_applied(&last_read, &changed_at, now));
        sleep(INTERVAL).await;
    }
}

/// Whether the agent reads this file. A configuration directory also has files that it skips, such as those of an
/// editor.
fn is_read(file: &Path, last_read: &LastRead) -> bool {
    let has_extension = |wanted: &&str| file.extension().is_some_and(|extension| extension == *wanted);
    last_read.paths.iter().any(|named| named == file) || ["hcl", "json", "pem", "crt"].iter().any(has_extension)
}

/// Returns the subject and the evidence of each condition about configuration that is not applied. `changed_at` has the
/// time at which each file was first seen to differ.
fn not_applied(last_read: &LastRead, changed_at: &BTreeMap<String, Moment>, now: Moment) -> Vec<(String, String)> {
    let mut found = Vec::new();
    if let Some(error) = &last_read.failed_reload {
        let file = changed_at.keys().find(|file| error.contains(*file)).or(changed_at.keys().next());
        found.push((file.cloned().unwrap_or_default(), format!("the last reload has failed: {error}")));
    } else {
        let overdue = changed_at.iter().filter(|(_, at)| now.since(**at) >= RELOAD_GRACE);
        let evidence = "the file has changed since the agent has read it, and no reload has followed";
        found.extend(overdue.map(|(file, _)| (file.clone(), evidence.to_owned())));
    }
    let evidence = "the setting has changed, and takes effect after a restart";
    found.extend(last_read.pending_restart.iter().map(|key| (key.clone(), evidence.to_owned())));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn room_is_short_by_its_share_and_its_size() {
        let mib = |used: u64, free: u64| Room { used: used << 20, free: free << 20 };
        let uncounted = Room { used: 0, free: 0 };
        for (bytes, inodes, is_server, expected) in [
            (mib(10, 90), uncounted, true, None),
            (mib(1_000_000, 30_000), uncounted, true, None),
            (mib(9_500, 500), uncounted, true, Some(Kind::DiskNearlyFull)),
            (mib(9_900, 100), uncounted, true, Some(Kind::DiskFull)),
            (mib(9_900, 100), uncounted, false, Some(Kind::DiskNearlyFull)),
            (mib(100, 0), uncounted, false, Some(Kind::DiskFull)),
            (mib(10, 90), Room { used: 950, free: 50 }, true, Some(Kind::DiskNearlyFull)),
            (mib(9_500, 500), Room { used: 1_000, free: 0 }, true, Some(Kind::DiskFull)),
        ] {
            let found = judge_room(bytes, inodes, is_server).map(|(kind, _)| kind);
            assert_eq!(found, expected, "{} MiB and {} inodes free", bytes.free >> 20, inodes.free);
        }
    }

    #[test]
    fn an_edit_waits_for_its_reload_unless_that_has_failed() {
        let start = Moment::default();
        let changed_at = BTreeMap::from([("a.hcl".to_owned(), start), ("b.hcl".to_owned(), start)]);
        let subjects = |last_read: &LastRead, now| {
            not_applied(last_read, &changed_at, now).into_iter().map(|(subject, _)| subject).collect::<Vec<_>>()
        };
        assert_eq!(subjects(&LastRead::default(), start + INTERVAL), [""; 0]);
        assert_eq!(subjects(&LastRead::default(), start + RELOAD_GRACE), ["a.hcl", "b.hcl"]);
        let failed = LastRead { failed_reload: Some("failed to parse b.hcl".to_owned()), ..LastRead::default() };
        assert_eq!(subjects(&failed, start), ["b.hcl"]);
        assert!(!is_read(Path::new(".a.hcl.swp"), &failed));
    }
}
