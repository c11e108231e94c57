//! The service mesh lists that HashiCorp's secondaries replicate. They delete what these lack, so the records of a
//! restored snapshot are served as they were.

use agent_backend::calls::replication::MeshRecords;
use agent_backend::incoming::{Answered, Incoming, MethodError};
use agent_rpc::msgpack::{decode, encode, field, list, split};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Context;

fn unreadable() -> MethodError {
    MethodError::rejected("a record of the restored snapshot is not understood")
}

pub(super) async fn config_entries(_: &Context, incoming: Incoming) -> Answered {
    let (meta, records) = incoming.read_current(MeshRecords::ConfigEntries).await?;
    // Consul: a string with the number of entries, the kind and the fields of each, and the rest of the reply.
    let mut out = encode(&records.len());
    for record in records {
        let record: Bytes = decode(&record)?;
        let (kind, request) = split(&record).ok_or_else(unreadable)?;
        out.extend_from_slice(kind);
        out.extend_from_slice(field(request, "Entry").ok_or_else(unreadable)?);
    }
    out.extend(meta.write().finish());
    Ok(encode(&Bytes::from(out)))
}

pub(super) async fn intentions(_: &Context, incoming: Incoming) -> Answered {
    let (meta, records) = incoming.read_current(MeshRecords::Intentions).await?;
    let records: Vec<&[u8]> = records.iter().map(|record| &**record).collect();
    Ok(meta.write().encoded_field("Intentions", &list(&records)).finish())
}

pub(super) async fn federation_states(_: &Context, incoming: Incoming) -> Answered {
    let (meta, records) = incoming.read_current(MeshRecords::FederationStates).await?;
    let states: Option<Vec<_>> = records.iter().map(|record| field(record, "State")).collect();
    Ok(meta.write().encoded_field("States", &list(&states.ok_or_else(unreadable)?)).finish())
}

/// A federation state tells of mesh gateways. One without any has nothing to store.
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
