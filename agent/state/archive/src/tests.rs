//! Reads an archive that Consul 1.8.7 wrote, damaged copies of it, and our own.

use std::io::{self, Write};

use agent_state_file::{Record, StateReader, StateWriter};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use proptest::prelude::*;
use shared_snapshot::Metadata;
use shared_time::WallTime;

/// An archive of Consul with nodes, services of the mesh, checks, a session with a lock, queries, ACLs and a key that
/// is not UTF-8.
pub(super) const GENUINE: &[u8] = include_bytes!("consul-1.8.7.snap");
pub(super) const STATE_BYTES_MAX: u64 = 1 << 20;

pub(super) fn records(archive: &[u8]) -> Result<(Metadata, Vec<Record>), shared_snapshot::Error> {
    shared_snapshot::read(archive, STATE_BYTES_MAX, |input| {
        let mut reader = StateReader::new(input)?;
        let mut records = Vec::new();
        while let Some(record) = reader.next_record()? {
            records.push(record);
        }
        Ok::<_, agent_state_file::StateError>(records)
    })
}

fn state_file(records: &[Record]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut writer = StateWriter::new(&mut bytes, 26).expect("memory");
    records.iter().for_each(|record| writer.write(record).expect("memory"));
    bytes
}

/// The names and contents of the files in the archive that Consul wrote.
fn files() -> Vec<(String, Vec<u8>)> {
    let mut archive = tar::Archive::new(GzDecoder::new(GENUINE));
    let read = |entry: io::Result<tar::Entry<'_, _>>| {
        let mut entry: tar::Entry<'_, GzDecoder<&[u8]>> = entry.expect("an entry");
        let mut bytes = Vec::new();
        io::copy(&mut entry, &mut bytes).expect("its data");
        (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), bytes)
    };
    archive.entries().expect("entries").map(read).collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut out = GzEncoder::new(Vec::new(), Compression::fast());
    out.write_all(bytes).expect("memory");
    out.finish().expect("memory")
}

fn pack(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(bytes.len() as u64);
        archive.append_data(&mut header, name, &**bytes).expect("memory");
    }
    gzip(&archive.into_inner().expect("memory"))
}

#[test]
fn an_archive_of_consul_is_read_and_written_back_with_equal_records() {
    let (metadata, records) = records(GENUINE).expect("valid");
    assert_eq!((metadata.version, metadata.index, metadata.configuration.servers.len()), (1, 26, 1));
    let count = |is: fn(&Record) -> bool| records.iter().filter(|record| is(record)).count();
    let counts = [
        count(|record| matches!(record, Record::Registration(_))),
        count(|record| matches!(record, Record::Key(_))),
        count(|record| matches!(record, Record::Session(_))),
        count(|record| matches!(record, Record::Tombstone(_))),
        count(|record| matches!(record, Record::PreparedQuery(_))),
        count(|record| matches!(record, Record::AclToken(_))),
    ];
    assert_eq!(counts, [8, 4, 1, 1, 2, 3]);
    let mut archive = Vec::new();
    let state = state_file(&records);
    let at = WallTime::from_micros(1_797_560_689_084_000);
    shared_snapshot::write(&mut archive, Metadata::new(2, 26, at, Vec::new()), at, |out| out.write_all(&state))
        .expect("memory");
    let (metadata, again) = self::records(&archive).expect("valid");
    assert_eq!((&*metadata.id, metadata.size), ("2-26-1797560689084", state.len() as u64));
    assert_eq!(again, records);
}

#[track_caller]
fn refused(archive: &[u8], reason: &str) {
    let error = records(archive).expect_err("a damaged archive").to_string();
    let error = error.strip_prefix("failed to read snapshot file: ").unwrap_or(&error);
    assert!(error.starts_with(reason), "{error}\nexpected {reason}");
}

#[test]
fn a_damaged_archive_is_refused_with_the_place() {
    refused(b"", "failed to decompress snapshot: ");
    refused(&[0; 100], "failed to decompress snapshot: ");
    refused(&gzip(b"hello\n"), "failed reading snapshot: ");
    refused(&GENUINE[..300], "failed to read snapshot metadata: ");
    refused(&GENUINE[..2_500], "failed to read or write snapshot data: ");
    refused(&GENUINE[..GENUINE.len() - 4], "failed reading snapshot: ");
    refused(&[GENUINE, GENUINE].concat(), &format!("{} unread uncompressed bytes remain", unpacked_length()));
    refused(&[GENUINE, b"junk"].concat(), "failed reading snapshot: ");
    let changed = |change: fn(&mut Vec<(String, Vec<u8>)>)| {
        let mut files = files();
        change(&mut files);
        pack(&files)
    };
    assert!(records(&changed(|files| files.reverse())).is_ok(), "the order does not matter");
    let integrity = |text: &str| format!("failed checking integrity of snapshot: {text}");
    refused(&changed(|files| files[1].1.push(b'x')), &integrity("hash check failed for \"state.bin\""));
    refused(&changed(|files| drop(files.remove(1))), &integrity("hash check failed for \"state.bin\""));
    refused(&changed(|files| drop(files.remove(0))), &integrity("hash check failed for \"meta.json\""));
    refused(&changed(|files| files[2].1.clear()), &integrity("file missing for \"meta.json\""));
    refused(&changed(|files| files[2].1.extend(b"00  other\n")), &integrity("list missing hash for \"other\""));
    refused(&changed(|files| files.push(("extra".to_owned(), Vec::new()))), "unexpected file \"extra\"");
    refused(&changed(|files| files.push(files[1].clone())), "unexpected file \"state.bin\"");
    refused(&changed(|files| files[0].1 = b"{x".to_vec()), "failed to decode snapshot metadata: ");
}

fn unpacked_length() -> u64 {
    io::copy(&mut GzDecoder::new(GENUINE), &mut io::sink()).expect("valid")
}

#[test]
fn an_archive_that_unpacks_to_more_than_the_limit_is_refused() {
    let of_zeros = |name: &str, length: usize| pack(&[(name.to_owned(), vec![0; length])]);
    refused(&of_zeros("state.bin", 2 << 20), "the snapshot is too large: state.bin has more than 1048576 bytes");
    refused(&of_zeros("meta.json", 2 << 20), "the snapshot is too large: meta.json has more than 1048576 bytes");
    refused(&[GENUINE, &gzip(&vec![0; 8 << 20])].concat(), "the snapshot is too large: the archive has more than");
}

#[test]
fn only_a_snapshot_of_version_1_and_the_right_size_can_be_restored() {
    let (metadata, _) = records(GENUINE).expect("valid");
    let check =
        |version, size| Metadata { version, ..metadata.clone() }.check_restorable(size).map_err(|e| e.to_string());
    assert_eq!(check(1, metadata.size), Ok(()));
    let prefix = "Raft error when restoring snapshot: ";
    assert_eq!(check(2, metadata.size), Err(format!("{prefix}unsupported snapshot version 2")));
    let text = format!("{prefix}failed to write snapshot, size didn't match (7 != {})", metadata.size);
    assert_eq!(check(1, 7), Err(text));
}

#[track_caller]
fn invalid_state(state: &[u8], reason: &str) {
    let result = StateReader::new(state).and_then(|mut reader| {
        while reader.next_record()?.is_some() {}
        Ok(())
    });
    let error = result.expect_err("invalid").to_string();
    assert!(error.starts_with(reason), "{error}\nexpected {reason}");
}

#[test]
fn an_invalid_record_is_refused_by_number_and_kind() {
    let header = state_file(&[]);
    let with = |bytes: &[u8]| [&*header, bytes].concat();
    invalid_state(b"", "its first value: it ends too early");
    invalid_state(b"\x81\xa1x\x01", "its first value: missing field");
    invalid_state(&with(b"\x02\x81\xa3Key"), "record 1 (kind 2): it ends too early");
    invalid_state(&with(b"\x02\x80\x02\x81\xa3Key\x90"), "record 2 (kind 2): ");
    invalid_state(&with(b"\x02\xdb\xff\xff\xff\xff"), "record 1 (kind 2): longer than 64 MiB");
    invalid_state(&with(b"\x02\xdf\xff\xff\xff\xff"), "record 1 (kind 2): it ends too early");
    invalid_state(&with(b"\x02\xc1"), "record 1 (kind 2): unknown type 0xc1");
    invalid_state(&with(&[0x91; 100]), "record 1 (kind 145): lists and maps are nested too deeply");
}

proptest! {
    #[test]
    fn random_records_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let state = [state_file(&[]), bytes].concat();
        let mut reader = StateReader::new(&*state).expect("a header");
        while let Ok(Some(record)) = reader.next_record() {
            StateWriter::new(io::sink(), 1).and_then(|mut writer| writer.write(&record)).expect("a sink");
        }
    }
}
