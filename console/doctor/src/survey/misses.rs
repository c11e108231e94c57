//! Describes the failed, empty or slow requests that a Quorate agent lists in its self-test. At the agent in use, it
//! also looks for their causes.

use futures_util::{StreamExt, stream};
use shared_api::self_test::{Miss, Outcome};
use shared_diagnosis::{MissedRequest, masked};
use shared_i18n::t;

use super::agent::Contact;
use super::replay::{self, AT_ONCE};
use super::resolver::is_port_trial;

pub(super) const KEYS: &str = "/v1/kv/";
/// How many of the newest failed or empty requests are investigated at the agent in use.
const REPLAYS_MAX: usize = 32;
/// The paths whose reads the doctor may repeat. Such a read changes nothing, and has no secret in its answer that the
/// doctor would keep.
const REPLAYED: [&str; 4] = [KEYS, "/v1/catalog/", "/v1/health/", "/v1/internal/ui/"];

pub(super) async fn describe(contact: &Contact<'_>, is_here: bool, misses: &[Miss]) -> Vec<MissedRequest> {
    let describe = async |(at, miss): (usize, &Miss)| {
        let is_cut = miss.target.ends_with('*') || miss.query.split('&').any(|pair| pair.ends_with('*'));
        let may_replay = is_here && at < REPLAYS_MAX && !is_cut;
        let cause = if may_replay { cause(contact, miss).await } else { Cause::Unknown };
        let outcome = match cause {
            Cause::Unknown => outcome_text(miss),
            Cause::Found(text) => format!("{}; {text}", outcome_text(miss)),
            Cause::Gone => return None,
        };
        Some(MissedRequest { miss: miss.clone(), subject: subject(miss), outcome })
    };
    let is_wanted = |miss: &&Miss| match miss.outcome {
        Outcome::Abandoned => is_time_limit(miss, misses),
        _ => !is_port_trial(contact, &miss.method, &miss.target),
    };
    let wanted = misses.iter().filter(is_wanted);
    stream::iter(wanted.enumerate()).map(describe).buffered(AT_ONCE).filter_map(std::future::ready).collect().await
}

pub(super) fn parameters(miss: &Miss) -> impl Iterator<Item = (String, String)> {
    form_urlencoded::parse(miss.query.as_bytes()).into_owned()
}

/// The target of a request with its parameters, and without IDs that may be secrets.
pub(super) fn subject(miss: &Miss) -> String {
    let shown = |(name, value): (String, String)| {
        if value.is_empty() { format!(" {name}") } else { format!(" {name}={value}") }
    };
    std::iter::once(masked(&miss.target)).chain(parameters(miss).map(shown)).collect()
}

/// Whether a caller abandons a blocking query because of a timeout. Any program hangs up when it ends, so it takes a
/// repetition after the same wait to show a timeout.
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

async fn cause(contact: &Contact<'_>, miss: &Miss) -> Cause {
    let api = &contact.api;
    match miss.outcome {
        Outcome::NoEffect if miss.target.starts_with(KEYS) => {
            replay::write_obstacle(api, miss).await.map_or(Cause::Unknown, Cause::Found)
        }
        Outcome::Empty if miss.method == "GET" && REPLAYED.iter().any(|start| miss.target.starts_with(start)) => {
            match replay::is_empty(api, &miss.target, miss).await {
                Some(false) if contact.may_have_acls() && !is_single_key(miss) => {
                    Cause::Found(t!("the doctor's token finds it, so ACLs hide it, or it is new").to_owned())
                }
                Some(false) => Cause::Gone,
                Some(true) | None => Cause::Unknown,
            }
        }
        _ => Cause::Unknown,
    }
}

/// Whether the request reads one key. ACLs refuse such a read with an error, instead of hiding the key.
fn is_single_key(miss: &Miss) -> bool {
    miss.target.starts_with(KEYS) && parameters(miss).all(|(name, _)| name != "recurse" && name != "keys")
}

fn outcome_text(miss @ Miss { outcome, code, method, .. }: &Miss) -> String {
    match outcome {
        Outcome::Empty if method.starts_with("DNS") => t!("{code} without a usable record", code),
        Outcome::Empty => t!("the answer is empty").to_owned(),
        Outcome::Filtered => t!("ACLs remove rows from the answer").to_owned(),
        Outcome::Partial => {
            t!("the answer lacks instances: UDP has no room for them, or they share an address").to_owned()
        }
        Outcome::Abandoned => {
            t!("the caller or a proxy hangs up on this blocking query within {seconds} s", seconds = seconds(miss))
        }
        Outcome::Ignored => t!("the endpoint ignores this parameter").to_owned(),
        Outcome::NoEffect => t!("the answer is `false`").to_owned(),
        Outcome::Slow | Outcome::Failed => t!("the answer is {code}", code),
    }
}
