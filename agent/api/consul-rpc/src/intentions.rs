//! Converts restored intentions between Consul's two forms: a record each until 1.8, and a config entry for each
//! destination since 1.9. A secondary reads only the form of its own version.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use agent_rpc::msgpack::{StructWriter, decode, field, items, list};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use uuid::Uuid;

pub(super) const KIND: &str = "service-intentions";

/// The fields that are copied between the two forms of an intention. Each pair is a field's name in an intention record
/// and its name in a source of a config entry.
const SOURCE_FIELDS: [(&str, &str); 8] = [
    ("SourceName", "Name"),
    ("SourceType", "Type"),
    ("SourcePeer", "Peer"),
    ("SourceSamenessGroup", "SamenessGroup"),
    ("Action", "Action"),
    ("Permissions", "Permissions"),
    ("Precedence", "Precedence"),
    ("Description", "Description"),
];

/// Converts intention records to one config entry for each destination. Like Consul's migration, it drops the
/// intentions of other namespaces, and prefers an intention for the default namespace to one for all namespaces that
/// has the same source and destination.
pub(super) fn to_entries(records: &[Bytes]) -> Vec<Vec<u8>> {
    let mut records: Vec<&Bytes> = records.iter().filter(|record| is_in_default_namespace(record)).collect();
    records.sort_by_key(|record| Reverse(value::<u8>(record, "Precedence")));
    let mut destinations: BTreeMap<String, Vec<(String, Vec<u8>)>> = BTreeMap::new();
    for record in records {
        let sources = destinations.entry(value(record, "DestinationName")).or_default();
        let name: String = value(record, "SourceName");
        if sources.iter().all(|(other, _)| *other != name) {
            // `LegacyID` is left out, because a secondary refuses an entry that gives a known source another ID.
            sources.push((name, copy_fields(record, &SOURCE_FIELDS).finish()));
        }
    }
    let entries = destinations.into_iter().map(|(name, sources)| {
        let sources: Vec<&[u8]> = sources.iter().map(|(_, source)| &**source).collect();
        let entry = StructWriter::default().field("Kind", KIND).field("Name", &name);
        entry.encoded_field("Sources", &list(&sources)).finish()
    });
    entries.collect()
}

/// Returns an intention record for each source of the config entries that were restored at `index`, or `None` if an
/// entry has no list of sources.
///
/// With `is_for_1_8`, the records suit Consul 1.8, which needs an ID and would mistake a peer's service for the local
/// one.
pub(super) fn to_records(entries: &[Vec<u8>], index: u64, is_for_1_8: bool) -> Option<Vec<Bytes>> {
    let names = SOURCE_FIELDS.map(|(in_record, in_entry)| (in_entry, in_record));
    let mut records = Vec::new();
    for entry in entries {
        for source in items(field(entry, "Sources")?)? {
            if is_for_1_8 && !value::<String>(source, "Peer").is_empty() {
                continue;
            }
            let mut id: String = value(source, "LegacyID");
            if is_for_1_8 && id.is_empty() {
                id = Uuid::from_u64_pair(index, records.len() as u64).to_string();
            }
            let record = copy_fields(source, &names)
                .field("ID", &id)
                .field("SourceNS", "default")
                .field("DestinationNS", "default")
                .field("DestinationName", &value::<String>(entry, "Name"))
                // A secondary datacenter copies an intention again when its hash differs. These intentions change only
                // when a snapshot is restored, so the index of that restore serves as the hash.
                .field("Hash", &index.to_string());
            records.push(record.finish().into());
        }
    }
    Some(records)
}

fn is_in_default_namespace(record: &[u8]) -> bool {
    ["SourceNS", "DestinationNS"].iter().all(|name| matches!(&*value::<String>(record, name), "" | "*" | "default"))
}

/// Begins a struct by copying fields from `map`. Each pair in `names` is a field's name in `map` and its new name.
fn copy_fields(map: &[u8], names: &[(&str, &str)]) -> StructWriter {
    let present = names.iter().filter_map(|(from, to)| Some((to, field(map, from)?)));
    present.fold(StructWriter::default(), |out, (name, value)| out.encoded_field(name, value))
}

fn value<T: DeserializeOwned + Default>(map: &[u8], name: &str) -> T {
    field(map, name).and_then(|value| decode(value).ok()).unwrap_or_default()
}
