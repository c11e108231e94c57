//! Polls what single agents see of the cluster, to compare them. Both kinds of agent answer these requests from their
//! own state, also without a leader.

use std::collections::BTreeSet;
use std::time::Duration;

use console_platform::clock;
use console_ui::messages::Msg;
use console_ui::messages::connection::{AgentId, ConnectionError};
use console_ui::messages::polled::{AgentView, Polled};
use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_api::agent::AgentMember;
use shared_api::operator::RaftConfiguration;
use shared_client::{Client, Error, Request, Settings};
use tokio::sync::mpsc;

use crate::base::agent_self::{parse_identity, parse_raft_stats};
use crate::base::request_error::classify;
use crate::base::settings::REQUEST_TIMEOUT;
use crate::reach::access_path::AccessPath;

const PERIOD: Duration = Duration::from_secs(1);
/// A member list with more entries than this is polled less often.
const LARGE_POOL: usize = 2_000;

/// Reports the view of one agent until the task is aborted.
pub(crate) async fn follow(settings: Settings, agent: AgentId, messages: mpsc::Sender<Msg>) {
    let Ok(client) = Client::new(&settings) else { return };
    let client = match AccessPath::find(&client, &BTreeSet::new()).await {
        Ok(AccessPath { intermediary: Some(_), .. }) => {
            Err(ConnectionError::Other("is not the address of one agent".into()))
        }
        Ok(access_path) => Ok(access_path.client),
        Err(_) => Ok(client),
    };
    loop {
        let view = match &client {
            Ok(client) => fetch(client).await,
            Err(error) => Err(error.clone()),
        };
        let is_large = view.as_ref().is_ok_and(|view| view.members.len() > LARGE_POOL);
        let polled = Polled::View(Box::new(view));
        if messages.send(Msg::Polled { agent, at: clock::now(), polled }).await.is_err() {
            return;
        }
        tokio::time::sleep(if is_large { 5 * PERIOD } else { PERIOD }).await;
    }
}

async fn fetch(client: &Client) -> Result<AgentView, ConnectionError> {
    let response: Value = get(client.get("/v1/agent/self")).await.map_err(|error| classify(&error))?;
    let Some(identity) = parse_identity(&response) else {
        return Err(ConnectionError::NotAnAgent("/v1/agent/self has no datacenter".to_owned()));
    };
    let stats = parse_raft_stats(&response).unwrap_or_default();
    let members: Option<Vec<AgentMember>> =
        get(client.get("/v1/agent/members")).await.map_err(|error| classify(&error))?;
    // If the token may not read one of the following endpoints, only that line of the comparison is unknown.
    let leader: Option<String> = get(client.get("/v1/status/leader")).await.ok();
    // Without `stale`, an agent that knows no leader would refuse to return the Raft configuration.
    let configuration = client.get("/v1/operator/raft/configuration").query("stale", "");
    let configuration: Option<RaftConfiguration> = get(configuration).await.ok();
    let catalog = client.get("/v1/catalog/services").query("stale", "").within(REQUEST_TIMEOUT).send_any().await;
    Ok(AgentView {
        identity,
        stats,
        members: members.unwrap_or_default(),
        leader,
        servers: configuration.map(|configuration| configuration.servers),
        catalog_index: catalog.ok().and_then(|answer| answer.index()),
    })
}

async fn get<T: DeserializeOwned>(request: Request<'_>) -> Result<T, Error> {
    request.within(REQUEST_TIMEOUT).json().await
}
