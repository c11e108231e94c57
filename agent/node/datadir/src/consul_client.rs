//! Recognises a data directory that was Consul's, so that a client can leave its registrations there in Consul's form.

use std::io;
use std::path::Path;

use agent_runtime::atomic_file::sync_parent;
use shared_files::Access;

/// The folder of Consul's services. Quorate empties it and never removes it, so it marks a directory that was Consul's.
const SERVICES: &str = "services";

/// Marks a directory that Quorate opens for the first time, if Consul has run in it.
pub(crate) fn mark_takeover(data_dir: &Path) -> io::Result<()> {
    if !data_dir.join("serf/local.snapshot").exists() {
        return Ok(());
    }
    let mark = data_dir.join(SERVICES);
    shared_files::create_directories(&mark, Access::Owner)?;
    sync_parent(&mark)
}

/// Whether Consul has run in this directory. Releases up to 0.7.0 left no mark, so a file of its update check counts too.
pub fn was_consuls(data_dir: &Path) -> bool {
    [SERVICES, "checkpoint-signature"].iter().any(|name| data_dir.join(name).exists())
}
