//! The warnings in a plan: what the migration may cost although every write is kept.

use std::collections::BTreeMap;

use console_client::base::job_error::JobError;
use serde::Deserialize;
use shared_api::kv_history::History;
use shared_api::session::Session;
use shared_client::Client;
use shared_cluster::wording::names;
use shared_i18n::t;

use crate::journal::Server;
use crate::{Options, Program};

/// The most locks that the plan names. Further ones are only counted.
const LISTED_MAX: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Key {
    key: String,
    session: Option<String>,
}

pub(crate) async fn list(client: &Client, options: &Options, servers: &[Server]) -> Vec<String> {
    let mut risks = Vec::new();
    if options.to == Program::Quorate && !options.has_trial() {
        risks.push(
            t!("Nothing shows that the new servers start on their hosts: --trial tries that before the first stop.")
                .to_owned(),
        );
    }
    match held_locks(client).await {
        Ok(locks) => risks.extend(of_locks(&locks, options.to, servers)),
        Err(cause) => risks.push(t!("The held locks are unknown: {cause}", cause)),
    }
    if options.to == Program::Consul {
        risks.push(t!("Consul starts the checks on its servers as critical, so their services may be missing until the first run.").to_owned());
        if !has_no_history(client).await {
            risks.push(
                t!("Consul drops the history of keys. After a later migration to Quorate it begins anew.").to_owned(),
            );
        }
    }
    risks
}

async fn has_no_history(client: &Client) -> bool {
    let request = client.get("/v1/kv-history/").query("recurse", "").query("limit", "1");
    request.json::<History>().await.is_ok_and(|history| history.prefixes.is_empty())
}

async fn held_locks(client: &Client) -> Result<BTreeMap<String, Session>, JobError> {
    let sessions: Vec<Session> = client.get("/v1/session/list").json().await?;
    if sessions.is_empty() {
        return Ok(BTreeMap::new());
    }
    let sessions: BTreeMap<_, _> = sessions.into_iter().map(|session| (session.id.clone(), session)).collect();
    let keys: Option<Vec<Key>> = client.get("/v1/kv/").query("recurse", "").json_if_found().await?;
    Ok(keys.into_iter().flatten().filter_map(|it| Some((it.key, sessions.get(&it.session?)?.clone()))).collect())
}

fn of_locks(locks: &BTreeMap<String, Session>, to: Program, servers: &[Server]) -> Vec<String> {
    if locks.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![t!(
        "Held locks: {count}. Their holders may give up during the pause, and consul lock then ends its program: start it with -monitor-retry=30.",
        count = locks.len()
    )];
    lines.extend(locks.iter().take(LISTED_MAX).map(|(key, session)| format!("  {key} ({})", session.node)));
    let is_on_server = |session: &Session| servers.iter().any(|server| server.node == session.node);
    let tied = locks.iter().filter(|(_, session)| is_on_server(session) && has_own_checks(session));
    let tied: Vec<&str> = tied.map(|(key, _)| key.as_str()).collect();
    if to == Program::Consul && !tied.is_empty() {
        lines.push(t!(
            "These locks depend on a check of a server, and Consul may release them: {keys}",
            keys = names(tied)
        ));
    }
    lines
}

fn has_own_checks(session: &Session) -> bool {
    let mut of_node = session.node_checks.iter().flatten().chain(&session.checks);
    of_node.any(|check| check != "serfHealth") || session.service_checks.iter().flatten().next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_way_back_releases_a_lock_on_the_check_of_a_server() {
        let locks =
            [("a", "n1", "serfHealth"), ("b", "n1", "disk"), ("c", "client", "disk")].map(|(key, node, check)| {
                (key.to_owned(), Session { node: node.into(), checks: vec![check.into()], ..Session::default() })
            });
        let servers = [Server { node: "n1".into(), ip: String::new(), http_address: String::new() }];
        let lines = |to| of_locks(&locks.clone().into(), to, &servers);
        assert_eq!(lines(Program::Quorate)[1..], ["  a (n1)", "  b (n1)", "  c (client)"]);
        assert!(lines(Program::Consul)[4].ends_with("release them: b"));
    }
}
