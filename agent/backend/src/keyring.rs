//! Operations on the gossip keys of a server's pools. Keys of the LAN and the WAN pool change together.

use agent_gossip::Gossip;
use agent_swim::key_query::KeyAction;
use shared_api::operator::KeyringResponse;

pub struct KeyringOperation<'a> {
    pub action: KeyAction,
    pub key: &'a str,
    /// The number of members that relay a response.
    pub relay_factor: u8,
}

impl KeyringOperation<'_> {
    /// Consul: WAN first. A failure in one pool does not prevent the request to the other.
    pub async fn run(&self, datacenter: &str, lan: &Gossip, wan: Option<&Gossip>) -> Vec<KeyringResponse> {
        let mut responses = Vec::new();
        for (wan, pool) in wan.map(|pool| (true, pool)).into_iter().chain([(false, lan)]) {
            let of_pool = KeyringResponse { wan, datacenter: datacenter.to_owned(), ..KeyringResponse::default() };
            responses.push(match pool.keys(self.action, self.key, self.relay_factor).await {
                Ok(report) => KeyringResponse {
                    error: report.error_text().unwrap_or_default(),
                    messages: report.messages,
                    keys: report.keys,
                    primary_keys: report.primary_keys,
                    num_nodes: report.nodes,
                    ..of_pool
                },
                Err(error) => KeyringResponse { error: error.to_string(), ..of_pool },
            });
        }
        responses
    }
}
