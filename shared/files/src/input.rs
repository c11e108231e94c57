//! Reads the files and streams that a user names, up to a limit: a wrong name must not exhaust the memory.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use shared_text::encoding;

use crate::pipe;

/// The size limit of a file of settings: far above a token, a configuration, or the bundle of all public CAs.
pub const SETTINGS_BYTES_MAX: u64 = 16 << 20;
/// The most entries of a directory of CA certificates, with those of its subdirectories.
const CA_ENTRIES_MAX: usize = 4_096;
/// In the subdirectories of a CA directory, a file above this size is not taken for a certificate.
const CA_BYTES_MAX: u64 = 4 << 20;

/// Reads a file of at most `bytes_max` bytes. A larger one is refused before any of it is read.
pub fn read_file(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    if file.metadata()?.len() > bytes_max {
        return Err(too_large(bytes_max));
    }
    read_stream(file, bytes_max)
}

/// Reads a file that may be read again, such as a token or a configuration. A pipe then has its last contents.
pub fn read_settings(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    if pipe::is_pipe(path) { pipe::read_settings(path, bytes_max) } else { read_file(path, bytes_max) }
}

/// Reads a text file of settings of at most `bytes_max` bytes, and refuses malformed bytes.
pub fn read_text(path: &Path, bytes_max: u64) -> io::Result<String> {
    let bytes = read_settings(path, bytes_max)?;
    Ok(encoding::decode(&bytes).map_err(io::Error::other)?.into_owned())
}

/// Reads a file of certificates or keys. Consul: any bytes may stand between the PEM blocks.
pub fn read_pem(path: &Path, bytes_max: u64) -> io::Result<String> {
    let bytes = read_settings(path, bytes_max)?;
    Ok(encoding::decode_lossy(&bytes).text.into_owned())
}

pub fn read_stream(stream: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut data = Vec::new();
    let mut limited = stream.take(bytes_max);
    limited.read_to_end(&mut data)?;
    // One separate byte is read to test for more input, because `data` would double its capacity to hold it.
    let has_more = limited.limit() == 0 && limited.into_inner().read(&mut [0])? > 0;
    if has_more { Err(too_large(bytes_max)) } else { Ok(data) }
}

/// The files of a directory of CA certificates, sorted. In subdirectories, only files that contain a certificate count,
/// because `/etc/ssl/certs` has a Java key store in one. Links to directories are not followed.
pub fn ca_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    // Consul: the path may name one file.
    if pipe::is_file_or_pipe(directory) {
        return Ok(vec![directory.to_owned()]);
    }
    let has_certificate =
        |path: &Path| read_pem(path, CA_BYTES_MAX).is_ok_and(|pem| pem.contains("-----BEGIN CERTIFICATE-----"));
    let mut open = vec![std::fs::read_dir(directory)?];
    let mut files = Vec::new();
    for _ in 0..CA_ENTRIES_MAX {
        let Some(entries) = open.last_mut() else {
            files.sort();
            return Ok(files);
        };
        let Some(entry) = entries.next().transpose()? else {
            open.pop();
            continue;
        };
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            // A subdirectory that this user may not read, such as `private`, is skipped.
            open.extend(std::fs::read_dir(&path).ok());
        } else if path.is_file() && (open.len() == 1 || has_certificate(&path)) {
            files.push(path);
        }
    }
    Err(io::Error::other(format!("more than {CA_ENTRIES_MAX} files")))
}

fn too_large(bytes_max: u64) -> io::Error {
    io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than the limit of {} MiB", bytes_max >> 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_may_reach_the_limit_but_not_exceed_it() {
        assert_eq!(read_stream(&b"abc"[..], 3).expect("it fits"), b"abc");
        assert_eq!(read_stream(io::repeat(0), 3).expect_err("endless").kind(), ErrorKind::FileTooLarge);
    }
}
