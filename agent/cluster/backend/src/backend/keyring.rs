//! Operations on the gossip keys of all pools. Keys of the WAN pool and of every LAN pool change together.

use agent_gossip::Gossip;
use agent_rpc::msgpack::StructWriter;
use agent_swim::key_query::KeyAction;
use futures_util::future::join_all;
use shared_api::operator::KeyringResponse;

use crate::backend::Backend;
use crate::requests::Error;
use crate::requests::consul::reply;
use crate::requests::operations::forwarded::{KEYRING_OPERATION, garbage};

pub struct KeyringOperation<'a> {
    pub action: KeyAction,
    pub key: &'a str,
    /// The number of members that relay a response.
    pub relay_factor: u8,
}

impl KeyringOperation<'_> {
    /// Runs the keyring operation in all pools, or with `is_local` only in `lan`. Consul: the WAN pool comes first. A
    /// failure in one pool does not prevent the request to the others.
    pub async fn run(&self, backend: &Backend, lan: &Gossip, is_local: bool) -> Vec<KeyringResponse> {
        let wan = if is_local { None } else { backend.router.federation().map(|it| &it.wan) };
        let mut responses = self.run_here(backend.datacenter(), lan, wan).await;
        let others = if is_local { Vec::new() } else { backend.datacenters().await.unwrap_or_default() };
        let ask = |name: String| async move {
            let failed = |error: Error| KeyringResponse {
                datacenter: name.clone(),
                error: error.to_string(),
                ..KeyringResponse::default()
            };
            self.send(&backend.clone().in_datacenter(&name), true).await.unwrap_or_else(|error| vec![failed(error)])
        };
        responses.extend(join_all(others.into_iter().skip(1).map(ask)).await.into_iter().flatten());
        responses
    }

    /// Has a server of the backend's datacenter run the keyring operation. `is_local`: only in the LAN pool.
    pub async fn send(&self, backend: &Backend, is_local: bool) -> Result<Vec<KeyringResponse>, Error> {
        let operation = match self.action {
            KeyAction::List => "list",
            KeyAction::Install => "install",
            KeyAction::Use => "use",
            KeyAction::Remove => "remove",
        };
        let arguments = StructWriter::default()
            .field("Operation", operation)
            .field("Key", self.key)
            .field("RelayFactor", &self.relay_factor)
            .field("Forwarded", &is_local);
        Ok(reply::field(&backend.ask_once(KEYRING_OPERATION, arguments).await?, "Responses").map_err(garbage)?.answer)
    }

    async fn run_here(&self, datacenter: &str, lan: &Gossip, wan: Option<&Gossip>) -> Vec<KeyringResponse> {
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
