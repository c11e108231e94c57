//! Converts records of the store and members to the rows of Consul's JSON API.
//!
//! Consul: the endpoints of the catalog show absent tags as `[]`; transactions and prepared queries show null.

use agent_store::query::{Check, InstanceHealth, Service};
use shared_api::agent::AgentMember;
use shared_api::catalog::NodeService;
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_events::consul_server::ADDED_TAGS;
use shared_events::{MemberState, MemberStatus};

/// Clears empty tagged addresses for the JSON of a service, as Go's `omitempty` does.
pub(super) fn omit_empty_addresses(service: &mut NodeService) {
    service.tagged_addresses.take_if(|addresses| addresses.is_empty());
}

pub(super) fn service(stored: &Service) -> NodeService {
    let mut service = NodeService::from(stored).with_default_port();
    omit_empty_addresses(&mut service);
    service.tags.get_or_insert_default();
    service
}

pub(super) fn check(stored: &Check) -> HealthCheck {
    let mut check = HealthCheck::from(stored);
    check.service_tags.get_or_insert_default();
    check
}

pub(super) fn entry(stored: &InstanceHealth) -> ServiceEntry {
    let checks = stored.checks.iter().map(|stored| check(stored)).collect();
    ServiceEntry { node: (&*stored.node).into(), service: service(&stored.service), checks: Some(checks) }
}

/// An instance that a prepared query found.
pub(super) fn queried_entry(stored: &InstanceHealth) -> ServiceEntry {
    let mut entry = ServiceEntry::from(stored);
    omit_empty_addresses(&mut entry.service);
    entry.checks.take_if(|checks| checks.is_empty());
    entry
}

/// Consul has no status for suspected members and reports them as alive.
pub(super) fn member(state: &MemberState) -> AgentMember {
    let [protocol_min, protocol_max, protocol_cur, delegate_min, delegate_max, delegate_cur] = state.versions;
    AgentMember {
        name: state.name.clone(),
        addr: state.address.clone(),
        port: state.port,
        // Only Consul's tags are shown, since clients compare them. Quorate's own tags are for the gossip pool and the
        // event stream.
        tags: state
            .tags
            .iter()
            .filter(|(name, _)| !ADDED_TAGS.contains(&name.as_str()))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
        status: match state.status {
            MemberStatus::Alive | MemberStatus::Suspect => 1,
            MemberStatus::Leaving => 2,
            MemberStatus::Left => 3,
            MemberStatus::Failed => 4,
        },
        protocol_min,
        protocol_max,
        protocol_cur,
        delegate_min,
        delegate_max,
        delegate_cur,
    }
}
