//! Log files of a busy agent: no line is missing where one file follows another, and they stay within their limits.
//!
//! Runs for `LOG_SECONDS` (default: 3; `SLOW_TESTS=1`: an hour).

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use crate::support::{Agent, eventually, scratch};

const LINES_PER_SECOND: u64 = 1_000;
const BATCH: u64 = 10;
const FILE_BYTES: u64 = 100_000;
const OLDER_FILES: usize = 20;

/// Sends numbered requests on one connection; the agent logs each of them. Returns their count.
#[expect(clippy::disallowed_methods, reason = "the load has a rate")]
fn write_lines(address: &str, for_time: Duration) -> io::Result<u64> {
    let mut stream = TcpStream::connect(address)?;
    let mut answers = stream.try_clone()?;
    let reader = thread::spawn(move || io::copy(&mut answers, &mut io::sink()));
    let start = Instant::now();
    let mut sent = 0;
    while start.elapsed() < for_time {
        let batch: String = (sent..sent + BATCH)
            .map(|n| format!("GET /v1/status/leader?line={n} HTTP/1.1\r\nHost: {address}\r\n\r\n"))
            .collect();
        stream.write_all(batch.as_bytes())?;
        sent += BATCH;
        thread::sleep(Duration::from_millis(1_000 * sent / LINES_PER_SECOND).saturating_sub(start.elapsed()));
    }
    stream.shutdown(std::net::Shutdown::Write)?;
    reader.join().expect("the answers are read")?;
    Ok(sent)
}

/// The log files, oldest first.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    files
}

/// Checks that the numbers in a file continue from `next`, and returns the number that follows.
#[track_caller]
fn numbers_continue(file: &Path, mut next: u64) -> u64 {
    let mut text = String::new();
    fs::File::open(file).unwrap().read_to_string(&mut text).unwrap();
    assert!(text.ends_with('\n'), "{file:?} ends within a line");
    for number in text.lines().filter_map(|line| line.split_once("/v1/status/leader?line=")) {
        let digits = number.1.split(|c: char| !c.is_ascii_digit()).next().unwrap();
        assert_eq!(digits.parse(), Ok(next), "{file:?}");
        next += 1;
    }
    next
}

#[test]
fn log_rotation_loses_no_line() {
    let seconds = std::env::var("LOG_SECONDS").ok().and_then(|text| text.parse().ok());
    let seconds = seconds.unwrap_or(if std::env::var_os("SLOW_TESTS").is_some() { 3_600 } else { 3 });
    let dir = scratch();
    let logs = dir.path().join("logs");
    fs::create_dir(&logs).unwrap();
    let folder = format!("-log-file={}/", logs.display());
    let bytes = format!("-log-rotate-bytes={FILE_BYTES}");
    let count = format!("-log-rotate-max-files={OLDER_FILES}");
    let agent = Agent::start(dir.path(), &["-dev", "-log-level=debug", &folder, &bytes, &count]);
    let address = agent.http();
    let writer = thread::spawn(move || write_lines(&address, Duration::from_secs(seconds)));

    // Files are read in the order of their names, since the timestamp makes a later file's name greater.
    let mut next = 0;
    let mut last_read = PathBuf::new();
    while !writer.is_finished() {
        thread::sleep(Duration::from_millis(500));
        let files = files(&logs);
        assert!(files.len() <= OLDER_FILES + 2, "{} files", files.len());
        // Skip the newest file, which is still being written.
        for file in files[..files.len() - 1].iter().filter(|file| **file > last_read) {
            next = numbers_continue(file, next);
            let length = fs::metadata(file).unwrap().len();
            assert!((FILE_BYTES..FILE_BYTES + 1_000).contains(&length), "{file:?} has {length} bytes");
        }
        if let [.., last, _newest] = files.as_slice() {
            last_read.clone_from(last);
        }
    }
    let sent = writer.join().unwrap().expect("the agent takes the requests");
    let last_line = format!("/v1/status/leader?line={} ", sent - 1);
    let newest = || files(&logs).pop().and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
    eventually("the last line", newest, |text| text.contains(&last_line));
    for file in files(&logs).iter().filter(|file| **file > last_read) {
        next = numbers_continue(file, next);
    }
    assert_eq!(next, sent);
    assert!(agent.log().lines().filter(|line| line.contains("[INFO]")).all(|line| line.starts_with('2')));
}
