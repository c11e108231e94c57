//! Turns the misses that a Quorate agent has kept into facts. At the agent in use, it looks for their causes.

use futures_util::{StreamExt, stream};
use shared_api::self_test::{Miss, Outcome};
use shared_cluster::diagnosis::{EmptyRequest, SlowRequest};

use super::agent::Contact;
use super::demand::{KEYS, Request};
use super::replay::{self, AT_ONCE};
use super::resolver::is_port_trial;

/// The newest misses of the agent in use are looked up again.
const REPLAYS_MAX: usize = 32;
/// A read of these paths changes nothing, and has no secret in its answer that the doctor would keep.
const REPLAYED: [&str; 4] = [KEYS, "/v1/catalog/", "/v1/health/", "/v1/internal/ui/"];

pub(super) async fn empty_requests(contact: &Contact<'_>, is_here: bool, misses: &[Miss]) -> Vec<EmptyRequest> {
    let describe = async |(at, miss): (usize, &Miss)| {
        let request = Request::of_miss(miss);
        let is_cut = miss.target.ends_with('*') || miss.query.split('&').any(|pair| pair.ends_with('*'));
        let may_replay = is_here && at < REPLAYS_MAX && !is_cut;
        let cause = if may_replay { cause(contact, miss, &request).await } else { Cause::Unknown };
        let outcome = match cause {
            Cause::Unknown => outcome_text(miss),
            Cause::Found(text) => format!("{}; {text}", outcome_text(miss)),
            Cause::Gone => return None,
        };
        Some(EmptyRequest {
            method: miss.method.clone(),
            subject: request.subject(),
            agent: contact.api.node.clone(),
            address: miss.address.clone(),
            token: format!("{} {}", miss.token_description, miss.accessor_id).trim().to_owned(),
            count: miss.count,
            age_ms: Some(miss.age_milliseconds),
            outcome,
        })
    };
    let is_wanted = |miss: &&Miss| match miss.outcome {
        Outcome::Slow => false,
        Outcome::Abandoned => is_time_limit(miss, misses),
        _ => !is_port_trial(contact, &miss.method, &miss.target),
    };
    let wanted = misses.iter().filter(is_wanted);
    stream::iter(wanted.enumerate()).map(describe).buffered(AT_ONCE).filter_map(std::future::ready).collect().await
}

/// Any program hangs up when it ends. A limit of time shows in that it happens again after the same wait.
fn is_time_limit(miss: &Miss, all: &[Miss]) -> bool {
    let is_alike = |it: &&Miss| it.outcome == Outcome::Abandoned && seconds(it) == seconds(miss);
    miss.count > 1 || all.iter().filter(is_alike).count() > 1
}

fn seconds(miss: &Miss) -> u64 {
    miss.milliseconds.saturating_add(500) / 1_000
}

enum Cause {
    Unknown,
    Found(String),
    /// The request would succeed now.
    Gone,
}

async fn cause(contact: &Contact<'_>, miss: &Miss, request: &Request) -> Cause {
    let api = &contact.api;
    match miss.outcome {
        Outcome::NoEffect if miss.target.starts_with(KEYS) => {
            replay::write_obstacle(api, request).await.map_or(Cause::Unknown, Cause::Found)
        }
        Outcome::Empty if miss.method == "GET" && REPLAYED.iter().any(|start| miss.target.starts_with(start)) => {
            match replay::is_empty(api, &miss.target, request).await {
                Some(false) if contact.may_have_acls() && !is_single_key(request) => {
                    Cause::Found("the doctor's token finds it, so ACLs hide it, or it is new".to_owned())
                }
                Some(false) => Cause::Gone,
                Some(true) | None => Cause::Unknown,
            }
        }
        _ => Cause::Unknown,
    }
}

/// ACLs refuse the read of a single key, and do not hide it.
fn is_single_key(request: &Request) -> bool {
    request.target.starts_with(KEYS) && !request.is_tree()
}

fn outcome_text(miss @ Miss { outcome, code, method, .. }: &Miss) -> String {
    match outcome {
        Outcome::Empty if method.starts_with("DNS") => format!("{code} without a usable record"),
        Outcome::Empty => "the answer is empty".to_owned(),
        Outcome::Filtered => "ACLs remove rows from the answer".to_owned(),
        Outcome::Partial => "the answer lacks instances: UDP has no room for them, or they share an address".to_owned(),
        Outcome::Abandoned => {
            format!("the caller or a proxy hangs up on this blocking query within {} s", seconds(miss))
        }
        Outcome::Ignored => "the endpoint ignores this parameter".to_owned(),
        Outcome::NoEffect => "the answer is `false`".to_owned(),
        Outcome::Slow | Outcome::Failed => format!("the answer is {code}"),
    }
}

pub(super) fn slowest(agent: &str, misses: &[Miss]) -> Option<SlowRequest> {
    let slow = || misses.iter().filter(|miss| miss.outcome == Outcome::Slow);
    let slowest = slow().max_by_key(|miss| miss.milliseconds)?;
    Some(SlowRequest {
        agent: agent.to_owned(),
        request: format!("{} {}", slowest.method, Request::of_miss(slowest).subject()),
        milliseconds: slowest.milliseconds,
        count: slow().fold(0, |sum, miss| miss.count.saturating_add(sum)),
    })
}
