//! Leaves a client's registrations in Consul's files when the agent ends, so that Consul can be put back on the host. The
//! next start reads them again. A server's are written by `snapshot unpack`.

use std::sync::mpsc;
use std::time::Duration;

use agent_config::Config;
use tracing::{error, warn};

/// How long a failing disk may delay the end of the process. The journal stays until all files are written.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);

/// Call this when no request is served any more, and while the data directory is still locked.
pub(super) fn write_consul_files(config: &Config) {
    // A server in memory uses the directory as a client does.
    let is_client = !config.server || config.dev;
    let Some(data_dir) = config.data_dir.clone().filter(|_| is_client) else { return };
    let node = config.node_name.clone();
    let (sender, receiver) = mpsc::sync_channel(1);
    let writer = std::thread::Builder::new().name("handback".to_owned()).spawn(move || {
        let is_wanted = agent_datadir::was_consuls(&data_dir);
        // The error is ignored: nobody waits after the time limit.
        let _ = sender.send(if is_wanted { agent_local::handover::export(&data_dir, &node) } else { Ok(Vec::new()) });
    });
    let written = writer.and_then(|_| receiver.recv_timeout(WRITE_TIME_MAX).map_err(std::io::Error::other)?);
    match written {
        Ok(warnings) => warnings.iter().for_each(|warning| warn!(target: "agent", "{warning}")),
        Err(error) => error!(
            target: "agent",
            %error,
            "failed to write the registrations for Consul; before Consul runs here again, start and stop this agent"
        ),
    }
}
