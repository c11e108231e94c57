//! Chooses the way to each agent of a survey, so that every response is attributed to the node that gave it.

use std::collections::BTreeSet;

use console_client::reach::access_path::AccessPath;
use console_client::reach::discovery::settings_at_host;
use console_client::reach::route;
use console_ui::messages::connection::Route;
use futures_util::FutureExt;
use futures_util::future::select_ok;
use shared_api::address;
use shared_api::agent::AgentMember;
use shared_client::{Client, Error, Settings};
use shared_events::consul_server::ServerTags;
use tokio::time::timeout;

use super::{AgentApi, REQUEST_LIMIT, Run, SHORT_LIMIT};

/// Finds the access path of a given address. If the address does not answer, the requests of the survey find the reason
/// later.
pub(super) async fn given(settings: &Settings) -> Result<AccessPath, Error> {
    let client = Client::new(settings)?.paced();
    let found = timeout(SHORT_LIMIT, AccessPath::find(&client, &BTreeSet::new())).await;
    Ok(found.ok().and_then(Result::ok).unwrap_or_else(|| AccessPath::of_one_agent(client)))
}

/// The API of a member's agent: at its own address or, for a Quorate server, through the agent in use. `None` if there
/// is no way to reach it.
pub(super) async fn member<'a>(
    run: &'a Run,
    settings: &Settings,
    access_path: &AccessPath,
    member: &AgentMember,
    with_token: bool,
) -> Option<AgentApi<'a>> {
    if address::datacenter(&settings.address).is_some() {
        return None;
    }
    let node = &member.name;
    let api = |client, is_anonymous| AgentApi { run, client, node: node.clone(), is_anonymous };
    let is_server = ServerTags::parse(&member.tags).is_some();
    // The doctor never logs in by ssh to the host of a client, since `--ssh-servers` permits that only for servers.
    let may_connect = is_server || !address::is_ssh(&settings.address);
    let own = if may_connect { settings_at_host(settings, &member.addr, with_token).ok() } else { None };
    let is_anonymous = !own.as_ref().is_some_and(Settings::is_trusted);
    let direct = own.and_then(|own| Client::new(&own).ok());
    if is_server {
        let relay = match access_path.route {
            Route::Balancer(_) => access_path.client.for_balanced_node(node),
            Route::Direct | Route::Proxy => access_path.client.for_node(node),
        };
        let ways = std::iter::once(api(relay, false)).chain(direct.clone().map(|client| api(client, is_anonymous)));
        let answers =
            |way: AgentApi<'a>| async { route::sample(&way.client, REQUEST_LIMIT).await.map(|_| way) }.boxed_local();
        if let Ok((first, _)) = select_ok(ways.map(answers)).await {
            return Some(first);
        }
    }
    direct.map(|client| api(client, is_anonymous))
}
