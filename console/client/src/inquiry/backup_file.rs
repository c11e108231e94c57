//! Reads a backup, for `--snapshot` and for the comparison of a folder. The secrets of its tokens are dropped here.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use agent_state_file::{Record, StateError, StateReader};
use color_eyre::eyre::{Result, WrapErr, eyre};
use console_ui::messages::backup::{Backup, Entry};
use shared_api::acl::Link;
use shared_files::memory;
use shared_snapshot::{Error, Metadata};
use shared_text::format;

/// The size limit of a backup's state, which is the largest that Quorate servers restore. Its keys are held in memory.
const STATE_BYTES_MAX: u64 = 4 << 30;
/// The memory that the screen takes for a row, apart from the value of a key, as measured.
const ROW_MEMORY_BYTES: usize = 550;

pub fn read(path: &Path) -> Result<Backup> {
    verify_and_read(path).wrap_err_with(|| format!("open the backup {}", path.display()))
}

/// Verifies the checksums of a backup file, while `read_state` reads its records.
pub(crate) fn read_with<T>(
    path: &Path,
    read_state: impl FnOnce(&mut dyn Read) -> Result<T, StateError>,
) -> Result<(Metadata, T)> {
    let file = BufReader::new(File::open(path)?);
    let (metadata, state) = shared_snapshot::read(file, STATE_BYTES_MAX, read_state).map_err(explain)?;
    // The size was verified with the checksum, so only the version of the snapshot can fail this check.
    metadata.check_restorable(metadata.size).map_err(explain)?;
    Ok((metadata, state))
}

fn verify_and_read(path: &Path) -> Result<Backup> {
    let (metadata, backup) = read_with(path, read_state)?;
    Ok(Backup {
        path: path.to_string_lossy().into_owned(),
        file_name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        index: metadata.index,
        time: metadata.time(),
        ..backup?
    })
}

fn explain(error: Error) -> color_eyre::Report {
    let verdict = match error {
        Error::Decompress(_) | Error::UnexpectedFile(_) => "it is no snapshot archive; give a file of `snapshot save`",
        Error::Tar(_) => "it is truncated, or no snapshot archive; try another copy",
        Error::TooLarge { .. } | Error::Version(_) | Error::State(_) => "this version of the console cannot read it",
        _ => "it is damaged; try another copy",
    };
    eyre!("{verdict} ({})", format::clean(&error.to_string()))
}

/// The memory that a record takes once it is read. Checks, sessions and the like are not shown.
fn kept_bytes(record: &Record) -> usize {
    match record {
        Record::Key(pair) => ROW_MEMORY_BYTES + pair.value.len(),
        Record::Registration(node) if node.service.is_some() => ROW_MEMORY_BYTES,
        Record::AclToken(_) => ROW_MEMORY_BYTES,
        _ => 0,
    }
}

/// The inner error is a lack of memory.
fn read_state(input: &mut dyn Read) -> Result<io::Result<Backup>, StateError> {
    let mut reader = StateReader::new(input)?;
    let mut backup = Backup::default();
    let mut tokens = Vec::new();
    let mut names = HashMap::new();
    let mut memory_bytes = 0;
    while let Some(record) = reader.next_record()? {
        memory_bytes += kept_bytes(&record) as u64;
        if memory_bytes > memory::limit_bytes() {
            // The rest is only counted, for the error.
            continue;
        }
        match record {
            Record::Key(pair) => match pair.into_text() {
                Some(pair) => backup.keys.extend([Entry::of_key(pair)]),
                None => backup.keys_omitted += 1,
            },
            Record::Registration(node) if node.peer_name.is_empty() => {
                backup.services.extend(node.service.iter().map(|it| Entry::of_instance(&node.node, &node.address, it)));
                if backup.datacenter.is_empty() {
                    backup.datacenter = node.datacenter;
                }
            }
            Record::AclToken(token) => tokens.push(token),
            Record::AclPolicy(policy) => names.extend([(policy.id, policy.name)]),
            Record::AclRole(role) => names.extend([(role.id, role.name)]),
            _ => {}
        }
    }
    if let Err(error) = memory::require(memory_bytes) {
        return Ok(Err(error));
    }
    // Consul: a token's stored link to a policy or role keeps the old name after a renaming, and remains after a
    // deletion. The API corrects such links when it reads the token, so the same is done here.
    let resolve = |link: &Link| Some(Link { id: link.id.clone(), name: names.get(&link.id)?.clone() });
    for mut token in tokens {
        token.policies = token.policies.iter().filter_map(resolve).collect();
        token.roles = token.roles.iter().filter_map(resolve).collect();
        backup.tokens.extend([Entry::of_token(&token)]);
    }
    Ok(Ok(backup))
}
