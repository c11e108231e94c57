//! A schedule of one backup in 100 seconds, in a real directory. Times are seconds since 1970.

use std::fs;

use futures_util::{StreamExt, stream};
use shared_snapshot::{Metadata, Server};
use tempfile::tempdir;
use tokio::sync::Notify;

use super::*;

const CLUSTER: &str = "c1";

enum Fake {
    Good,
    /// A good archive of another cluster.
    Of(&'static str),
    /// A good archive without the ID of its cluster, which has servers with these IDs.
    OfConsul(&'static [&'static str]),
    Truncated,
    Disconnected,
    /// Sends a whole archive, signals the `Notify`, and then never ends its stream.
    Stalled(&'static Notify),
    CommandFails,
    CommandMoves,
}

impl Source for Fake {
    fn open(&self) -> BoxFuture<'_, Result<Archive, Cause>> {
        let mut bytes = Vec::new();
        let (cluster_id, servers) = match *self {
            Self::Of(id) => (Some(id), &[][..]),
            Self::OfConsul(servers) => (None, servers),
            _ => (Some(CLUSTER), &[][..]),
        };
        let servers = servers.iter().map(|id| Server { id: (*id).to_owned(), ..Server::default() }).collect();
        let metadata = Metadata { cluster_id: cluster_id.map(str::to_owned), ..Metadata::new(1, 1, at(0), servers) };
        shared_snapshot::write(&mut bytes, metadata, at(0), |out| out.write_all(b"state")).unwrap();
        if matches!(self, Self::Truncated) {
            bytes.pop();
        }
        let end: Archive = match *self {
            Self::Disconnected => stream::iter([Err("reset".into())]).boxed(),
            Self::Stalled(written) => stream::once(async {
                written.notify_one();
                std::future::pending().await
            })
            .boxed(),
            _ => stream::empty().boxed(),
        };
        let chunks: Vec<_> = bytes.chunks(50).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
        std::future::ready(Ok(stream::iter(chunks).chain(end).boxed())).boxed()
    }

    fn ship<'a>(&'a self, _: &'a str, file: &'a Path) -> BoxFuture<'a, Result<(), Cause>> {
        assert!(file.is_file());
        if matches!(self, Self::CommandMoves) {
            fs::remove_file(file).unwrap();
        }
        std::future::ready(if matches!(self, Self::CommandFails) { Err("no".into()) } else { Ok(()) }).boxed()
    }
}

fn at(seconds: i64) -> WallTime {
    WallTime::from_micros(seconds * 1_000_000)
}

fn start(directory: &Path, retain: usize) -> Schedule {
    let interval = Duration::from_secs(100);
    Schedule::new(
        Settings { directory: directory.into(), interval, retain, command: Some("ship".into()) },
        "fra",
        Writer::Servers,
    )
    .unwrap()
}

/// Takes a step, and compares its result and the files after it.
async fn check(schedule: &mut Schedule, source: Fake, seconds: i64, expected: &str) {
    let mut found = match schedule.step(&source, at(seconds)).await {
        Ok(Some(_)) => "good:",
        Ok(None) => "idle:",
        Err(_) => "failed:",
    }
    .to_owned();
    for (at, kind) in schedule.directory.list().await.unwrap() {
        found += &if kind == Kind::Backup { format!(" {}", at.micros() / 1_000_000) } else { format!(" {kind:?}") };
    }
    assert_eq!(found, expected, "at {seconds}");
}

#[tokio::test]
async fn servers_that_share_a_directory_keep_one_schedule() {
    let dir = tempdir().unwrap();
    let [mut one, mut two] = [2, 2].map(|retain| start(dir.path(), retain));
    check(&mut one, Fake::Good, 0, "good: 0").await;
    check(&mut two, Fake::Good, 70, "idle: 0").await;
    assert_eq!(two.pause(at(70)).as_secs(), 30);
    check(&mut two, Fake::Good, 100, "good: 0 100").await;
    check(&mut one, Fake::Good, 199, "idle: 0 100").await;
    check(&mut one, Fake::Good, 200, "good: 100 200").await;
}

#[tokio::test]
async fn a_bad_archive_replaces_nothing_and_is_retried_with_backoff() {
    let dir = tempdir().unwrap();
    let mut schedule = start(dir.path(), 1);
    check(&mut schedule, Fake::Good, 0, "good: 0").await;
    check(&mut schedule, Fake::Disconnected, 100, "failed: 0").await;
    for pause in [5, 10, 20, 40, 80, 100] {
        assert_eq!(schedule.pause(at(100)).as_secs(), pause);
        check(&mut schedule, Fake::Truncated, 100, "failed: 0").await;
    }
    assert_eq!(schedule.last_good(), Some(at(0)));
}

#[tokio::test]
async fn a_partial_file_is_removed_once_its_writer_is_gone() {
    static WRITTEN: Notify = Notify::const_new();
    let dir = tempdir().unwrap();
    let [mut one, mut two] = [2, 2].map(|retain| start(dir.path(), retain));
    let source = Fake::Stalled(&WRITTEN);
    tokio::select! {
        ended = one.step(&source, at(0)) => panic!("{ended:?}"),
        () = WRITTEN.notified().then(|()| check(&mut two, Fake::Good, 1, "good: Partial 1")) => {}
    }
    check(&mut two, Fake::Good, 101, "good: 1 101").await;
}

#[tokio::test]
async fn an_unshipped_backup_is_not_good_and_is_shipped_after_a_restart() {
    let dir = tempdir().unwrap();
    let mut schedule = start(dir.path(), 1);
    check(&mut schedule, Fake::CommandFails, 0, "failed: 0 Unshipped").await;
    check(&mut schedule, Fake::CommandFails, 98, "failed: 0 Unshipped").await;
    assert_eq!(schedule.pause(at(98)).as_secs(), 2);
    check(&mut schedule, Fake::CommandFails, 100, "failed: 100 Unshipped").await;
    assert_eq!(schedule.last_good(), None);
    check(&mut start(dir.path(), 1), Fake::Good, 110, "good: 100").await;
}

#[tokio::test]
async fn a_command_may_move_the_file_away() {
    let dir = tempdir().unwrap();
    let mut schedule = start(dir.path(), 1);
    check(&mut schedule, Fake::CommandMoves, 0, "good:").await;
    check(&mut schedule, Fake::CommandMoves, 60, "idle:").await;
}

#[tokio::test]
async fn backups_go_on_when_the_clock_is_set_back() {
    let dir = tempdir().unwrap();
    let mut schedule = start(dir.path(), 1);
    check(&mut schedule, Fake::Good, 9000, "good: 9000").await;
    check(&mut schedule, Fake::Good, 0, "good: 0 9000").await;
    check(&mut schedule, Fake::Good, 100, "good: 100 9000").await;
}

#[tokio::test]
async fn only_its_own_files_are_removed() {
    let dir = tempdir().unwrap();
    let others = [
        "backup.snap",
        "quorate-sin-19700101T000001.000000Z-c1-servers.snap",
        "quorate-fra-2-19700101T000001.000000Z-c1-servers.snap",
        "quorate-fra-19700101T000001Z-c1-servers.snap",
        "quorate-fra-19700101T000001.000000Z-c1-servers.snap.gpg",
        "quorate-fra-19700101T000001.000000Z-c1-servers.keep",
        ".quorate-sin-19700101T000001.000000Z-c1-servers.partial",
        // Releases before 0.8.0 gave these names, to the backups of any cluster.
        "quorate-fra-19700101T000001.000000Z.snap",
        "quorate-fra.schedule-19700101T000001.000000Z.snap",
    ]
    .map(|name| dir.path().join(name));
    let own = dir.path().join("quorate-fra-19700101T000001.000000Z-c1-servers.snap");
    others.iter().chain([&own]).for_each(|path| fs::write(path, "").unwrap());
    fs::create_dir(dir.path().join("quorate-fra-19700101T000002.000000Z-c1-servers.snap")).unwrap();
    check(&mut start(dir.path(), 1), Fake::Good, 500, "good: 500").await;
    assert!(others.iter().all(|path| path.exists()) && !own.exists());
}

#[test]
fn the_name_of_a_datacenter_cannot_leave_the_directory() {
    assert!(matches!(Directory::new(Path::new("d"), "a/../../b", Writer::Single), Err(Error::Datacenter(_))));
}

fn names(directory: &Path) -> Vec<String> {
    let name = |entry: io::Result<fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    let mut names: Vec<String> = fs::read_dir(directory).unwrap().map(name).collect();
    names.sort();
    names
}

#[tokio::test]
async fn no_writer_of_any_cluster_postpones_or_prunes_another() {
    let writers = [Writer::Servers, Writer::Schedule, Writer::Single];
    let all: Vec<_> = writers.into_iter().flat_map(|writer| [(writer, "c1"), (writer, "c2")]).collect();
    for (first, second) in all.iter().flat_map(|a| all.iter().map(move |b| (*a, *b))).filter(|(a, b)| a != b) {
        let dir = tempdir().unwrap();
        let start = |writer| Schedule::new(start(dir.path(), 1).settings, "fra", writer).unwrap();
        check(&mut start(first.0), Fake::Of(first.1), 0, "good: 0").await;
        check(&mut start(second.0), Fake::Of(second.1), 10, "good: 10").await;
        check(&mut start(second.0), Fake::Of(second.1), 110, "good: 110").await;
        check(&mut start(first.0), Fake::Of(first.1), 90, "idle: 0").await;
        assert_eq!(names(dir.path()).len(), 2, "{first:?} {second:?}");
    }
}

#[tokio::test]
async fn a_schedule_that_outlives_its_cluster_keeps_the_backups_of_that_one() {
    for (before, after) in [
        ([Fake::Good, Fake::Good], || Fake::Of("c2")),
        ([Fake::OfConsul(&["b", "a"]), Fake::OfConsul(&["a", "c"])], || Fake::OfConsul(&["d", "e"])),
    ] as [([Fake; 2], fn() -> Fake); 2]
    {
        let dir = tempdir().unwrap();
        let mut schedule = start(dir.path(), 1);
        let [first, second] = before;
        check(&mut schedule, first, 0, "good: 0").await;
        check(&mut schedule, second, 100, "good: 100").await;
        let kept = names(dir.path());
        check(&mut schedule, after(), 200, "good: 200").await;
        check(&mut schedule, after(), 300, "good: 300").await;
        assert_eq!(names(dir.path())[..1], kept);
    }
}

#[tokio::test]
async fn the_id_of_a_cluster_cannot_leave_the_directory() {
    let dir = tempdir().unwrap();
    check(&mut start(dir.path(), 1), Fake::Of("/../x"), 0, "good: 0").await;
    assert_eq!(names(dir.path()), ["quorate-fra-19700101T000000.000000Z-----x-servers.snap"]);
}

#[tokio::test]
async fn room_is_made_for_the_next_backup_but_never_by_the_last_intact_one() {
    for (retain, damaged, expected) in [
        (3, None, &[300, 400][..]),
        (1, None, &[400]),
        (1, Some(400), &[300, 400]),
        (2, Some(400), &[300, 400]),
        (6, None, &[0, 100, 200, 300, 400]),
    ] {
        let dir = tempdir().unwrap();
        let mut directory = start(dir.path(), retain).directory;
        directory.set_cluster(CLUSTER);
        for seconds in [0, 100, 200, 300, 400] {
            directory.save(Fake::Good.open().await.unwrap(), at(seconds), false).await.unwrap();
        }
        if let Some(seconds) = damaged {
            fs::write(directory.file(at(seconds), Kind::Backup), "damaged").unwrap();
        }
        assert_eq!(directory.make_room(at(500), retain).await.unwrap(), expected.len() < 5);
        assert!(!directory.make_room(at(500), retain).await.unwrap());
        let kept: Vec<_> = directory.list().await.unwrap().iter().map(|(at, _)| at.micros() / 1_000_000).collect();
        assert_eq!(kept, expected, "retain {retain}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_may_read_backups() {
    use std::os::unix::fs::PermissionsExt as _;

    let dir = tempdir().unwrap();
    let backups = dir.path().join("backups");
    check(&mut start(&backups, 1), Fake::Good, 0, "good: 0").await;
    let files = fs::read_dir(&backups).unwrap().map(|entry| entry.unwrap().path());
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&backups), 0o700);
    assert_eq!(files.map(|file| mode(&file)).collect::<Vec<_>>(), [0o600]);
}
