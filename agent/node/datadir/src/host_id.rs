//! The ID of a new node: random, or the one that Consul derives from the ID of the host.

use agent_config::Config;
use sha2::{Digest, Sha512};
use uuid::Uuid;

/// The files with the host's ID. Consul uses the first readable one. Only root may read the first file, and the last
/// changes at each boot.
const HOST_ID_FILES: [&str; 3] =
    ["/sys/class/dmi/id/product_uuid", "/etc/machine-id", "/proc/sys/kernel/random/boot_id"];

/// The ID of a node that has none yet.
pub fn new_node_id(config: &Config) -> Uuid {
    if config.disable_host_node_id {
        return Uuid::new_v4();
    }
    HOST_ID_FILES.iter().find_map(|path| derive(&std::fs::read_to_string(path).ok()?)).unwrap_or_else(Uuid::new_v4)
}

fn derive(host_id: &str) -> Option<Uuid> {
    let with_dashes = Uuid::try_parse(host_id.trim()).ok()?.to_string();
    Uuid::from_slice(&Sha512::digest(with_dashes)[..16]).ok()
}
