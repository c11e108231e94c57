//! Repeats the lookups of programs, and returns those that find nothing. A write is never repeated.

use futures_util::{StreamExt, stream};
use serde_json::{Map, Value};
use shared_api::self_test::{Miss, Outcome, SELECTORS};
use shared_diagnosis::MissedRequest;
use shared_i18n::t;

use super::agent::Contact;
use super::demand::{WHAT, is_lookup};
use super::misses::{KEYS, parameters, subject};
use super::{AgentApi, resolver};

pub(super) const AT_ONCE: usize = 4;

pub(super) async fn find_misses(here: &Contact<'_>, requests: Vec<Miss>) -> Vec<MissedRequest> {
    let attempt = async |miss: Miss| {
        let outcome = if miss.outcome == Outcome::Slow { String::new() } else { empty_outcome(here, &miss).await? };
        Some(MissedRequest { subject: subject(&miss), miss, outcome })
    };
    stream::iter(requests).map(attempt).buffered(AT_ONCE).filter_map(std::future::ready).collect().await
}

async fn empty_outcome(here: &Contact<'_>, request: &Miss) -> Option<String> {
    let api = &here.api;
    let name_after = |endpoint: &str| request.target.strip_prefix(endpoint).filter(|name| !name.is_empty());
    match request.method.as_str() {
        "GET" if is_lookup(request) => {
            is_empty(api, &request.target, request).await?.then(|| t!("the answer is empty").to_owned())
        }
        "PUT" if name_after(KEYS).is_some() => write_obstacle(api, request).await,
        "PUT" => {
            let session = format!("/v1/session/info/{}", name_after("/v1/session/renew/")?);
            is_empty(api, &session, request).await?.then(|| t!("the session does not exist").to_owned())
        }
        method if is_lookup(request) => {
            resolver::empty_answer(here, &request.target, method.strip_prefix("DNS ")?.parse().ok()?).await
        }
        _ => None,
    }
}

/// Repeats a lookup, and returns whether it finds nothing. Only the start of the response is read.
pub(super) async fn is_empty(api: &AgentApi<'_>, path: &str, original: &Miss) -> Option<bool> {
    let mut request = api.get(path).query("stale", "");
    for (name, value) in parameters(original).filter(|(name, _)| SELECTORS.contains(&name.as_str())) {
        let is_tree = name == "recurse" || name == "keys";
        request =
            if is_tree { request.query("keys", "").query("separator", "/") } else { request.query(&name, &value) };
    }
    let start = match request.send().await {
        Err(error) if error.status() == Some(404) => return Some(true),
        response => api.or_omit(WHAT, "read access to their subjects", response)?.chunk().await.ok()??,
    };
    let Ok(whole) = serde_json::from_slice::<Value>(&start) else { return Some(false) };
    let rows = whole.get("Nodes").unwrap_or(&whole);
    Some(rows.is_null() || rows.as_array().is_some_and(Vec::is_empty) || rows.as_object().is_some_and(Map::is_empty))
}

/// The reason why a repeated write of a key has no effect, as far as the key shows it.
pub(super) async fn write_obstacle(api: &AgentApi<'_>, write: &Miss) -> Option<String> {
    let parameter = |wanted: &str| parameters(write).find(|(name, _)| name == wanted).map(|(_, value)| value);
    let read = api.get(&write.target).query("stale", "").query_some("dc", parameter("dc")).json_if_found::<Value>();
    let Some(pairs) = api.or_omit(WHAT, "key:read", read.await)? else {
        return Some(t!("the key does not exist").to_owned());
    };
    let index = pairs[0]["ModifyIndex"].as_u64()?;
    if parameter("cas").is_some_and(|expected| expected.parse() != Ok(index)) {
        return Some(t!("the key has the index {index}", index));
    }
    match pairs[0]["Session"].as_str() {
        _ if parameter("acquire").is_none() => None,
        Some(session) => holder(api, session).await,
        None => Some(t!("nobody holds the lock").to_owned()),
    }
}

/// Names the session that holds a lock, if no TTL will ever release it.
async fn holder(api: &AgentApi<'_>, session: &str) -> Option<String> {
    let path = format!("/v1/session/info/{session}");
    let sessions: Value = api.or_omit(WHAT, "session:read", api.get(&path).query("stale", "").json().await)?;
    let session = sessions.get(0).filter(|session| matches!(session["TTL"].as_str(), None | Some("" | "0s")))?;
    Some(t!(
        "the session {name} of {node} holds the lock, and has no TTL",
        name = session["Name"],
        node = session["Node"]
    ))
}
