//! The proof by TLS that an address belongs to a server of this cluster, and so may get the token.
//!
//! As with `verify_server_hostname`, the proof is a certificate of the cluster's CA for `server.DATACENTER.DOMAIN`. A
//! certificate for the IP address proves nothing, since client agents have such certificates too.

use shared_client::{Client, Settings};

use super::route;
use crate::base::settings::REQUEST_TIMEOUT;

/// The name that the servers of this agent's datacenter must prove. `None` if its settings allow no proof.
pub(crate) async fn server_name(agent: &Settings) -> Option<String> {
    let has_token = agent.token.is_some() || agent.token_file.is_some();
    if !has_token || !agent.can_prove() {
        return None;
    }
    let sample = route::sample(&Client::new(agent).ok()?, REQUEST_TIMEOUT).await.ok()?;
    let domain = sample.config.dns.domain?;
    Some(format!("server.{}.{domain}", sample.identity.datacenter))
}
