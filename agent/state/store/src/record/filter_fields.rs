//! The fields of records for `?filter=`, by the schemas of `agent_filter`.
//!
//! Fields that Consul's JSON shows as they are stored are read in place. The others come from that JSON.

use agent_filter::{Field, Row};
use serde_json::json;
use shared_api::catalog::NodeService;

use super::{Check, InstanceHealth, Node, NodeHealth, Service, ServiceFields};

/// An instance with its node, as `/v1/catalog/service/…` joins them.
pub struct Joined<'a>(pub &'a Node, pub &'a Service);

impl Row for Node {
    fn field(&self, name: &str) -> Field<'_> {
        let fields = &self.fields;
        match name {
            "ID" => Field::Text(&fields.id),
            "Node" => Field::Text(&fields.name),
            "Address" => Field::Text(&fields.address),
            "Datacenter" => Field::Text(&fields.datacenter),
            "TaggedAddresses" => Field::Map(&fields.tagged_addresses),
            "Meta" => Field::Map(&fields.meta),
            _ => Field::Missing,
        }
    }
}

impl Row for ServiceFields {
    fn field(&self, name: &str) -> Field<'_> {
        match name {
            "Kind" => Field::Text(&self.kind),
            "ID" => Field::Text(&self.id),
            "Service" => Field::Text(&self.name),
            "Tags" => Field::Texts(&self.tags),
            "Address" => Field::Text(&self.address),
            "Meta" => Field::Map(&self.meta),
            "Port" => json!(self.wide_ports.widen(self.default_port())).into(),
            _ => json!(NodeService::from(self))[name].take().into(),
        }
    }
}

impl Row for Service {
    fn field(&self, name: &str) -> Field<'_> {
        self.fields.field(name)
    }
}

impl Row for Joined<'_> {
    fn field(&self, name: &str) -> Field<'_> {
        let Self(node, service) = *self;
        match name {
            "NodeMeta" => node.field("Meta"),
            "ServiceName" => service.field("Service"),
            _ if let Some(of_service) = name.strip_prefix("Service") => service.field(of_service),
            _ => node.field(name),
        }
    }
}

impl Row for Check {
    fn field(&self, name: &str) -> Field<'_> {
        let fields = &self.fields;
        match (name, fields.timing.as_deref()) {
            ("Node", _) => Field::Text(&self.node),
            ("CheckID", _) => Field::Text(&fields.id),
            ("Name", _) => Field::Text(&fields.name),
            ("Status", _) => Field::Text(fields.status_text()),
            ("Notes", _) => Field::Text(&fields.notes),
            ("Output", _) => Field::Text(&fields.output),
            ("ServiceID", _) => Field::Text(&fields.service_id),
            ("ServiceName", _) => Field::Text(&self.service_name),
            ("ServiceTags", _) => Field::Texts(&self.service_tags),
            ("Type", _) => Field::Text(&fields.kind),
            ("Interval", Some(timing)) => Field::Text(&timing.interval),
            ("Timeout", Some(timing)) => Field::Text(&timing.timeout),
            _ => Field::Missing,
        }
    }
}

impl Row for InstanceHealth {
    fn field(&self, name: &str) -> Field<'_> {
        match name {
            "Node" => Field::Row(&self.node),
            "Service" => Field::Row(&self.service),
            "Checks" => Field::rows(&self.checks),
            _ => Field::Missing,
        }
    }
}

impl Row for NodeHealth {
    fn field(&self, name: &str) -> Field<'_> {
        match name {
            "Services" => Field::rows(&self.services),
            "Checks" => Field::rows(&self.checks),
            _ => self.node.field(name),
        }
    }
}
