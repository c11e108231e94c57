//! The index of nodes and services by IP address, for reverse lookups.
//!
//! Maintained as rows change. It is not part of a snapshot but rebuilt from its rows.

use std::net::IpAddr;

use imbl::OrdSet;

use super::name::Name;

/// Nodes and services by their IP address. Those with one address are ordered by name, as Consul iterates over its
/// tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct AddressIndex {
    nodes: OrdSet<(IpAddr, Name)>,
    /// Services that have an address of their own, by address, node and ID.
    services: OrdSet<(IpAddr, Name, Name)>,
}

impl AddressIndex {
    /// Moves a node from the address `old` to `new`.
    pub(super) fn move_node(&mut self, name: &Name, old: Option<IpAddr>, new: Option<IpAddr>) {
        if old == new {
            return;
        }
        if let Some(ip) = old {
            self.nodes.remove(&(ip, name.clone()));
        }
        if let Some(ip) = new {
            self.nodes.insert((ip, name.clone()));
        }
    }

    /// Moves a service from the address `old` to `new`.
    pub(super) fn move_service(&mut self, node: &Name, id: &Name, old: Option<IpAddr>, new: Option<IpAddr>) {
        if old == new {
            return;
        }
        if let Some(ip) = old {
            self.services.remove(&(ip, node.clone(), id.clone()));
        }
        if let Some(ip) = new {
            self.services.insert((ip, node.clone(), id.clone()));
        }
    }

    pub(super) fn node_at(&self, ip: IpAddr) -> Option<&Name> {
        self.nodes.range((ip, Name::from(""))..).next().filter(|(at, _)| *at == ip).map(|(_, name)| name)
    }

    /// The node and ID of the first service at this address.
    pub(super) fn service_at(&self, ip: IpAddr) -> Option<(&Name, &Name)> {
        let from = (ip, Name::from(""), Name::from(""));
        self.services.range(from..).next().filter(|(at, ..)| *at == ip).map(|(_, node, id)| (node, id))
    }
}
