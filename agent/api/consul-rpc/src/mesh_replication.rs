//! The service mesh lists that Consul's secondary datacenters replicate. A secondary deletes whatever these lists lack,
//! so the mesh records of a restored snapshot are served, with intentions in the form that the caller reads.

use std::collections::BTreeMap;

use agent_backend::calls::replication::MeshRecords;
use agent_rpc::msgpack::{decode, encode, field, list, split, with_field};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Context, intentions};
use crate::incoming::{Answered, Incoming, Meta, MethodError};

/// The kinds of config entries that Consul 1.8 knows. That version names no kinds in its request, and fails to decode a
/// list that contains any other.
const KINDS_OF_1_8: [&str; 7] = [
    "service-defaults",
    "proxy-defaults",
    "service-router",
    "service-splitter",
    "service-resolver",
    "ingress-gateway",
    "terminating-gateway",
];

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ListArguments {
    kinds: Option<Vec<String>>,
    /// Asks for the intentions that are not yet converted to config entries. Consul 1.8 and earlier do not send this
    /// field.
    legacy: Option<bool>,
}

/// The encoded records of the last restore.
struct Restored {
    meta: Meta,
    /// The encoded config entries, by kind.
    entries: BTreeMap<String, Vec<Vec<u8>>>,
    /// The intentions in the form of Consul 1.8. Consul uses them instead of the config entries until its migration
    /// deletes them.
    intentions: Vec<Bytes>,
}

impl Restored {
    async fn read(incoming: &Incoming) -> Result<Self, MethodError> {
        let (meta, records) = incoming.read_current(MeshRecords::ConfigEntries).await?;
        let (later, intentions) =
            incoming.read_at_leader(MeshRecords::Intentions, incoming.args.without_blocking()).await?;
        if later.index != meta.index {
            return Err(MethodError::rejected("a snapshot was restored during the request: retry it"));
        }
        let mut entries: BTreeMap<String, Vec<Vec<u8>>> = BTreeMap::new();
        for record in records {
            let record: Bytes = decode(&record)?;
            let (kind, request) = split(&record).ok_or_else(unreadable)?;
            entries.entry(decode(kind)?).or_default().push(field(request, "Entry").ok_or_else(unreadable)?.to_vec());
        }
        Ok(Self { meta, entries, intentions })
    }
}

fn unreadable() -> MethodError {
    MethodError::rejected("a record of the restored snapshot is not understood")
}

pub(super) async fn config_entries(_: &Context, mut incoming: Incoming) -> Answered {
    let ListArguments { kinds, .. } = incoming.take_arguments()?;
    let kinds = kinds.filter(|kinds| !kinds.is_empty()).unwrap_or_else(|| KINDS_OF_1_8.map(String::from).into());
    let Restored { meta, mut entries, intentions } = Restored::read(&incoming).await?;
    if !intentions.is_empty() {
        entries.insert(intentions::KIND.to_owned(), intentions::to_entries(&intentions));
    }
    entries.retain(|kind, _| kinds.contains(kind));
    // Consul: the reply is one string that holds the number of entries, the kind and fields of each, and then the
    // metadata.
    let mut out = encode(&entries.values().map(Vec::len).sum::<usize>());
    for (kind, of_kind) in &entries {
        for entry in of_kind {
            out.extend(encode(kind));
            // Give each entry the list's index, because a secondary datacenter copies only entries with a later index
            // than its last list.
            out.extend(with_field(entry, "ModifyIndex", &meta.index).ok_or_else(unreadable)?);
        }
    }
    out.extend(meta.write().finish());
    Ok(encode(&Bytes::from(out)))
}

pub(super) async fn intentions(_: &Context, mut incoming: Incoming) -> Answered {
    let ListArguments { legacy, .. } = incoming.take_arguments()?;
    if !incoming.args.filter.is_empty() {
        return Err(MethodError::Unsupported("a filter of intentions"));
    }
    let Restored { meta, entries, intentions } = Restored::read(&incoming).await?;
    let records = match entries.get(intentions::KIND) {
        // A secondary ignores its config entries for intentions until its list of legacy intentions is empty.
        _ if legacy == Some(true) => Vec::new(),
        Some(entries) if intentions.is_empty() => {
            intentions::to_records(entries, meta.index, legacy.is_none()).ok_or_else(unreadable)?
        }
        _ => intentions,
    };
    let records: Vec<&[u8]> = records.iter().map(|record| &**record).collect();
    Ok(meta.write().encoded_field("Intentions", &list(&records)).finish())
}

pub(super) async fn federation_states(_: &Context, incoming: Incoming) -> Answered {
    let (meta, records) = incoming.read_current(MeshRecords::FederationStates).await?;
    let states: Option<Vec<_>> = records.iter().map(|record| field(record, "State")).collect();
    Ok(meta.write().encoded_field("States", &list(&states.ok_or_else(unreadable)?)).finish())
}

/// Answers a write of a federation state, which lists a datacenter's mesh gateways. A state without gateways is
/// accepted, since there is nothing to store.
pub(super) async fn apply_federation_state(context: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Arguments {
        state: Option<Box<Self>>,
        mesh_gateways: Option<Vec<IgnoredAny>>,
    }
    let gateways = incoming.take_arguments::<Arguments>()?.state.and_then(|state| state.mesh_gateways);
    if gateways.is_none_or(|all| all.is_empty()) { Ok(encode(&true)) } else { Err(context.no_mesh.into()) }
}
