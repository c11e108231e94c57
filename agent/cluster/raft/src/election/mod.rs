//! Elections: heartbeats, whether the leader and the other servers are alive, and the events and log lines of votes
//! and role changes.

pub(super) mod heartbeat;
pub(super) mod leader_contact;
pub(super) mod observations;
pub(super) mod observer;
pub(super) mod peer_liveness;
pub(super) mod tracker;
pub(super) mod vote_reason;
