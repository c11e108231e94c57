//! Finds the cluster that an archive comes from, before any of it is written.
//!
//! The archive itself names the cluster, so no further permission is needed, and a cluster that is wiped between two
//! requests cannot lend its name to the next one.

use futures_util::{StreamExt, TryStreamExt, stream};
use shared_snapshot::Metadata;

use crate::{Archive, Error};

/// The most bytes that are read in search of the metadata, which has a few hundred for each server.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Stands for the ID in an archive that names neither its cluster nor a server.
const UNKNOWN: &str = "unknown";

/// Returns the ID of the cluster, and the whole archive.
pub(crate) async fn identify(mut archive: Archive) -> Result<(String, Archive), Error> {
    let mut head = Vec::new();
    loop {
        let chunk = archive.try_next().await.map_err(Error::Snapshot)?;
        head.extend_from_slice(chunk.as_deref().unwrap_or_default());
        match shared_snapshot::peek(&head) {
            Ok(metadata) => return Ok((cluster(metadata), stream::iter([Ok(head.into())]).chain(archive).boxed())),
            Err(error) if chunk.is_none() || head.len() > HEAD_BYTES_MAX => return Err(error.into()),
            Err(_) => {}
        }
    }
}

/// Consul's clusters have no ID, and Quorate before 0.8.0 does not write it. The lowest ID of a server stands for it,
/// since wiped servers get new ones.
fn cluster(metadata: Metadata) -> String {
    let lowest_server = || metadata.configuration.servers.into_iter().map(|server| server.id).min();
    metadata.cluster_id.or_else(lowest_server).filter(|id| !id.is_empty()).unwrap_or_else(|| UNKNOWN.to_owned())
}
