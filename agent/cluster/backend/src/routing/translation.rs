//! `translate_wan_addrs`: nodes and services of other datacenters are shown with their WAN addresses.

use std::sync::Arc;

use agent_store::query::{InstanceHealth, Node, Service};

use crate::Backend;

const WAN: &str = "wan";

impl Backend {
    /// The same backend for an edge that translates addresses, or does not.
    #[must_use]
    pub fn translating(self, is_translating: bool) -> Self {
        Self { is_translating, ..self }
    }

    /// Whether the nodes and services of this datacenter are shown with their WAN addresses.
    pub fn translates(&self, datacenter: &str) -> bool {
        self.is_translating && datacenter != self.servers.datacenter()
    }

    /// Translates the instances of a datacenter that no call has read.
    pub fn translate(&self, datacenter: &str, found: &mut [InstanceHealth]) {
        if self.translates(datacenter) {
            instances(found);
        }
    }
}

pub(crate) fn node(node: &mut Arc<Node>) {
    if let Some(address) = node.fields.tagged_addresses.get(WAN).filter(|it| !it.is_empty()).cloned() {
        Arc::make_mut(node).fields.address = address;
    }
}

pub(crate) fn service(service: &mut Arc<Service>) {
    let Some((address, port)) = service.fields.tagged_addresses.get(WAN).cloned() else { return };
    let fields = &mut Arc::make_mut(service).fields;
    if !address.is_empty() {
        fields.address = address;
    }
    if port != 0 {
        fields.port = port;
    }
}

pub(crate) fn instances(found: &mut [InstanceHealth]) {
    for instance in found {
        node(&mut instance.node);
        service(&mut instance.service);
    }
}
