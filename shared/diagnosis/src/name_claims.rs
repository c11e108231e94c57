//! Tells two running agents with one name from a host that replaces another under its name.

use std::net::SocketAddr;

use shared_api::conditions::{Condition, Kind};
use shared_cluster::member::is_up;
use shared_events::MemberState;

/// The address that claims the name of a member, if the condition is such a conflict.
///
/// Consul: its log has the same words as the evidence of Quorate's agents, `both HOLDER and CLAIMANT`.
pub(super) fn claimant(condition: &Condition) -> Option<SocketAddr> {
    let (_, addresses) = condition.evidence.split_once("both ").filter(|_| condition.kind == Kind::NodeNameConflict)?;
    addresses.split(' ').nth(2)?.parse().ok()
}

/// Whether the condition is a resolved name conflict: the claimant is a live member, under this name or another.
pub fn is_settled<'a>(condition: &Condition, mut members: impl Iterator<Item = &'a MemberState>) -> bool {
    let Some(claimant) = claimant(condition) else { return false };
    members.any(|it| is_up(it.status) && it.port == claimant.port() && it.address.parse() == Ok(claimant.ip()))
}
