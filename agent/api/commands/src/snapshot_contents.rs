//! The commands `snapshot inspect` and `snapshot decode`, which show what a file contains.

use std::collections::BTreeMap;
use std::io::{BufReader, ErrorKind, Read};
use std::path::Path;

use agent_archive::Contents;
use agent_state_file::{Record, StateError, StateReader};
use serde::Serialize;
use serde_json::json;
use shared_files::input::{SETTINGS_BYTES_MAX, read_text};
use shared_files::pipe::Rereadable;
use shared_go::flags::{Flag, Kind};
use shared_go::os::OpenError;
use shared_snapshot::Metadata;

use super::snapshot::{file_argument, open, verify};
use super::{Call, Command, Output, Target, format, print, table};

pub(super) const DECODE: Command = Command {
    path: "snapshot decode",
    synopsis: "Prints the records of a snapshot as JSON",
    arguments: "FILE",
    description: "  Verifies the file and prints each record as a line of JSON, secrets included.",
    flags: &[],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(decode(call)) }),
};

pub(super) const INSPECT: Command = Command {
    path: "snapshot inspect",
    synopsis: "Verifies a snapshot and prints its metadata",
    arguments: "[options] FILE",
    description: "  Verifies the whole file and prints the index of its state, and the number and\n  \
            size of its records by type. FILE may also be a state.bin in the data\n  \
            directory of HashiCorp's server.\n\n      \
            $ {program} snapshot inspect backup.snap",
    flags: &[
        format::FLAG,
        Flag::new("kvdepth", Kind::Int, "Levels of a key that -kvdetails groups by. The default is 2."),
        Flag::new("kvdetails", Kind::Bool, "Also show the number and size of the keys by prefix."),
        Flag::new("kvfilter", Kind::String, "Prefix of the keys that -kvdetails shows."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(inspect(call)) }),
};

/// Whether the file is the bare state of a Consul server's Raft snapshot, which has a `meta.json` beside it.
fn is_bare_state(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.eq_ignore_ascii_case("state.bin"))
}

fn unreadable(error: impl std::fmt::Display) -> Output {
    Output::failure(format!("Error reading snapshot: {error}"))
}

/// Verifies the contents of the file at `path`. Calls `visit` with each record, the name of its type and its size.
fn describe(
    path: &Path,
    input: &mut dyn Read,
    visit: &mut dyn FnMut(&Record, String, usize),
) -> Result<(Metadata, Contents), Output> {
    if !is_bare_state(path) {
        return verify(input, visit);
    }
    let beside = path.with_file_name("meta.json");
    let text = read_text(&beside, SETTINGS_BYTES_MAX).map_err(|cause| unreadable(OpenError::new(&beside, cause)))?;
    let meta: Metadata =
        serde_json::from_str(&text).map_err(|error| unreadable(format!("{}: {error}", beside.display())))?;
    let contents = agent_archive::survey(input, visit).map_err(unreadable)?;
    if contents.size != meta.size {
        return Err(unreadable(format!("state.bin has {} bytes, and meta.json says {}", contents.size, meta.size)));
    }
    Ok((meta, contents))
}

/// Calls `visit` with each record and the name of its type.
fn read_records(path: &Path, input: impl Read, mut visit: impl FnMut(Record, String)) -> Result<(), Output> {
    let mut read_state = |input: &mut dyn Read| {
        let mut reader = StateReader::new(input)?;
        while let Some(record) = reader.next_record()? {
            visit(record, reader.type_name());
        }
        Ok::<_, StateError>(())
    };
    let mut file = BufReader::new(input);
    if is_bare_state(path) {
        return read_state(&mut file).map_err(unreadable);
    }
    shared_snapshot::read(file, u64::MAX >> 1, read_state).map(drop).map_err(unreadable)
}

fn decode(call: &Call) -> Result<Output, Output> {
    let path = file_argument(call)?;
    // Nothing is printed before the whole file is verified.
    let mut input = Rereadable::new(open(path)?);
    let (meta, _) = describe(path, &mut input, &mut |_, _, _| {})?;
    let mut printed = print(format!("{}\n", json!({"Type": "SnapshotHeader", "Data": meta})).as_bytes());
    read_records(path, input.reread().map_err(unreadable)?, |record, name| {
        if printed.is_ok() {
            printed = print(format!("{}\n", json!({"Type": name, "Data": agent_archive::to_json(record)})).as_bytes());
        }
    })?;
    match printed {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Output::failure(format!("Error writing output: {error}")))
        }
        _ => Ok(Output::default()),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Group {
    name: String,
    /// The total size of the records in bytes.
    sum: usize,
    count: usize,
}

/// The total size in bytes and the number of records for each name.
#[derive(Default)]
struct Tally(BTreeMap<String, (usize, usize)>);

impl Tally {
    fn add(&mut self, name: String, bytes: usize) {
        let (sum, count) = self.0.entry(name).or_default();
        (*sum, *count) = (*sum + bytes, *count + 1);
    }

    fn largest_first(self) -> Vec<Group> {
        let mut groups: Vec<_> = self.0.into_iter().map(|(name, (sum, count))| Group { name, sum, count }).collect();
        groups.sort_by_key(|group| std::cmp::Reverse(group.sum));
        groups
    }
}

fn total(groups: &[Group]) -> usize {
    groups.iter().map(|group| group.sum).sum()
}

fn inspect(call: &Call) -> Result<Output, Output> {
    let path = file_argument(call)?;
    let is_json = format::is_json(call)?;
    let flags = &call.flags;
    let depth = usize::try_from(flags.given_int("kvdepth").unwrap_or(2)).ok().filter(|depth| *depth > 0);
    let depth = depth.ok_or_else(|| Output::failure("-kvdepth must be at least 1"))?;
    let has_keys = flags.is_on("kvdetails") || flags.is_given("kvdepth") || flags.is_given("kvfilter");
    let mut types = Tally::default();
    let mut folders = Tally::default();
    let (meta, contents) = describe(path, &mut open(path)?, &mut |record, name, bytes| {
        types.add(name, bytes);
        if let Some(key) = record.key().filter(|key| has_keys && key.starts_with(flags.text("kvfilter"))) {
            folders.add(key.split('/').take(depth).collect::<Vec<_>>().join("/"), bytes);
        }
    })?;
    let types = types.largest_first();
    let folders = folders.largest_first();
    let head =
        json!({"ID": meta.id, "Size": meta.size, "Index": meta.index, "Term": meta.term, "Version": meta.version});
    let output = if is_json {
        let of_types = total(&types);
        let of_keys = total(&folders);
        format::json(
            &json!({"Meta": head, "Stats": types, "StatsKV": folders, "TotalSize": of_types, "TotalSizeKV": of_keys}),
        )?
    } else {
        let shown = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let head = head.as_object().into_iter().flatten().map(|(name, value)| format!("{name:13}{}\n", shown(value)));
        let keys = has_keys.then(|| sizes("Key Name", &folders));
        Output::success(head.chain([sizes("Type", &types)]).chain(keys).collect::<String>())
    };
    let warning = contents.unused.warning().map(|warning| format!("If it is restored, {warning}\n"));
    Ok(Output { stderr: warning.unwrap_or_default(), ..output })
}

/// Formats the count and size of each group as a table, preceded by an empty line.
fn sizes(head: &str, groups: &[Group]) -> String {
    let rule = || table::row(["----"; 3]);
    let row = |group: &Group| [group.name.escape_debug().to_string(), group.count.to_string(), size(group.sum)];
    let mut rows = vec![table::row([head, "Count", "Size"]), rule()];
    rows.extend(groups.iter().map(row).chain([rule(), table::row(["Total", "", &size(total(groups))])]));
    format!("\n{}", table::columns(&rows))
}

/// Formats a size as Consul does: in powers of 1,024, with one decimal unless that is 0.
fn size(bytes: usize) -> String {
    let power = (bytes.max(1).ilog2() / 10).min(4);
    let number = format!("{:.1}", bytes as f64 / 1024_f64.powf(power.into()));
    format!("{}{}", number.trim_end_matches(".0"), ["B", "KB", "MB", "GB", "TB"][power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_consuls_units() {
        assert_eq!([0, 100, 1_024, 1_741, 10 << 20].map(size), ["0B", "100B", "1KB", "1.7KB", "10MB"]);
    }
}
