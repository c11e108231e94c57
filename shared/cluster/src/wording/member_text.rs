//! Membership events in words: who reported what, why, and after how long.

use shared_events::{Cause, MemberEvent, MemberReport, MemberState, Pool, Provenance};
use shared_go::addr::host_port;
use shared_i18n::{t, translate};
use shared_lists::rows::node::status_word;
use shared_text::format;

use crate::mark::Mark;
use crate::member::is_server;

/// A change of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberChangeText {
    pub mark: Mark,
    /// The event in one word: `joined`, `suspected`, `refuted`.
    pub word: &'static str,
    /// Reporter, cause and duration; may be empty.
    pub text: String,
}

/// `suspected by srv-2`, `joined, reported by srv-2`
pub fn phrase(word: &str, text: &str) -> String {
    // Only an English text can continue the word. Translated ones follow a comma.
    let continues = ["by ", "after "].iter().any(|start| text.starts_with(start));
    format!("{word}{} {text}", if continues { "" } else { "," })
}

/// Describes an event: one word and its circumstances.
pub fn change(event: &MemberEvent) -> Option<MemberChangeText> {
    let MemberReport { state, provenance } = event.report();
    let from = provenance.from.as_deref();
    let by = || from.map(|from| t!("by {from}", from));
    let lasted = provenance.suspected_ms.map(|ms| t!("after {duration}", duration = format::millis(ms)));
    let (mark, word, text) = match event {
        MemberEvent::Present(_) => return None,
        MemberEvent::Joined(_) => {
            let reporter = from.filter(|from| *from != state.name);
            (Mark::Good, "joined", reporter.map(|from| t!("reported by {from}", from)))
        }
        MemberEvent::Suspected(_) => (Mark::Suspect, "suspected", join([by(), cause(provenance)])),
        MemberEvent::Confirmed(_) => (Mark::Suspect, "confirmed", confirmed(provenance)),
        MemberEvent::Refuted(_) => (Mark::Good, "refuted", refuted(provenance, &state.name, lasted)),
        MemberEvent::Failed(_) => (Mark::Failed, "failed", failed(provenance, lasted)),
        MemberEvent::Leaving(_) => (Mark::Suspect, "leaving", cause(provenance)),
        MemberEvent::Left(_) => (Mark::Quiet, "left", cause(provenance)),
        MemberEvent::Rejoined(_) => {
            let was = provenance.status_before.map(|before| t!("was {status}", status = status_word(before)));
            (Mark::Good, "rejoined", was)
        }
        MemberEvent::Alive(_) => (Mark::Good, "alive", Some(t!("cancelled its leave").to_owned())),
        MemberEvent::Updated(_) => (Mark::from(state.status), "updated", updated(state, provenance)),
        MemberEvent::Reaped(_) => (Mark::Quiet, "reaped", cause(provenance)),
        MemberEvent::Rejected(_) => (Mark::Warning, "rejected", Some(t!("not admitted to the pool").to_owned())),
        MemberEvent::Conflict(_) => {
            let held = provenance.held_by.as_ref();
            let held = held.map(|held| t!("the name belongs to {address}", address = held.address));
            (Mark::Warning, "conflict", held)
        }
    };
    let mut text = text.unwrap_or_default();
    if let Some(reason) = &provenance.reason {
        text = if text.is_empty() { reason.clone() } else { format!("{text}: {reason}") };
    }
    Some(MemberChangeText { mark, word, text })
}

fn confirmed(provenance: &Provenance) -> Option<String> {
    let by = provenance.from.as_deref().map(|from| t!("by {from}", from));
    let count = match (provenance.confirmations, provenance.expected) {
        (Some(so_far), Some(expected)) => Some(t!("{so_far} of {expected}", so_far, expected)),
        _ => None,
    };
    join([by, count, cause(provenance)])
}

/// Describes a refutation: the accuser, which is known if this agent itself was suspected, and the duration of the
/// suspicion.
fn refuted(provenance: &Provenance, name: &str, lasted: Option<String>) -> Option<String> {
    let accuser = provenance.from.as_deref().filter(|from| *from != name);
    let accuser = accuser.map(|from| t!("suspected by {from}", from));
    join([accuser, lasted])
}

fn failed(provenance: &Provenance, lasted: Option<String>) -> Option<String> {
    let confirmed = provenance.confirmations.filter(|count| *count > 0);
    let confirmed = confirmed.map(|count| t!("{count} confirmations", count));
    let why = match (provenance.cause, provenance.from.as_deref()) {
        (Some(Cause::DeclaredByOther), Some(from)) => Some(t!("declared by {from}", from)),
        _ => cause(provenance),
    };
    join([why, confirmed, lasted])
}

fn cause(provenance: &Provenance) -> Option<String> {
    let text = match (provenance.cause?, provenance.from.as_deref()) {
        (Cause::DeclaredByOther, Some(from)) => return Some(t!("reported by {from}", from)),
        (Cause::Forced, Some(from)) => return Some(t!("forced by {from}", from)),
        (Cause::SuspicionTimedOut, _) => t!("no response"),
        (Cause::Refused, _) => t!("its host refuses connections"),
        (Cause::DeclaredByOther, None) => t!("reported"),
        (Cause::Announced, _) => t!("sent a leave message"),
        (Cause::Forced, None) => t!("forced"),
        (Cause::Expired, _) => t!("reconnect timeout"),
        (Cause::Pruned, _) => t!("pruned"),
    };
    Some(text.to_owned())
}

fn updated(state: &MemberState, provenance: &Provenance) -> Option<String> {
    let place = host_port(&state.address, state.port);
    let moved = provenance.address_before.as_deref();
    let moved = moved.map(|before| t!("moved from {before} to {place}", before, place));
    let tags = match provenance.tags_changed.as_slice() {
        [] => None,
        tags => Some(t!("tags {tags}", tags = tags.join(", "))),
    };
    join([moved, tags])
}

fn join<const N: usize>(parts: [Option<String>; N]) -> Option<String> {
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// One line about the event, such as `server failed: srv-3, no response, 2 confirmations`.
pub fn line(event: &MemberEvent, change: &MemberChangeText) -> String {
    let state = event.state();
    let MemberState { name, address, port, .. } = state;
    let word = translate(change.word);
    let subject = match state.tags.get("role").map(String::as_str) {
        _ if is_server(state) => t!("server {word}", word),
        Some("node") => t!("client {word}", word),
        _ => t!("member {word}", word),
    };
    let pool = pool_suffix(state.pool);
    let place = match event {
        MemberEvent::Joined(_) | MemberEvent::Rejoined(_) | MemberEvent::Rejected(_) | MemberEvent::Conflict(_) => {
            format!(" {}", host_port(address, port))
        }
        _ => String::new(),
    };
    let why = if change.text.is_empty() { String::new() } else { format!(", {}", change.text) };
    format!("{subject}{pool}: {name}{place}{why}")
}

pub fn pool_suffix(pool: Pool) -> &'static str {
    if pool == Pool::Wan { " (WAN)" } else { "" }
}
