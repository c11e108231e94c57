//! The requests about the whole cluster, through the agent in use: services, gossip, tokens and records.

use std::collections::BTreeSet;

use console_client::base::json;
use console_client::reach::datacenters;
use console_platform::clock;
use console_ui::messages::effect::Discover;
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::Value;
use shared_api::acl::{Link, Token};
use shared_api::address;
use shared_api::changes::RecentChanges;
use shared_client::Settings;
use shared_cluster::datacenter::Datacenter;
use shared_cluster::handovers;
use shared_diagnosis::{CatalogNode, ExpiringToken, Keyring, Logins, Survey};
use shared_i18n::t;
use shared_time::WallTime;

use super::agent::Contact;
use super::{Depth, REQUEST_LIMIT, addresses, callers, census, queries};

/// The built-in policies that read everything.
const READ_ALL: [&str; 2] = ["global-management", "builtin/global-read-only"];
/// Consul: the error of a client that is asked for the keys of the LAN pool.
pub(super) const ONLY_AT_SERVERS: &str = "against a server";

pub(super) async fn examine(here: &Contact<'_>, settings: &Settings, discover: Discover, survey: &mut Survey) {
    let read = async {
        if here.api.run.depth == Depth::Whole {
            read_records(here, settings, discover, survey).await;
        }
    };
    (survey.empty_queries, ()) = tokio::join!(queries::find_empty(&here.api), read);
    mark_sessions(here, survey.catalog.as_deref_mut().unwrap_or_default()).await;
}

/// Marks the nodes without an agent that have a session, or may have one that the token cannot read. The sessions are read only if there is such a node.
async fn mark_sessions(Contact { api, .. }: &Contact<'_>, catalog: &mut [CatalogNode]) {
    #[derive(Deserialize)]
    struct Session {
        #[serde(rename = "Node")]
        node: String,
    }

    let mut nodes = catalog.iter_mut().filter(|node| !node.is_of_agent && !node.is_external).peekable();
    if nodes.peek().is_none() {
        return;
    }
    let sessions = async {
        let answer = api.read("/v1/session/list").send().await?;
        let is_whole = answer.header(shared_api::query::FILTERED_BY_ACLS) != Some("true");
        answer.large_json::<Option<Vec<Session>>>().await.map(|sessions| is_whole.then_some(sessions))
    };
    let sessions = api.or_omit("sessions of nodes without an agent", "session:read", sessions.await).flatten();
    let holders: Option<BTreeSet<String>> =
        sessions.map(|all| all.into_iter().flatten().map(|it| it.node.to_lowercase()).collect());
    nodes.for_each(|node| node.has_session = holders.as_ref().is_none_or(|it| it.contains(&node.name.to_lowercase())));
}

async fn read_records(here: &Contact<'_>, settings: &Settings, discover: Discover, survey: &mut Survey) {
    let began = clock::now();
    let top;
    (survey.keyring, survey.tokens, survey.logins, survey.datacenters, survey.unmeasured, survey.recent, top, ()) = tokio::join!(
        keyring(here),
        tokens(here),
        logins(here),
        federation(here, settings, discover),
        unmeasured(here),
        changes(here),
        callers::listed(here),
        hidden_rows(here)
    );
    survey.locks = handovers::histories(survey.recent.iter().flat_map(|recent| &recent.changes)).into();
    let knows_writers = top.as_ref().is_some_and(|top| top.missing.is_empty());
    survey.top = top.unwrap_or_default();
    let top = knows_writers.then_some(&survey.top);
    let activity = census::Activity { top, recent: survey.recent.as_ref(), now: began };
    ((survey.census, survey.values), survey.bad_addresses) =
        tokio::join!(census::take(here, activity), addresses::find_bad(here));
    let nodes = census::catalog::shared(&here.api).await;
    survey.services = nodes.map(census::catalog::services);
    survey.nodes_by_id = nodes.map(census::catalog::nodes_by_id).unwrap_or_default();
}

/// Reads the recent changes, which only Quorate servers keep, and converts their times to the doctor's clock.
async fn changes(here @ Contact { api, .. }: &Contact<'_>) -> Option<RecentChanges> {
    // The catalog is read first, since an instance that it has and the changes lack would pass for an old one.
    census::catalog::shared(api).await;
    let mut recent: RecentChanges = match async { api.wait_for("/v1/changes").send().await?.large_json().await }.await {
        Err(error) if matches!(error.status(), Some(404 | 405 | 409 | 501)) => return None,
        response => api.or_omit("recent changes", "read access", response)?,
    };
    let of_changes = recent.changes.iter_mut().flat_map(|change| [&mut change.time, &mut change.first_time]);
    for time in of_changes.chain([&mut recent.since]).chain(&mut recent.dropped_until) {
        *time = here.by_own_clock(*time);
    }
    Some(recent)
}

/// The nodes whose network coordinate is still at the origin, which it leaves with the first answer to a UDP probe. An
/// agent sends its coordinate over RPC, 15 s after its start at the earliest.
async fn unmeasured(Contact { api, .. }: &Contact<'_>) -> BTreeSet<String> {
    let nodes = match api.get("/v1/coordinate/nodes").query("stale", "").json::<Vec<Value>>().await {
        // Consul: 401 means that coordinates are disabled.
        Err(error) if error.status() == Some(401) => None,
        response => api.or_omit("round trips of gossip", "node:read", response),
    };
    let is_origin = |it: &&Value| it["Coord"]["Vec"].as_array().is_some_and(|all| all.iter().all(|part| *part == 0.0));
    nodes.iter().flatten().filter(is_origin).filter_map(|it| Some(it["Node"].as_str()?.to_owned())).collect()
}

/// Notes an omission unless the token is known to read everything. Lists leave out what the token may not read, and
/// most versions do not say so.
async fn hidden_rows(here @ Contact { api, .. }: &Contact<'_>) {
    if !here.may_have_acls() {
        return;
    }
    let reads_all = |token: &Token| token.policies.iter().any(|it| READ_ALL.contains(&it.name.as_str()));
    let token = json::token(api.get("/v1/acl/token/self")).await;
    if let Ok(token) = &token {
        api.run.own.borrow_mut().accessor_id.clone_from(&token.accessor_id);
    }
    match token {
        Ok(token) if reads_all(&token) => {}
        Err(error) if error.status() == Some(401) => {}
        Err(error) if error.status().is_none() => api.or_omit("tokens", "", Err(error)).unwrap_or_default(),
        _ => {
            let fix = t!("only a token with `global-management` or `builtin/global-read-only` is known to see all");
            api.run.omit("services, checks and keys that the token may not read", t!("ACLs hide them"), "", fix);
        }
    }
}

async fn keyring(Contact { api, agent_self, .. }: &Contact<'_>) -> Option<Keyring> {
    if agent_self["Stats"]["serf_lan"]["encrypted"] == "false" {
        return None;
    }
    let pools = json::keyring(api.get("/v1/operator/keyring").query("local-only", true)).await;
    if matches!(&pools, Err(shared_client::Error::Status { body, .. }) if body.contains(ONLY_AT_SERVERS)) {
        api.run.omit("gossip keys", t!("only servers list them"), "", t!("the doctor checks them at a server"));
        return None;
    }
    let lan = api.or_omit("gossip keys", "keyring:read", pools)?.into_iter().find(|pool| !pool.wan)?;
    let installed = lan.keys.into_values().collect();
    let primary = lan.primary_keys.into_values().collect();
    Some(Keyring { members: lan.num_nodes, installed, primary })
}

async fn tokens(here @ Contact { api, .. }: &Contact<'_>) -> Vec<ExpiringToken> {
    if !here.may_have_acls() {
        return Vec::new();
    }
    let tokens = json::tokens(api.get("/v1/acl/tokens").query("stale", "")).await;
    let tokens = api.or_omit("tokens", "acl:read", tokens).unwrap_or_default();
    // Tokens from a login are left out, because programs that log in renew their tokens themselves.
    let expiring = tokens.into_iter().filter(|token| token.auth_method.is_empty()).filter_map(|token| {
        let until = WallTime::from_micros(token.expiration_time?.micros()?);
        Some(ExpiringToken { accessor: token.accessor_id, description: token.description, until })
    });
    expiring.collect()
}

async fn logins(here @ Contact { api, .. }: &Contact<'_>) -> Logins {
    if !here.may_have_acls() {
        return Logins::default();
    }
    let names = async |path| {
        let links: Vec<Link> = api.get(path).query("stale", "").json().await?;
        Ok::<_, shared_client::Error>(links.into_iter().map(|link| link.name).collect())
    };
    let all = async {
        let rules = json::binding_rules(api.get("/v1/acl/binding-rules").query("stale", "")).await?;
        if rules.is_empty() {
            return Ok(Logins::default());
        }
        Ok::<_, shared_client::Error>(Logins {
            rules,
            roles: names("/v1/acl/roles").await?,
            policies: names("/v1/acl/policies").await?,
        })
    };
    api.or_omit("binding rules", "acl:read", all.await).unwrap_or_default()
}

/// Reads the state of all datacenters of a federation. Returns nothing if there is only the local one, which other
/// rules cover.
async fn federation(Contact { api, .. }: &Contact<'_>, settings: &Settings, discover: Discover) -> Vec<Datacenter> {
    let names = api.get("/v1/catalog/datacenters").json::<Vec<String>>().await.unwrap_or_default();
    let [local_datacenter, others @ ..] = &names[..] else { return Vec::new() };
    if others.is_empty() {
        return Vec::new();
    }
    let may_connect = discover != Discover::Off && !address::is_ssh(&settings.address);
    let asked = if may_connect { others } else { &[] };
    let read = async || {
        let reverse = asked.iter().map(async |name| {
            let servers = datacenters::servers(settings, name, REQUEST_LIMIT).await.unwrap_or_default();
            (name, datacenters::reverse_error(&servers, name, local_datacenter, REQUEST_LIMIT).await)
        });
        let (all, reverse) = tokio::join!(datacenters::read(&api.client, "", REQUEST_LIMIT), join_all(reverse));
        let mut all = all?;
        for it in &mut all {
            it.reverse_error = reverse.iter().find(|(name, _)| **name == it.name).and_then(|(_, error)| error.clone());
        }
        Ok::<_, shared_client::Error>(all)
    };
    let all = match read().await {
        // Try again before reporting a one-way link: a single server may hang, and the next request goes to another.
        Ok(all) if all.iter().any(Datacenter::is_one_way) => read().await,
        all => all,
    };
    let all = api.or_omit("datacenters", "no permission", all).unwrap_or_default();
    for it in all.iter().filter(|it| it.name != *local_datacenter && it.reverse_error.is_none() && it.error.is_empty())
    {
        let what = "requests from other datacenters";
        let fix = t!("run the doctor there too");
        api.run.omit(what, t!("no server's HTTP API was reached in"), &it.name, fix);
    }
    all
}
