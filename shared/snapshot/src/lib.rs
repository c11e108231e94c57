//! The container of a snapshot archive: a gzipped tar of `meta.json`, `state.bin` and `SHA256SUMS`, in any order.
//!
//! [`read`] verifies all of it in one pass. Files are limited in size, so that a small archive cannot unpack to a huge
//! one. The texts of errors are Consul's.
//!
//! The package knows nothing of the state inside, so the console can verify a backup without the agent's store.

pub mod trial;

use std::io::{self, BufRead, BufWriter, Read, Write};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shared_time::WallTime;

const METADATA: &str = "meta.json";
const STATE: &str = "state.bin";
const SUMS: &str = "SHA256SUMS";

/// The size limit of `meta.json`, which lists the servers of the cluster with hundreds of bytes each.
const METADATA_BYTES_MAX: u64 = 1 << 20;
const SUMS_BYTES_MAX: u64 = 4 << 10;
/// The size limit of everything but the state: tar headers, padding, the metadata and the checksums.
const OTHER_BYTES_MAX: u64 = 2 << 20;
/// The size limit of a state that is only verified: far above what a server can hold in memory.
pub const VERIFIED_BYTES_MAX: u64 = 1 << 40;
const BUFFER_BYTES: usize = 64 << 10;
/// Blocks of a tar file are padded to this size.
const BLOCK_BYTES: usize = 512;
/// The only version of Consul's snapshots so far.
const VERSION: i64 = 1;

/// The contents of `meta.json`, which describe the Raft snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Metadata {
    pub version: i64,
    /// The snapshot's ID, of the form `TERM-INDEX-MILLISECONDS`.
    #[serde(rename = "ID")]
    pub id: String,
    pub index: u64,
    pub term: u64,
    /// An older form of the configuration, which no supported version reads.
    pub peers: Option<String>,
    pub configuration: Configuration,
    pub configuration_index: u64,
    /// The size of `state.bin` in bytes.
    pub size: u64,
    /// Not in Consul, which ignores it: the cluster that has saved the archive. A restore does not adopt it.
    #[serde(rename = "QuorateClusterID", skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Configuration {
    pub servers: Vec<Server>,
}

/// A server of the cluster that wrote the archive. A cluster that restores the archive keeps its own servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Server {
    /// 0 for a voter, 1 for a server without a vote.
    pub suffrage: u8,
    #[serde(rename = "ID")]
    pub id: String,
    pub address: String,
}

impl Metadata {
    /// The time in the ID, by the clock of the server that saved it.
    pub fn time(&self) -> Option<WallTime> {
        let millis: i64 = self.id.rsplit('-').next()?.parse().ok()?;
        millis.checked_mul(1_000).map(WallTime::from_micros)
    }

    pub fn new(term: u64, index: u64, at: WallTime, servers: Vec<Server>) -> Self {
        Self {
            version: VERSION,
            id: format!("{term}-{index}-{}", at.micros() / 1_000),
            index,
            term,
            configuration: Configuration { servers },
            configuration_index: 1,
            ..Self::default()
        }
    }

    /// Checks that the version is known, and that the state has the size in the metadata. Consul checks this for a
    /// restore, but not when it inspects an archive.
    pub fn check_restorable(&self, size: u64) -> Result<(), Error> {
        match self.version {
            VERSION if self.size != size => Err(Error::Size { found: size, expected: self.size }),
            VERSION => Ok(()),
            version => Err(Error::Version(version)),
        }
    }
}

/// Why an archive is not valid.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to decompress snapshot: {}", cause(.0))]
    Decompress(io::Error),
    #[error("failed to read snapshot file: failed reading snapshot: {}", cause(.0))]
    Tar(io::Error),
    /// The part of the archive that ends early or is damaged.
    #[error("failed to read snapshot file: failed to read {}: {}", .0, cause(.1))]
    File(&'static str, io::Error),
    #[error("failed to read snapshot file: failed to decode snapshot metadata: {0}")]
    DecodeMetadata(serde_json::Error),
    #[error("failed to read snapshot file: unexpected file {0:?} in snapshot")]
    UnexpectedFile(String),
    #[error("failed to read snapshot file: failed checking integrity of snapshot: {0}")]
    Integrity(IntegrityError),
    #[error("{0} unread uncompressed bytes remain: repack the archive without padding (tar -b1)")]
    Trailing(u64),
    #[error("the snapshot is too large: {file} has more than {limit} bytes uncompressed")]
    TooLarge { file: &'static str, limit: u64 },
    #[error("Raft error when restoring snapshot: unsupported snapshot version {0}")]
    Version(i64),
    #[error("Raft error when restoring snapshot: failed to write snapshot, size didn't match ({found} != {expected})")]
    Size { found: u64, expected: u64 },
    /// The archive is intact, but its `state.bin` cannot be decoded.
    #[error("state.bin of the snapshot is invalid: {0}")]
    State(Box<dyn std::error::Error + Send + Sync>),
}

/// The text of an I/O error. Consul: a truncated archive always has Go's `unexpected EOF`, wherever it ends.
fn cause(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::UnexpectedEof { "unexpected EOF".to_owned() } else { error.to_string() }
}

/// Verifies the checksums, the version and the size of an archive, without decoding its state.
pub fn verify(input: &mut dyn BufRead) -> Result<Metadata, Error> {
    let (metadata, state_bytes) = read(input, VERIFIED_BYTES_MAX, |state| io::copy(state, &mut io::sink()))?;
    metadata.check_restorable(state_bytes)?;
    Ok(metadata)
}

/// Reads the metadata from the beginning of an archive, where servers write it. Verifies no checksum.
pub fn peek(head: &[u8]) -> Result<Metadata, Error> {
    let mut archive = tar::Archive::new(MultiGzDecoder::new(head).take(OTHER_BYTES_MAX));
    for entry in archive.entries().map_err(Error::Tar)? {
        let entry = entry.map_err(Error::Tar)?;
        if *entry.path_bytes() == *METADATA.as_bytes() {
            let text = File::new(entry, METADATA, METADATA_BYTES_MAX).read_whole("snapshot metadata")?;
            return serde_json::from_slice(&text).map_err(Error::DecodeMetadata);
        }
    }
    Err(Error::Integrity(IntegrityError::MissingFile(METADATA.to_owned())))
}

/// Reads and verifies an archive. `read_state` gets the contents of `state.bin`, up to `state_bytes_max`; its result
/// counts only if the whole archive is intact.
pub fn read<T, E: std::error::Error + Send + Sync + 'static>(
    input: impl BufRead,
    state_bytes_max: u64,
    read_state: impl FnOnce(&mut dyn Read) -> Result<T, E>,
) -> Result<(Metadata, T), Error> {
    let mut input = MultiGzDecoder::new(input);
    if input.header().is_none() {
        // The gzip header is invalid. The decoder reveals the reason only as the error of a read.
        let error = input.read(&mut [0]).err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into());
        return Err(Error::Decompress(error));
    }
    let limit = state_bytes_max + OTHER_BYTES_MAX;
    let mut input = input.take(limit);
    let result = read_files(&mut input, state_bytes_max, read_state);
    if input.limit() == 0 { Err(Error::TooLarge { file: "the archive", limit }) } else { result }
}

fn read_files<T, E: std::error::Error + Send + Sync + 'static>(
    input: &mut impl Read,
    state_bytes_max: u64,
    read_state: impl FnOnce(&mut dyn Read) -> Result<T, E>,
) -> Result<(Metadata, T), Error> {
    let mut metadata = None;
    let mut sums = None;
    let mut state = None;
    let mut read_state = Some(read_state);
    let mut archive = tar::Archive::new(&mut *input);
    for entry in archive.entries().map_err(Error::Tar)?.raw(true) {
        let entry = entry.map_err(Error::Tar)?;
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() || kind.is_pax_local_extensions() {
            // A PAX header is skipped. The `tar` of macOS adds such entries, which only have times with fractions of a
            // second.
            continue;
        }
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        match &*name {
            METADATA if kind.is_file() && metadata.is_none() => {
                let mut file = File::new(entry, METADATA, METADATA_BYTES_MAX);
                let text = file.read_whole("snapshot metadata")?;
                let decoded: Metadata = serde_json::from_slice(&text).map_err(Error::DecodeMetadata)?;
                metadata = Some((decoded, file.sum()));
            }
            SUMS if kind.is_file() && sums.is_none() => {
                sums = Some(File::new(entry, SUMS, SUMS_BYTES_MAX).read_whole("snapshot hashes")?);
            }
            STATE if kind.is_file() && read_state.is_some() => {
                let mut file = File::new(entry, STATE, state_bytes_max);
                let result = read_state.take().map(|read_state| read_state(&mut file));
                file.finish("or write snapshot data")?;
                state = result.map(|result| (result, file.sum()));
            }
            _ => return Err(Error::UnexpectedFile(name)),
        }
    }
    let (metadata, metadata_sum) = metadata.map_or_else(|| (None, sum_of_nothing()), |(data, sum)| (Some(data), sum));
    let (state, state_sum) = state.map_or_else(|| (None, sum_of_nothing()), |(state, sum)| (Some(state), sum));
    check_sums(&sums.unwrap_or_default(), &[(METADATA, metadata_sum), (STATE, state_sum)]).map_err(Error::Integrity)?;
    // A tar file ends with two empty blocks. The first has been read, so anything beyond one more block is trailing
    // data.
    let rest = io::copy(input, &mut io::sink()).map_err(Error::Tar)?;
    if rest > BLOCK_BYTES as u64 {
        return Err(Error::Trailing(rest - BLOCK_BYTES as u64));
    }
    // Matching checksums do not prove that the files are there: the checksum of an absent file equals that of an empty
    // one.
    let missing = |name: &str| Error::Integrity(IntegrityError::MissingFile(name.to_owned()));
    let metadata = metadata.ok_or_else(|| missing(METADATA))?;
    Ok((metadata, state.ok_or_else(|| missing(STATE))?.map_err(|error| Error::State(error.into()))?))
}

/// The files of an archive do not match its checksums. The texts are Consul's.
#[derive(Debug, thiserror::Error)]
pub enum IntegrityError {
    #[error("invalid line {0:?}")]
    Line(String),
    #[error("list missing hash for {0:?}")]
    UnknownFile(String),
    #[error("hash check failed for {0:?}")]
    Mismatch(String),
    #[error("file missing for {0:?}")]
    MissingFile(String),
}

/// Checks lines of `sha256sum`, which must name exactly these files.
fn check_sums(lines: &[u8], files: &[(&str, String)]) -> Result<(), IntegrityError> {
    let mut seen = vec![false; files.len()];
    for line in String::from_utf8_lossy(lines).lines().filter(|line| !line.trim().is_empty()) {
        let (sum, name) = line.split_once(char::is_whitespace).ok_or_else(|| IntegrityError::Line(line.to_owned()))?;
        // sha256sum marks binary files by an asterisk.
        let name = name.trim().trim_start_matches('*');
        let at = files.iter().position(|(file, _)| *file == name);
        let at = at.ok_or_else(|| IntegrityError::UnknownFile(name.to_owned()))?;
        if !files[at].1.eq_ignore_ascii_case(sum) {
            return Err(IntegrityError::Mismatch(name.to_owned()));
        }
        seen[at] = true;
    }
    match seen.iter().position(|seen| !seen) {
        Some(at) => Err(IntegrityError::MissingFile(files[at].0.to_owned())),
        None => Ok(()),
    }
}

fn sum_of_nothing() -> String {
    hex::encode(Sha256::new().finalize())
}

/// Reads one file of the archive, computes its checksum, and enforces its size limit.
struct File<R> {
    entry: R,
    name: &'static str,
    limit: u64,
    length: u64,
    hasher: Sha256,
    is_too_large: bool,
}

impl<R: Read> File<R> {
    fn new(entry: R, name: &'static str, limit: u64) -> Self {
        Self { entry, name, limit, length: 0, hasher: Sha256::new(), is_too_large: false }
    }

    fn read_whole(&mut self, what: &'static str) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        let result = self.read_to_end(&mut bytes);
        self.checked(what, result)?;
        Ok(bytes)
    }

    /// Reads what is left, for the checksum.
    fn finish(&mut self, what: &'static str) -> Result<(), Error> {
        let result = io::copy(self, &mut io::sink());
        self.checked(what, result)
    }

    fn checked<T>(&self, what: &'static str, result: io::Result<T>) -> Result<(), Error> {
        match result {
            _ if self.is_too_large => Err(Error::TooLarge { file: self.name, limit: self.limit }),
            Err(error) => Err(Error::File(what, error)),
            Ok(_) => Ok(()),
        }
    }

    fn sum(self) -> String {
        hex::encode(self.hasher.finalize())
    }
}

impl<R: Read> Read for File<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.entry.read(into)?;
        self.length += read as u64;
        if self.length > self.limit {
            self.is_too_large = true;
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "too large"));
        }
        self.hasher.update(&into[..read]);
        Ok(read)
    }
}

/// Writes an archive. Runs `write_state` twice, which must write the same both times: the first time only to learn
/// size and checksum, which come before the state in the archive.
pub fn write(
    out: impl Write,
    mut metadata: Metadata,
    at: WallTime,
    write_state: impl Fn(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut measured = Measured { length: 0, hasher: Sha256::new() };
    write_state(&mut measured)?;
    metadata.size = measured.length;
    let mut text = serde_json::to_vec(&metadata)?;
    text.push(b'\n');
    let sums = format!(
        "{}  {METADATA}\n{}  {STATE}\n",
        hex::encode(Sha256::digest(&text)),
        hex::encode(measured.hasher.finalize())
    );
    // Writes are buffered, because the gzip encoder clears its whole output buffer at each write.
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, GzEncoder::new(out, Compression::fast()));
    write_file(&mut out, METADATA, text.len() as u64, at, |out| out.write_all(&text))?;
    write_file(&mut out, STATE, metadata.size, at, write_state)?;
    write_file(&mut out, SUMS, sums.len() as u64, at, |out| out.write_all(sums.as_bytes()))?;
    out.write_all(&[0; 2 * BLOCK_BYTES])?;
    out.into_inner()?.finish()?.flush()
}

fn write_file(
    out: &mut dyn Write,
    name: &str,
    length: u64,
    at: WallTime,
    fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    let mut header = tar::Header::new_ustar();
    header.set_path(name)?;
    header.set_size(length);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(u64::try_from(at.micros() / 1_000_000).unwrap_or(0));
    header.set_entry_type(tar::EntryType::Regular);
    header.set_cksum();
    out.write_all(header.as_bytes())?;
    fill(out)?;
    let over = length % BLOCK_BYTES as u64;
    let padding = if over == 0 { 0 } else { BLOCK_BYTES - over as usize };
    out.write_all(&[0; BLOCK_BYTES][..padding])
}

struct Measured {
    length: u64,
    hasher: Sha256,
}

impl Write for Measured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.length += bytes.len() as u64;
        self.hasher.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
