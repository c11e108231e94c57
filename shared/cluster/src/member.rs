//! Rules for gossip members.

use shared_events::{MemberState, MemberStatus};

/// Whether a member with this status counts as running: alive or suspect.
pub fn is_up(status: MemberStatus) -> bool {
    matches!(status, MemberStatus::Alive | MemberStatus::Suspect)
}

/// Whether a member is a Consul server, as far as its role says.
pub fn is_server(state: &MemberState) -> bool {
    state.tags.get("role").is_some_and(|role| role == "consul")
}

/// `server`, `client`, or the value of an unknown `role` tag.
pub fn kind(state: &MemberState) -> &str {
    match state.tags.get("role").map(String::as_str) {
        Some("consul") => "server",
        Some("node") => "client",
        Some(other) => other,
        None => "?",
    }
}
