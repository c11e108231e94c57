//! Records that health queries return together.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::catalog::{NodeInfo, NodeService};
use shared_api::health::{HealthCheck, ServiceEntry};

use super::{Check, InvalidRecord, Node, Service};
use crate::name::fold;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InstanceHealth {
    pub node: Arc<Node>,
    pub service: Arc<Service>,
    /// The node's own checks and the instance's.
    pub checks: Vec<Arc<Check>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeHealth {
    pub node: Arc<Node>,
    pub services: Vec<Arc<Service>>,
    pub checks: Vec<Arc<Check>>,
}

impl NodeHealth {
    /// The instances on the node, each with the checks of the node and its own.
    pub fn instances(&self) -> impl Iterator<Item = InstanceHealth> + '_ {
        let mut by_service: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for check in &self.checks {
            by_service.entry(fold(&check.fields.service_id)).or_default().push(Arc::clone(check));
        }
        let of_node = by_service.remove("").unwrap_or_default();
        self.services.iter().map(move |service| {
            let own = by_service.remove(&*fold(&service.fields.id)).unwrap_or_default();
            let checks = of_node.iter().cloned().chain(own).collect();
            InstanceHealth { node: Arc::clone(&self.node), service: Arc::clone(service), checks }
        })
    }
}

impl From<&InstanceHealth> for ServiceEntry {
    fn from(instance: &InstanceHealth) -> Self {
        let checks = to_consul(&instance.checks, std::slice::from_ref(&instance.service));
        let service = NodeService::from(&*instance.service).with_default_port();
        Self { node: (&*instance.node).into(), service, checks: Some(checks) }
    }
}

impl TryFrom<ServiceEntry> for InstanceHealth {
    type Error = InvalidRecord;

    fn try_from(entry: ServiceEntry) -> Result<Self, InvalidRecord> {
        Ok(Self {
            service: Arc::new(Service::from_consul(entry.service, &entry.node.node)?),
            checks: from_consul(entry.checks.unwrap_or_default()),
            node: Arc::new(entry.node.into()),
        })
    }
}

impl From<&NodeHealth> for NodeInfo {
    fn from(found: &NodeHealth) -> Self {
        Self {
            node: (&*found.node).into(),
            services: found.services.iter().map(|service| NodeService::from(&**service)).collect(),
            checks: to_consul(&found.checks, &found.services),
        }
    }
}

impl TryFrom<NodeInfo> for NodeHealth {
    type Error = InvalidRecord;

    fn try_from(info: NodeInfo) -> Result<Self, InvalidRecord> {
        let service = |service| Service::from_consul(service, &info.node.node).map(Arc::new);
        Ok(Self {
            services: info.services.into_iter().map(service).collect::<Result<_, _>>()?,
            checks: from_consul(info.checks),
            node: Arc::new(info.node.into()),
        })
    }
}

fn to_consul(checks: &[Arc<Check>], services: &[Arc<Service>]) -> Vec<HealthCheck> {
    checks.iter().map(|check| check.to_consul_with(services)).collect()
}

fn from_consul(checks: Vec<HealthCheck>) -> Vec<Arc<Check>> {
    checks.into_iter().map(|check| Arc::new(check.into())).collect()
}
